"""Turns decisions and findings into this machine's units: validates, redacts and counts them.

Everything that is stored passes ``cleaned``, which redacts every field. Each piece of evidence has an id and counts
once, however often it is read. Tallies form a commutative monoid, so order and grouping do not change the counters.
"""

from __future__ import annotations

import unicodedata
from dataclasses import dataclass, field, replace
from functools import lru_cache

from hive.redaction.redact import TEXT_CHARS_MAX, redact, strip_hidden
from hive.shell.pattern import PATTERN_BYTES_MAX, is_plain, pattern_of, taught_patterns, tool_name
from hive.unit import (
    APPROVE,
    ARTIFACT,
    BROKE,
    CLASSES,
    CORRECTION_WEIGHT,
    COUNT_MAX,
    DEFAULT_CLASSES,
    DENY,
    FILES_MAX,
    LESSON,
    NOTE,
    NOTE_TOOL,
    PERMISSION,
    PERSONAL,
    REPOSITORY_CHARS_MAX,
    TEXT_BYTES_MAX,
    TIME_MS_MAX,
    Context,
    Finding,
    Observation,
    Outcome,
    Topic,
    Unit,
    Verdict,
    has_common_mark,
    is_language,
    path_problem,
    scope_of,
    text_pattern,
    topic_problem,
)
from mesh.base.names import project_from
from mesh.base.printable import truncate

SOURCE_BYTES = 16
CUT_MARK = "…"
"""Last character of a subject that was cut when it was read; nothing is learned from such a decision."""
FIELD_CHARS_MAX = 256
"""Characters kept of a decision's project, tool, agent and session; the rest is cut off."""
SUBJECT_CHARS_MAX = 1024
"""Characters of a redacted command, path or URL that are kept as an example of a lesson; the rest is cut off."""
CONTENT_BYTES_MAX = 1750
"""Bytes of a unit's pattern, text and paths together; observed paths beyond it are left out."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """A redacted decision or finding, and the topic it belongs to.

    Attributes:
        source_id: 16 bytes that identify it.
        verdict: For a finding, ``approve`` counts for the unit and ``deny`` against it.
        subject: The command line, path or URL, redacted and cut to SUBJECT_CHARS_MAX; shown as an example.
        class_: Empty leaves the unit's class as it is.
        by_hand: The user typed it as a lesson: it sets the stance, and replaces text and files if it has any.
        also: Topics of the other commands of the same line, in which it counts too, without its outcome.
        line_key: Key of the topic of the whole line, under which older versions counted and forgot it.
    """

    source_id: bytes
    topic: Topic
    verdict: Verdict
    at_ms: int
    agent: str = ""
    session: str = ""
    subject: str = ""
    context: Context = field(default_factory=Context)
    language: str = ""
    correction: bool = False
    outcome: Outcome = ""
    text: str = ""
    files: tuple[str, ...] = ()
    class_: str = ""
    by_hand: bool = False
    folder: str = ""
    also: tuple[Topic, ...] = ()
    line_key: bytes = b""
    repository: str = ""


@dataclass(frozen=True, slots=True)
class Tally:
    """The counters of one topic, as in ``Unit``."""

    positive: int = 0
    negative: int = 0
    last_observed_ms: int = 0
    broke: int = 0


@dataclass(frozen=True, slots=True)
class OwnUnit:
    """This machine's stored part of one lesson.

    Attributes:
        counted: The sum of the evidence that this database has seen.
        floor: Counters known from elsewhere, such as a record from before a restore, plus the evidence after
            ``floor_ms``.
        floor_ms: Evidence up to this time may be part of ``floor`` already.
        stance: The decision that the user stated by hand, or None.
        language: Language of the unit's project.
        streak: Pieces of evidence against it since the last one for it.
    """

    topic: Topic
    counted: Tally = Tally()
    floor: Tally = Tally()
    floor_ms: int = 0
    stance: Verdict | None = None
    text: str = ""
    files: tuple[str, ...] = ()
    class_: str = ""
    language: str = ""
    streak: int = 0
    repository: str = ""

    @property
    def tally(self) -> Tally:
        """The counters to publish."""
        return joined(self.counted, self.floor)

    @property
    def unit(self) -> Unit:
        """The unit to publish."""
        topic, tally = self.topic, self.tally
        stance = (self.stance or majority(tally)) if topic.category == PERMISSION else NOTE
        return Unit(
            topic.scope,
            topic.category,
            topic.tool,
            topic.pattern,
            stance,
            tally.positive,
            tally.negative,
            tally.last_observed_ms,
            self.text,
            self.stance is not None,
            self.class_ or DEFAULT_CLASSES[topic.category],
            self.files,
            tally.broke,
            self.repository,
        )


def evidence_untrusted(observation: Observation, now_ms: int) -> Evidence | None:
    """Validate and redact a decision and derive its topic.

    Args:
        observation: Read from an agent's files; its texts may contain anything, and may be redacted already.
        now_ms: This machine's clock; an observation with a later time gets this one.

    Returns:
        The evidence, or None if the observation is invalid or has no pattern.
    """
    if observation.subject.endswith(CUT_MARK) or len(observation.subject) > TEXT_CHARS_MAX:
        return None  # the part that was cut off may be what the user decided about
    if strip_hidden(observation.subject) != observation.subject:
        return None
    tool = tool_name(observation.tool[:FIELD_CHARS_MAX])
    scope, denied = _scope(observation.project, ""), observation.verdict == DENY
    patterns = taught_patterns(tool, observation.subject, folder=observation.folder, denied=denied)
    if not patterns:
        return None
    topic, *also = (Topic(scope, PERMISSION, tool, pattern) for pattern in patterns)
    line = pattern_of(tool, observation.subject, folder=observation.folder, denied=denied)
    raw = Evidence(
        observation.source_id,
        topic,
        observation.verdict,
        observation.at_ms,
        observation.agent,
        observation.session,
        observation.subject,
        observation.context,
        observation.language,
        observation.correction,
        observation.outcome,
        folder=observation.folder,
        also=tuple(also),
        line_key=replace(topic, pattern=line).key if line else b"",
        repository=observation.repository,
    )
    return cleaned(raw, now_ms)


def finding_untrusted(finding: Finding, now_ms: int) -> Evidence | None:
    """Validate and redact a finding and derive its topic, like :func:`evidence_untrusted`."""
    if finding.category == PERMISSION or max(len(finding.text), len(finding.pattern)) > TEXT_CHARS_MAX:
        return None
    text = plain_line(finding.text, TEXT_BYTES_MAX)
    if finding.category == LESSON:
        tool, pattern = NOTE_TOOL, text_pattern(text) if any(map(str.isalnum, text)) else ""
    else:
        tool, pattern = tool_name(finding.tool[:FIELD_CHARS_MAX]), plain_line(finding.pattern, PATTERN_BYTES_MAX)
    if finding.category == ARTIFACT and pattern != finding.pattern:
        return None
    raw = Evidence(
        finding.source_id,
        Topic(_scope(finding.project, finding.language), finding.category, tool, pattern),
        APPROVE if finding.positive else DENY,
        finding.at_ms,
        finding.agent,
        finding.session,
        finding.example,
        language=finding.language,
        correction=finding.correction,
        text=text,
        files=finding.files,
        class_=finding.class_,
        repository=finding.repository,
    )
    return cleaned(raw, now_ms)


def _scope(project: str, language: str) -> str:
    return scope_of(project_from(_redacted(project)[:FIELD_CHARS_MAX]) if project.strip() else "", language)


def cleaned(raw: Evidence, now_ms: int) -> Evidence | None:
    """Redact and bound every field of a piece of evidence; None if it is invalid, or its topic contains a secret."""
    topic, context = raw.topic, raw.context
    if len(raw.source_id) != SOURCE_BYTES or raw.verdict not in (APPROVE, DENY) or raw.class_ not in ("", *CLASSES):
        return None
    if any(
        topic_problem(one) or any(_redacted(part) != part for part in (one.scope, one.tool, one.pattern))
        for one in (topic, *raw.also)
    ):
        return None
    text, subject = plain_line(raw.text, TEXT_BYTES_MAX), _redacted(raw.subject).strip()
    files = sorted({path for path in raw.files[: 8 * FILES_MAX] if not path_problem(path) and _redacted(path) == path})
    return Evidence(
        raw.source_id,
        topic,
        raw.verdict,
        max(0, min(raw.at_ms, now_ms, TIME_MS_MAX)),
        _redacted(raw.agent)[:FIELD_CHARS_MAX],
        _redacted(raw.session)[:FIELD_CHARS_MAX],
        subject if len(subject) <= SUBJECT_CHARS_MAX else subject[: SUBJECT_CHARS_MAX - 1] + CUT_MARK,
        Context(
            _redacted(context.branch)[:FIELD_CHARS_MAX],
            _number(context.cost_cents),
            _number(context.errors),
            _number(context.hour, 23),
        ),
        raw.language if is_language(raw.language) and _redacted(raw.language) == raw.language else "",
        raw.correction,
        raw.outcome if raw.verdict == APPROVE and raw.outcome in ("ok", *BROKE) else "",
        text,
        _fitting(topic, text, tuple(files)),
        raw.class_,
        raw.by_hand,
        _redacted(raw.folder)[:SUBJECT_CHARS_MAX],
        raw.also,
        raw.line_key,
        raw.repository if topic.project else "",
    )


_redact_short = lru_cache(512)(redact)  # Projects, sessions and commands repeat.


def _redacted(text: str) -> str:
    return _redact_short(text) if len(text) <= TEXT_BYTES_MAX else redact(text)


def _number(value: int | None, high: int = COUNT_MAX) -> int | None:
    return value if value is not None and 0 <= value <= high else None


def _fitting(topic: Topic, text: str, files: tuple[str, ...]) -> tuple[str, ...]:
    files = files[:FILES_MAX]
    while files and len("".join((topic.pattern, text, *files)).encode()) > CONTENT_BYTES_MAX:
        files = files[:-1]
    return files


def plain_line(text: str, bytes_max: int) -> str:
    """Turn any text into one redacted line of plain characters in NFC, cut to a size; empty if that has no stable
    result.

    Joining lines or cutting can form a new secret, so the steps are repeated until nothing changes.
    """
    for _ in range(4):
        line = " ".join(_redacted(text).split())
        line = unicodedata.normalize("NFC", line if line.isprintable() else "".join(filter(is_plain, line)))
        line = truncate(line, bytes_max).strip()
        if line == text:
            return line
        text = line
    return ""


def tally_of(piece: Evidence) -> Tally:
    """Count one piece of evidence; an approved call that broke something also counts once against."""
    weight, broke = CORRECTION_WEIGHT if piece.correction else 1, int(piece.outcome in BROKE)
    return Tally(weight, broke, piece.at_ms, broke) if piece.verdict == APPROVE else Tally(0, weight, piece.at_ms)


def added(one: Tally, other: Tally) -> Tally:
    """Add the counts of two separate sets of decisions; a counter stops at COUNT_MAX."""
    return Tally(
        min(COUNT_MAX, one.positive + other.positive),
        min(COUNT_MAX, one.negative + other.negative),
        max(one.last_observed_ms, other.last_observed_ms),
        min(COUNT_MAX, one.broke + other.broke),
    )


def joined(one: Tally, other: Tally) -> Tally:
    """Merge two copies of one tally from different times: the higher value of each counter."""
    return Tally(
        max(one.positive, other.positive),
        max(one.negative, other.negative),
        max(one.last_observed_ms, other.last_observed_ms),
        max(one.broke, other.broke),
    )


def majority(tally: Tally) -> Verdict:
    """Return the user's more frequent answer; a tie is a denial, for caution."""
    return APPROVE if tally.positive > tally.negative - tally.broke else DENY


def raised(own: OwnUnit, more: Tally) -> OwnUnit:
    """Add new counts to a unit."""
    floor = added(own.floor, more) if more.last_observed_ms > own.floor_ms else own.floor
    return replace(own, counted=added(own.counted, more), floor=floor)


def with_evidence(own: OwnUnit, piece: Evidence) -> OwnUnit:
    """Apply a new piece of evidence to a unit. Only the user changes text and files, so an acceptance of them lasts."""
    is_newest = piece.at_ms >= own.tally.last_observed_ms
    stance, text, files, class_, streak = own.stance, own.text, own.files, own.class_, own.streak
    if piece.by_hand and piece.repository and own.repository and not has_common_mark(own.repository, piece.repository):
        text, files = piece.text, piece.files  # Nothing of a namesake may pass into what is typed here.
    elif piece.by_hand or not (text or files):
        text, files = piece.text or text, piece.files or files
    if piece.by_hand or not class_ or (piece.class_ == PERSONAL and stance is None):
        class_ = piece.class_ or class_
    if piece.by_hand:
        stance = piece.verdict
    elif piece.correction and is_newest and piece.verdict != stance:
        stance = None
    if is_newest:
        streak = 0 if piece.verdict == APPROVE else streak + 1
    return replace(
        raised(own, tally_of(piece)),
        stance=stance,
        text=text,
        files=_fitting(own.topic, text, files),
        class_=class_,
        language=piece.language or own.language,
        streak=streak,
        repository=_repository_after(own, piece, text, files),
    )


def _repository_after(own: OwnUnit, piece: Evidence, text: str, files: tuple[str, ...]) -> str:
    """Return a unit's marks with new evidence. A repository joins only if it has shown the same text and files."""
    is_shown = piece.by_hand or (piece.text == text and set(files) <= set(piece.files))
    if not piece.repository or not is_shown:
        return own.repository
    if (text, files) != (own.text, own.files) or not own.repository:
        return _lasting_marks(piece.repository)
    known = own.repository.split()
    if any(mark[0] == "r" for mark in set(known) & set(piece.repository.split())):
        return own.repository
    marks = " ".join(dict.fromkeys([*known, *_lasting_marks(piece.repository).split()]))
    room = CONTENT_BYTES_MAX - len("".join((own.topic.pattern, text, *files)).encode())
    return marks if len(marks) <= min(REPOSITORY_CHARS_MAX, room) else own.repository


def _lasting_marks(identity: str) -> str:
    """Leave out the place of a clone that has an origin, since pages have little room."""
    marks = identity.split()
    has_origin = any(mark[0] == "o" for mark in marks)
    return " ".join(mark for mark in marks if not (has_origin and mark[0] == "p"))


def with_published(own: OwnUnit, published: Unit, since: Tally) -> OwnUnit:
    """Bring a unit from a restored database up to this machine's own record of it.

    Args:
        own: The stored unit.
        published: The unit in the record.
        since: The stored evidence from after the record's last observation, which the record cannot contain.
    """
    at_ms = published.last_observed_ms
    if at_ms > own.tally.last_observed_ms:
        stance: Verdict | None = (DENY if published.stance == DENY else APPROVE) if published.is_stated else None
        class_ = own.class_ if own.class_ == PERSONAL else published.class_
        text = published.text or own.text
        own = replace(
            own, stance=stance, text=text, files=_fitting(own.topic, text, published.files or own.files), class_=class_
        )
    own = replace(own, repository=own.repository or published.repository)
    floor = added(Tally(published.positive, published.negative, at_ms, published.broke), since)
    return replace(own, floor=joined(own.floor, floor), floor_ms=max(own.floor_ms, at_ms))
