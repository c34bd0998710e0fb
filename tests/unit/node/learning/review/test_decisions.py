"""Decisions as the journal has them, their texts, statistics and insights (``node.learning.review.stats``,
``node.learning.review.insights``).
"""

import json
import os
import sys

import pytest
from markdown_it import MarkdownIt

from node.base.journal.store import DecisionFilter, Entry, find_decisions
from node.cli.commands.rule.log import _lines, markdown_lines
from node.cli.commands.rule.review import _keys
from node.cli.commands.rule.stats import scorecard
from node.learning.review.decisions import decisions_in, folded
from node.learning.review.insights import WEEK_MS, SessionUse, accuracy_gaps, context_blowouts, cost_trend
from node.learning.review.stats import GROUPS_MAX, accuracy, impact, learning, times
from tests.support.fakes.journals import history, write_journal

CLAIMED = ("decision", "session", "project", "tool", "subject", "verdict", "source", "confidence", "because", "took_ms")


def automatic(person=None, **more):
    return folded(
        0, {"verdict": "allow", "source": "evidence", "prompt": True, "project": "p", "person": person, **more}, []
    )


def test_later_facts_apply_in_their_order_across_pages_and_only_to_earlier_rows(tmp_path):
    later = [{"person": "allow"}, {"outcome": "ok"}, {"outcome": "undone"}, {"person": "deny", "reviewed": True}]
    first = Entry(61_007, "gate.decided", {"decision": "x"})
    rows = [first, *history(200, 0, 1), *(Entry(9, "gate.amended", {"decision": "x"} | one) for one in later), first]
    path = write_journal(tmp_path / "journal.db", rows)
    one, twin = decisions_in(path, DecisionFilter(1000))
    assert [one[name] for name in ("at", "answered", "person", "outcome")] == [
        "1970-01-01T00:01:01.007Z",
        "allow",
        "deny",
        "undone",
    ]
    assert (twin["person"], len(find_decisions(path, "x"))) == (None, 2)
    assert list(decisions_in(path, DecisionFilter(), newest_first=True))[::-1] == list(
        decisions_in(path, DecisionFilter())
    )


def test_brief_decisions_give_the_same_statistics(tmp_path):
    values = (None, True, 10**400, "\ud800", [1, {"id": []}])
    odd = [
        Entry(5, "gate.decided", {"verdict": "deny", "source": "danger", name: value})
        for name in CLAIMED
        for value in values
    ]
    path = write_journal(tmp_path / "journal.db", [*history(400, 0, 3_600_000), *odd])
    for view in (impact, learning, accuracy):
        for wanted in (DecisionFilter(), DecisionFilter(3_600_000, "acme")):
            assert view(decisions_in(path, wanted, brief=True)) == view(decisions_in(path, wanted))


def test_a_claimed_field_of_any_type_breaks_no_view(tmp_path):
    values = (None, True, 10**400, "", "\x1b[2J\n", [], [1, {"id": []}], {"a": {}})
    rows = [
        Entry(0, "gate.decided", {"verdict": "deny", "source": "danger", name: value})
        for name in CLAIMED
        for value in values
    ]
    found = list(decisions_in(write_journal(tmp_path / "journal.db", rows), DecisionFilter()))
    lines = (*_lines(found, with_reasons=True), *markdown_lines(found), *scorecard(impact(found)))
    assert all(line.isprintable() for line in lines)
    assert json.dumps(
        [learning(found), accuracy(found), accuracy(found, ("project", "severity", "confidence")), times(found)]
    )


def test_confidences_are_counted_by_tenths_and_times_by_rank():
    found = [
        automatic("deny" if ms > 98 else "allow", confidence=0.5 if ms > 90 else 0.9 + ms / 1000, took_ms=ms)
        for ms in range(100, 0, -1)
    ]
    assert [
        (row["confidence"], row["judged"], row["wrong_allows"])
        for row in accuracy(found, ["confidence"])["confidences"]
    ] == [(0.9, 90, 0), (0.5, 10, 2)]
    unknown = dict.fromkeys(("p50", "p95", "p99", "max"))
    assert times(found) == {
        "took_ms": {"count": 100, "p50": 50, "p95": 95, "p99": 99, "max": 100},
        "answer_ms": {"count": 0, **unknown},
    }


@pytest.mark.parametrize(
    "text",
    ["a | b", "`a` ``b``", "<img src=x>", "[a](b) ![a](b) @ana #1", "a\\", "*a* &amp;", "a\n# b", "a\\|b", "\u202eb"],
)
def test_people_s_text_stays_text_in_markdown(text):
    one = automatic("deny", subject=text, project=text, tool=text, because=[{"id": "a", "text": text}])
    tokens = MarkdownIt().enable("table").parse("\n".join(markdown_lines([one])))
    cells = [
        [(part.type, part.content) for part in tokens[at + 1].children]
        for at, token in enumerate(tokens)
        if token.type == "td_open"
    ]
    visible = {"a\n# b": r"a\n# b", "a\\|b": r"a\\x7cb", "\u202eb": r"\u202eb"}.get(text, text)
    assert (len(cells), cells.count([("code_inline", visible)]), cells[9]) == (11, 4, [("text", "deny")])


@pytest.mark.parametrize("count", [0, 29, 30])
def test_figures_are_null_below_thirty_judged_decisions(count):
    found = impact([automatic("allow", answer_ms=2000)] * count + [automatic()] * count)
    figures = [found["accuracy_pct"], found["saved_s"], *found["corrections"].values()]
    assert figures == ([100, 120, 0, 0] if count == 30 else [None] * 4)
    assert {len(line) for line in scorecard(found)} == {62}


def test_tools_beyond_the_limit_share_a_row():
    tools = accuracy(automatic(tool=f"t{number}") for number in range(GROUPS_MAX + 5))["tools"]
    assert (len(tools), tools[0]["tool"], tools[0]["decisions"]) == (GROUPS_MAX + 1, None, 5)


@pytest.mark.parametrize("over", [0, 1])
def test_insights_begin_at_their_thresholds(over):
    now_ms = 3 * WEEK_MS
    sessions = [
        SessionUse("old", now_ms - WEEK_MS - 1, 10, 99),
        SessionUse("a", now_ms, 14 + over, 80 + over),
        SessionUse("b", now_ms, 0, 81),
    ]
    gaps = accuracy_gaps([automatic("deny")] + [automatic()] * (19 - over), (), bool)
    assert len([*gaps, *cost_trend(sessions, (), now_ms), *context_blowouts(sessions, ["b"], (), now_ms)]) == 3 * over


@pytest.mark.parametrize(("typed", "keys"), [(b"c", ["c"]), (b"\x1bc", []), (b"\x1b[C", []), (b"cat my.cfg", [])])
def test_pasted_text_and_special_keys_correct_nothing(typed, keys, monkeypatch):
    read, write = os.pipe()
    os.write(write, typed)
    os.close(write)
    with open(read) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        assert list(_keys()) == keys
