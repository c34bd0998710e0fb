"""Runs the operations of the control socket for HTTP requests, with the same caller check."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from typing import cast

from mesh.base.errors import Refused
from node.base.operations.call import Call, OnEvent
from node.base.operations.caller import RUN_IT_YOURSELF, CallingAgent
from node.base.operations.server import Admit, OperationHandler
from node.base.replies import Name, Reply
from node.base.supervisor import explain


class _Call(Call):
    """A call whose data, if it has any, comes from further requests."""

    receive: Callable[[], Awaitable[bytes]] | None = None

    async def data(self) -> bytes:
        return await (self.receive or super().data)()


@dataclass(frozen=True, slots=True)
class Operations:
    """The handlers of the control socket, and its caller check."""

    handlers: Mapping[str, OperationHandler]
    admit: Admit

    def check(self, operation: str, args: Mapping[str, object], pids: tuple[int, ...]) -> CallingAgent | None:
        """Check every process that holds the connection, since any of them may have written the request.

        Returns:
            The agent that one of them belongs to; None for a person.

        Raises:
            Refused: The operation is not for agents.
        """
        agents = [agent for pid in pids if (agent := self.admit(Call(operation, args, pid=pid))) is not None]
        if len({agent.project for agent in agents}) > 1:
            return replace(agents[0], project=None)
        return agents[0] if agents else None

    def refuse_agents(self, what: str, pids: tuple[int, ...]) -> None:
        """Refuse something that only a person may have.

        Raises:
            Refused: One of the processes belongs to an agent.
        """
        if self.check("api", {}, pids) is not None:
            raise Refused(
                f"{what} was refused: an agent started this program", reason="agent_caller", hint=RUN_IT_YOURSELF
            )

    async def run(
        self,
        operation: Name[Reply],
        args: Mapping[str, object],
        pids: tuple[int, ...],
        on_event: OnEvent | None = None,
        receive: Callable[[], Awaitable[bytes]] | None = None,
    ) -> Reply:
        """Run an operation for the processes of a connection; without any, as for a person.

        Raises:
            MeshError: The operation was refused or failed.
        """
        call = _Call(str(operation), args, pid=pids[0] if pids else 0, on_event=on_event)
        call.receive = receive
        try:
            call.agent = self.check(call.operation, args, pids)
            return cast("Reply", await self.handlers[call.operation](call))
        except* Exception as group:  # A failing operation must not stop the node.
            failure = group
        raise explain(str(operation), failure)
