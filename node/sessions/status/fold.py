"""The fold of all evidence about a session into its status.

Hooks come first. Some things fire no hook, and events are lost while the node is down, so the agent's own files
overrule a hook event if they are newer and say otherwise. The end of the process overrules both.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from node.base.agents.formats import sessions_of
from node.base.agents.transcript import Kind
from node.sessions.status.hook_state import CLOSED, MAIN, Actor, HookCall, HookState
from node.sessions.status.status_rules import (
    LIMIT_UNKNOWN_MS,
    SETTLE_MS,
    TURN_ENDS,
    UNKNOWN_MS,
    Life,
    Status,
    Subagent,
    by_files,
    is_mid_turn,
    limit_reached,
    stuck_if_idle,
    without_process,
)
from node.sessions.transcripts.store import StoredSubagent
from node.sessions.transcripts.transcript_state import TranscriptState

HOOK_START_MS = 100
"""Time after a dialog's event in which a new child process may be another hook, and not the approved command."""
SCRIPT_END_MS = 5_000
"""Time after its turn in which a session that a program started is expected to end; an editor's then waits on."""
_ORDERLY_ENDS = frozenset({"clear", "resume", "logout", "prompt_input_exit"})
_AGENT_WORDS = {"busy": "working", "idle": "your_turn"}
_NO_TRANSCRIPT = TranscriptState()


@dataclass(frozen=True, slots=True)
class Evidence:
    """All that is known about one session.

    Attributes:
        seen: State of its transcript.
        life: Evidence about its process.
        last_active_ms: Time of the last new line or hook event, including those of sub-agents.
    """

    seen: TranscriptState
    life: Life
    last_active_ms: int
    hooks: HookState = field(default_factory=HookState)
    subagents: Sequence[StoredSubagent] = ()

    @property
    def started_ms(self) -> int:
        """Time of its latest start or resumption; 0 if unknown."""
        return max(self.hooks.started_ms, self.life.started_ms)


def fold(evidence: Evidence, now_ms: int, before: Status | None = None) -> Status:
    """Determine a session's status.

    Args:
        evidence: All that is known.
        now_ms: This machine's clock.
        before: The previous result, whose time is kept as long as the status lasts.
    """
    life, hooks, seen = evidence.life, evidence.hooks, evidence.seen
    resumed = max(life.started_ms, (seen.turn_ms or 0) - SETTLE_MS) > (hooks.ended_ms or 0)
    if hooks.ended_ms is not None and not resumed:
        status = _ended(evidence, hooks.ended_ms, "hook", now_ms)
    elif life.state == "gone":
        status = _ended(evidence, _gone_ms(evidence), "process", now_ms)
    elif life.state == "none" and (not hooks.actors or now_ms - evidence.last_active_ms >= UNKNOWN_MS):
        status = without_process(seen, evidence.last_active_ms, now_ms)
        subagents = _stopped(_subagents(evidence, now_ms), "ended" if status.word == "ended" else "unknown")
        return replace(status, health=_failure(evidence), subagents=subagents)
    else:
        status = _running(evidence, now_ms)
    return status if before is None else _continued(before, status, evidence, now_ms)


def answered_at(life: Life, actor: str, asked_ms: int) -> int | None:
    """Return when an actor's dialog was answered in its terminal: the agent no longer waits, or the command has
    started.
    """
    if life.word not in (None, "waiting") and (life.word_ms or 0) > asked_ms:
        return life.word_ms
    started_ms = life.commands.get(actor, 0)
    return started_ms if started_ms > asked_ms + HOOK_START_MS else None


def open_calls(evidence: Evidence) -> list[HookCall]:
    """List the calls that a session and its sub-agents wait for; the transcripts have those that no hook reported."""
    transcripts = {MAIN: evidence.seen} | {sub.id: sub.seen for sub in evidence.subagents}
    finished = {sub.id for sub in evidence.subagents if sub.ended}
    calls: list[HookCall] = []
    for name in dict.fromkeys((*transcripts, *evidence.hooks.actors)):
        seen = transcripts.get(name, _NO_TRANSCRIPT)
        actor = evidence.hooks.actors.get(name)
        if actor is not None and actor.working:
            calls += [call for call in actor.calls if not _has_ended(call, seen)]
        elif name not in finished and not seen.turn_over:  # Also after the gate has denied a parallel call.
            calls += [HookCall(call.call_id, call.tool, call.subject, call.at_ms) for call in seen.open_calls]
    return calls


def _running(evidence: Evidence, now_ms: int) -> Status:
    seen, life, hooks = evidence.seen, evidence.life, evidence.hooks
    subagents = _subagents(evidence, now_ms)
    own = _by_hooks(hooks.actors.get(MAIN), seen) or by_files(seen, life, evidence.last_active_ms, now_ms)
    if own.word != "your_turn" and _is_only_resumed(evidence):
        own = Status("your_turn", life.started_ms, source="process")
    status = _with_subagents(own, [sub.status for sub in subagents])
    if status.word == "your_turn" and status.source == "hook" and hooks.background and not subagents:
        status = replace(status, word="working")
    if status.source == "hook" and _agent_disagrees(status, life, hooks):
        status = _with_subagents(
            by_files(seen, life, evidence.last_active_ms, now_ms), [sub.status for sub in subagents]
        )
    if status.word == "your_turn" and (_is_stopping(evidence) or (life.word and _hands_over(hooks, now_ms))):
        status = replace(status, word="working", source="hook")
    if status.word == "your_turn" or status.source == "transcript":
        if limit_reached(seen, now_ms):
            status = Status("limited", seen.event_ms or evidence.last_active_ms)
        elif (
            hooks.failure == "rate_limit"
            and status.source == "hook"
            and not seen.quota
            and now_ms - hooks.last_ms < LIMIT_UNKNOWN_MS
        ):
            status = replace(status, word="limited")
    if status.word == "working":
        status = stuck_if_idle(status, seen, life, evidence.last_active_ms, now_ms)
    elif status.word == "your_turn":
        status = _after_turn(replace(status, health=_failure(evidence)), evidence, now_ms)
    return replace(status, subagents=subagents, turn_over=own.word == "your_turn")


def _is_only_resumed(evidence: Evidence) -> bool:
    """Return whether the process in a terminal is newer than the last turn, which therefore cannot be running.

    Codex neither ends that turn in its transcript nor fires a hook before the next prompt.
    """
    life, main = evidence.life, evidence.hooks.actors.get(MAIN)
    last_ms = max(evidence.seen.event_ms or 0, main.last_ms if main else 0)
    return life.word is None and life.terminal_pid is not None and 0 < last_ms < life.started_ms


def _is_stopping(evidence: Evidence) -> bool:
    """Return whether the hooks of a ``Stop`` still run, or one has continued the turn; neither fires an event.

    Only afterwards does Claude Code change its status file, and Codex write the end of the turn.
    """
    if (stop := evidence.hooks.last_stop) is None or evidence.life.state != "alive" or _is_only_resumed(evidence):
        return False
    if sessions_of(stop.agent).writes_end_after_stop:
        return evidence.seen.event not in TURN_ENDS
    return evidence.life.word == "busy"


def _after_turn(status: Status, evidence: Evidence, now_ms: int) -> Status:
    """Keep a session ``working`` after its turn while a command of it runs, or its script is about to end."""
    life, stop = evidence.life, evidence.hooks.last_stop
    command = stop.command if stop else ""
    # The status file also knows of a command that the user has ended since.
    actors = {MAIN, *evidence.hooks.actors, *(sub.id for sub in evidence.subagents)}
    if life.background or not actors.isdisjoint(life.commands) or (command and life.word is None):
        return replace(status, word="working", doing=f"in the background: {command or 'a command'}", background=True)
    script = (stop and stop.script) or (evidence.seen.person is False and evidence.seen.turns)
    if script and life.state == "alive" and 0 <= now_ms - (status.since_ms or 0) < SCRIPT_END_MS:
        return replace(status, word="working")
    return status


def _by_hooks(actor: Actor | None, seen: TranscriptState) -> Status | None:
    """Determine what an actor does from its hook events; None if it has none, or its transcript has overtaken them."""
    if actor is None:
        return None
    newer = (seen.event_ms or 0) > actor.last_ms
    if not actor.working:
        return None if newer and is_mid_turn(seen) else Status("your_turn", actor.since_ms, source="hook")
    calls = [call for call in actor.calls if not _has_ended(call, seen)]
    unheard = not calls and any(call.at_ms > actor.last_ms and (call.asks or call.question) for call in seen.open_calls)
    if unheard or (newer and (seen.turn_over or seen.event == Kind.LIMIT.value)):
        return None
    # The newest dialog surely still stands; an older one may have been answered with a Yes, which fires no hook.
    if asking := max(
        (call for call in calls if call.asked_ms is not None), key=lambda call: call.asked_ms or 0, default=None
    ):
        request = f"{'question' if asking.question else 'permission'}: {asking.tool} {asking.subject}"
        return Status("needs_you", asking.asked_ms, request, source="hook")
    return Status(
        "working", actor.since_ms, source="hook", doing=f"{calls[-1].tool} {calls[-1].subject}" if calls else None
    )


def _has_ended(call: HookCall, seen: TranscriptState) -> bool:
    """Return whether a transcript shows the end of a call; inside Codex's scripts it has other ids than the hooks."""
    if any(finished.call_id == call.call_id for finished in seen.finished):
        return True
    candidates = (other for other in seen.pending if other.call_id == call.call_id or other.at_ms <= call.at_ms)
    waits = any(not other.detached or (call.asked_ms and other.subject == call.subject) for other in candidates)
    return (seen.event_ms or 0) > call.at_ms and not waits


def _agent_disagrees(status: Status, life: Life, hooks: HookState) -> bool:
    """Return whether the agent's status file is newer than the hook events and says otherwise."""
    if life.word == "waiting":  # Sub-agents go on behind a dialog, so their events do not make it old.
        # A notification names no call and comes seconds late, so the files know more.
        notified = any(call.asked_ms and not call.tool for actor in hooks.actors.values() for call in actor.calls)
        return (notified or status.word != "needs_you") and (life.word_ms or 0) > hooks.answered_ms
    return _AGENT_WORDS.get(life.word or "", status.word) != status.word and (life.word_ms or 0) > hooks.last_ms


def _hands_over(hooks: HookState, now_ms: int) -> bool:
    """Return whether a sub-agent has just ended after the turn; Claude Code is idle for a moment before it takes the
    result.
    """
    main = hooks.actors.get(MAIN)
    if main is None or main.working:
        return False
    return any(
        sub.role and not sub.working and sub.last_ms > max(main.last_ms, now_ms - SETTLE_MS)
        for sub in hooks.actors.values()
    )


def _with_subagents(own: Status, subagents: Sequence[Status]) -> Status:
    """Combine the status of the session's own agent with those of its sub-agents."""
    asking = [status for status in (own, *subagents) if status.word == "needs_you"]
    if asking:
        return max(asking, key=lambda status: (status.source == "hook", status.since_ms or 0))
    working = [status for status in subagents if status.word == "working"]
    if working and own.word != "working":
        return max(working, key=lambda status: status.doing is not None)
    if own.word == "your_turn" and subagents:
        return replace(own, since_ms=max(status.since_ms or 0 for status in (own, *subagents)))
    return own


def _subagents(evidence: Evidence, now_ms: int) -> tuple[Subagent, ...]:
    stored = {sub.id: sub for sub in evidence.subagents}
    for name, actor in evidence.hooks.actors.items():
        if (
            name != MAIN
            and name not in stored
            and (actor.role is not None or any(call.asked_ms for call in actor.calls))
        ):
            stored[name] = StoredSubagent(name, None, None, None, _NO_TRANSCRIPT, ended=False)
    return tuple(_subagent(sub, evidence, now_ms) for sub in stored.values())


def _subagent(sub: StoredSubagent, evidence: Evidence, now_ms: int) -> Subagent:
    actor, life = evidence.hooks.actors.get(sub.id), evidence.life
    last_ms = max(sub.seen.event_ms or 0, actor.last_ms if actor else 0)
    status = _by_hooks(actor, sub.seen)
    if status is None and not sub.ended:
        own_life = replace(life, word=None, commands={MAIN: life.commands.get(sub.id, 0)})
        status = by_files(sub.seen, own_life, last_ms, now_ms)
        status = status if status.word == "needs_you" else replace(status, word="working", health=())
    if status is None or status.word == "your_turn":
        status = Status("ended", actor.since_ms if actor and not actor.working else last_ms)
    elif gone_ms := [at_ms for at_ms in _without_subagents(evidence) if at_ms > last_ms]:
        status = Status("ended", min(gone_ms))
    return Subagent(sub.id, sub.parent, sub.kind or (actor and actor.role) or None, sub.title, status)


def _without_subagents(evidence: Evidence) -> Iterator[int]:
    """List times at which no sub-agent ran; one that was killed leaves no trace of its end."""
    life, hooks = evidence.life, evidence.hooks
    yield max(hooks.started_ms, life.started_ms - SETTLE_MS)
    if (
        life.word == "idle"
        and life.word_ms is not None
        and not (hooks.background and life.word_ms < hooks.last_ms + SETTLE_MS)
    ):
        yield life.word_ms


def _stopped(subagents: Sequence[Subagent], word: str) -> tuple[Subagent, ...]:
    return tuple(
        sub if sub.status.word == "ended" else replace(sub, status=Status(word, sub.status.since_ms))
        for sub in subagents
    )


def _failure(evidence: Evidence) -> tuple[str, ...]:
    hooks, seen = evidence.hooks, evidence.seen
    reported = hooks.failure not in (None, "rate_limit") and (seen.turn_ms or 0) <= hooks.last_ms
    if hooks.failure == "throttle" and seen.event == Kind.LIMIT.value:  # Only the transcript has the reset.
        reported = False
    written = seen.failure and (seen.event_ms or 0) >= max(hooks.words_ms, hooks.started_ms)
    return ("api_error",) if reported or written else ()


def _gone_ms(evidence: Evidence) -> int:
    """Return when the process was found to have ended; without that, or after a later turn, the time of the last
    activity.
    """
    gone_ms = evidence.life.gone_ms
    return gone_ms if gone_ms and gone_ms >= (evidence.seen.turn_ms or 0) else evidence.last_active_ms


def _ended(evidence: Evidence, at_ms: int, source: str, now_ms: int) -> Status:
    """Describe a session that has ended; it has died if that happened in the middle of a turn, unless it was closed
    while it waited for a person.
    """
    seen, life, hooks = evidence.seen, evidence.life, evidence.hooks
    subagents = _subagents(evidence, now_ms)
    own = _by_hooks(hooks.actors.get(MAIN), seen)
    mid_turn = own.word != "your_turn" if own else is_mid_turn(seen) and not (seen.closed and not seen.open_calls)
    # Esc before the first word of a reply shows only in the status file.
    idle = life.word == "idle" and (life.word_ms or 0) > max(hooks.last_ms, seen.event_ms or 0)
    cut_off = not seen.closed and any(sub.status.word != "ended" for sub in subagents)
    waited = any(one and one.word == "needs_you" for one in (own, *(sub.status for sub in subagents)))
    orderly = hooks.end_reason in _ORDERLY_ENDS or (waited and (source == "hook" or hooks.end_reason == CLOSED))
    died = (cut_off or (mid_turn and not idle)) and not orderly
    return Status(
        "ended",
        at_ms,
        health=("died",) if died else _failure(evidence),
        source=source,
        subagents=_stopped(subagents, "ended"),
    )


def _continued(before: Status, status: Status, evidence: Evidence, now_ms: int) -> Status:
    """Keep the time of a status that lasts, since each source has its own time for one change."""
    if before.since_ms is None or status.since_ms is None or before.source == "age" or before.since_ms > now_ms:
        return status
    if (
        before.word == "needs_you"
        and status.word in ("unknown", "working")
        and _is_unanswered(before.since_ms, status, evidence)
    ):
        return replace(before, subagents=status.subagents)
    if before.background and status.word == "your_turn" and (evidence.seen.turn_ms or 0) <= status.since_ms:
        return replace(status, since_ms=now_ms)  # Its turn ended earlier than its command.
    if before.word != status.word:
        return (
            status
            if status.since_ms >= before.since_ms
            else replace(status, since_ms=_change_ms(before, status, now_ms))
        )
    if status.word == "needs_you":
        anew = status.since_ms > before.since_ms + (0 if status.source == before.source else SETTLE_MS)
        # The kept time may be that of the status file.
        if status.source == "hook" and status.waiting_for == before.waiting_for:
            anew = anew and evidence.hooks.answered_ms > before.since_ms
    elif status.word == "working":
        anew = not evidence.hooks.actors and (evidence.seen.turn_ms or 0) > before.since_ms + SETTLE_MS
    else:
        anew = (evidence.seen.turn_ms or 0) > before.since_ms
    return status if anew and status.since_ms > before.since_ms else replace(status, since_ms=before.since_ms)


def _is_unanswered(asked_ms: int, status: Status, evidence: Evidence) -> bool:
    """Return whether nothing has happened since a dialog whose hook event was lost in a restart of the node."""
    signs_ms = [evidence.last_active_ms, evidence.life.newest_child_ms or 0, *evidence.life.commands.values()]
    return status.source == "transcript" and not evidence.hooks.actors and max(signs_ms) <= asked_ms + HOOK_START_MS


def _change_ms(before: Status, status: Status, now_ms: int) -> int | None:
    """Return the time of a change that has none of its own; an end while the node was down is dated by the last sign of
    life.
    """
    return before.since_ms if status.word == "ended" else now_ms
