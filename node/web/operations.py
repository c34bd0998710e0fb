"""Runs the operations of the control socket for HTTP requests, with the same caller check."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, cast

import trio

from mesh.base.errors import Refused
from node.control.call import Call, Caller, Request
from node.control.caller import RUN_IT_YOURSELF, CallingAgent
from node.control.server import Admit, VerbHandler
from node.supervisor import explain

OnEvent = Callable[[Mapping[str, Any]], None]
"""Takes an event of an operation; one of the kind ``output`` has its bytes in ``data``."""

_log = logging.getLogger(__name__)


class _HttpCall(Call):
    """A call whose events go to a function instead of a socket."""

    def __init__(self, verb: str, args: Mapping[str, object], pid: int, on_event: OnEvent | None) -> None:
        super().__init__(Request(verb, args), Caller(os.getuid(), pid), cast("Any", None), trio.open_memory_channel[str](0)[1])
        self._on_event = on_event

    async def event(self, event: Mapping[str, object]) -> None:
        if self._on_event is not None:
            self._on_event(event)
        await trio.lowlevel.checkpoint()

    async def output(self, stream: str, offset: int, data: bytes) -> None:
        await self.event({"kind": "output", "stream": stream, "offset": offset, "data": data})


@dataclass(frozen=True, slots=True)
class Operations:
    """The handlers of the control socket, and its caller check."""

    verbs: Mapping[str, VerbHandler]
    admit: Admit

    def check(self, verb: str, args: Mapping[str, object], pids: tuple[int, ...]) -> CallingAgent | None:
        """Check every process that holds the connection, since any of them may have written the request.

        Returns:
            The agent that one of them belongs to; None for a person.

        Raises:
            Refused: The operation is not for agents.
        """
        agents = [agent for pid in pids if (agent := self.admit(_HttpCall(verb, args, pid, None))) is not None]
        if len({agent.project for agent in agents}) > 1:
            return replace(agents[0], project=None)
        return agents[0] if agents else None

    def refuse_agents(self, what: str, pids: tuple[int, ...]) -> None:
        """Refuse something that only a person may have.

        Raises:
            Refused: One of the processes belongs to an agent.
        """
        if self.check("api", {}, pids) is not None:
            raise Refused(f"{what} was refused: an agent started this program", reason="agent_caller", hint=RUN_IT_YOURSELF)

    async def run(self, verb: str, args: Mapping[str, object], pids: tuple[int, ...], on_event: OnEvent | None = None) -> Any:
        """Run an operation for the processes of a connection; without any, as for a person.

        Raises:
            MeshError: The operation was refused or failed.
        """
        call = _HttpCall(verb, args, pids[0] if pids else 0, on_event)
        try:
            call.agent = self.check(verb, args, pids)
            return await self.verbs[verb](call)
        except* Exception as group:  # A failing operation must not stop the node.
            failure = group
        raise explain(verb, failure)
