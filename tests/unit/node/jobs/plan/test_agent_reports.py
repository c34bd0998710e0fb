"""The letters of writers, reviewers and verifiers."""

import json

import pytest

from node.jobs.plan.agent_reports import (
    DoneReport,
    Finding,
    Verdict,
    parse_done_untrusted,
    parse_pass_untrusted,
    parse_verdict_untrusted,
)
from node.jobs.plan.errors import PlanError


def test_letters_are_read():
    assert parse_done_untrusted(b'{"summary": "s", "test": "t.py::a[1]", "red": "HEAD~1"}') == DoneReport(
        "s", "t.py::a[1]"
    )
    assert parse_done_untrusted(b'{"blocked": "size", "text": "too much", "red": null}') == DoneReport(
        blocked="size", text="too much"
    )
    assert parse_verdict_untrusted(b'\xef\xbb\xbf{"verdict": "APPROVE"}') == Verdict("approve")
    letter = (
        b'{"verdict": "changes", "findings": [{"weight": "minor", "about": "brief", "file": "./a.py", "line": '
        b'3, "text": "t"}]}'
    )
    assert parse_verdict_untrusted(letter) == Verdict("changes", (Finding("minor", "brief", "a.py", 3, "t"),))


@pytest.mark.parametrize("red", ['"--output=/x"', "true", "[1]", '"a..b"'])
def test_a_writer_may_dispute_a_finding_and_say_more_than_it_was_asked(red):
    letter = f'{{"summary": "s", "disputed": "it is no bug", "red": {red}, "blocked": false, "files": ["a.py"]}}'
    assert parse_done_untrusted(letter.encode()) == DoneReport("s", disputed="it is no bug")


@pytest.mark.parametrize(
    ("given", "read"),
    [
        ({"about": "tests", "line": "24-28", "weight": "major"}, Finding("important", "code", "", 24, "t")),
        ({"about": "Docs", "line": "24", "severity": "nit"}, Finding("minor", "code", "", 24, "t")),
        ({"line": [24, 28], "path": "a.py", "weight": "blocker"}, Finding("critical", "code", "a.py", 24, "t")),
        ({"line": "near the end", "message": "m", "fix": {"new": "x"}}, Finding(text="t")),
    ],
)
def test_harmless_loose_forms_of_a_finding_are_read(given, read):
    letter = json.dumps({"verdict": "request_changes", "findings": [{"text": "t", **given}], "checked": ["a.py"]})
    assert parse_verdict_untrusted(letter.encode()) == Verdict("changes", (read,))


def test_an_approval_may_have_remarks_and_a_finding_without_a_weight_is_important():
    assert parse_verdict_untrusted(b'{"verdict": "Approved", "notes": "fine", "issues": []}') == Verdict("approve")
    assert parse_verdict_untrusted(b'{"verdict": "approve", "findings": ["t"]}').findings == (Finding(text="t"),)


@pytest.mark.parametrize(
    ("parse", "letter", "words"),
    [
        (parse_done_untrusted, b'{"test": "--collect-only"}', "'test' is the name of one test"),
        (parse_done_untrusted, b'{"blocked": "question"}', "needs a 'text'"),
        (parse_done_untrusted, b'{"text": "s",\n"blocker": "size"}', "done.json:2: unknown key 'blocker'"),
        (parse_done_untrusted, b'{"blocked": true, "text": "t"}', "'blocked' takes text"),
        (parse_verdict_untrusted, b'{"verdict": "approve with changes"}', "one of approve, changes"),
        (parse_verdict_untrusted, b'{"verdict": "not approved"}', "one of approve, changes"),
        (parse_verdict_untrusted, b'{"verdict": "approve", "issues": [{"text": "a hole"}]}', "unknown key 'issues'"),
        (parse_verdict_untrusted, b'{"verdict": "approve", "approved": false}', "unknown key 'approved'"),
        (parse_verdict_untrusted, b'{"verdict": "approve", "finding": "a hole"}', "did you mean 'findings'"),
        (parse_verdict_untrusted, b'{"verdict": "changes", "findings": [{"text": "t", "about": "?"}]}', "one of code"),
        (parse_done_untrusted, b"[]", "one JSON object"),
        pytest.param(parse_done_untrusted, b" " * 10_000_000, "larger than 256 KiB", id="large"),
        (parse_verdict_untrusted, b"{}", "'verdict' is missing"),
        (parse_verdict_untrusted, b"looks fine", "not valid JSON"),
        (parse_verdict_untrusted, b'{"verdict": "lgtm"}', "one of approve, changes"),
        (parse_verdict_untrusted, b'{"verdict": "changes"}', "at least one entry"),
        (parse_verdict_untrusted, b'{"verdict": "changes", "verdict": "approve"}', "stands twice"),
        (parse_verdict_untrusted, b'{"verdict": "approve", "findings": [{"weight": "critical"}]}', "needs a 'text'"),
    ],
)
def test_a_wrong_letter_is_refused_with_a_sentence_for_its_writer(parse, letter, words):
    with pytest.raises(PlanError) as caught:
        parse(letter)
    assert [words in problem for problem in caught.value.problems] == [True]


@pytest.mark.parametrize(
    "answer", ["PASS", "\n**PASS**: all routes are covered", "PASS - good", "PASS\nNo test can FAIL now."]
)
def test_a_leading_pass_passes(answer):
    assert parse_pass_untrusted(answer)[0]


@pytest.mark.parametrize(
    "answer",
    [
        "",
        "looks fine",
        "PASSWORD is logged",
        "PASS or FAIL?",
        "PASS?",
        "It would PASS",
        "PASS\nFAIL: no token",
        "pass",
        "FAIL: x\nPASS",
    ],
)
def test_anything_but_a_clear_pass_fails_and_keeps_its_words(answer):
    passed, reasons = parse_pass_untrusted(answer)
    assert not passed
    assert reasons.endswith(answer.removeprefix("FAIL: "))
