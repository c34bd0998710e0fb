"""Reports of agents to the engine: ``done.json``, ``verdict.json`` and a verifier's answer."""

from __future__ import annotations

import re
from typing import Literal

from msgspec import Struct

from node.jobs.plan.document import DOCUMENT_BYTES_MAX, Document, read_document_untrusted
from node.jobs.plan.errors import PlanError, Problem, quoted
from node.jobs.plan.fields import Fields

__all__ = [
    "DOCUMENT_BYTES_MAX",
    "DoneReport",
    "Finding",
    "Verdict",
    "parse_done_untrusted",
    "parse_pass_untrusted",
    "parse_verdict_untrusted",
]

REASONS_CHARS_MAX = 4096
"""Characters that are kept of a summary, a finding or a verifier's reasons."""
_REVISION = re.compile(r"\w[\w./~^-]*", re.ASCII)
_PASS = re.compile(r"[\s*_`#]*+PASS[*_`]*+[ \t]*+(?:[:.!,\u2013\u2014]|- |\r?\n|\Z)")
_FAIL = re.compile(r"^[ \t*_`#>-]*+FAIL(?:ED)?\b[*_`]*+:?[*_`]*+", re.MULTILINE)


class DoneReport(Struct, frozen=True, omit_defaults=True):
    """A writer's report.

    Attributes:
        test: The name of the test that it wrote.
        red: The revision at which that test fails.
        blocked: The reason why it cannot go on, which ``text`` explains.
    """

    summary: str = ""
    test: str = ""
    red: str = ""
    blocked: Literal["", "question", "size", "environment"] = ""
    text: str = ""


class Finding(Struct, frozen=True, omit_defaults=True):
    """One objection of a reviewer, about the code or about the brief."""

    weight: Literal["critical", "important", "minor"] = "important"
    about: Literal["code", "brief"] = "code"
    file: str = ""
    line: int | None = None
    text: str = ""


class Verdict(Struct, frozen=True, omit_defaults=True):
    """A reviewer's decision."""

    verdict: Literal["approve", "changes"]
    findings: tuple[Finding, ...] = ()


def parse_done_untrusted(data: bytes) -> DoneReport:
    """Read a ``done.json``.

    Raises:
        PlanError: With all its problems.
    """
    document, fields, problems = _open(data, "done.json")
    report = DoneReport(
        summary=fields.text("summary")[:REASONS_CHARS_MAX],
        test=fields.text("test", chars_max=512).strip(),
        red=fields.text("red", chars_max=128).strip(),
        blocked=fields.word(("question", "size", "environment"), "blocked") or "",
        text=fields.text("text")[:REASONS_CHARS_MAX],
    )
    if report.red and (not _REVISION.fullmatch(report.red) or ".." in report.red):
        fields.report("red", f"'red' is the id of a commit, not {quoted(report.red)}")
    if report.test.startswith("-") or not report.test.isprintable():
        fields.report("test", f"'test' is the name of one test, not {quoted(report.test)}")
    if report.blocked and not report.text.strip():
        fields.report("blocked", "'blocked' needs a 'text' that says what blocks the work")
    _close(document, fields, problems)
    return report


def parse_verdict_untrusted(data: bytes) -> Verdict:
    """Read a ``verdict.json``.

    Raises:
        PlanError: With all its problems.
    """
    document, fields, problems = _open(data, "verdict.json")
    word = fields.word(("approve", "changes"), "verdict")
    if word is None and not problems:
        fields.report("verdict", "'verdict' is missing; it is approve or changes")
    fields.text("summary")
    findings = tuple(_finding(one) for one in fields.tables("findings"))
    if word == "changes" and not findings:
        fields.report("verdict", "'changes' needs at least one entry in 'findings'")
    _close(document, fields, problems)
    return Verdict("approve" if word == "approve" else "changes", findings)


def parse_pass_untrusted(text: str) -> tuple[bool, str]:
    """Read a verifier's answer. It passes only if it begins with the word ``PASS`` and no line begins with ``FAIL``.

    Returns:
        True for a pass, and the reasons.
    """
    if len(text) > DOCUMENT_BYTES_MAX:
        return False, "the verifier's answer is too long"
    passed = _PASS.match(text)
    if passed and not _FAIL.search(text):
        return True, text[passed.end() :].strip(" \n*")[:REASONS_CHARS_MAX]
    text = text.strip()
    if failed := _FAIL.match(text):
        return False, text[failed.end() :].strip()[:REASONS_CHARS_MAX] or "the verifier gave no reason"
    return False, f"the verifier gave no clear PASS: {text}"[
        :REASONS_CHARS_MAX
    ] if text else "the verifier gave no answer"


def _finding(fields: Fields) -> Finding:
    if not fields.has("text"):
        fields.report("text", "a finding needs a 'text'")
    finding = Finding(
        weight=fields.word(("critical", "important", "minor"), "weight", "severity") or "important",
        about=fields.word(("code", "brief"), "about") or "code",
        file=fields.text("file", chars_max=1024).removeprefix("./"),
        line=fields.whole("line", low=0, high=10**8) or None,
        text=fields.text("text")[:REASONS_CHARS_MAX],
    )
    fields.close()
    return finding


def _open(data: bytes, source: str) -> tuple[Document, Fields, list[Problem]]:
    document = read_document_untrusted(data, source)
    if not isinstance(document.value, dict):
        raise PlanError([f"{source}:1: the file must be one JSON object"])
    problems: list[Problem] = []
    return document, Fields(document.value, (), problems), problems


def _close(document: Document, fields: Fields, problems: list[Problem]) -> None:
    fields.close()
    if problems:
        raise PlanError(document.sentences(problems))
