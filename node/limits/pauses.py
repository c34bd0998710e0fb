"""Paused sessions of this machine. The hook's file is their only store, so they hold with the node down and after its
restart.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import trio

from mesh.base.errors import Refused
from node.base.journal.journal import Journal
from node.base.storage.checksummed import store_object
from node.hooks.gate.pauses import ENDS_AT_PROMPT, PAUSES, read_brakes

PAUSED_MAX = 1_000
"""Paused sessions; a further pause is refused."""
REASON_CHARS_MAX = 400
"""Characters of a pause's reason; the rest is cut."""
BY_MAIL = "mail:"
"""Start of the source of a pause that a message set."""


def store_brakes(gate_dir: str, name: str, fields: dict[str, Any], *, durable: bool = True) -> None:
    """Write a file of :mod:`node.hooks.gate.pauses`, or remove it if there are no fields.

    Raises:
        OurFault: The file stays as it was.
    """
    store_object(f"{gate_dir}/{name}", fields or None, durable=durable)


class Pauses:
    """Pauses and resumes sessions at the gate. Each source has its own pause, and a session goes on when none is left.

    Attributes:
        damaged: The file could not be read at the start; every call asks until the next :meth:`pause` or
            :meth:`resume`.
        listeners: Called after each change.
    """

    def __init__(self, gate_dir: str, journal: Journal) -> None:
        self._gate_dir, self._journal = gate_dir, journal
        stored = read_brakes(gate_dir, PAUSES)
        self._changing = trio.Lock()
        self.damaged = stored is None
        self.listeners: list[Callable[[], None]] = []
        self._paused: dict[str, dict[str, Any]] = {
            key: pauses for key, pauses in (stored or {}).items() if key != "checksum"
        }

    def of(self, agent: str, session: str) -> dict[str, dict[str, Any]]:
        """Return a session's pauses by source, each with its ``reason`` and ``stop``."""
        return dict(self._paused.get(f"{agent} {session}", {}))

    def listed(self) -> list[tuple[str, str, str, str]]:
        """List agent, session, source and reason of every pause."""
        return [
            (*key.partition(" ")[::2], source, pause["reason"])
            for key, pauses in self._paused.items()
            for source, pause in pauses.items()
        ]

    async def pause(
        self, agent: str, session: str, source: str, reason: str, *, stop: bool = False, ends_at_prompt: bool = False
    ) -> None:
        """Deny a session's calls and end its turn; it is on the disk when this returns. With ``stop`` new prompts are
        refused too. With ``ends_at_prompt`` the person is told that their next prompt ends the pause.

        Raises:
            Refused, OurFault: It is not paused.
        """
        async with self._changing:
            before, pause = self.of(agent, session), {"reason": reason[:REASON_CHARS_MAX], "stop": stop}
            if ends_at_prompt:
                pause[ENDS_AT_PROMPT] = True
            if not before and len(self._paused) >= PAUSED_MAX:
                raise Refused(f"{PAUSED_MAX} sessions are paused already", reason="full")
            if before.get(source) != pause:
                await self._store(f"{agent} {session}", {**before, source: pause})
                self._journal.record(
                    "session.stopped" if stop else "session.paused",
                    agent=agent,
                    session=session,
                    source=source,
                    reason=reason,
                )

    async def resume(self, agent: str, session: str, source: str) -> bool:
        """End the pause of one source; returns False if there was none.

        Raises:
            OurFault: It stays paused.
        """
        async with self._changing:
            pauses = self.of(agent, session)
            if (was_paused := pauses.pop(source, None) is not None) or self.damaged:
                await self._store(f"{agent} {session}", pauses)
            if was_paused:
                self._journal.record("session.resumed", agent=agent, session=session, source=source)
        return was_paused

    async def _store(self, key: str, pauses: dict[str, Any]) -> None:
        paused = {name: value for name, value in {**self._paused, key: pauses}.items() if value}
        await trio.to_thread.run_sync(store_brakes, self._gate_dir, PAUSES, paused)
        self._paused, self.damaged = paused, False
        for listener in self.listeners:
            listener()
