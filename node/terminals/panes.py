"""Finds the pane that a user names: a terminal of ours, or a session in the user's own tmux, on any of the owner's
machines.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from functools import partial

from mesh.base.errors import AMBIGUOUS, Refused, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import NodeId
from node.terminals.service import Terminals
from node.terminals.terminal import PREFIX_CHARS_MIN, NoSuchTerminal, Terminal
from node.terminals.tmux import Pane

SESSION_PREFIX = "session/"
"""Start of the id of a session that runs outside our terminals; the session's own id follows."""


def outside_terminal(node: NodeId, agent: str, session: str, project: str, cwd: str = "") -> Terminal:
    """Describe the terminal of a running session that the user started, so that the same rights apply to it."""
    return Terminal(
        SESSION_PREFIX + session,
        node,
        session[:8],
        agent,
        "running",
        node,
        project=project,
        cwd=cwd,
        session=session,
        has_session=True,
    )


@dataclass(slots=True)
class Panes:
    """Finds terminals on the asking machine, and their panes on the machine that has them.

    Attributes:
        outside: Lists the running sessions of all machines that are in no terminal of ours, by
            :func:`outside_terminal`.
        own_pane: Returns the pane of a running terminal of this machine by its id; raises TmuxFailed.
        user_pane: Returns the pane of the user's own tmux in which a session of this machine runs, or None.
    """

    terminals: Terminals
    outside: Callable[[], Iterable[Terminal]]
    own_pane: Callable[[str], Awaitable[Pane]]
    user_pane: Callable[[Terminal], Awaitable[Pane | None]]

    def locate(self, text: str) -> Terminal:
        """Find a terminal as :meth:`Terminals.find` does, or else a running session by the start of its id.

        Raises:
            NoSuchTerminal: None matches.
            Usage: Several match.
        """
        machine, _, typed = text.strip().rpartition(":")
        node = self.terminals.find_machine(machine).node if machine else None
        prefix = typed.casefold().removeprefix(SESSION_PREFIX)
        outside = [one for one in self.outside() if node in (None, one.node)]
        find_outside = partial(
            find_by_id, "sessions", prefix, outside, lambda one: one.session.casefold(), chars_min=PREFIX_CHARS_MIN
        )
        try:
            terminal = self.terminals.find(text)
        except NoSuchTerminal:
            if not (found := find_outside()):
                raise
        else:
            if terminal.alive or not (found := find_outside()):
                return terminal
        if len(found) > 1:
            raise Usage(
                f"{text[:80]!r} runs in {len(found)} panes", reason=AMBIGUOUS, hint="name its machine: MACHINE:ID"
            )
        return found[0]

    def check(self, act: str, id_: str, peer: NodeId) -> Terminal:
        """Return the terminal of this machine with an id from :meth:`locate`, if a machine has a right on it.

        Raises:
            Refused: It lacks the right.
            NoSuchTerminal: There is none.
        """
        if not id_.startswith(SESSION_PREFIX):
            return self.terminals.check(act, id_, peer)
        self.terminals.check_machine(peer)
        terminal = next((one for one in self.outside() if one.id == id_ and self.terminals.is_here(one)), None)
        if terminal is None:
            raise NoSuchTerminal("that session does not run any more", hint="see hivemesh fleet --all")
        if refused := self.terminals.refusal(act, terminal, peer):
            raise refused
        return terminal

    async def pane(self, terminal: Terminal) -> Pane:
        """Return the pane of a terminal of this machine.

        Raises:
            Refused: Its program has ended (``ended``), or the session runs in no tmux (``no_pane``).
            TmuxFailed: The tmux server cannot be used.
        """
        if terminal.id.startswith(SESSION_PREFIX):
            if (pane := await self.user_pane(terminal)) is None:
                raise Refused(
                    "that session runs neither in a terminal of HiveMesh nor in tmux",
                    reason="no_pane",
                    hint=f"hivemesh open {terminal.session}",
                )
            return pane
        terminal.check_alive()
        return await self.own_pane(terminal.id)
