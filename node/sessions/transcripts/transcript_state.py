"""State of a transcript after the lines read so far; each new line updates it, so nothing has to be read twice.

It contains only what later lines need, such as the last event, open tool calls and the size of the context. Texts are
kept as they are while lines are read, and redacted when the state is stored.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Annotated

from hive.observation.command_kinds import checksum
from hive.observation.tracker import NEW, Checksum, TrackerState
from mesh.base.codec import Count, Range, Size, added_later
from mesh.base.recent import put_newest
from node.base.agents.formats import sessions_of
from node.base.agents.last_words import end_of
from node.base.agents.say_label import HELD, without_labels
from node.base.agents.transcript import (
    MODELS_MAX,
    PROSE_CHARS_MAX,
    TOKENS_MAX,
    Kind,
    QuotaNote,
    Row,
    StatedCost,
    ToolCall,
    ToolResult,
    fit,
)
from node.base.messages.report import SAID_BYTES_MAX
from node.hooks.protocol import MAIL_SENTENCE
from node.sessions.transcripts.activity import NO_ACTIVITY, Activity
from node.sessions.transcripts.call_tracker import CallTracker, absolute, checksums
from node.sessions.transcripts.stored_text import (
    SUBJECT_BYTES_MAX,
    persons_words,
    redacted_line,
    redacted_name,
    redacted_subject,
    title_of,
)

Redact = Callable[[str], str]
"""Function that removes secrets and personal data from a text."""

PENDING_MAX = 32
"""Open tool calls remembered for one transcript; beyond it the oldest are dropped."""
RECENT_CALLS_MAX = 16
"""Finished tool calls remembered for one transcript; beyond it the oldest are dropped."""
EDITS_MAX = 32
"""Edited files remembered for one transcript; beyond it those edited longest ago are dropped."""
WORDS_BYTES_MAX = 240
"""Bytes of an agent's last words that are stored; the rest is cut off."""
STATE_BYTES_MAX = 256 << 10
"""Bytes of the stored state of one transcript; if it is larger or unreadable, it is dropped and the transcript is read
again from the start."""
WAITED_MS_MIN = 250
"""Least wait before a Codex command, in milliseconds, that shows that a person approved it; a shorter one means a rule.
"""
VERSION = 2
"""Version of the state; a transcript whose stored state is older or brief is read again when it is listed or changes.
"""

TIME = Range(0, (1 << 47) - 1)
TOKENS = Range(0, 1 << 53)


@dataclass(slots=True)
class PendingCall:
    """A tool call without a result.

    Attributes:
        detached: A command that goes on after its script has ended; only the user's answer is not known yet (Codex).
        errors: Number of recent errors before it.
        old: Checksum of the text that it replaces.
        new: Checksum of the text that it writes.
        mark: Checksum of its subject before redaction.
    """

    call_id: Annotated[str, Size(1, 800)]
    tool: Annotated[str, Size(1, 800)]
    subject: Annotated[str, Size(0, SUBJECT_BYTES_MAX)]
    at_ms: Annotated[int, TIME]
    asks: bool
    question: bool
    ran: bool
    waited_ms: Annotated[int, TIME] | None
    detached: bool = False
    errors: Checksum = 0
    old: Checksum = 0
    new: Checksum = 0
    mark: Checksum = added_later(0)


@dataclass(slots=True)
class FinishedCall:
    """A tool call with a result.

    Attributes:
        ran: False if the agent dropped the call before its hooks, as with invalid input or an unknown tool.
        succeeded: It ran, and without an error.
        denied: Its result is an error that quotes a denial of HiveMesh.
    """

    call_id: Annotated[str, Size(1, 800)]
    tool: Annotated[str, Size(1, 800)]
    at_ms: Annotated[int, TIME]
    ended_ms: Annotated[int, TIME]
    ran: bool
    succeeded: bool = added_later(False)
    denied: bool = added_later(False)


def quotes_denial(text: str) -> bool:
    """Tell whether a call's result begins with a denial of HiveMesh, after the agent's own words."""
    start = text[:300]
    return "HiveMesh denied this call" in start or "HiveMesh could not check this call" in start


@dataclass(frozen=True, slots=True)
class Edit:
    """A file that a tool call has changed.

    Attributes:
        path: Absolute if the working folder is known; not redacted, and links are not resolved.
        call_id: The call, as long as it has no result; it may still be refused.
    """

    path: Annotated[str, Size(0, 1_024)]
    at_ms: Annotated[int, TIME]
    call_id: Annotated[str, Size(1, 800)] | None = None


@dataclass(frozen=True, slots=True)
class Quota:
    """The last reported state of a usage quota."""

    window: Annotated[str, Size(0, 16)] | None
    used_pct: Annotated[int, Range(0, 1_000)] | None
    resets_at_ms: Annotated[int, TIME] | None


@dataclass(frozen=True, slots=True)
class TranscriptState:
    """Immutable state of a transcript, for storage. None means unknown.

    Attributes:
        event: Last :class:`Kind` that determines what the session is doing, or empty.
        event_ms: Time of that event.
        turns: Number of prompts and replies; several lines of one reply count once.
        message_id: Id of the last message.
        person: A person uses the session, not a script.
        totals: Usage is reported as running totals (older versions of Codex), or for each reply; None if not known yet.
        forked: The session started as a copy, so its running totals include another session's usage.
        folder: First working folder, which determines the project; ``cwd`` is the last one.
        project: Project of that folder when its repository was last there.
        costs: The agent's own figures for the cost of the session.
        title: The agent's or user's title for the session, else its first prompt.
        last_words: Start of the last prose of the model, in one line.
        finished: The latest calls that have a result, oldest first.
        edits: The latest edit of each file, oldest first.
        planned: Edits of calls that have no result yet.
        errors: Number of tool calls that failed, without those that the user refused.
        closed: The agent ended the session in order, as after ``/exit``, and no turn has begun since.
        failure: Error with which the agent gave up its last turn, such as an API that stayed down.
        failure_status: Its HTTP status, in a state that version 0.6.0 stored.
        failure_cause: Its kind, if the agent states that.
        subagent: Id of the sub-agent whose transcript this is.
        started_by: Id of the sub-agent that started this one; None if the session itself did.
        started_in: Id of the tool call that started this sub-agent.
        role: Type of this sub-agent, such as ``Explore``.
        turn_ms: Time of the latest prompt.
        named: The user chose the title.
        speed: Speed of the replies, for an agent that does not state it with each.
        spawned_ms: Time of the latest trace of a sub-agent; 0 if there is none.
        total_tokens: Tokens of the last running total.
        blurred: The running totals began again, are those of a fork, or cover several models or speeds; so their cost
            may be too low.
        requested: The name by which the agent asked for ``model``.
        goal_ms: Time of the person's last prompt or new goal, if a goal has taken the work over since.
        has_plan: A reply since the last prompt has proposed a plan.
        said: End of the last prose of the model, in one line; empty once a prompt has followed it.
        in_app: A person writes its prompts in an editor's extension or a desktop app.
    """

    session: Annotated[str, Size(0, 64)] | None = None
    parent: Annotated[str, Size(0, 64)] | None = None
    cwd: Annotated[str, Size(0, 4_096)] | None = None
    branch: Annotated[str, Size(0, 800)] | None = None
    model: Annotated[str, Size(0, 800)] | None = None
    title: Annotated[str, Size(0, 200)] | None = None
    first_ms: Annotated[int, TIME] | None = None
    last_ms: Annotated[int, TIME] | None = None
    event: Annotated[str, Size(0, 16)] = ""
    event_ms: Annotated[int, TIME] | None = None
    final: bool = False
    turns: Annotated[int, TOKENS] = 0
    message_id: Annotated[str, Size(0, 800)] | None = None
    person: bool | None = None
    pending: Annotated[tuple[PendingCall, ...], Count(PENDING_MAX)] = ()
    context_tokens: Annotated[int, TOKENS] | None = None
    window_tokens: Annotated[int, TOKENS] | None = None
    quota: Quota | None = None
    totals: bool | None = None
    forked: bool = False
    asked: Annotated[str, Size(0, 800)] | None = None
    reviewed: bool | None = None
    ruled: bool = False
    folder: Annotated[str, Size(0, 4_096)] | None = None
    project: Annotated[str, Size(0, 64)] | None = None
    costs: Annotated[tuple[StatedCost, ...], Count(MODELS_MAX)] = ()
    last_words: Annotated[str, Size(0, WORDS_BYTES_MAX)] | None = None
    finished: Annotated[tuple[FinishedCall, ...], Count(RECENT_CALLS_MAX)] = ()
    edits: Annotated[tuple[Edit, ...], Count(EDITS_MAX)] = ()
    planned: Annotated[tuple[Edit, ...], Count(EDITS_MAX)] = ()
    errors: Annotated[int, TOKENS] = 0
    closed: bool = False
    failure: Annotated[str, Size(0, 200)] | None = None
    subagent: Annotated[str, Size(0, 64)] | None = None
    started_by: Annotated[str, Size(0, 64)] | None = None
    started_in: Annotated[str, Size(0, 800)] | None = None
    role: Annotated[str, Size(0, 800)] | None = None
    turn_ms: Annotated[int, TIME] | None = None
    named: bool = False
    version: Annotated[int, TOKENS] = 0
    tracker: TrackerState = added_later(NEW)
    vitals: Activity = added_later(NO_ACTIVITY)  # The stored name of the activity.
    speed: Annotated[str, Size(0, 128)] | None = added_later(None)
    spawned_ms: Annotated[int, TIME] = added_later(0)
    total_tokens: Annotated[int, TOKENS] = added_later(0)
    blurred: bool = added_later(False)
    requested: Annotated[str, Size(0, 800)] | None = added_later(None)
    goal_ms: Annotated[int, TIME] | None = added_later(None)
    failure_status: Annotated[int, TOKENS] | None = added_later(None)
    failure_cause: Annotated[str, Size(0, 16)] | None = added_later(None)
    has_plan: bool = added_later(False)
    in_app: bool = added_later(False)
    said: Annotated[str, Size(0, SAID_BYTES_MAX)] = added_later("")

    def without_texts(self) -> TranscriptState:
        """Return it without what was said and run, as a state that is read again if its file comes back."""
        return replace(
            self,
            title=None,
            named=False,
            last_words=None,
            said="",
            failure=None,
            pending=(),
            finished=(),
            tracker=NEW,
            vitals=NO_ACTIVITY,
            version=0,
        )

    @property
    def turn_over(self) -> bool:
        """True if the last event ends a turn."""
        return self.event in (Kind.ENDED.value, Kind.INTERRUPTED.value) or (self.final and not self.open_calls)

    @property
    def open_calls(self) -> tuple[PendingCall, ...]:
        """The tool calls that the agent waits for."""
        return tuple(call for call in self.pending if not call.detached)


EMPTY = TranscriptState()


@dataclass(frozen=True, slots=True)
class PromptOutcome:
    """A user's answer to a permission prompt, as proved by a transcript line.

    Attributes:
        call_id: The agent's id of the tool call.
        subject: The command, file path or URL, not redacted.
        verdict: ``approve`` or ``deny``.
        hook_id: The id that hooks get, which is another one for a command in a script (Codex).
        errors: Number of recent errors before the call.
        cost_micro: Cost of the replies before it in the same reading; None if a price is unknown.
    """

    call_id: str
    tool: str
    subject: str
    verdict: str
    cwd: str | None
    at_ms: int
    hook_id: str = ""
    branch: str = ""
    errors: int = 0
    cost_micro: int | None = None


_EVENT_KINDS = frozenset({Kind.PROMPT, Kind.REPLY, Kind.RESULTS, Kind.ENDED, Kind.INTERRUPTED, Kind.RETRY, Kind.LIMIT})


class TranscriptReducer:
    """Updates the state of one transcript with each new line.

    Args:
        agent: Name of the agent.
        state: State to continue from; None for a new transcript.
        helper: The transcript is a sub-agent's own; elsewhere a sub-agent's lines do not say what the session does.
    """

    def __init__(self, agent: str, state: TranscriptState | None = None, *, helper: bool = False) -> None:
        state = state or EMPTY
        self.agent, self._part = agent, sessions_of(agent)
        self.session, self.parent, self.cwd, self.branch = state.session, state.parent, state.cwd, state.branch
        self.model, self.title, self.first_ms, self.last_ms = state.model, state.title, state.first_ms, state.last_ms
        self.event, self.event_ms, self.final, self.turns = state.event, state.event_ms, state.final, state.turns
        self.message_id, self.person, self.requested = state.message_id, state.person, state.requested
        self.pending = {call.call_id: call for call in state.pending}
        self.context_tokens, self.window_tokens, self.quota = state.context_tokens, state.window_tokens, state.quota
        self.totals, self.forked = state.totals, state.forked
        self.asked, self.reviewed, self.ruled = state.asked, state.reviewed, state.ruled
        self.folder, self.project, self.costs = state.folder or state.cwd, state.project, state.costs
        self.helper, self.subagent, self.started_by, self.started_in = (
            helper,
            state.subagent,
            state.started_by,
            state.started_in,
        )
        self.last_words, self.errors, self.closed, self.failure = (
            state.last_words,
            state.errors,
            state.closed,
            state.failure,
        )
        self.failure_cause = state.failure_cause
        self.finished = {call.call_id: call for call in state.finished}
        self.turn_ms, self.role, self.named = state.turn_ms, state.role, state.named
        self.in_app = state.in_app
        self.said = state.said
        self.speed, self.spawned_ms = state.speed, state.spawned_ms
        self.total_tokens, self.blurred = state.total_tokens, state.blurred
        self.goal_ms = state.goal_ms
        self.has_plan = state.has_plan
        self._stored = state
        self.edits = {edit.path: edit.at_ms for edit in state.edits}
        self.planned = deque(state.planned, EDITS_MAX)
        self.tracker = CallTracker(state.tracker, state.vitals)

    def apply(self, row: Row) -> PromptOutcome | None:
        """Update the state with one line.

        Args:
            row: The next line of the transcript.

        Returns:
            The user's answer to a permission prompt, if the line proves one.
        """
        if (at_ms := row.at_ms) is not None:
            if self.first_ms is None or at_ms < self.first_ms:
                self.first_ms = at_ms
            if self.last_ms is None or at_ms > self.last_ms:
                self.last_ms = at_ms
        event = row.kind in _EVENT_KINDS and not row.mid_turn
        if not event and row.kind is Kind.START and self.session is not None:
            return None  # A fork's copy of its parent's first line.
        if self.totals and row.kind is Kind.CONTEXT:
            self.blurred |= row.model not in (None, self.model) or row.speed not in (None, self.speed or "standard")
        if not event:
            self._update_settings(row)
        own = self.helper or not row.helper
        self._update_context(row, own)
        self._update_usage(row, own)
        if row.results and any(one.subagent for one in row.results):
            self.spawned_ms = row.at_ms or self.last_ms or 0
        answer = self._update_calls(row) if row.calls or row.results else None
        if event and own:
            self._update_event(row)
        self.closed = self.closed or row.closed
        return answer

    def _update_context(self, row: Row, own: bool) -> None:
        self.session = self.session or row.session
        if row.cwd:
            self.folder, self.cwd = self.folder or row.cwd, row.cwd
        if row.branch:
            self.branch = row.branch
        if row.model and own:
            self.model, self.requested = row.model, row.requested
        if row.person is not None:
            self.person = row.person
        self.in_app |= row.in_app
        if row.subagent and (self.helper or self.parent):
            self.subagent = self.subagent or row.subagent

    def _update_settings(self, row: Row) -> None:
        """Update what only lines outside the conversation state: origin, permissions, title and costs."""
        self.parent, self.forked = self.parent or row.parent, self.forked or row.forked
        self.started_by, self.started_in = row.started_by or self.started_by, row.started_in or self.started_in
        self.role, self.asked = row.role or self.role, row.asked or self.asked
        self.reviewed = self.reviewed if row.reviewed is None else row.reviewed
        self.ruled, self.speed = self.ruled or bool(row.ruled), row.speed or self.speed
        if row.goal_set_ms is not None:
            self.goal_ms = max(row.goal_set_ms, self.goal_ms or self.turn_ms or 0)
        if (
            row.kind in (Kind.TITLE, Kind.START)
            and row.text
            and (row.helper or not self.helper)
            and (row.named or not self.named)
        ):
            self.title, self.named = row.text, row.named
        if row.dialog and (call := self.pending.get(row.dialog[0])):
            self.pending[call.call_id] = replace(call, asks=row.dialog[1])
        self.costs = with_cost(self.costs, row.cost) if row.cost else row.costs or self.costs

    def _update_usage(self, row: Row, own: bool) -> None:
        if row.context_tokens is not None and own:
            self.context_tokens = row.context_tokens
        if row.window_tokens is not None:
            self.window_tokens = row.window_tokens
        if row.usage is not None and self.totals is None:
            self.totals = row.total
        if row.usage is not None and row.total and self.totals:
            before, self.total_tokens = self.total_tokens, min(row.usage.prompt_tokens + row.usage.output, TOKENS.high)
            self.blurred |= self.forked or self.total_tokens < before
        if row.usage is not None and own and row.total == self.totals:
            self.tracker.activity.usages.append((row.at_ms, row.usage, self.model, row.total))
        if row.limit is not None:
            # Codex states the reset in the line before its refusal.
            stated = self.quota and self.quota.used_pct == 100 and (self.quota.resets_at_ms or 0) > (row.at_ms or 0)
            self.quota = (
                self.quota
                if stated and row.limit.window is None and (row.limit.resets_at_ms is None or row.limit.is_rough)
                else _quota(row.limit)
            )
        elif self.quota and row.kind is Kind.REPLY and not self._part.quota_outlasts_replies:
            self.quota = None

    def counts(self, row: Row) -> bool:
        """Return whether a line's usage counts: running totals only in files without others, and never
        those of a fork.
        """
        return row.usage is not None and row.total == bool(self.totals) and not (row.total and self.forked)

    def _update_calls(self, row: Row) -> PromptOutcome | None:
        for call in row.calls:
            self._open(call, row.at_ms or 0)
        if row.kind not in _EVENT_KINDS:
            self.tracker.outcomes.update(
                (one.call_id, ("", row.at_ms or 0)) for one in row.results if one.verdict == "deny"
            )
            return (
                self._note_ran(row)
                if row.kind is Kind.RAN
                else self._note_patched(row)
                if row.kind is Kind.PATCHED
                else None
            )
        answer = None
        for result in row.results:
            self._finish(self.pending.get(result.call_id), result, row.at_ms or 0)
            for call_id in [
                call_id for call_id in self.pending if result.call_id in (call_id, call_id.partition("#")[0])
            ]:
                asked = self.pending.pop(call_id)
                if row.ran_ms is not None and row.at_ms is not None:
                    asked = replace(asked, ran=True, waited_ms=row.at_ms - asked.at_ms - row.ran_ms)
                if self.asks_person and (
                    result.verdict if asked.tool == "apply_patch" else asked.subject.startswith("apply_patch")
                ):
                    self.tracker.patch_ended(asked.at_ms, result, row.at_ms or 0)
                if _in_script(asked):
                    if asked.asks and not result.failed:  # A command that a hook has refused never gets its line.
                        self.pending[call_id] = replace(asked, detached=True)
                elif not asked.question:
                    verdict = result.verdict if self._states_answers else self._inferred_verdict(asked, result.verdict)
                    answer = self._outcome(asked, verdict, row, result) if verdict else answer
        return answer

    def _finish(self, call: PendingCall | None, result: ToolResult, at_ms: int) -> None:
        """Record the end of a call, once even if several lines report it; its edits count only if it succeeded."""
        if result.call_id in self.finished:
            return
        is_quoted = quotes_denial(result.text)
        if call is not None:
            self.finished[result.call_id] = FinishedCall(
                result.call_id,
                call.tool,
                call.at_ms,
                at_ms,
                result.ran,
                succeeded=result.ran and result.complete and not result.failed and not is_quoted,
                denied=result.failed and is_quoted,
            )
            self._track(call.tool, call.subject, result, at_ms, call.mark)
        elif result.failed and is_quoted and (first := self.pending.get(f"{result.call_id}#0")):
            # A denied command in a script gets no line of its own (Codex).
            denied = FinishedCall(result.call_id, first.tool, first.at_ms, at_ms, ran=False, denied=True)
            self.finished[result.call_id] = denied
        if len(self.finished) > RECENT_CALLS_MAX:
            del self.finished[next(iter(self.finished))]
        self.errors += result.failed and result.verdict != "deny" and HELD not in result.text
        for edit in tuple(self.planned):
            if edit.call_id == result.call_id:
                self.planned.remove(edit)
                if not result.failed:
                    self._note_edit(edit.path, at_ms)
                    self.tracker.changed(
                        result.call_id, at_ms, [edit.path], call.old if call else 0, call.new if call else 0
                    )

    def _track(self, tool: str, subject: str, result: ToolResult, at_ms: int, mark: int = 0) -> None:
        self.tracker.followed(tool, subject, mark, result, at_ms, self.cwd)
        if self.asks_person if self._part.infers_answers else self.person and not result.attributed:
            self.tracker.unattributed.add(result.call_id)

    def _note_edit(self, path: str, at_ms: int) -> None:
        put_newest(self.edits, path, at_ms, EDITS_MAX)

    def _note_patched(self, row: Row) -> PromptOutcome | None:
        """Note the outcome of a patch (Codex), which names the files more exactly than the call; it proves
        no answer.
        """
        (result,) = row.results
        scripted = next(
            (call for call in self.pending.values() if _in_script(call) and call.tool == "apply_patch"), None
        )
        call = self.pending.get(result.call_id) or (scripted and self.pending.pop(scripted.call_id))
        self.planned = deque((edit for edit in self.planned if edit.call_id != result.call_id), EDITS_MAX)
        self._finish(call, result, row.at_ms or 0)
        paths = [absolute(path, self.cwd) for path in row.edited]
        for path in paths:
            self._note_edit(path, row.at_ms or 0)
        self.tracker.changed(result.call_id, row.at_ms or 0, paths, call.old if call else 0, call.new if call else 0)
        return None

    def _outcome(self, asked: PendingCall, verdict: str | None, row: Row, result: ToolResult) -> PromptOutcome | None:
        if not verdict:
            return None
        at_ms = row.at_ms if row.at_ms is not None else asked.at_ms
        if verdict == "deny":
            self.tracker.refused = True
            if result.feedback:
                self.tracker.said(result.feedback, at_ms)
        elif result.complete:  # Codex's line with the outcome comes first, and may have been in the last reading.
            self.tracker.outcomes.setdefault(result.call_id, ("failed" if result.failed else "ok", at_ms))
        context = (result.call_id, self.branch or "", asked.errors)
        return PromptOutcome(asked.call_id, asked.tool, asked.subject, verdict, row.cwd or self.cwd, at_ms, *context)

    def _open(self, call: ToolCall, at_ms: int) -> None:
        if (ended := self.finished.get(call.call_id)) is not None:
            if at_ms <= ended.ended_ms:
                return  # A message that was written again.
            del self.finished[call.call_id]  # Some gateways use an id again.
        if call.edits and call.call_id not in self.pending and "#" not in call.call_id:
            self.planned.extend(Edit(absolute(path, self.cwd), at_ms, call.call_id) for path in call.edits)
        if call.call_id not in self.pending and len(self.pending) >= PENDING_MAX:
            self.pending.pop(next(iter(self.pending)))
        self.pending[call.call_id] = PendingCall(
            call.call_id,
            call.tool,
            call.subject,
            at_ms,
            call.asks,
            call.question,
            False,
            None,
            False,
            self.tracker.recent_errors,
            *checksums(call),
            checksum(call.subject),
        )

    def _note_ran(self, row: Row) -> PromptOutcome | None:
        """Note that a command has run or was declined (Codex); a command in a script is answered by this line alone."""
        (result,) = row.results
        call = self.pending.get(result.call_id) or self._script_command(row.text)
        self._finish(call and replace(call, subject=row.text or call.subject), result, row.at_ms or 0)
        if call is None:  # It went on after its call had returned, or a script has computed it.
            self._track("exec_command", row.text, result, row.at_ms or 0)
            return None
        waited = row.waited_ms is not None and row.waited_ms >= WAITED_MS_MIN
        self.pending[call.call_id] = call = replace(call, ran=result.verdict is None, waited_ms=row.waited_ms)
        if not _in_script(call):
            return None
        del self.pending[call.call_id]
        return self._outcome(call, self._inferred_verdict(call, result.verdict) if waited else None, row, result)

    def _script_command(self, command: str) -> PendingCall | None:
        """Find the open command of a script that a line is about: its id is not in the script, so the text
        must match.
        """
        waiting = [call for call in self.pending.values() if _in_script(call) and call.tool == "exec_command"]
        if same := [call for call in waiting if call.subject == command]:
            return same[0]
        # While a detached command goes on, the line of any later one can come.
        return waiting[0] if len(waiting) == 1 and not waiting[0].detached else None

    @property
    def _states_answers(self) -> bool:
        """True if a verdict in a line proves a person's answer."""
        return self._part.states_answers(attended=self.person is not False and not self.helper)

    @property
    def asks_person(self) -> bool:
        """True if permission requests in this session are answered by a person (Codex)."""
        return self.person is True and self.reviewed is not False and self.asked not in (None, "never")

    def _inferred_verdict(self, call: PendingCall, stated: str | None) -> str | None:
        """Return the user's answer to one call; None if a rule or an interruption could be the cause."""
        if not self.asks_person or not (call.asks or self.asked == "untrusted"):
            return None
        if stated == "deny":
            return None if call.ran else "deny"
        waited = call.waited_ms is not None and call.waited_ms >= WAITED_MS_MIN
        return "approve" if call.ran and waited and call.asks and not self.ruled else None

    def _update_event(self, row: Row) -> None:
        kind = row.kind
        if kind is Kind.REPLY or kind is Kind.PROMPT:
            self._note_message(row)
        elif kind is Kind.ENDED or kind is Kind.INTERRUPTED:
            self.pending = {call_id: call for call_id, call in self.pending.items() if call.detached}
            self.planned.clear()
            self.tracker.refused |= kind is Kind.INTERRUPTED
            if row.failed:
                self.failure = row.text or "the model's API failed"
                self.failure_cause = row.cause
            if self.event == Kind.LIMIT:
                return
        elif kind is Kind.RETRY and (self.final or self.event in (Kind.ENDED, Kind.INTERRUPTED)):
            return
        self.event, self.final = kind, row.final
        if row.at_ms is not None:
            self.event_ms = row.at_ms

    def _note_message(self, row: Row) -> None:
        self.closed, self.failure = False, None
        self.has_plan = row.kind is Kind.REPLY and (self.has_plan or bool(row.plan))
        if row.message_id is not None:
            self.turns += row.message_id != self.message_id
            self.message_id = row.message_id
        elif row.text:
            self.turns += 1
        if row.kind is Kind.PROMPT:
            self.said = ""
            if not row.by_goal:
                self.goal_ms = None
            elif self.goal_ms is None:
                self.goal_ms = self.turn_ms or row.at_ms
            self.turn_ms = row.at_ms
            if MAIL_SENTENCE in row.text:
                return
            is_attended = self.person is not False or self.in_app
            if is_attended and self.turns > 1 and not (self.helper or self.parent) and (words := persons_words(row)):
                self.tracker.said(words, row.at_ms or 0)
            self.title = self.title or title_of(without_labels(row.text)) or None
        elif row.text:
            self.last_words = self.said = row.text

    def freeze(self, redact: Redact, *, brief: bool = False) -> TranscriptState:
        """Return the state as a value that can be stored.

        Args:
            redact: Removes secrets and personal data from the stored texts.
            brief: Drop title, last words, calls and edits, and mark the state as one to be read again.
        """
        if brief:
            self.title, self.last_words, self.finished, self.edits = None, None, {}, {}
            self.said = ""
        return TranscriptState(
            session=_fit(self.session, 64),
            parent=_fit(self.parent, 64),
            cwd=_fit(self.cwd, 4_096),
            branch=self.branch and redacted_name(self.branch, redact),
            model=_fit(self.model, 800),
            requested=_fit(self.requested, 800),
            title=redacted_line(self.title, self._stored.title, 200, redact),
            first_ms=_time(self.first_ms),
            last_ms=_time(self.last_ms),
            event=str(self.event),
            event_ms=_time(self.event_ms),
            final=self.final,
            turns=self.turns,
            message_id=_fit(self.message_id, 800),
            person=self.person,
            pending=tuple(_frozen(call, redact) for call in self.pending.values()),
            context_tokens=self.context_tokens,
            window_tokens=self.window_tokens,
            quota=self.quota,
            totals=self.totals,
            forked=self.forked,
            asked=_fit(self.asked, 800),
            reviewed=self.reviewed,
            ruled=self.ruled,
            speed=_fit(self.speed, 128),
            spawned_ms=_time(self.spawned_ms) or 0,
            total_tokens=self.total_tokens,
            blurred=self.blurred,
            folder=_fit(self.folder, 4_096),
            project=self.project,
            costs=self.costs,
            last_words=redacted_line(self.last_words, self._stored.last_words, WORDS_BYTES_MAX, redact),
            finished=tuple(
                FinishedCall(
                    c.call_id, redacted_name(c.tool, redact) or "?", c.at_ms, c.ended_ms, c.ran, c.succeeded, c.denied
                )
                for c in self.finished.values()
            ),
            edits=tuple(Edit(path, _time(at_ms) or 0) for path, at_ms in self.edits.items()),
            planned=tuple(self.planned),
            errors=self.errors,
            closed=self.closed,
            failure=redacted_line(self.failure, self._stored.failure, 200, redact),
            failure_cause=self.failure_cause if self.failure else None,
            subagent=_fit(self.subagent, 64),
            started_by=_fit(self.started_by, 64),
            started_in=self.started_in,
            role=self.role and redacted_name(self.role, redact),
            turn_ms=_time(self.turn_ms),
            goal_ms=_time(self.goal_ms),
            has_plan=self.has_plan,
            in_app=self.in_app,
            said=self.said if self.said is self._stored.said else end_of(self.said, PROSE_CHARS_MAX, redact),
            named=self.named,
            version=0 if brief else VERSION,
            tracker=NEW if brief else self.tracker.freeze(),
            vitals=NO_ACTIVITY if brief else self.tracker.activity.freeze(redact),
        )


def with_cost(costs: tuple[StatedCost, ...], more: StatedCost) -> tuple[StatedCost, ...]:
    """Add the cost of a reply to that of its model."""
    same = [more, *(cost for cost in costs if cost.model == more.model)]
    total = StatedCost(
        more.model, min(sum(c.output for c in same), TOKENS_MAX), min(sum(c.micro for c in same), TOKENS_MAX)
    )
    return (total, *(cost for cost in costs if cost.model != more.model))[:MODELS_MAX]


def _in_script(call: PendingCall) -> bool:
    """Return whether a command was called by a script, whose id is followed by the command's number (Codex)."""
    return "#" in call.call_id


def _frozen(call: PendingCall, redact: Redact) -> PendingCall:
    call_id, tool, subject = (
        fit(call.call_id, 800) or "?",
        redacted_name(call.tool, redact) or "?",
        redacted_subject(call.subject, redact),
    )
    return replace(
        call, call_id=call_id, tool=tool, subject=subject, at_ms=max(0, call.at_ms), waited_ms=_time(call.waited_ms)
    )


def _quota(limit: QuotaNote) -> Quota:
    used = None if limit.used_pct is None else max(0, min(limit.used_pct, 1_000))
    return Quota(_fit(limit.window, 16), used, _time(limit.resets_at_ms))


def _fit(text: str | None, bytes_max: int) -> str | None:
    return None if text is None else fit(text, bytes_max)


def _time(value_ms: int | None) -> int | None:
    return None if value_ms is None else max(0, min(value_ms, TIME.high))
