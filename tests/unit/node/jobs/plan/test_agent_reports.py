"""The letters of writers, reviewers and verifiers."""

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
        "s", "t.py::a[1]", "HEAD~1"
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


@pytest.mark.parametrize(
    ("parse", "letter", "words"),
    [
        (parse_done_untrusted, b'{"red": "--output=/x"}', "done.json:1: 'red' is the id of a commit"),
        (parse_done_untrusted, b'{"test": "--collect-only"}', "'test' is the name of one test"),
        (parse_done_untrusted, b'{"blocked": "question"}', "needs a 'text'"),
        (parse_done_untrusted, b'{"summary": "s",\n"merge": true}', "done.json:2: unknown key 'merge'"),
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
