"""Reports of agents to the engine: ``done.json``, ``verdict.json`` and a verifier's answer."""

from __future__ import annotations

import re
from typing import Literal

from msgspec import Struct

from node.jobs.plan.document import DOCUMENT_BYTES_MAX, Document, read_document_untrusted
from node.jobs.plan.errors import PlanError, Problem, quoted
from node.jobs.plan.fields import TEXT_CHARS_MAX, Fields

REASONS_CHARS_MAX = 4096
"""Characters that are kept of a summary, a finding or a verifier's reasons."""
_LINE = re.compile(r"\D{0,8}(\d{1,8})(?!\d)", re.ASCII)
_VERDICTS: dict[str, Literal["approve", "changes"]] = {
    "approved": "approve",
    **dict.fromkeys(("request_changes", "changes_requested", "needs_changes", "reject", "rejected"), "changes"),
}
_WEIGHTS: dict[str, Literal["critical", "important", "minor"]] = {
    **dict.fromkeys(("blocker", "blocking"), "critical"),
    **dict.fromkeys(("major", "high", "medium"), "important"),
    **dict.fromkeys(("nit", "nitpick", "low", "trivial", "suggestion"), "minor"),
}
_SUBJECTS: dict[str, Literal["code", "brief"]] = dict.fromkeys(
    ("test", "tests", "doc", "docs", "documentation", "style", "security", "performance", "config"), "code"
)
"""Other words for ``code``. ``brief`` has none, since a finding about the brief does not stop a step."""
_PASS = re.compile(r"[\s*_`#]*+PASS[*_`]*+[ \t]*+(?:[:.!,\u2013\u2014]|- |\r?\n|\Z)")
_FAIL = re.compile(r"^[ \t*_`#>-]*+FAIL(?:ED)?\b[*_`]*+:?[*_`]*+", re.MULTILINE)


class DoneReport(Struct, frozen=True, omit_defaults=True):
    """A writer's report.

    Attributes:
        test: The name of the test that it wrote.
        blocked: The reason why it cannot go on, which ``text`` explains.
        disputed: Why it did not act on a finding of the review.
    """

    summary: str = ""
    test: str = ""
    blocked: Literal["", "question", "size", "environment"] = ""
    text: str = ""
    disputed: str = ""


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
    document, fields, problems = open_report(data, "done.json")
    fields.raw("red")  # Earlier versions asked for it.
    if document.value.get("blocked") is False:
        fields.raw("blocked")
    report = DoneReport(
        summary=fields.text("summary")[:REASONS_CHARS_MAX],
        test=fields.text("test", chars_max=512).strip(),
        blocked=fields.word(("question", "size", "environment"), "blocked") or "",
        text=fields.text("text")[:REASONS_CHARS_MAX],
        disputed="\n".join(fields.texts("disputed", chars_max=TEXT_CHARS_MAX) or ())[:REASONS_CHARS_MAX],
    )
    if report.test.startswith("-") or not report.test.isprintable():
        fields.report("test", f"'test' is the name of one test, not {quoted(report.test)}")
    if report.blocked and not report.text.strip():
        fields.report("blocked", "'blocked' needs a 'text' that says what blocks the work")
    if not (report.summary or report.blocked):  # Then an unknown key may be its way to say that it is blocked.
        fields.close()
    raise_any(document, problems)
    return report


def parse_verdict_untrusted(data: bytes) -> Verdict:
    """Read a ``verdict.json``. Unknown keys are ignored, except those of an approval that may hold an objection.

    Raises:
        PlanError: With all its problems.
    """
    document, fields, problems = open_report(data, "verdict.json")
    word = fields.word(("approve", "changes"), "verdict", synonyms=_VERDICTS)
    if word is None and not problems:
        fields.report("verdict", "'verdict' is missing; it is approve or changes")
    fields.text("summary")
    tables = fields.tables("findings", text_as="text")
    findings = tuple(map(_finding, tables))
    if word == "changes" and not findings:
        fields.report("verdict", "'changes' needs at least one entry in 'findings'")
    for table in () if word == "changes" and findings else (fields, *tables):
        table.skip_remarks()
        table.close()
    raise_any(document, problems)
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
    text = next(filter(fields.has, ("text", "message", "description")), "")
    if not text:
        fields.report("text", "a finding needs a 'text'")
    line = fields.raw("line")
    line = line[0] if isinstance(line, list) and line else line
    first = _LINE.match(line) if isinstance(line, str) else None
    line = int(first[1]) if first else line
    return Finding(
        weight=fields.word(("critical", "important", "minor"), "weight", "severity", synonyms=_WEIGHTS) or "important",
        about=fields.word(("code", "brief"), "about", synonyms=_SUBJECTS) or "code",
        file=fields.text("file", "path", chars_max=1024).removeprefix("./"),
        line=line if type(line) is int and 0 < line <= 10**8 else None,
        text=fields.text(text or "text")[:REASONS_CHARS_MAX],
    )


def open_report(data: bytes, source: str) -> tuple[Document, Fields, list[Problem]]:
    """Read a report that must be one JSON object, with an empty list for its problems; raises PlanError."""
    document = read_document_untrusted(data, source)
    if not isinstance(document.value, dict):
        raise PlanError([f"{source}:1: the file must be one JSON object"])
    problems: list[Problem] = []
    return document, Fields(document.value, (), problems), problems


def raise_any(document: Document, problems: list[Problem]) -> None:
    """Raise PlanError if a report has problems."""
    if problems:
        raise PlanError(document.sentences(problems))
