"""Data types of the hive: observation, finding, unit, their keys, and validation of what peers send.

A *unit* is one machine's part of a lesson, such as how often its user approved and denied tool calls that match one
pattern. Its counters only grow and never include decisions made on other machines. A lesson combines the units of all
machines.
"""

from __future__ import annotations

import re
import unicodedata
from dataclasses import dataclass
from typing import Annotated, Final, Literal

from hive.shell.pattern import PATTERN_BYTES_MAX, is_plain, is_tool_name, kind_of, pattern_problem
from mesh.base.clock import FUTURE_MS_MAX
from mesh.base.codec import Count, Malformed, Range, Size, added_later, decode_untrusted
from mesh.base.crypto import digest
from mesh.base.errors import Usage
from mesh.base.names import base32, project_name

LESSON_KIND: Final = 48
ACCEPTANCE_KIND: Final = 49
UNIT_BYTES_MAX = 2048
"""Bytes of an encoded unit before it is sealed; a peer's larger one is dropped."""
COUNT_MAX = (1 << 31) - 1
"""Highest value of a unit's counters; at it they stop growing."""
TIME_MS_MAX = (1 << 47) - 1
"""Latest time a unit may contain, in milliseconds since 1970; a later one is clamped or makes the unit invalid."""
TEXT_BYTES_MAX = 1024
"""Bytes of a lesson's text; a longer one is refused if typed, and cut if observed."""
FILES_MAX = 8
"""Files that one lesson may name; more are refused if typed, and left out if observed."""
PATH_BYTES_MAX = 200
"""Bytes of the path of a file that a lesson names; a longer one is invalid."""
CORRECTION_WEIGHT = 5
"""Number of decisions that one correction counts as."""
REPOSITORY_CHARS_MAX = 168
"""Characters of the marks of a unit's repositories: twelve marks. Further repositories do not get it."""
KEY_BYTES = 16
SHORT_CHARS = 8
"""Characters of a lesson's base32 key that lists show as its id."""

PERMISSION: Final = "permission"
"""Category of lessons that come from a user's answers to permission prompts."""
FAILURE: Final = "failure"
LESSON: Final = "lesson"
ACCURACY: Final = "accuracy"
ARTIFACT: Final = "artifact"
CATEGORIES: Final = (PERMISSION, FAILURE, LESSON, ACCURACY, ARTIFACT)
GLOBAL: Final = "global"

BEST_PRACTICE: Final = "best_practice"
TECHNIQUE: Final = "technique"
WORKFLOW_PATTERN: Final = "workflow_pattern"
PERSONAL: Final = "personal"
"""Class of the units that never leave their machine."""
CLASSES: Final = (BEST_PRACTICE, TECHNIQUE, WORKFLOW_PATTERN, PERSONAL)
DEFAULT_CLASSES: Final = {
    PERMISSION: BEST_PRACTICE,
    FAILURE: TECHNIQUE,
    LESSON: BEST_PRACTICE,
    ACCURACY: WORKFLOW_PATTERN,
    ARTIFACT: TECHNIQUE,
}

Verdict = Literal["approve", "deny"]
APPROVE: Final = "approve"
DENY: Final = "deny"
NOTE: Final = "note"
"""Stance of every unit that is no permission; versions that know only permissions ignore units with it."""
NOTE_TOOL: Final = "Note"
"""Tool of a unit that is about no tool."""
SAID, QUOTED = 1, 2
"""Origins of a text: its owner's messages, or an agent or tool, whose words the owner has at most confirmed."""
TYPED = "you typed: "
"""Start of an example that quotes a message. It is shown only on this machine, and so is in no item's text."""
NOT_TYPED = "You took this text over unedited."
"""The example of a lesson that is stored as if it was typed, but has the words of an agent or a tool."""

Outcome = Literal["", "ok", "failed", "undone"]
BROKE: Final = ("failed", "undone")

_LANGUAGE = re.compile(r"[a-z][a-z0-9+#-]{0,31}\Z")
_PATH_PART = re.compile(r"[\w.@+*\[(][\w.@+*\[\]()=, -]*(?<![. ])\Z")
_PROSE_MARKS = re.compile(
    r"""[,;:"'`()¡¿«»\u2013\u2014\u2018-\u201f、。]|(?<=\w)-(?=\w)|[.!?]+(?=["'`)\u2019\u201d]*(?:\s|\Z))| - """
)


@dataclass(frozen=True, slots=True)
class Context:
    """Circumstances of a decision; empty or None where unknown. They stay on this machine.

    Attributes:
        cost_cents: Cost of the session so far, in US cents.
        errors: Number of the session's recent tool calls that failed.
        hour: Local hour, 0 to 23.
    """

    branch: str = ""
    cost_cents: int | None = None
    errors: int | None = None
    hour: int | None = None


@dataclass(frozen=True, slots=True)
class Observation:
    """One decision a user made about one pending tool call.

    Attributes:
        source_id: 16 bytes that identify the decision; reading the same transcript again gives the same id.
        agent: The agent that asked, such as ``claude``.
        session: The agent's own id of the session.
        project: The project's name, or empty.
        tool: The agent's name of the tool.
        subject: The command line, file path or URL of the tool call, original or redacted. One that ends with an
            ellipsis was cut, and nothing is learned from it.
        verdict: The user's answer.
        at_ms: Time of the answer, in milliseconds since 1970.
        folder: The session's absolute working folder; empty if unknown.
        language: The project's main language in lower case, or empty.
        correction: The user overruled an earlier answer; it counts CORRECTION_WEIGHT times.
        outcome: The result of an approved call; empty while unknown.
        repository: Identity of the project's repository, or empty.
    """

    source_id: bytes
    agent: str
    session: str
    project: str
    tool: str
    subject: str
    verdict: Verdict
    at_ms: int
    folder: str = ""
    context: Context = Context()
    language: str = ""
    correction: bool = False
    outcome: Outcome = ""
    repository: str = ""


@dataclass(frozen=True, slots=True)
class Finding:
    """One occurrence of a failure, lesson, accuracy or artifact; its texts need not be redacted.

    Attributes:
        source_id: 16 bytes that identify the occurrence, which counts once.
        project: The project's name. Without one, the scope is ``language``, and without that it is global.
        pattern: One line: a failure's signature, the subject of an accuracy, an artifact's path or command. A lesson
            has none.
        text: Free text; it identifies a lesson. The first text of a topic stays.
        files: Paths relative to the project; invalid ones are left out.
        positive: False counts against: a wrong answer, a lesson that did not help, a run without the failure.
        correction: The user typed it as a correction; it counts CORRECTION_WEIGHT times.
        class_: One of CLASSES; empty for the category's default.
        session: The session or task that it comes from.
        example: The evidence, for the person who decides about it.
        repository: Identity of the project's repository, or empty.
    """

    source_id: bytes
    category: str
    project: str
    at_ms: int
    tool: str = NOTE_TOOL
    pattern: str = ""
    text: str = ""
    files: tuple[str, ...] = ()
    positive: bool = True
    correction: bool = False
    language: str = ""
    class_: str = ""
    agent: str = ""
    session: str = ""
    example: str = ""
    repository: str = ""


@dataclass(frozen=True, slots=True)
class Topic:
    """Subject of a lesson: units with equal topics, from any machine, form one lesson.

    Attributes:
        scope: ``global``, ``language:NAME`` or ``project:NAME``.
        category: One of CATEGORIES.
        tool: The tool's normalised name (see ``hive.shell.pattern.tool_name``).
        pattern: For a permission, the calls it covers, in the syntax of ``hive.shell.pattern``; else see ``Finding``.
    """

    scope: str
    category: str
    tool: str
    pattern: str

    @property
    def key(self) -> bytes:
        """Hash that identifies the topic: BLAKE2b-128 of the four fields in NFC, each prefixed with its length."""
        parts = (
            unicodedata.normalize("NFC", part).encode() for part in (self.scope, self.category, self.tool, self.pattern)
        )
        return digest(*parts, size=KEY_BYTES, person=b"hivemesh-unit")

    @property
    def kind(self) -> str:
        """Kind of the tool's argument: ``command``, ``path``, ``url`` or ``other``."""
        return kind_of(self.tool)

    @property
    def project(self) -> str:
        """The project's name; empty for a wider scope."""
        return self.scope.removeprefix("project:") if self.scope.startswith("project:") else ""


@dataclass(frozen=True, slots=True)
class OwnDecision:
    """A stored decision of this machine's user; its texts are redacted, and a subject that was cut ends with an
    ellipsis.
    """

    source_id: bytes
    topic: Topic
    subject: str
    verdict: Verdict
    at_ms: int
    context: Context = Context()
    correction: bool = False
    outcome: Outcome = ""
    folder: str = ""


@dataclass(frozen=True, slots=True)
class Unit:
    """Body of a lesson record: one machine's decisions on one topic.

    Attributes:
        stance: The decision this machine's user states or mostly makes: ``approve`` or ``deny``; NOTE in other
            categories.
        positive: Approvals, or occurrences, on this machine; only grows.
        negative: Denials and other evidence against it on this machine; only grows.
        last_observed_ms: Time of the newest decision.
        text: Free text; never shown to an agent before a person accepted it.
        by_hand: The user stated the stance; older versions do not say so.
        class_: One of CLASSES.
        files: Paths that it is about, relative to the project.
        broke: The part of ``negative`` that counts approved calls that failed or were undone.
        repository: Marks of the repositories in which its content was learned, with spaces between them. Empty if
            that is unknown, as in older versions, and for other people.
        origin: SAID or QUOTED for a lesson's text; 0 if that is unknown, as in older versions.
    """

    scope: Annotated[str, Size(1, 72)]
    category: Annotated[str, Size(1, 32)]
    tool: Annotated[str, Size(1, 64)]
    pattern: Annotated[str, Size(1, 512)]
    stance: Annotated[str, Size(4, 7)]
    positive: Annotated[int, Range(0, COUNT_MAX)]
    negative: Annotated[int, Range(0, COUNT_MAX)]
    last_observed_ms: Annotated[int, Range(0, TIME_MS_MAX)]
    text: Annotated[str, Size(0, TEXT_BYTES_MAX)] = ""
    by_hand: bool = False
    class_: Annotated[str, Size(1, 32)] = added_later(BEST_PRACTICE)
    files: Annotated[tuple[Annotated[str, Size(1, PATH_BYTES_MAX)], ...], Count(FILES_MAX)] = added_later(())
    broke: Annotated[int, Range(0, COUNT_MAX)] = added_later(0)
    repository: Annotated[str, Size(0, REPOSITORY_CHARS_MAX)] = added_later("")
    origin: Annotated[int, Range(0, 23)] = added_later(0)

    @property
    def is_in_own_words(self) -> bool:
        """True for a lesson that its owner typed or edited, or that was found in the owner's messages alone."""
        return self.category == LESSON and (self.origin == SAID or (self.by_hand and self.origin != QUOTED))

    @property
    def content_id(self) -> bytes:
        """Hash of all that a person accepts, 32 bytes: topic, stance, text and files, without the counters."""
        parts = (self.scope, self.category, self.tool, self.pattern, self.stance, self.text, *self.files)
        return digest(*(part.encode() for part in parts), size=32, person=b"hivemesh-content")

    @property
    def topic(self) -> Topic:
        """The scope, category, tool and pattern of this unit."""
        return Topic(self.scope, self.category, self.tool, self.pattern)

    @property
    def is_stated(self) -> bool:
        """True if the user stated the stance, as it says itself or as its counters show."""
        return self.by_hand or (
            self.stance != NOTE and (self.stance == APPROVE) != (self.positive > self.negative - self.broke)
        )


def short_id_of(key: bytes) -> str:
    """Return the id that lists show for a lesson's key."""
    return base32(key)[:SHORT_CHARS]


def scope_of(project: str = "", language: str = "") -> str:
    """Return the narrowest scope for a project and a language, each of which may be empty."""
    return f"project:{project}" if project else f"language:{language}" if language else GLOBAL


def has_common_mark(one: str, other: str) -> bool:
    """Return whether two identities have a place, an origin or root commits in common."""
    return any(mark[0] in "por" for mark in set(one.split()) & set(other.split()))


def is_language(name: str) -> bool:
    """Return whether a text can be the name of a programming language in a scope."""
    return _LANGUAGE.match(name) is not None


def text_pattern(text: str) -> str:
    """Return the pattern of a lesson in words: a hash that ignores case, spacing, Unicode form and the punctuation of
    prose.
    """
    words = _PROSE_MARKS.sub(" ", unicodedata.normalize("NFKC", text).casefold()).split()
    return "text-" + base32(digest(" ".join(words).encode(), size=16, person=b"hivemesh-text"))[:16]


def path_problem(path: str) -> str | None:
    """Validate a path that a unit names; returns the reason why it is invalid, or None. It may contain ``*``."""
    if not 1 <= len(path.encode(errors="replace")) <= PATH_BYTES_MAX:
        return f"is empty or longer than {PATH_BYTES_MAX} bytes"
    parts = unicodedata.normalize("NFKC", path).casefold().split("/")
    if path.startswith(("/", "~")) or ".." in parts:
        return "is not inside the project"
    if ".git" in parts:
        return "is inside .git"
    if not is_plain(path) or path.count("*") > 4 or not all(_PATH_PART.match(part) for part in parts):
        return "contains special characters or an empty part"
    return None


def _is_scope(scope: str) -> bool:
    word, _, name = scope.partition(":")
    if word != "project":
        return scope == GLOBAL or (word == "language" and is_language(name))
    try:
        project_name(name)
    except Usage:
        return False
    return True


def topic_problem(topic: Topic) -> str | None:
    """Validate a topic; returns the reason why it is invalid, or None."""
    if not _is_scope(topic.scope):
        return "its scope is not global, a language or a project"
    if topic.category not in CATEGORIES:
        return "its category is unknown"
    if not unicodedata.is_normalized("NFC", topic.pattern):
        return "its pattern is not in normal form"
    if topic.category == PERMISSION:
        return pattern_problem(topic.tool, topic.pattern)
    if not is_tool_name(topic.tool):
        return "the name of the tool is not valid"
    if not is_plain(topic.pattern) or not 1 <= len(topic.pattern.encode()) <= PATTERN_BYTES_MAX:
        return "its pattern is empty, too long or not plain text"
    problem = path_problem(topic.pattern) if topic.category == ARTIFACT and topic.kind != "command" else None
    return problem and f"its path {problem}"


def unit_problem(unit: Unit) -> str | None:
    """Validate a unit whose fields are within their sizes; returns the reason why it is invalid, or None."""
    if problem := topic_problem(unit.topic):
        return problem
    if unit.stance not in ((APPROVE, DENY) if unit.category == PERMISSION else (NOTE,)):
        return "its stance does not fit its category"
    if not is_plain(unit.text):
        return "its text contains control or hidden characters"
    if unit.category == LESSON and unit.text and unit.pattern != text_pattern(unit.text):
        return "its text belongs to another lesson"
    if unit.class_ not in CLASSES:
        return "its class is unknown"
    if unit.broke > unit.negative:
        return "its counters contradict each other"
    return next((f"a path {problem}" for problem in map(path_problem, unit.files) if problem), None)


def decode_unit_untrusted(body: bytes, version_ms: int) -> Unit:
    """Decode and validate a unit that a peer published.

    Args:
        body: The unsealed body; may be any bytes.
        version_ms: Time in the record's version, in milliseconds; the last observation may be ten minutes later.

    Returns:
        The unit, with every field in range.

    Raises:
        Malformed: The bytes are no unit, or a field is invalid.
    """
    unit = decode_untrusted(Unit, body, bytes_max=UNIT_BYTES_MAX)
    if unit.last_observed_ms > version_ms + FUTURE_MS_MAX:
        raise Malformed("Unit.last_observed_ms: after the record was written")
    problem = unit_problem(unit)
    if problem:
        raise Malformed(f"Unit: {problem}")
    return unit
