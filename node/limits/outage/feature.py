"""Keeps one inbox item for each session whose turn was cut short, and carries out the answers."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId, base32, unbase32
from mesh.base.ports import Member
from node.base.agents.service_errors import pause_s
from node.base.features import Feature, Node
from node.base.messages.inbox import EITHER, IN_SANDBOX, OUTSIDE, PROBLEM
from node.base.operations.call import Call
from node.base.storage.state_file import StateFile
from node.base.supervisor import Supervisor
from node.inbox.feature import INBOX
from node.inbox.items.choices import as_lines
from node.inbox.sources.questions import Question, WithAnswerer
from node.limits.budgets.feature import BUDGETS
from node.limits.outage.broken_turn import (
    CONTINUE,
    RETRY,
    BrokenTurn,
    broken_turn,
    headline,
    key_of,
    question_of,
    was_lost,
)
from node.limits.quota.feature import is_held
from node.limits.quota.question import DISMISS
from node.limits.quota.state_file import SETTLED_MAX
from node.sessions.feature import SAY, WATCHER
from node.sessions.status.hook_state import CLOSED
from node.sessions.status.status_rules import is_mid_turn
from node.sessions.status.summary import NO_PROJECT, SessionBody, SessionState
from node.terminals.feature import TERMINALS
from node.terminals.rights import TYPE
from node.terminals.start.feature import START
from node.terminals.terminal import Terminal

ITEMS_MAX = 8
"""Inbox items for sessions whose turn was cut short; the others open as these are answered."""
RETRIES_MS = 24 * 3_600_000
"""Time for which a session tries again after `retry`; then the inbox asks anew."""
WAKE_MS = 60_000
"""Time in which a try must begin a turn; then the inbox asks anew."""
LOOK_S = 2.0
"""Interval of the looks at a broken turn. Its item waits as long, since the transcript lags behind the hooks."""
GO_ON = "Your last turn was cut short by an error. Check what is done, and go on with the work."
GO_ON_AFTER_LIMIT = "The limit that paused this session no longer holds. Check what is done, and go on with the work."


@dataclass(frozen=True, slots=True)
class Answer:
    """A person's answer about a session.

    Attributes:
        turn_ms: Names the latest turn that was dismissed or tried again.
        by: The machine that asked for the tries; empty after a dismissal.
        until_ms: End of the tries.
    """

    turn_ms: int
    by: str = ""
    until_ms: int = 0
    tries: int = 0
    tried_ms: int = 0


@dataclass(slots=True)
class Outages:
    """Follows this machine's sessions; ``file`` has the answers by the keys of their items."""

    node: Node
    file: StateFile[dict[str, Answer]]
    _asked: set[str] = field(default_factory=set)
    _lock: trio.Lock = field(default_factory=trio.Lock)
    _lost: dict[str, Terminal] = field(default_factory=dict)

    async def follow_terminals(self) -> None:
        """Keep the terminals that a reboot or a crash has ended, by their sessions, until cancelled."""
        terminals = self.node.get(TERMINALS)
        while True:
            changed = terminals.changed()
            lost = {terminal.session: terminal for terminal in terminals.local() if self._was_cut_off(terminal)}
            if lost != self._lost:
                self._lost = lost
                self.node.get(WATCHER).announce()
            await changed.wait()

    def _was_cut_off(self, terminal: Terminal) -> bool:
        if terminal.alive:  # It may be back at once, but its turn is not.
            return terminal.attempt > 1 and self.node.live.current.terminals_after_boot == "resume"
        return terminal.state in ("lost", "failed")  # A shutdown may end the agent before its terminal.

    def with_loss(self, state: SessionState) -> SessionState:
        """Mark a session whose turn was lost with its terminal."""
        body = state.body
        terminal = self._lost.get(body.session)
        evidence = self.node.get(WATCHER).evidence(body.agent, body.session) if terminal else None
        if terminal is None or evidence is None or not was_lost(body, evidence.seen, terminal):
            return state
        return replace(state, body=replace(body, cut_short="lost"))

    async def run(self) -> None:
        """Look after each change of the sessions, until cancelled."""
        await self.node.ready.wait()
        await self.node.get(BUDGETS).has_looked.wait()  # Until then, every limit seems to be over.
        with self.node.get(WATCHER).changes() as changes:
            while True:
                await trio.sleep(LOOK_S)
                async with self._lock:
                    turns = await self._broken_turns()
                    await self._look(turns)
                if not turns:
                    await changes.receive()

    async def _broken_turns(self) -> list[BrokenTurn]:
        """List those that nobody has dismissed, and end the tries of sessions that have finished a turn."""
        watcher = self.node.get(WATCHER)
        turns = []
        for state in watcher.listed():
            body = state.body
            if body.task or (evidence := watcher.evidence(body.agent, body.session)) is None:
                continue
            turn = broken_turn(body, evidence)
            answer = self.file.state.get(key_of(body))
            if turn is None:
                if answer and answer.by and body.turn_status == "your_turn" and not is_mid_turn(evidence.seen):
                    await self._drop(key_of(body), answer.turn_ms)
            elif turn.has_ended and evidence.hooks.end_reason == CLOSED:
                await self._drop(turn.key, turn.at_ms)  # A restart forgets that HiveMesh ended it.
            elif answer != Answer(turn.at_ms) and not (turn.cause == "limit" and "at_limit" in body.health):
                turns.append(turn)
        return turns

    async def _is_released(self, turn: BrokenTurn) -> bool:
        """Tell that nothing else holds a turn whose limit is over, and take a yes to that limit as its answer."""
        body = turn.body
        say = self.node.get(SAY).delivery
        is_free = not is_held(self.node, body) and not say.pending(body.agent, body.session)
        with suppress(MeshError):  # On a full disk it gets its item.
            stop = await self.node.get(BUDGETS).stopped.take_yes(body.key)
            written_ms = say.delivered_ms(body.agent, body.session) or 0
            if stop and is_free and not body.opened and written_ms <= stop.at_ms:
                await self._retry(turn, self.node.replica.me)
        return is_free

    async def _look(self, turns: list[BrokenTurn]) -> None:
        now_ms = read_clock().wall_ms
        waiting = []
        for turn in turns:
            if turn.cause == "limit" and not await self._is_released(turn):
                continue
            if turn.has_ended:
                terminal = self._terminal(turn.body)
                goes_on = terminal is not None and terminal.alive
            else:
                goes_on = await self._keep_trying(turn, now_ms)
            if not goes_on and abs(now_ms - (turn.body.since_ms or 0)) >= LOOK_S * 1000:
                waiting.append(turn)
        waiting.sort(key=lambda turn: turn.at_ms)
        wanted = {turn.key: turn for turn in waiting[-ITEMS_MAX:]}
        questions = self.node.get(INBOX).questions
        for key in self._asked - wanted.keys():
            questions.withdraw(key)
        self._asked = set(wanted)
        for turn in wanted.values():
            await questions.ask_person(self._question(turn))

    async def _keep_trying(self, turn: BrokenTurn, now_ms: int) -> bool:
        """Make the next try if it is due; returns False if the session needs a person."""
        answer = self.file.state.get(turn.key)
        if answer is None or not answer.by or now_ms >= answer.until_ms:
            return False
        if turn.cause in ("limit", "refusal") and answer.turn_ms != turn.at_ms:
            return False  # The yes was about another turn.
        if answer.tries and answer.turn_ms == turn.at_ms:
            return now_ms < answer.tried_ms + WAKE_MS
        say = self.node.get(SAY).delivery
        if (answer.tries and turn.cause != "outage") or say.refusal(NodeId(unbase32(answer.by))):
            return False
        body = turn.body
        is_early = answer.tries > 0 and now_ms < (body.since_ms or answer.tried_ms) + pause_s(answer.tries) * 1000
        if is_early or self._is_halted(body):
            return True
        if not say.can_reach(body.key):
            return False
        try:
            await self._store(turn.key, replace(answer, turn_ms=turn.at_ms, tries=answer.tries + 1, tried_ms=now_ms))
            await say.queue(body.agent, body.session, GO_ON_AFTER_LIMIT if turn.cause == "limit" else GO_ON)
        except MeshError:
            return False
        return True

    def _is_halted(self, body: SessionBody) -> bool:
        return "at_limit" in body.health or is_held(self.node, body)

    def _terminal(self, body: SessionBody) -> Terminal | None:
        terminals = self.node.get(TERMINALS).local()
        own = [terminal for terminal in terminals if (terminal.agent, terminal.session) == body.key]
        return max(own, key=lambda terminal: terminal.alive, default=None)

    def _question(self, turn: BrokenTurn) -> Question:
        machine = self.node.replica.me.name
        asked = question_of(turn, machine)
        text, spans = as_lines([asked])
        starts = ""
        if turn.has_ended:
            terminal = self._terminal(turn.body)
            starts = EITHER if terminal and self.node.get(TERMINALS).is_isolated(terminal) else OUTSIDE
        return Question(
            turn.key,
            PROBLEM,
            headline(turn, machine),
            text,
            WithAnswerer(partial(self._settle, turn)),
            tuple(choice.label for choice in asked.choices),
            "" if turn.body.project == NO_PROJECT else turn.body.project,
            passes_words=True,
            session=turn.body.session,
            spans=spans,
            starts=starts,
            says=not starts,
        )

    async def _settle(self, turn: BrokenTurn, answerer: Member, option: str, words: str) -> str:
        async with self._lock:
            if option == DISMISS:
                await self._store(turn.key, Answer(turn.at_ms))
                return ""
            if option in (RETRY, CONTINUE) and not turn.has_ended and not words:
                return await self._retry(turn, answerer)
            if option == CONTINUE and turn.has_ended and words in ("", IN_SANDBOX):
                return await self._continue(turn.body, answerer, only_in_sandbox=words == IN_SANDBOX)
        raise Refused("choose one of the offered answers, without further words", reason="answers")

    async def _retry(self, turn: BrokenTurn, answerer: Member) -> str:
        body = turn.body
        is_halted = self._is_halted(body)
        if not is_halted and not self.node.get(SAY).delivery.can_reach(body.key):
            machine = self.node.replica.me.name
            raise Refused(f"no hook can wake this session; type a prompt into it on {machine}", reason="no_hooks")
        until_ms = read_clock().wall_ms + (WAKE_MS if turn.cause == "limit" else RETRIES_MS)
        await self._store(turn.key, Answer(turn.at_ms, base32(answerer.node), until_ms))
        if turn.cause in ("limit", "lost") and not is_halted:
            return "it continues"
        return "it tries again once it is no longer stopped or at a limit" if is_halted else "it tries again"

    async def _continue(self, body: SessionBody, answerer: Member, *, only_in_sandbox: bool) -> str:
        starter = await self.node.load(START)
        if terminal := self._terminal(body):
            starter.terminals.check(TYPE, terminal.id, answerer.node)
        else:
            starter.terminals.check_opens_unasked(answerer.node)
        arguments = {"session": body.session, "prompt": GO_ON, "sandbox": only_in_sandbox}
        await starter.resume(Call("session.continue", arguments))
        return f"it continues in a terminal on {self.node.replica.me.name}"

    async def _drop(self, key: str, turn_ms: int) -> None:
        with suppress(MeshError):  # A full disk must not keep the items of other sessions back.
            await self._store(key, Answer(turn_ms))

    async def _store(self, key: str, answer: Answer) -> None:
        if self.file.state.get(key) != answer:
            others = [(name, earlier) for name, earlier in self.file.state.items() if name != key]
            await self.file.save(dict([*others, (key, answer)][-SETTLED_MAX:]))


def _open(node: Node, nursery: Supervisor) -> Outages:
    file = StateFile[dict[str, Answer]](
        f"{node.home.data_dir}/outages.json",
        {},
        lambda fields: {key: Answer(**answer) for key, answer in fields["answers"].items()},
        lambda answers: {"answers": {key: asdict(answer) for key, answer in answers.items()}},
    )
    outages = Outages(node, file)
    nursery.keep_running("outages", outages.run)
    nursery.keep_running("outages", outages.follow_terminals)
    node.get(WATCHER).extensions.append(outages.with_loss)
    return outages


OUTAGES: Feature[Outages] = Feature("outages", _open)
