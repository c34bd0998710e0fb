"""Advice on tool calls."""

from __future__ import annotations

import pytest

from hive.advice import advise as module
from hive.advice.advise import ADVISED_COMMANDS_MAX, FOREIGN_PATTERNS_MAX, advise
from hive.shell.pattern import taught_patterns
from hive.unit import COUNT_MAX
from tests.support.fakes.lessons import accepting, by, view_of

OWN = (
    by("me", 5),
    by("me", 5, 0, "make lint"),
    by("me", 0, 1, "rm -rf *", machine=1),
    by("me", 0, 1, "make deploy", machine=1),
    by("me", 0, 1, 'psql -c "drop x"'),
    by("me", 1, 0, "npm run test*"),
    by("me", 1, 0, "git push *"),
)
LINES = {
    "allow": [
        "pytest -q tests/a.py",
        "make lint && pytest",
        "timeout 5 make lint",
        "make  lint 2>&1",
        "npm run test-unit",
    ],
    "deny": [
        "rm -fr build",
        "pytest; rm -rf x",
        "cd x && sudo /bin/rm -r -f y",
        "bash -c 'make deploy'",
        "echo $(make deploy)",
        "T=deploy; make $T",
        'rm -rf "$UNSET"',
        "rm -rf dist/*",
        "X=1 make deploy > log",
        "pytest\nmake deploy",
        "ls | psql -c 'drop x'",
    ],
    "none": [
        "make lint; curl x",
        "make lint > ~/.bashrc",
        "PATH=. make lint",
        "sudo make lint",
        "./make lint",
        "pytest $(id)",
        "pytest $X",
        "cd /etc && make lint",
        "make lint '",
        "echo make deploy",
        "npm run deploy",
        "git push https://example.org/x",
        "",
        "\0",
        "\ud800",
        "make lint;" * ADVISED_COMMANDS_MAX + "id",
        "make lint" + " " * 9000 + "; id",
        "env X=1 make lint",
        "bash -c 'pytest $X'",
    ],
}


def word(view, subject="pytest", tool="Bash", project="app"):
    return advise(view, tool, subject, project, ["python"], folder="/src/app", dangerous=False).advice


@pytest.mark.parametrize("expected", LINES)
def test_one_denied_command_denies_a_line_and_only_all_approved_ones_allow_it(expected):
    assert [line for line in LINES[expected] if word(view_of(*OWN), line) != expected] == []


@pytest.mark.parametrize(
    "line",
    [
        "cargo test --lib x",
        "cd web && npm test 2>&1 | tail -5",
        'git commit -m "a b"',
        "git push origin main",
        "X=1 ./run 'a b' > out",
        "for f in a b; do wc $f; done",
        "make a && make b",
        "pytest -k 'a or b'",
        "ls *.py",
        "cd /src/app && docker compose up -d",
    ],
)
def test_an_answer_is_advice_on_the_same_call(line):
    for denied, expected in ((True, "deny"), (False, "allow")):
        patterns = taught_patterns("Bash", line, folder="/src/app", denied=denied)
        assert (
            word(view_of(*(by("me", int(not denied), int(denied), pattern) for pattern in patterns)), line) == expected
        )


def test_one_denial_on_another_machine_is_advice_in_that_project():
    view = view_of(*OWN)
    reason = {
        "lesson": view.lesson(OWN[3].key).lesson,
        "owner": "me",
        "text": "you denied this once on another machine",
    }
    assert advise(view, "exec_command", "make deploy", "app").shown() == {
        "advice": "deny",
        "score": -1.0,
        "because": [reason],
    }
    assert advise(view, "Bash", "make deploy", "web").shown() == {"advice": "none", "score": 0.0, "because": []}


def test_allow_needs_this_machine_and_a_harmless_call():
    parts = [by("me", COUNT_MAX, machine=1), by("ann", COUNT_MAX), by("ben", COUNT_MAX)]
    view = view_of(*parts, ann="high", ben="high")
    assert word(view) == "none"
    assert word(accepting(view, parts[0])) == "allow"
    assert advise(view, "Bash", "pytest", "app", dangerous=True).advice == "none"
    assert word(accepting(view)) == "none"


@pytest.mark.parametrize(
    ("parts", "expected"),
    [
        ([by("ann", 0, 99)], "none"),
        ([by("ann", 0, 99), by("new", 0, 99)], "none"),
        ([by("ann", 0, 1), by("ben", 0, 1)], "ask"),
        ([by("ann", 0, 1), by("ben", 0, 1, scope="global")], "ask"),
        ([by("ann", 0, 1), by("ben", 0, 99, days=91)], "none"),
        ([by("ann", 0, 99), by("ben", 0, 99), by("me", 1, machine=1, scope="global")], "none"),
        ([by("ann", 0, 99), by("ben", 0, 99), by("me", 1)], "allow"),
        ([by("ann", 99), by("me", 0, 1, scope="language:python")], "deny"),
        ([by("me", 1), by("me", 0, 9, scope="global")], "allow"),
        ([by("me", 0, 1, scope="language:go")], "none"),
        ([by("me", 3, 2)], "none"),
        ([by("me", 2, 3)], "none"),
        ([by("me", 9, days=91)], "none"),
        ([by("me", 9, 9, stance="approve", broke=9, machine=n) for n in (0, 1)], "none"),
    ],
)
def test_advice_changes_at_the_thresholds_of_evidence(parts, expected):
    assert word(view_of(*parts, ann="high", ben="normal")) == expected


def test_one_person_only_annotates_and_without_their_words():
    theirs = by("ann", 0, 2, "pytest tests/*", text="CANARY")
    found = advise(view_of(theirs, ann="normal"), "Bash", "pytest tests/a.py", "app")
    assert (found.advice, [reason.text for reason in found.because]) == ("none", ["ann denied this 2 times"])
    assert word(accepting(view_of(theirs), theirs), "pytest tests/a.py") == "deny"


def test_a_later_approval_of_the_exact_call_silences_a_wide_denial():
    view = view_of(
        by("me", 0, 1, "git push *", days=2),
        by("me", 1, 0, "git push origin a"),
        by("me", 1, 0, "git push origin b", days=3),
    )
    assert [word(view, f"git push origin {branch}") for branch in "abc"] == ["none", "deny", "deny"]


@pytest.mark.parametrize(
    ("tool", "pattern", "subject"),
    [
        ("Edit", "lib/*.py", "/src/app/lib/a.py"),
        ("Edit", "lib/*/gen_*", "/src/app/lib/x/gen_a.py"),
        ("Read", "/etc/a/b/c/*", "/etc/a/b/c/d"),
        ("WebFetch", "https://example.org/a/*", "https://EXAMPLE.org/a/b"),
        ("mcp__db__query", "select 1", "select 1"),
    ],
)
def test_the_index_finds_patterns_of_every_kind(tool, pattern, subject):
    assert word(view_of(by("me", 0, 1, pattern, tool=tool)), subject, tool) == "deny"


def test_a_flood_of_patterns_costs_bounded_work_and_hides_nobody_elses(monkeypatch):
    tried, really = [], module.segments
    monkeypatch.setattr(module, "segments", lambda pattern: tried.append(pattern) or really(pattern))
    flood = [
        by(name, 0, 1, f"{program} *x{n}") for n in range(300) for name, program in (("amy", "pytest"), ("me", "ls"))
    ]
    view = view_of(
        *flood, by("ann", 0, 1, "pytest e2e/*"), by("ben", 0, 1, "pytest e2e/*"), amy="high", ann="normal", ben="normal"
    )
    assert word(view, "pytest e2e/a.py") == "ask"
    assert len(tried) <= FOREIGN_PATTERNS_MAX


def test_an_approved_line_is_not_allowed_while_one_of_its_commands_is_in_dispute() -> None:
    line = "make lint && make deploy"
    approved = by("me", 5, 0, line)
    assert advise(view_of(approved), "Bash", line, "app", dangerous=False).advice == "allow"
    assert (
        advise(view_of(approved, by("me", 5, 4, "make deploy")), "Bash", line, "app", dangerous=False).advice == "none"
    )


def test_a_line_that_is_not_understood_is_not_allowed_however_often_it_was() -> None:
    assert advise(view_of(by("me", 5, 0, "$TOOL lint")), "Bash", "$TOOL lint", "app", dangerous=False).advice == "none"


def test_a_muted_person_is_no_part_of_a_quorum() -> None:
    denials = [by(name, 0, 9, "make deploy") for name in ("ben", "eve")]
    for level, expected in (("normal", "ask"), ("muted", "none")):
        assert advise(view_of(*denials, ben="normal", eve=level), "Bash", "make deploy", "app").advice == expected
