"""Validates the lessons that a user types; unlike observed ones, they are refused with a reason instead of
being cut.
"""

from __future__ import annotations

import unicodedata
from dataclasses import dataclass

from hive.knowledge.count_decisions import CONTENT_BYTES_MAX, SOURCE_BYTES, Evidence, cleaned, plain_line
from hive.redaction.redact import redact
from hive.shell.pattern import is_tool_name, pattern_of, pattern_problem, tool_name, wildcards
from hive.unit import (
    APPROVE,
    CLASSES,
    DENY,
    FILES_MAX,
    LESSON,
    NOTE_TOOL,
    PERMISSION,
    TEXT_BYTES_MAX,
    Topic,
    is_language,
    path_problem,
    scope_of,
    text_pattern,
)
from mesh.base.errors import Usage
from mesh.base.names import typed_project


@dataclass(frozen=True, slots=True)
class Statement:
    """A lesson as the user typed it: a text, or a verdict on tool calls with the text as a remark.

    Attributes:
        verdict: ``approve``, ``deny``, or empty.
        subject: A pattern with ``*``, or a command, path or URL to derive the pattern from.
    """

    text: str = ""
    verdict: str = ""
    tool: str = ""
    subject: str = ""
    project: str = ""
    language: str = ""
    files: tuple[str, ...] = ()
    class_: str = ""
    repository: str = ""


def evidence_of(statement: Statement, now_ms: int) -> Evidence:
    """Turn a statement into redacted evidence, which still needs its id.

    Raises:
        Usage: A part of it is invalid.
    """
    text = plain_line(statement.text, 2 * TEXT_BYTES_MAX)
    if max(len(text.encode()), len(" ".join(statement.text.split()))) > TEXT_BYTES_MAX:
        raise Usage(f"the text is longer than {TEXT_BYTES_MAX} bytes")
    if statement.class_ not in ("", *CLASSES):
        raise Usage(f"the class must be one of {', '.join(CLASSES)}")
    if statement.verdict:
        topic = Topic(_scope(statement), PERMISSION, tool_name(statement.tool), _pattern(statement))
    elif any(map(str.isalnum, text)):
        topic = Topic(_scope(statement), LESSON, NOTE_TOOL, text_pattern(text))
    else:
        raise Usage("the text has no words")
    files = _files(statement.files)
    raw = Evidence(
        bytes(SOURCE_BYTES),
        topic,
        DENY if statement.verdict == DENY else APPROVE,
        now_ms,
        subject=statement.subject,
        text=text,
        files=files,
        class_=statement.class_,
        by_hand=True,
        repository=statement.repository,
    )
    piece = cleaned(raw, now_ms)
    if piece is None:
        raise Usage("the name of the project or language looks like a secret")
    if piece.files != files:
        raise Usage(f"the text and the paths together are longer than {CONTENT_BYTES_MAX} bytes")
    return piece


def _scope(statement: Statement) -> str:
    language = statement.language.lower()
    if statement.project and language:
        raise Usage("a lesson is for a project or for a language, not both")
    if language and not is_language(language):
        raise Usage(
            f"{redact(language)[:40]!r} is not the name of a language", hint="use one word, such as python or rust"
        )
    return scope_of(statement.project and typed_project(statement.project), language)


def _files(typed: tuple[str, ...]) -> tuple[str, ...]:
    files = sorted({unicodedata.normalize("NFC", path).removeprefix("./").removesuffix("/") for path in typed})
    if len(files) > FILES_MAX:
        raise Usage(
            f"a lesson names at most {FILES_MAX} paths", hint="name their folder, or quote a pattern such as 'src/*.py'"
        )
    for path in files:
        if problem := path_problem(path) or (redact(path) != path and "contains a secret"):
            raise Usage(
                f"the path {redact(path)[:60]!r} {problem}",
                hint="give paths from the top of the project, such as src/app.py",
            )
    return tuple(files)


def _pattern(statement: Statement) -> str:
    tool, subject = tool_name(statement.tool), unicodedata.normalize("NFC", statement.subject.strip())
    if statement.verdict not in (APPROVE, DENY):
        raise Usage("a lesson must either approve or deny")
    if not is_tool_name(tool) or redact(tool) != tool:
        raise Usage(f"{redact(tool)[:40]!r} is not the name of a tool", hint="for a shell command use Bash")
    pattern = subject if wildcards(subject) else pattern_of(tool, subject, denied=statement.verdict == DENY)
    if pattern is None:
        raise Usage(
            "nothing can be learned from this text",
            hint="it is empty, too long, has several lines, or contains a secret",
        )
    problem = pattern_problem(tool, pattern)
    if problem or redact(pattern) != pattern:
        raise Usage(
            f"this pattern cannot be used: {problem or 'it contains a secret'}",
            hint="name the program and its first argument",
        )
    return pattern
