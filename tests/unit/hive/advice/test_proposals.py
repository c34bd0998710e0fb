"""The learner: runs of answers, blame, thresholds and conditions."""

from __future__ import annotations

import random

import pytest

from hive.advice import proposals as learner
from hive.advice.cases import cases_of
from hive.advice.conditions import best_condition
from hive.advice.proposals import YESES_MAX, proposals, threshold
from hive.unit import Context, OwnDecision, Topic
from tests.support.fakes.decisions import decided, no, yes


def learned(*answers, **options) -> set[str]:
    found = proposals(decided(*answers), **options)
    return {
        " ".join([one.action, one.target.pattern, *("=".join(condition.pair) for condition in one.conditions)])
        for one in found
    }


def test_a_no_starts_the_count_again():
    assert not learned(yes("make", 9), no("make"), yes("make", 9))
    assert learned(no("make", 5), yes("make", 10)) == {"allow make"}


def test_three_yeses_make_up_for_a_single_no_after_a_full_run():
    full = [yes("make", 10), no("make")]
    assert not learned(*full, yes("make", 2))
    assert learned(*full, yes("make", 3)) == {"allow make"}
    assert not learned(*full, yes("make", 9), no("make"), yes("make", 9))


@pytest.mark.parametrize("outcome", ["failed", "undone"])
def test_a_yes_that_broke_something_counts_against_its_main_command(outcome):
    answers = [yes("make db | tail a", 9), yes("make db | tail a", outcome=outcome), yes("make db")]
    assert learned(*answers) == {"allow tail *"}
    assert "allow make db" in learned(*answers, yes("make db"))


def test_each_project_counts_for_itself():
    assert not learned(yes("make", 9), yes("make", 9, project="blog"), yes("make", 10, project=""))
    assert learned(yes("make", 10), no("make", project="blog", correction=True)) == {"allow make"}


def test_corrections_and_wrong_advice_raise_the_threshold_of_their_tool():
    before = [yes("make", 30), no("make", correction=True), yes("src/a.py", 10, tool="Edit")]
    assert learned(*before, yes("make", 14), yes("tox", 14)) == {"allow src/*.py"}
    assert "allow make" in learned(*before, yes("make", 15))
    assert not learned(yes("make", 10), accuracy={"Bash": (20, 10)})
    assert [threshold(0, 95, 5), threshold(1000)] == [10, YESES_MAX]


def test_a_no_is_blamed_on_the_part_that_is_refused_elsewhere_too():
    answers = [yes("cd web && make lint && ls", 10), no("cd web && make lint && make deploy && ls", 3)]
    assert learned(*answers) == {"allow cd web", "allow make lint", "allow ls *", "deny make deploy"}
    assert not learned(no("make lint && make deploy", 5))
    assert learned(no("make lint && make deploy", 5), yes("make lint", 10)) == {"allow make lint", "deny make deploy"}


def test_a_refused_folder_keeps_the_line_for_its_parent_from_being_proposed():
    assert learned(
        no("src/db/a.py", tool="Edit"), yes("src/a/a.py", 10, tool="Edit"), yes("src/b/a.py", 5, tool="Edit")
    ) == {"allow src/a/*.py"}


@pytest.mark.parametrize(
    ("field", "good", "bad", "pair", "opposite"),
    [
        ("branch", "fix", "main", "not_branch=main", "branch=main"),
        ("cost_cents", 120, 900, "cost_usd_below=5", "cost_usd=5"),
        ("errors", 2, 3, "recent_errors_below=3", "recent_errors=3"),
        ("hour", 23, 10, "hours=23-0", "hours=0-23"),
    ],
)
def test_a_condition_needs_eight_cases_on_each_side(field, good, bad, pair, opposite):
    def split(yeses, noes):
        return learned(
            no("git push", noes, context=Context(**{field: bad})),
            yes("git push", yeses, context=Context(**{field: good})),
        )

    assert split(8, 8) == {f"allow git push {pair}", f"ask git push {opposite}"}
    assert split(7, 8) == split(8, 7) == set()


def test_noes_after_errors_put_a_condition_on_the_lines_of_all_patterns():
    names = ["make a", "make b", "make c", "make d"]
    answers = [
        *(yes(name, 10, context=Context(errors=2)) for name in names),
        *(no(name, 2, context=Context(errors=3)) for name in names),
    ]
    assert learned(*answers) == {f"allow {name} recent_errors_below=3" for name in names}


def test_answers_by_chance_give_no_condition():
    rng = random.Random(1)
    contexts = (
        Context(f"b{rng.randrange(9)}", rng.randrange(2000), rng.randrange(5), rng.randrange(24)) for _ in range(600)
    )
    (cases,) = cases_of(decided(*(rng.choice([yes, yes, no])("make", context=context) for context in contexts)), str)[
        0
    ].values()
    assert not any(best_condition(cases[start : start + 60]) for start in range(0, 600, 60))


def test_order_and_repetition_change_nothing_and_only_the_newest_decisions_count(monkeypatch):
    decisions = decided(no("make"), yes("make", 10), yes("tox", 5))
    assert proposals(decisions[::-1] * 2) == proposals(decisions) != []
    monkeypatch.setattr(learner, "DECISIONS_MAX", 14)
    assert proposals(decisions) == []


@pytest.mark.parametrize(
    ("tool", "subject", "is_proposed"),
    [
        ("Edit", "/home/ana/shop/src/a.py", True),
        ("Edit", "/home/ana/shop/Makefile", False),
        ("Edit", "/tmp/notes/a.txt", False),
        ("Read", "/tmp/notes/a.txt", True),
        ("Read", "/etc/hosts", False),
        ("WebFetch", "https://docs.python.org/3/", True),
        ("WebFetch", "http://localhost:8080/admin", False),
        ("Bash", "sudo make install", False),
    ],
)
def test_no_number_of_yeses_proposes_to_allow_what_could_run_code_or_reach_the_system(
    tool: str, subject: str, is_proposed: bool
) -> None:
    topic = Topic("project:shop", "permission", tool, subject)
    yeses = [OwnDecision(bytes([n]), topic, subject, "approve", n, folder="/home/ana/shop") for n in range(20)]
    assert [one.action for one in proposals(yeses)] == ["allow"] * is_proposed
