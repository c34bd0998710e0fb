"""List of the current sessions with their states, computed from hook events, transcripts and running processes.

Some states change merely with time (unknown becomes ended, working becomes stuck), so they are computed regularly,
except those of sessions that rest or ended long ago. The published fields are built and redacted again only if their
input has changed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain

from node.base.agents.formats import sessions_of
from node.base.agents.last_words import is_question
from node.base.agents.pricing import PriceTable
from node.base.agents.registry import hook_of
from node.base.agents.transcript import Kind, ProcessNote
from node.base.operations.caller import ProcessKey
from node.hooks.event import HookEvent
from node.sessions.status import health_checks
from node.sessions.status.conflicts_and_unguarded import CONFLICT_MS, FileEdit, GuardCheck, conflicts
from node.sessions.status.fold import Evidence, answered_at, fold
from node.sessions.status.hook_state import MAIN, HookLog, HookState
from node.sessions.status.status_rules import SETTLE_MS, UNKNOWN_MS, Life, Status
from node.sessions.status.summary import SessionFacts, SessionState, context_pct, newest_first, state_of
from node.sessions.transcripts.store import Key, StoredSession
from node.sessions.transcripts.transcript_state import Redact, TranscriptState
from node.sessions.transcripts.workspace import Workspace

KEPT_MAX = 1_000
"""Sessions kept in memory; beyond it the least recently active are dropped, and stay only in the database."""
HOUR_MS = 3_600_000
_NO_LIFE = Life()
_NO_HOOKS = HookState()
_NO_PLACE = Workspace(None, None)
_GONE = "its process has ended"


@dataclass(frozen=True, slots=True)
class Candidate:
    """A session that may be shown in a terminal.

    Attributes:
        prompt_ms: Time of its latest prompt.
        ended: It was seen to end after that prompt.
        pid: The only terminal that can show it, if that is known.
        opener: The terminal that showed it first, if that is known.
    """

    key: Key
    cwd: str | None
    prompt_ms: int
    ended: bool = False
    pid: int | None = None
    opener: int | None = None
    is_fork: bool = False


@dataclass(frozen=True, slots=True)
class Recalled:
    """A session's last row in the journal; the fields are those of
    :class:`node.sessions.status.summary.SessionState`.
    """

    status: Status
    pid: int | None
    project: str | None
    hooks_only: bool
    cleared_from: str = ""


@dataclass(frozen=True, slots=True)
class RunningSession:
    """A session with a process, as soon as a hook or a file shows it; it need not be listed yet.

    Attributes:
        folder: The folder in which it began.
        terminal_pid: The process that has its terminal.
        started_ms: Time of its latest start or resumption; 0 without hooks.
        in_turn: It is not waiting for a prompt.
        threads: Ids of its sub-agents.
        mode: Its permission mode; empty without hooks.
    """

    key: Key
    pid: int
    folder: str = ""
    terminal_pid: int | None = None
    started_ms: int = 0
    in_turn: bool = False
    threads: frozenset[str] = frozenset()
    mode: str = ""


@dataclass(slots=True)
class _Session:
    """All evidence about one session, and the results of the last update.

    Attributes:
        recalled: Its status before the node's start.
        used_before: Only the journal shows that it was used before the node's start.
        settled: It ended long ago, so that only new evidence can change its state.
        repriced: The prices have changed since its state was built.
        symptoms: The results of the checks over its transcripts; None if those have changed.
        cleared_from: The session that ``/clear`` has ended for it; None while that is sought.
    """

    stored: StoredSession
    life: Life = _NO_LIFE
    note: ProcessNote | None = None
    log: HookLog | None = None
    recalled: Status | None = None
    status: Status | None = None
    built: tuple[SessionFacts, SessionState] | None = None
    settled: bool = False
    used_before: bool = False
    repriced: bool = False
    symptoms: list[health_checks.Symptom] | None = None
    debounce: health_checks.Debounce = field(default_factory=health_checks.Debounce)
    cleared_from: str | None = ""

    @property
    def window(self) -> int | None:
        """The process in which a person sees it, or saw it last."""
        return self.life.terminal_pid if hook_of(self.stored.agent).shares_process else self.life.pid

    @property
    def alive(self) -> bool:
        return self.life.state == "alive"

    @property
    def hooks(self) -> HookState:
        return self.log.state if self.log else _NO_HOOKS

    @property
    def seen(self) -> TranscriptState:
        """State of its transcript, with the size of the context that its agent has stated for the present model."""
        seen, stop = self.stored.seen, self.hooks.stop
        is_stated = stop and stop.window_tokens and stop.model == (seen.requested or seen.model)
        return replace(seen, window_tokens=stop.window_tokens) if stop and is_stated else seen

    @property
    def is_only_opened(self) -> bool:
        """True if nothing has happened since its start or resumption."""
        started_ms = self.hooks.started_ms or self.life.started_ms
        return max(self.stored.seen.event_ms or 0, self.hooks.last_ms) <= started_ms > 0

    @property
    def active_ms(self) -> int:
        return max(self.stored.last_active_ms, self.log.state.last_ms) if self.log else self.stored.last_active_ms

    @property
    def ended_ms(self) -> int:
        """Time at which it was seen to end; 0 if it was not."""
        status = self.status
        return (
            (status.since_ms or 0) if status and status.word == "ended" and status.source in ("hook", "process") else 0
        )

    @property
    def cwd(self) -> str | None:
        return self.stored.seen.cwd or (self.log and self.log.cwd) or (self.note and self.note.cwd) or None

    @property
    def folder(self) -> str | None:
        return self.stored.seen.folder or self.cwd

    @property
    def used(self) -> bool:
        return self.written or self.hooks.used or self.used_before

    @property
    def written(self) -> bool:
        """True if its transcript has a prompt or a reply; agents also write transcripts without either."""
        return bool(self.stored.seen.turns or self.stored.seen.turn_ms or self.stored.totals)


class Listing:
    """The current sessions of this machine.

    Args:
        prices: The price table.
        redact: Removes secrets and personal data from a text.
        listed_h: Hours after its last activity during which a session without a process is listed.

    Attributes:
        kept_since_ms: Sessions that were active or ended after this time are listed beyond ``listed_h``, as
            ``overdue``.
        resting: Sessions that wait for a prompt, and whose state only new evidence can change.
    """

    def __init__(self, prices: PriceTable, redact: Redact, listed_h: int) -> None:
        self.guard = GuardCheck()
        self.kept_since_ms: int | None = None
        self.resting: set[Key] = set()
        self._surroundings: object = None
        self._updated_ms = 0
        self._prices = prices
        self._redact = redact
        self._listed_ms = listed_h * HOUR_MS
        self._sessions: dict[Key, _Session] = {}
        self._unchecked: set[Key] = set()
        self._conflicts: dict[Key, FileEdit] = {}
        self._unsorted: list[SessionState] = []
        self._listed: list[SessionState] = []

    def use_prices(self, prices: PriceTable) -> None:
        """Build all states again, at other prices."""
        self._prices = prices
        self.resting.clear()
        for session in self._sessions.values():
            session.repriced, session.settled, session.symptoms = True, False, None

    def keep(self, stored: StoredSession) -> None:
        """Add or update a session."""
        session = self._sessions.setdefault((stored.agent, stored.session), _Session(stored))
        session.stored, session.settled, session.symptoms = stored, False, None
        self.resting.discard((stored.agent, stored.session))
        self._note_reload(session)

    def _note_reload(self, session: _Session) -> None:
        ended_ms, sign_ms = session.hooks.ended_ms, max(session.stored.seen.last_ms or 0, session.life.started_ms)
        if session.log and ended_ms and sign_ms > ended_ms and sessions_of(session.stored.agent).reloads_silently:
            session.log.reopen(sign_ms)

    def recall(self, key: Key, recalled: Recalled) -> None:
        """Restore what was known of a session before the node's start; if its process is not found again,
        it has ended.
        """
        status, pid = recalled.status, recalled.pid
        if recalled.hooks_only and key not in self._sessions:
            self._add(key, TranscriptState(project=recalled.project), status.since_ms or 0).used_before = True
            pid = None  # Without files its process may not be found although it runs.
        if (session := self._sessions.get(key)) is None:
            return
        session.cleared_from = recalled.cleared_from
        session.recalled = session.status = replace(
            status, health=tuple(code for code in status.health if code in ("died", "api_error"))
        )
        if pid is not None or session.ended_ms:
            session.life = Life("gone", _GONE, gone_ms=session.ended_ms or None, pid=pid)
        if "unguarded" in status.health:
            self.guard.mark(key, session.active_ms)

    def recall_findings(self, key: Key, findings: Iterable[health_checks.Finding]) -> None:
        """Restore the checks that were on before the node's start."""
        if key in self._sessions:
            self._sessions[key].debounce = health_checks.Debounce(findings)

    def observe(self, event: HookEvent) -> None:
        """Add a hook event; its process counts as running until the next check."""
        key = event.agent, event.session
        session = self._sessions.get(key) or self._add(key, TranscriptState(), event.at_ms)
        session.log = session.log or HookLog()
        if event.name == "SessionStart" and event.reason in ("clear", "resume") and event.process is not None:
            event = replace(event, background_command=self._left_running(event))
        session.log.observe(event, self._redact)
        self._note_reload(session)
        if (event.name, event.reason) == ("SessionStart", "clear"):
            session.cleared_from = None
        session.settled = False
        self.resting.discard(key)
        if event.name == "PreToolUse":
            self.guard.hear(key, event.call_id, event.at_ms)
        if event.name in ("SessionEnd", "Interrupt") or event.at_ms <= (session.life.gone_ms or 0):
            return
        if event.process is not None and not session.alive:
            self._unchecked.add(key)
            session.life = Life("alive", f"process {event.process.pid}", pid=event.process.pid)
        elif session.life.state == "gone" and event.name in ("SessionStart", "UserPromptSubmit"):
            session.life = _NO_LIFE

    def _left_running(self, start: HookEvent) -> str:
        """Name what a session takes over from the one that its process has just left by a slash command."""
        states = [one.hooks for one in self._sessions.values() if one.log and one.log.process == start.process]
        last = max(states, key=lambda state: state.ended_ms or 0, default=None)
        return last.left_running if last is not None and last.end_reason == start.reason else ""

    def knows(self, key: Key) -> bool:
        """Return whether a session is in memory."""
        return key in self._sessions

    def life(self, key: Key) -> Life:
        """Return what is known about a session's process."""
        return self._sessions[key].life if key in self._sessions else _NO_LIFE

    def running(self) -> Iterator[RunningSession]:
        """List the sessions that have a process and have not reported their end."""
        for key, one in self._sessions.items():
            if one.alive and one.life.pid is not None and one.hooks.ended_ms is None:
                hooks, status = one.hooks, one.status
                in_turn = (
                    any(actor.working for actor in hooks.actors.values())
                    if status is None
                    else status.word not in ("your_turn", "limited", "ended") and not status.background
                )
                threads = frozenset((*hooks.actors, *(sub.id for sub in (status.subagents if status else ())))) - {""}
                mode = one.log.mode if one.log else ""
                yield RunningSession(
                    key, one.life.pid, one.folder or "", one.life.terminal_pid, hooks.started_ms, in_turn, threads, mode
                )

    def log(self, key: Key) -> HookLog | None:
        """Return a session's hook events."""
        return self._sessions[key].log if key in self._sessions else None

    def evidence(self, key: Key) -> Evidence:
        """Return all that is known about a session in memory."""
        session = self._sessions[key]
        return Evidence(session.stored.seen, session.life, session.active_ms, session.hooks, session.stored.subagents)

    def candidates(self, agents: Collection[str]) -> Iterator[Candidate]:
        """List the sessions of some agents for their assignment to terminals."""
        for key, session in self._sessions.items():
            seen = session.stored.seen
            is_beside = seen.forked and seen.person is False  # Codex shows a side chat beside its session.
            if key[0] in agents and not is_beside:
                prompt_ms = max(seen.turn_ms or 0, session.hooks.started_ms) or session.active_ms
                yield Candidate(key, session.cwd, prompt_ms, ended=session.ended_ms >= prompt_ms, is_fork=seen.forked)

    def begin_check(self) -> dict[Key, ProcessKey]:
        """Begin a check of the processes; returns those that hooks have named."""
        self._unchecked.clear()
        logs = ((key, session.log) for key, session in self._sessions.items() if session.alive)
        return {key: log.process for key, log in logs if log and log.process and log.state.ended_ms is None}

    def note_running(self, running: Mapping[Key, tuple[Life, ProcessNote | None]], now_ms: int) -> None:
        """Update the processes of all sessions, except those that came to life during the check.

        A session whose running process has disappeared counts as ended, whatever its files contain.

        Args:
            running: Process and status file of each session that has one, running or not.
            now_ms: This machine's clock.
        """
        for key, (life, note) in running.items():
            if key not in self._sessions and note is not None and life.state == "alive":
                seen = TranscriptState(session=note.session, cwd=note.cwd, person=note.person)
                self._add(key, seen, min(note.started_ms or now_ms, now_ms))
        for key, session in self._sessions.items():
            life, note = running.get(key, (_NO_LIFE, None))
            if key in self.resting and life is session.life and note is session.note:
                continue
            self.resting.discard(key)
            old, session.note = session.life, note
            if life.state != "alive" and (key in self._unchecked or old.state == "gone"):
                life = old
            elif life.state != "alive" and old.state == "alive":
                last = life if life.word else old
                life = replace(
                    old,
                    state="gone",
                    why=life.why or _GONE,
                    word=last.word,
                    word_ms=last.word_ms,
                    gone_ms=now_ms,
                    typing=False,
                )
            session.life, session.settled = life, session.settled and life is old
            if session.log and session.alive:
                self._note_reload(session)
                session.log.answer(partial(answered_at, life))

    def note_gone(self, key: Key, now_ms: int) -> None:
        """End a session whose process was never seen, unless it has ended by age; its transcript may be read later."""
        session = self._sessions.get(key) or self._add(key, TranscriptState(), now_ms)
        if session.life.state == "none" and now_ms - session.active_ms < UNKNOWN_MS:
            session.life = Life("gone", _GONE, gone_ms=now_ms)

    def folders(self, key: Key | None = None) -> set[str]:
        """Return the folders whose project and branch are needed, for all sessions or for one."""
        return _folders([self._sessions[key]] if key else self._sessions.values())

    def living_folders(self) -> set[str]:
        """Return the folders of sessions with a running process, whose branch can change at any time."""
        return _folders(session for session in self._sessions.values() if session.alive)

    def recent_edits(self, now_ms: int) -> Iterator[tuple[FileEdit, str | None]]:
        """List the edits that can be part of a conflict, each with its session's folder; links in their paths are not
        resolved.
        """
        since_ms = now_ms - 2 * CONFLICT_MS
        for key, session in self._sessions.items():
            # Each sandbox has files of its own, although their paths are the same.
            if session.active_ms < since_ms or session.stored.sandboxed:
                continue
            stored, life, hooks = session.stored, session.life, session.hooks
            writer = life.terminal_pid or (sessions_of(key[0]).status_folder and life.pid) or key
            for edit in chain(stored.seen.edits, hooks.edits, *(sub.seen.edits for sub in stored.subagents)):
                if edit.at_ms >= since_ms:
                    yield (
                        FileEdit(
                            edit.path, edit.at_ms, key, writer, edit.at_ms < max(hooks.started_ms, life.started_ms)
                        ),
                        session.folder,
                    )

    def note_edits(self, edits: Iterable[FileEdit], now_ms: int) -> None:
        """Find the conflicts among the recent edits."""
        self._conflicts = conflicts(edits, now_ms)
        self.resting.difference_update(self._conflicts)

    def oldest_ms(self, now_ms: int) -> int:
        """Return the time of the last activity that a session without a process needs to be listed."""
        return min(now_ms - self._listed_ms, now_ms if self.kept_since_ms is None else self.kept_since_ms)

    def listed(self) -> list[SessionState]:
        """Return the sessions of the last :meth:`update`."""
        return self._listed

    def update(
        self, places: Mapping[str, Workspace], now_ms: int, only: Key | None = None, besides: Collection[Key] = ()
    ) -> bool:
        """Compute the state of every session, or of one.

        Args:
            places: Project and branch by folder; a session whose folder is missing gets no project.
            now_ms: This machine's clock.
            only: The one session whose evidence has changed.
            besides: Sessions whose files have yet to be read.

        Returns:
            True if the list has changed.
        """
        surroundings = dict(places), dict(self.guard.expected_ms)
        if surroundings != self._surroundings or now_ms < self._updated_ms:
            self.resting.clear()
        self._surroundings, self._updated_ms = surroundings, now_ms
        for key in [only] if only else self._sessions.keys() - self.resting - set(besides):
            self.resting.discard(key)
            self._build(key, self._sessions[key], places, now_ms)
        if only is None:
            oldest_ms = self.oldest_ms(now_ms)
            self._drop(
                [key for key, one in self._sessions.items() if not one.alive and self._latest_ms(one) < oldest_ms]
            )
            self._trim(KEPT_MAX)
        states = [session.built[1] for session in self._sessions.values() if session.built]
        if states == self._unsorted:
            return False
        self._unsorted, listed = states, newest_first(states)
        changed = listed != self._listed
        self._listed = listed
        return changed

    def _latest_ms(self, session: _Session) -> int:
        return max(session.active_ms, 0 if self.kept_since_ms is None else session.ended_ms)

    def _add(self, key: Key, seen: TranscriptState, at_ms: int) -> _Session:
        """Add a session that has no transcript yet."""
        self._trim(KEPT_MAX - 1)
        session = self._sessions[key] = _Session(StoredSession(*key, seen, (), at_ms, 0, 0, False))
        return session

    def _trim(self, count: int) -> None:
        if len(self._sessions) > count:
            self._drop(
                sorted(self._sessions, key=lambda key: (self._sessions[key].alive, self._sessions[key].active_ms))[
                    :-count
                ]
            )

    def _drop(self, keys: Iterable[Key]) -> None:
        for key in keys:
            del self._sessions[key]
            self.guard.forget(key)
            self.resting.discard(key)

    def _build(self, key: Key, session: _Session, places: Mapping[str, Workspace], now_ms: int) -> None:
        overdue = not session.alive and session.active_ms < now_ms - self._listed_ms
        if session.settled and (session.built is None or session.built[0].overdue == overdue):
            return
        if session.hooks.last_ms > now_ms + SETTLE_MS:
            session.log = None  # The clock was set back, so old events would overrule new ones.
        evidence = self.evidence(key)
        status, recalled = fold(evidence, now_ms, session.status), session.recalled
        if recalled and (status.word, status.since_ms) == ("ended", recalled.since_ms) and recalled.word == "ended":
            status = replace(recalled, subagents=status.subagents)
        session.status = status
        findings = session.debounce.look(self._symptoms(key, session, status, now_ms), now_ms)
        session.settled = (
            status.word == "ended" and not findings and now_ms - session.active_ms > UNKNOWN_MS + 2 * CONFLICT_MS
        )
        is_open = session.alive and (session.note or session.stored.seen.forked)
        if not (session.used or (status.word != "ended" and (is_open or session.hooks.actors))):
            session.built = None
            return
        found = {"unguarded": self.guard.is_unguarded(key, evidence, now_ms), "conflict": key in self._conflicts}
        facts = _facts(
            session,
            replace(status, health=(*status.health, *(code for code in found if found[code]))),
            places,
            overdue=overdue,
        )
        if session.cleared_from is None and session.window:
            session.cleared_from = self._predecessor(session)
        was_heard = session.log or (recalled and recalled.source == "hook")
        unheard = "" if was_heard or status.word == "ended" else self.guard.why_unheard(key, evidence)
        facts = replace(facts, findings=findings, cleared_from=session.cleared_from or "", no_hooks=unheard)
        missed = self.guard.missed_call(key)
        if found["unguarded"] and missed and missed.is_past:
            facts = replace(facts, guarded_again=True)
        if session.built is None or session.repriced or session.built[0] != facts:
            session.built, session.repriced = (facts, state_of(facts, self._prices, self._redact)), False
        elif self._can_rest(key, session, status, now_ms):
            self.resting.add(key)

    def _predecessor(self, new: _Session) -> str:
        """Return the id of the session that the same window showed last."""
        before = [
            one
            for one in self._sessions.values()
            if one is not new and one.stored.agent == new.stored.agent and one.window == new.window
        ]
        return max(before, key=lambda one: one.active_ms).stored.session if before else ""

    def _can_rest(self, key: Key, session: _Session, status: Status, now_ms: int) -> bool:
        """Return whether neither time nor its child processes can change a session's state."""
        return (
            (status.word, session.life.word) == ("your_turn", "idle")
            and now_ms - session.active_ms > SETTLE_MS
            and all(sub.status.word == "ended" for sub in status.subagents)
            and session.debounce.is_steady
            and not health_checks.current(session.symptoms or (), None, now_ms)
            and not (session.stored.seen.open_calls or key in self._conflicts or self.guard.suspects(key))
        )

    def _symptoms(self, key: Key, session: _Session, status: Status, now_ms: int) -> list[health_checks.Symptom]:
        other = self._conflicts.get(key)
        found = [health_checks.conflict(other.path, other.session[1])] if other else []
        if status.word == "ended":
            return found
        if session.symptoms is None:
            session.symptoms = health_checks.measure(session.stored, self._prices)
        seen = session.seen
        found += health_checks.current(
            session.symptoms, seen.turn_ms if status.word in ("working", "stuck") else None, now_ms
        )
        return (
            found
            + health_checks.context(context_pct(seen, self._prices))
            + [health_checks.STUCK] * (status.word == "stuck")
        )


def _facts(session: _Session, status: Status, places: Mapping[str, Workspace], *, overdue: bool) -> SessionFacts:
    stored, seen, hooks, note = session.stored, session.seen, session.hooks, session.note
    first, current = places.get(session.folder or "", _NO_PLACE), places.get(session.cwd or "", _NO_PLACE).branch
    written = None if seen.branch in (None, "", "HEAD") else seen.branch
    if stored.deleted and not session.alive:
        hooks = replace(hooks, title=None, last_words=None)
    words = (hooks.last_words, seen.failure or seen.last_words)
    said = _said(hooks, seen) if session.alive or not stored.deleted else ""
    is_headless = hooks.stop.script if hooks.stop else seen.person is False
    has_moved_on = seen.event == Kind.INTERRUPTED or hooks.end_reason == "clear"
    return SessionFacts(
        session=stored.session,
        agent=stored.agent,
        project=first.project if first.present else seen.project or first.project,
        branch=(current or written) if session.alive else (written or current),
        seen=seen if seen.cwd == session.cwd else replace(seen, cwd=session.cwd),
        status=status,
        totals=stored.totals,
        last_active_ms=session.active_ms,
        title=(note.name if note is not None and note.named else None) or seen.title or hooks.title,
        helpers=stored.helpers,
        bad_lines=stored.bad_lines,
        deleted=stored.deleted,
        alive=session.alive and status.word != "ended",
        last_words=words[0]
        if hooks.words_ms >= (seen.event_ms or 1) or hooks.gate_ms > (seen.turn_ms or 0)
        else words[1] or words[0],
        said=said,
        asks=is_question(said) and (seen.in_app or not is_headless) and not has_moved_on,
        errors=max(seen.errors, hooks.errors),
        typing=session.life.typing,
        overdue=overdue,
        started_ms=seen.first_ms or stored.last_active_ms,
        pid=session.life.pid,
        hooks_only=session.used and (stored.sandboxed or not session.written),
        repository=first.repository,
        opened=status.word == "your_turn" and session.is_only_opened,
        cut_off=status.background and _has_command_of_interrupted_turn(session),
    )


def _said(hooks: HookState, seen: TranscriptState) -> str:
    """Return the end of the last message. The transcript may lag, and a hook gets only the start of a long one."""
    stop = hooks.stop
    if stop is None or not stop.said or stop.at_ms < (seen.turn_ms or 0):
        return seen.said
    return seen.said if seen.said and stop.said.endswith("…") else stop.said


def _has_command_of_interrupted_turn(session: _Session) -> bool:
    seen = session.seen
    return seen.event == Kind.INTERRUPTED.value and session.life.commands.get(MAIN, -1) >= (seen.turn_ms or 0)


def _folders(sessions: Iterable[_Session]) -> set[str]:
    return {folder for session in sessions for folder in (session.folder, session.cwd) if folder}
