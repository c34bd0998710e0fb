"""Status of a session, and what the agent's own files and its process say about it; :mod:`node.sessions.status.fold`
adds the hooks.

Without evidence the status is ``unknown``; processor use alone never decides.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from node.base.agents.transcript import Kind
from node.sessions.status.hook_state import MAIN
from node.sessions.transcripts.transcript_state import PendingCall, TranscriptState

UNKNOWN_MS = 10 * 60_000
"""Time after its last activity, in milliseconds, after which a session without process evidence counts as ``ended``."""
STUCK_MS = 5 * 60_000
"""Time without new lines, new child processes or processor use, in milliseconds, after which a working session is
``stuck``.
"""
SETTLE_MS = 3_000
"""Time in milliseconds during which a tool call may still be starting; a reply without an end may continue for three
times as long."""
LIMIT_UNKNOWN_MS = 5 * 3_600_000
"""Time in milliseconds during which a used-up quota without a known reset time is assumed to stay used up."""

TURN_ENDS = ("", Kind.ENDED.value, Kind.INTERRUPTED.value, Kind.LIMIT.value)
STATUSES = ("needs_you", "your_turn", "working", "limited", "stuck", "ended", "unknown")


@dataclass(frozen=True, slots=True)
class Life:
    """Evidence about a session's process.

    Attributes:
        state: ``alive``, ``gone`` (it was running, or was reported as running, and has ended) or ``none`` (no
            evidence).
        why: Source of the evidence, or the reason why there is none.
        word: The agent's own status: ``busy``, ``idle``, ``waiting``, another one, or None.
        waiting_for: The agent's description of what it waits for.
        word_ms: Time of the agent's last status change.
        newest_child_ms: Start time of the newest child process; None if there is none or that is unknown.
        children_known: Child processes can be listed on this system.
        children_shared: The process has several sessions, so a child or processor use may belong to another one.
        quiet_since_ms: Since when the process has been idle; None if it is busy or that is unknown.
        gone_ms: When the end of the process was noticed.
        terminal_pid: The process that has the session's terminal; for Codex that is not the server.
        started_ms: Start time of the process; 0 if unknown.
        commands: Start time of the newest running command of each actor, by its id (Codex).
        retry_ms: Time of the latest failed request that the agent has logged outside the transcript (Codex).
        typing: Somebody has just typed in the session's terminal.
        background: The agent says that it is idle, and that a command of it runs (Claude Code).
    """

    state: str = "none"
    why: str = ""
    word: str | None = None
    waiting_for: str | None = None
    word_ms: int | None = None
    newest_child_ms: int | None = None
    children_known: bool = False
    quiet_since_ms: int | None = None
    gone_ms: int | None = None
    children_shared: bool = False
    pid: int | None = None
    terminal_pid: int | None = None
    started_ms: int = 0
    commands: Mapping[str, int] = field(default_factory=dict)
    retry_ms: int = 0
    typing: bool = False
    background: bool = False


@dataclass(frozen=True, slots=True)
class Status:
    """Status of a session.

    Attributes:
        word: One of STATUSES.
        since_ms: Time of the last change, or None.
        waiting_for: The question or permission request for the user, in one line, not redacted; or None.
        health: Codes of problems.
        source: Evidence that decided: ``hook``, ``agent`` (its status file), ``transcript``, ``process`` or ``age``.
        doing: The tool call that is running, not redacted; or None.
        background: It is ``working`` only because a command runs after its turn, so it takes a prompt.
        turn_over: Its own agent has ended its turn, whatever its sub-agents do.
    """

    word: str
    since_ms: int | None
    waiting_for: str | None = None
    health: tuple[str, ...] = ()
    source: str = "transcript"
    doing: str | None = None
    subagents: tuple[Subagent, ...] = ()
    background: bool = False
    turn_over: bool = False


@dataclass(frozen=True, slots=True)
class Subagent:
    """A sub-agent with its status; ``parent`` is the sub-agent that started it, or None."""

    id: str
    parent: str | None
    kind: str | None
    title: str | None
    status: Status


def by_files(seen: TranscriptState, life: Life, last_active_ms: int, now_ms: int) -> Status:
    """Determine the status of a running agent from its status file, else from its transcript."""
    status = _by_agent(seen, life) if life.word else _by_transcript(seen, life, last_active_ms, now_ms)
    if status.word in ("working", "unknown") and (calls := seen.open_calls):
        return replace(status, doing=f"{calls[-1].tool} {calls[-1].subject}")
    return status


def without_process(seen: TranscriptState, last_active_ms: int, now_ms: int) -> Status:
    """Determine the status from the transcript and its age; a script's session ends with its turn."""
    if now_ms - last_active_ms >= UNKNOWN_MS:
        return Status("ended", last_active_ms, source="age")
    if seen.closed:
        return Status("ended", last_active_ms)
    if seen.open_calls or not seen.turn_over:
        return Status("unknown", last_active_ms, source="age")
    return Status("ended" if seen.person is False else "your_turn", seen.event_ms or last_active_ms)


def is_mid_turn(seen: TranscriptState) -> bool:
    """Return whether the transcript ends in the middle of a turn."""
    if seen.event in TURN_ENDS:
        return False
    return not (seen.event == Kind.REPLY.value and not seen.open_calls)


def limit_reached(seen: TranscriptState, now_ms: int) -> bool:
    """Return whether a quota is used up and has not been reset since."""
    quota = seen.quota
    if quota is None or (quota.used_pct or 0) < 100:
        return False
    if quota.resets_at_ms is not None:
        return now_ms < quota.resets_at_ms
    return seen.event == Kind.LIMIT.value and now_ms - (seen.event_ms or 0) < LIMIT_UNKNOWN_MS


def _by_agent(seen: TranscriptState, life: Life) -> Status:
    since_ms = life.word_ms if life.word_ms is not None else seen.event_ms
    if life.word == "waiting":
        return Status("needs_you", since_ms, _request_text(life.waiting_for, seen.open_calls), source="agent")
    if life.word == "idle":
        return Status("your_turn", since_ms, source="agent")
    return Status("working", since_ms, source="agent")


def _request_text(stated: str | None, pending: tuple[PendingCall, ...]) -> str:
    """Describe what the agent asks: its own description, followed by the newest open tool call."""
    words = stated or "an answer"
    if not pending:
        return words
    return f"{words}: {pending[-1].tool} {pending[-1].subject}"


def _by_transcript(seen: TranscriptState, life: Life, last_active_ms: int, now_ms: int) -> Status:
    since_ms = seen.event_ms if seen.event_ms is not None else last_active_ms
    if seen.open_calls:
        return _by_pending(seen.open_calls, life, now_ms)
    if seen.event in TURN_ENDS:
        return Status("your_turn", since_ms)
    if seen.event == Kind.REPLY.value and (seen.final or now_ms - last_active_ms > 3 * SETTLE_MS):
        return Status("your_turn", since_ms)
    return Status("working", since_ms)


def _by_pending(pending: tuple[PendingCall, ...], life: Life, now_ms: int) -> Status:
    """Determine the status from an open tool call, which may be running or waiting for a permission."""
    call = pending[-1]
    if call.question:
        return Status("needs_you", call.at_ms, f"question: {call.tool} {call.subject}")
    if now_ms - call.at_ms < SETTLE_MS or life.commands.get(MAIN, -1) >= call.at_ms:
        return Status("working", call.at_ms)
    busy = life.newest_child_ms is not None and life.newest_child_ms >= call.at_ms - SETTLE_MS
    if busy and not (call.asks and life.children_shared):
        return Status("working", call.at_ms)
    if call.asks and life.children_known and not busy:
        return Status("needs_you", call.at_ms, f"permission: {call.tool} {call.subject}")
    return Status("unknown", call.at_ms, health=("tool_or_permission",))


def stuck_if_idle(status: Status, seen: TranscriptState, life: Life, last_active_ms: int, now_ms: int) -> Status:
    """Change the status from ``working`` to ``stuck`` if nothing has happened for STUCK_MS, and note retries."""
    retrying = seen.event == Kind.RETRY.value or life.retry_ms > (seen.event_ms or 0)
    health = ("retrying",) if retrying and status.doing is None else ()
    started_ms = max(last_active_ms, status.since_ms or 0, life.retry_ms)
    called_ms = min([started_ms, *(call.at_ms for call in seen.pending)])
    young = max([life.newest_child_ms or 0, *life.commands.values()]) >= called_ms - SETTLE_MS
    quiet = life.quiet_since_ms is not None and now_ms - life.quiet_since_ms >= STUCK_MS
    if life.children_known and not young and quiet and now_ms - started_ms >= STUCK_MS:
        return replace(status, word="stuck", since_ms=started_ms, health=(*health, "stuck", "no_growth"))
    return replace(status, health=health)
