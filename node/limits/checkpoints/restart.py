"""Restarts of sessions from their checkpoints, for ``then=restart``.

The order loses no work and leaves no second writer: the turn ends, the checkpoint and the count are stored, the old
process ends, and only then the new one starts. If the node stops in between, ``hivemesh terminal restart`` resumes the
old conversation.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from mesh.base.errors import MeshError, OurFault, Refused
from node.base.agents.prompt_text import Author, prompt_for
from node.base.agents.registry import names_with
from node.limits.checkpoints.checkpoint import restart_prompt
from node.limits.checkpoints.service import Checkpoints
from node.sessions.transcripts.store import Key
from node.terminals.host.drafts_and_background import DRAFT, find_unfinished
from node.terminals.host.host import TerminalHost
from node.terminals.terminal import Terminal

RESTARTS_MAX = 3
"""Restarts of one terminal in 24 hours; a further one is refused."""
LOOK_S = 2.0
"""Longest time between two looks at a session that waits for its restart, since messages and brakes end without notice.
"""
_DAY_MS = 86_400_000


@dataclass(slots=True)
class Restarts:
    """Restarts the agents in this machine's terminals.

    Attributes:
        has_message: Tells whether a message waits for a session, which would be dropped with it.
        vetoes: Each returns the reason why a session must not be restarted now, or an empty text.
        announce: Sends a notice, by event and sentence.
    """

    checkpoints: Checkpoints
    host: TerminalHost
    has_message: Callable[[str, str], bool]
    vetoes: list[Callable[[str, str], str]]
    announce: Callable[[str, str], None]
    _ordered: set[str] = field(default_factory=set)

    async def order(self, agent: str, session: str) -> str:
        """Restart a session at the end of its turn, or suggest it where the node does not own the process; returns a
        sentence for its user.
        """
        key = agent, session
        terminal = await self._find_terminal(key)
        try:
            self._check_session(key)
            if terminal is None:
                return self._record_not_restarted(key, None, await self._suggest(key))
            if terminal.id not in self._ordered:
                self._check_count(terminal)
                self._ordered.add(terminal.id)
                self.checkpoints.nursery.start_soon(self._run, key, terminal.id)
        except MeshError as fault:
            return self._record_not_restarted(key, terminal.id if terminal else None, f"not restarted: {fault.message}")
        return "restarts from its checkpoint at the end of its turn"

    def _record_not_restarted(self, key: Key, terminal: str | None, sentence: str) -> str:
        fields = {"agent": key[0], "session": key[1], "project": self.checkpoints.project_of(key), "terminal": terminal}
        self.checkpoints.journal.record("session.not_restarted", **fields, reason=sentence)
        return sentence

    def _check_session(self, key: Key) -> None:
        state = self.checkpoints.watcher.state_of(key)
        if not self.checkpoints.is_on():
            raise Refused("the setting sessions.checkpoints is off", reason="off")
        if state is None or state.body.task:
            raise Refused("it is no session here, or a delegated task, which ends with its turn", reason="no_session")
        if state.body.status == "ended":
            raise Refused("it has ended", reason="ended")
        if key[0] not in names_with("hook") or self.checkpoints.of_agent(key[1]):
            raise Refused("only a person's sessions of agents with hooks have checkpoints", reason="agent")

    def _terminal(self, key: Key) -> Terminal | None:
        return next((one for one in self.host.terminals.local() if one.alive and (one.agent, one.session) == key), None)

    async def _find_terminal(self, key: Key) -> Terminal | None:
        """Find a session's terminal, which learns of a new session a moment after the rules do."""
        terminals = self.host.terminals
        with trio.move_on_after(LOOK_S):
            while self._terminal(key) is None and any(one.alive and one.agent == key[0] for one in terminals.local()):
                await terminals.changed().wait()
        return self._terminal(key)

    def _check_count(self, terminal: Terminal) -> None:
        since_ms = self.checkpoints.now_ms() - _DAY_MS
        if (
            len(
                self.checkpoints.journal.latest(
                    "session.restarted", since_ms=since_ms, limit=RESTARTS_MAX, terminal=terminal.id
                )
            )
            >= RESTARTS_MAX
        ):
            raise Refused(
                f"the terminal {terminal.name} was restarted {RESTARTS_MAX} times in 24 hours, which is the limit",
                reason="limit",
            )

    async def _first_prompt(self, key: Key) -> str:
        checkpoint = await self.checkpoints.save(key, "restart")
        if checkpoint is None or not checkpoint.goal:
            raise Refused(
                "no prompt of its user is known, so a new session would not know its goal", reason="no_checkpoint"
            )
        token = await self.checkpoints.pass_on(key[0], checkpoint)
        return prompt_for(key[0], restart_prompt(checkpoint, token), Author.OTHER)

    async def _suggest(self, key: Key) -> str:
        prompt = await self._first_prompt(key)
        try:
            path = await trio.to_thread.run_sync(self.checkpoints.store.write_prompt, *key, prompt)
        except OSError as error:
            raise OurFault(f"the checkpoint cannot be written: {error.strerror}") from None
        return (
            f'to go on from its checkpoint, leave the agent and type there: {key[0]} "$(cat {shlex.quote(str(path))})"'
        )

    def _is_ready(self, key: Key, id_: str) -> bool:
        """Tell whether nothing would be lost if the session ended now.

        Raises:
            Refused: It is no longer to be restarted.
        """
        self._check_session(key)
        state, terminal = self.checkpoints.watcher.state_of(key), self._terminal(key)
        if state is None or terminal is None or terminal.id != id_:
            raise Refused("it has left its terminal", reason="ended")
        is_busy = (
            state.body.typing or self.has_message(*key) or any(one.status != "ended" for one in state.body.subagents)
        )
        return state.body.turn_status == "your_turn" and not is_busy and not any(veto(*key) for veto in self.vetoes)

    async def _wait_prompt(self, key: Key, id_: str) -> str:
        """Wait for the end of a turn and of all that would end with the agent, and return the next session's first
        prompt.
        """
        told = False

        async def is_free() -> bool:
            nonlocal told
            if not self._is_ready(key, id_) or (terminal := self._terminal(key)) is None:
                return False
            if (found := await find_unfinished(self.checkpoints.watcher, self.host, terminal)) and not told:
                told = True
                what = f"{DRAFT} or background work"  # Not their texts, since a notice may leave the machine.
                self.announce(
                    "session.restart",
                    f"{terminal.name} is not restarted while it has {what}; "
                    f"to look: hivemesh terminal attach {id_[:12]}",
                )
            return not found and self._is_ready(key, id_)

        with self.checkpoints.watcher.changes() as changes:
            while True:
                if await is_free():
                    prompt = await self._first_prompt(key)
                    await self.checkpoints.watcher.scan_once()
                    if await is_free():
                        return prompt
                with trio.move_on_after(LOOK_S):
                    await changes.receive()

    async def _run(self, key: Key, id_: str) -> None:
        journal = self.checkpoints.journal
        fields = {"agent": key[0], "session": key[1], "project": self.checkpoints.project_of(key), "terminal": id_}
        try:
            prompt = await self._wait_prompt(key, id_)
            await journal.commit("session.restarted", **fields)
            self.host.jobs.first_prompts[id_] = prompt
            await self.host.restart(id_, force=True)
        except MeshError as fault:
            self._record_not_restarted(key, id_, f"not restarted: {fault.message}")
        finally:
            self.host.jobs.first_prompts.pop(id_, None)
            self._ordered.discard(id_)
