"""State of a session according to its hook events.

Each hook is a process of its own, so events can overtake each other. The latest ones are kept and applied in the order
of their times.

Observed with Claude Code 2.1.357 and Codex 0.177.3: a Yes in the dialog fires nothing before the tool has ended. Claude
Code fires nothing for a No or Esc, and ``SubagentStop`` without a type for its internal helpers. Codex fires nothing
for a failed patch, a failed API, or a closed terminal. :mod:`node.sessions.status.fold` fills these gaps from other
evidence.
"""

from __future__ import annotations

import bisect
import posixpath
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import reduce

from node.base.agents.calls import tool_call
from node.base.agents.formats import sessions_of
from node.base.agents.last_words import end_of
from node.base.agents.registry import hook_of
from node.base.agents.say_label import without_labels
from node.base.agents.service_errors import names_used_up_quota
from node.base.agents.transcript import fit
from node.base.operations.caller import ProcessKey
from node.hooks.event import HookEvent
from node.hooks.protocol import MAIL_SENTENCE, TEXT_CHARS_MAX
from node.sessions.transcripts.stored_text import title_of
from node.sessions.transcripts.transcript_state import EDITS_MAX, PENDING_MAX, Edit, Redact

REORDERED_MAX = 32
"""Events that can overtake another one; an event that is later still is ignored."""
ACTORS_MAX = 64
"""Sub-agents of one session whose hook events are remembered; beyond it those that ended first are dropped."""
TEXT_BYTES_MAX = 1_000
"""Bytes of one text of a hook event that are kept; the rest is cut off."""
NOTIFICATION_MS = 5_000
"""Least age of a dialog that Claude Code's notification is about."""

MAIN = ""
"""Actor id of the session's own agent."""
_ENDED_BY_GATE = "EndedByGate"
ANSWERED = "Answered"
"""Name of the signal that an actor's dialogs were answered, for which agents have no event."""
CLOSED = "Closed"
"""Name of the signal, and reason of the end, when HiveMesh closes a session's terminal; Codex has no event for it."""


@dataclass(frozen=True, slots=True)
class HookCall:
    """A tool call whose end has not been reported.

    Attributes:
        call_id: Empty if only its dialog was reported.
        asked_ms: Since when it waits for a person; None if it does not.
    """

    call_id: str
    tool: str
    subject: str
    at_ms: int
    question: bool = False
    asked_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Actor:
    """The session's own agent or one of its sub-agents.

    Attributes:
        since_ms: Time when it began or stopped to work.
        last_ms: Time of its latest event.
        role: Type of a sub-agent; None for the agent's internal helpers.
    """

    working: bool
    since_ms: int
    last_ms: int
    calls: tuple[HookCall, ...] = ()
    role: str | None = None


@dataclass(frozen=True, slots=True)
class Stop:
    """An agent's attempt to end its turn, which any of its hooks can delay or refuse.

    Attributes:
        said: End of the agent's last message; redacted.
        script: Nobody sits in front of the session.
        command: What runs in the background, other than sub-agents; redacted.
        window_tokens: Size of the context of ``model``; 0 if it is not stated.
    """

    at_ms: int
    agent: str
    said: str
    script: bool
    command: str
    model: str
    window_tokens: int


@dataclass(frozen=True, slots=True)
class HookState:
    """Result of a session's hook events; its texts are redacted.

    Attributes:
        started_ms: Time of the latest start or resumption.
        ended_ms: Time of the end; None if there was none, or the session was resumed.
        answered_ms: Latest time at which a dialog is known to have closed.
        failure: Type of the API error that ended the last turn.
        background: Sub-agents still ran at the end of the last turn, and none has ended since.
        used: There was a prompt, a tool call or a reply.
        wake_ups: Prompts that were scheduled at the end of the last turn.
        stop: The last ``Stop`` of the session's own agent.
        gate_ms: Time at which the gate last ended a turn.
    """

    actors: Mapping[str, Actor] = field(default_factory=dict)
    started_ms: int = 0
    ended_ms: int | None = None
    end_reason: str = ""
    answered_ms: int = 0
    failure: str | None = None
    background: bool = False
    used: bool = False
    title: str | None = None
    last_words: str | None = None
    words_ms: int = 0
    errors: int = 0
    edits: tuple[Edit, ...] = ()
    wake_ups: tuple[str, ...] = ()
    stop: Stop | None = None
    gate_ms: int = 0

    @property
    def last_stop(self) -> Stop | None:
        """The ``Stop`` that is the latest event of the session's own agent, if it is one."""
        main = self.actors.get(MAIN)
        return self.stop if self.stop and main and not main.working and main.last_ms == self.stop.at_ms else None

    @property
    def left_running(self) -> str:
        """What ran on after the last turn; empty if nothing did."""
        if self.stop and self.stop.command:
            return self.stop.command
        return "a sub-agent" if any(one.working and one.role for one in self.actors.values()) else ""

    @property
    def last_ms(self) -> int:
        """Time of the latest event of any actor."""
        return max((actor.last_ms for actor in self.actors.values()), default=0)


@dataclass(frozen=True, slots=True)
class Signal:
    """The part of a hook event that is kept; ``text`` is redacted, and for a tool call it is the subject.

    Attributes:
        prompted: A start is part of the first turn, as in scripts and always in Codex.
        is_immediate: A notification comes with its dialog, since the agent has no other event for that.
    """

    name: str
    at_ms: int
    actor: str = MAIN
    role: str = ""
    call_id: str = ""
    tool: str = ""
    text: str = ""
    reason: str = ""
    question: bool = False
    denied: bool = False
    background: bool = False
    prompted: bool = False
    is_immediate: bool = False
    edits: tuple[str, ...] = ()
    wake_ups: tuple[str, ...] = ()
    stop: Stop | None = None


class HookLog:
    """The hook events of one session.

    Attributes:
        cwd: The session's folder; Codex's tool events have that of the call instead.
        mode: The latest permission mode of its own agent.
    """

    def __init__(self) -> None:
        self.cwd: str | None = None
        self.mode, self._mode_ms = "", 0
        self.process: ProcessKey | None = None
        self.state = self._before = HookState()
        self._latest: list[Signal] = []

    def observe(self, event: HookEvent, redact: Redact) -> None:
        """Apply an event."""
        if event.cwd and (self.cwd is None or not (event.tool or event.subagent)):
            self.cwd = event.cwd
        if event.mode and not event.subagent and event.at_ms >= self._mode_ms:
            self.mode, self._mode_ms = event.mode, event.at_ms
        if event.at_ms >= self.state.started_ms:
            self.process = event.process or self.process
        self._add(_signal_of(event, redact))

    def answer(self, answered_at: Callable[[str, int], int | None]) -> None:
        """Close the dialogs that other evidence shows to be answered.

        Args:
            answered_at: Takes an actor and the time of its latest dialog; returns the time of the answer, or None.
        """
        for name, actor in self.state.actors.items():
            asked_ms = max((call.asked_ms or 0 for call in actor.calls), default=0)
            if asked_ms and (at_ms := answered_at(name, asked_ms)) is not None:
                self._add(Signal(ANSWERED, max(at_ms, self._latest[0].at_ms), name))

    def latest_calls(self) -> list[HookCall]:
        """List the calls that the gate has let pass among the latest events, whether or not they have ended."""
        begun = (signal for signal in self._latest if signal.name == "PreToolUse" and not signal.denied)
        return [HookCall(signal.call_id, signal.tool, signal.text, signal.at_ms) for signal in begun]

    def close(self, at_ms: int) -> None:
        """Note that the session's terminal is about to be closed."""
        self._add(Signal(CLOSED, at_ms, MAIN))

    def reopen(self, at_ms: int) -> None:
        """Note that the agent has loaded the session again after its end, and waits for a prompt."""
        self._add(Signal("SessionStart", at_ms, reason="resume"))

    def _add(self, signal: Signal) -> None:
        if signal.at_ms < self._before.last_ms:
            return
        bisect.insort(self._latest, signal, key=lambda kept: kept.at_ms)
        self.state = (
            _apply(self.state, signal) if self._latest[-1] is signal else reduce(_apply, self._latest, self._before)
        )
        if len(self._latest) > REORDERED_MAX:
            self._before = _apply(self._before, self._latest.pop(0))


def _signal_of(event: HookEvent, redact: Redact) -> Signal:
    call = tool_call(event.call_id, event.tool, dict(event.tool_input))
    edited = call.edits[:EDITS_MAX] if event.name == "PostToolUse" else ()
    part = sessions_of(event.agent)
    is_ended = part.gate_ends_silently and event.decision is not None and event.decision.get("ends_turn") is True
    text = call.subject if event.tool else "" if MAIL_SENTENCE in event.text else without_labels(event.text)
    if event.name == "Stop" and part.stop_joins_replies:
        text = ""
    if is_ended and event.decision:
        text = str(event.decision.get("reason", ""))
    return Signal(
        _ENDED_BY_GATE if is_ended else event.name,
        event.at_ms,
        actor=event.subagent,
        role=event.subagent_type,
        call_id=event.call_id,
        tool=event.tool,
        text=fit(redact(text), TEXT_BYTES_MAX),
        reason=event.reason,
        question=call.question and event.interactive is not False,
        denied=event.decision is not None and event.decision.get("verdict") == "deny",
        background=event.background_tasks > 0,
        is_immediate=event.name == "Notification" and not hook_of(event.agent).answers,
        prompted=event.process is not None and (part.starts_with_prompt or event.interactive is False),
        edits=tuple(fit(posixpath.normpath(posixpath.join(event.cwd, path)), 1_024) for path in edited),
        wake_ups=tuple(map(redact, event.wake_ups)),
        stop=_stop_of(event, redact) if event.name == "Stop" or event.background_command else None,
    )


def _stop_of(event: HookEvent, redact: Redact) -> Stop:
    command = fit(redact(event.background_command), TEXT_BYTES_MAX)
    said = end_of(event.text, TEXT_CHARS_MAX, redact)
    return Stop(event.at_ms, event.agent, said, event.interactive is False, command, event.model, event.window_tokens)


def _apply(state: HookState, signal: Signal) -> HookState:
    step = _STEPS.get(signal.name)
    return step(state, signal) if step else state


def _calls(state: HookState, signal: Signal) -> tuple[HookCall, ...]:
    actor = state.actors.get(signal.actor)
    return actor.calls if actor else ()


def _asking(calls: tuple[HookCall, ...]) -> int:
    return sum(call.asked_ms is not None for call in calls)


def _moved(state: HookState, signal: Signal, *, working: bool, calls: tuple[HookCall, ...] = ()) -> HookState:
    """Set what the signal's actor does."""
    old = state.actors.get(signal.actor) or Actor(working, signal.at_ms, signal.at_ms)
    answered = _asking(calls) < _asking(old.calls)
    since_ms = signal.at_ms if answered or old.working != working or signal.name == "UserPromptSubmit" else old.since_ms
    last_ms = old.last_ms if signal.name == ANSWERED else signal.at_ms
    role = signal.role or old.role or ("" if signal.name == "SubagentStart" else old.role)
    actors = {**state.actors, signal.actor: Actor(working, since_ms, last_ms, calls[-PENDING_MAX:], role)}
    if len(actors) > ACTORS_MAX:
        del actors[min(actors.keys() - {MAIN}, key=lambda name: (actors[name].working, actors[name].last_ms))]
    closed = answered or (signal.actor == MAIN and not calls)
    return replace(state, actors=actors, answered_ms=signal.at_ms if closed else state.answered_ms)


def _start(state: HookState, signal: Signal) -> HookState:
    if signal.reason == "compact" or signal.actor != MAIN:
        return state
    anew = replace(
        state,
        actors={},
        started_ms=signal.at_ms,
        ended_ms=None,
        end_reason="",
        failure=None,
        background=False,
        wake_ups=(),
        stop=signal.stop,
    )
    return _moved(anew, signal, working=signal.prompted)


def _end(state: HookState, signal: Signal) -> HookState:
    is_closed = state.end_reason == CLOSED and signal.reason in ("", "other")
    return (
        replace(state, ended_ms=signal.at_ms, end_reason=CLOSED if is_closed else signal.reason)
        if signal.actor == MAIN
        else _rest(state, signal)
    )


def _prompt(state: HookState, signal: Signal) -> HookState:
    if signal.actor == MAIN:
        state = replace(
            state,
            ended_ms=None,
            end_reason="",
            failure=None,
            used=True,
            stop=state.stop and replace(state.stop, said=""),
            title=state.title or title_of(signal.text).strip() or None,
        )
    return _moved(state, signal, working=True)


def _call_begins(state: HookState, signal: Signal) -> HookState:
    calls = tuple(
        call for call in _calls(state, signal) if call.tool and not (call.call_id and call.call_id == signal.call_id)
    )
    if not signal.denied:
        asked_ms = signal.at_ms if signal.question else None
        calls += (HookCall(signal.call_id, signal.tool, signal.text, signal.at_ms, signal.question, asked_ms),)
    return _moved(replace(state, used=True), signal, working=True, calls=calls)


def _call_asks(state: HookState, signal: Signal) -> HookState:
    """Mark a call as waiting; the event has no id, so it is found by tool and subject."""
    calls = _calls(state, signal)
    same = [
        call
        for call in calls
        if (call.tool, call.subject) == (signal.tool, signal.text) and (call.question or not call.asked_ms)
    ]
    found = same[-1] if same else HookCall("", signal.tool, signal.text, signal.at_ms, signal.question)
    calls = (*(call for call in calls if call is not found), replace(found, asked_ms=found.asked_ms or signal.at_ms))
    return _moved(replace(state, used=True), signal, working=True, calls=calls)


def _call_ends(state: HookState, signal: Signal) -> HookState:
    if signal.reason == "interrupt":
        return _rest(state, signal)

    def ends(call: HookCall) -> bool:
        if call.call_id and signal.call_id:
            return call.call_id == signal.call_id
        return not call.tool or (call.tool == signal.tool and (call.question or signal.text in ("", call.subject)))

    edits = (
        *(edit for edit in state.edits if edit.path not in signal.edits),
        *(Edit(path, signal.at_ms) for path in signal.edits),
    )
    state = replace(
        state, used=True, errors=state.errors + (signal.name == "PostToolUseFailure"), edits=edits[-EDITS_MAX:]
    )
    actor = state.actors.get(signal.actor)
    if actor is not None and not actor.working:
        return state  # A command in the background can end after its turn.
    return _moved(state, signal, working=True, calls=tuple(call for call in _calls(state, signal) if not ends(call)))


def _answered(state: HookState, signal: Signal) -> HookState:
    calls = _calls(state, signal)
    running = tuple(replace(call, asked_ms=None) for call in calls if call.tool and not call.question)
    return _moved(state, signal, working=True, calls=running) if _asking(calls) else state


def _rest(state: HookState, signal: Signal) -> HookState:
    return _moved(state, signal, working=False)


def _ended_by_gate(state: HookState, signal: Signal) -> HookState:
    """End the turn with the gate's reason as its last words, so that lists show which sessions need a new prompt."""
    return replace(_rest(state, signal), last_words=signal.text, words_ms=signal.at_ms, gate_ms=signal.at_ms)


def _stop(state: HookState, signal: Signal) -> HookState:
    if signal.actor == MAIN:
        failure = (signal.reason or "unknown") if signal.name == "StopFailure" else None
        if failure == "rate_limit" and not names_used_up_quota(signal.text):
            failure = "throttle"
        state = replace(
            state,
            failure=failure,
            background=signal.background,
            used=True,
            wake_ups=state.wake_ups if failure else signal.wake_ups,
            stop=signal.stop or state.stop,
        )
        state = replace(state, last_words=signal.text, words_ms=signal.at_ms) if signal.text else state
    return _rest(state, signal)


def _compaction(state: HookState, signal: Signal) -> HookState:
    """Count ``/compact`` as work, which leaves the commands in the background running. Any other is part of a turn."""
    if signal.reason != "manual" or signal.actor != MAIN:
        return state
    if signal.name == "PreCompact":
        return _moved(state, signal, working=True)
    return _rest(replace(state, stop=state.stop and replace(state.stop, at_ms=signal.at_ms)), signal)


def _subagent_starts(state: HookState, signal: Signal) -> HookState:
    return _moved(state, signal, working=True) if signal.actor != MAIN else state


def _subagent_stops(state: HookState, signal: Signal) -> HookState:
    known = signal.actor != MAIN and (signal.role or signal.actor in state.actors)
    return _rest(replace(state, background=False), signal) if known else state


def _notification(state: HookState, signal: Signal) -> HookState:
    """Use a notification in place of an event that was lost, or that the agent does not have."""
    main = state.actors.get(MAIN)
    if signal.reason == "idle_prompt" and (main is None or main.working):
        return _rest(state, signal)
    if signal.reason not in ("permission_prompt", "elicitation_dialog") or any(
        _asking(actor.calls) for actor in state.actors.values()
    ):
        return state
    may_be_late = signal.reason == "permission_prompt" or any(actor.calls for actor in state.actors.values())
    if may_be_late and not signal.is_immediate and signal.at_ms - state.answered_ms < NOTIFICATION_MS:
        return state  # It has crossed with the answer.
    return _call_asks(state, replace(signal, question=signal.reason == "elicitation_dialog"))


_STEPS: Mapping[str, Callable[[HookState, Signal], HookState]] = {
    "SessionStart": _start,
    "SessionEnd": _end,
    "UserPromptSubmit": _prompt,
    "PreToolUse": _call_begins,
    "PermissionRequest": _call_asks,
    "PostToolUse": _call_ends,
    "PostToolUseFailure": _call_ends,
    "Interrupt": _rest,
    _ENDED_BY_GATE: _ended_by_gate,
    "Stop": _stop,
    "StopFailure": _stop,
    "SubagentStart": _subagent_starts,
    "SubagentStop": _subagent_stops,
    "PreCompact": _compaction,
    "PostCompact": _compaction,
    "Elicitation": _call_asks,
    "ElicitationResult": _answered,
    "Notification": _notification,
    ANSWERED: _answered,
    CLOSED: lambda state, _: replace(state, end_reason=state.end_reason or CLOSED),
}
