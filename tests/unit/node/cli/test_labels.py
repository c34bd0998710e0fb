"""The names under which a terminal shows machines and projects, and that a pipe keeps the stored ones."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from node.base.home.paths import find_home
from node.base.projects.clones import Clones, note_clones
from tests.support.fakes.answers import MANY, SESSION, TASK, WAITING
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal

ORIGIN, FORK, ROOT = "o" + "1" * 12, "o" + "2" * 12, "r" + "3" * 12
MINI = {"node": "k7q2aaaa", "name": "mini"}
ASKING = SESSION | MINI | {"session": "abcdefab-1", "project": "shop-main", "title": "deploy the shop"}
ASKING |= {"status": "needs_you", "waiting_for": "permission: Bash make deploy", "health": [], "stale": False}
ITEM = WAITING | MINI | {"id": "c" * 26, "session": "abcdefab-1", "task": None, "kind": "permission"}
ITEM |= {"mode": "dialog", "can_answer": True, "how": "hivemesh allow cccccccccccc", "command": "make deploy"}
BAIT = WAITING | {"id": "abcdefab" + "x" * 18, "session": None, "task": None, "kind": "task"}
USE = {"usd": 1.25, "tokens": 10, "sessions": 1, "approximate": False}
SPEND = {"since": "2026-01-01T00:00:00.000Z", "by": "project", "project": None, "total_usd": 2.5, "tokens": 20}
SPEND |= {"approximate": False, "rows": [USE | {"key": "shop-main"}, USE | {"key": "shop"}]}
SPEND |= {key: [] for key in ("limits", "unpriced", "unheard", "warnings")}


@pytest.mark.parametrize(
    ("pairs", "together"),
    [
        ({"a": ORIGIN, "b": f"{ORIGIN} {ROOT}"}, ("a", "b")),
        ({"a": f"{ORIGIN} {ROOT}", "b": ROOT}, ("a", "b")),
        ({"a": f"{ORIGIN} {ROOT}", "b": f"{FORK} {ROOT}"}, ("b",)),
        ({"a": f"{ORIGIN} {ROOT}", "b": ROOT, "c": f"{FORK} {ROOT}"}, ("b",)),
        ({"a": f"{ORIGIN} {ROOT}", "c": f"{FORK} {ROOT}", "b": f"{FORK} {ROOT}"}, ("c", "b")),
        ({"a": ORIGIN}, ("b",)),
    ],
)
def test_clones_are_listed_together_but_forks_are_not(pairs: dict[str, str], together: tuple[str, ...]):
    clones = Clones((identity, name) for name, identity in pairs.items())
    assert clones.listed_together("b") == together
    assert clones.usual_names().get("b", "b") == together[0]


def test_a_name_of_two_repositories_stands_alone():
    clones = Clones([(ORIGIN, "a"), (ORIGIN, "b"), (FORK, "b")])
    assert (clones.listed_together("a"), clones.listed_together("b")) == (("a",), ("b",))


@pytest.fixture(scope="module")
def daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FakeDaemon]:
    home = find_home(str(tmp_path_factory.mktemp("labels")), {})
    answers = MANY | {
        "fleet": [ASKING],
        "inbox": [ITEM, BAIT],
        "tasks": [TASK | MINI | {"project": "shop-main"}],
        "spend": SPEND,
        "mesh.show": {"members": [MINI | {"label": "mini"}]},
    }
    with FakeDaemon(home, answers) as running:
        os.makedirs(home.gate_dir, exist_ok=True)
        note_clones(home.gate_dir, [(ORIGIN, "shop"), (ORIGIN, "shop-main")])
        yield running


def on_terminal(daemon: FakeDaemon, line: str) -> list[list[str]]:
    with Terminal(
        [*PROGRAM, *line.split()], environ_of(daemon.home.data_dir) | {"NO_COLOR": "1"}, columns=80
    ) as terminal:
        assert terminal.end() == 0
        return [row.split() for row in terminal.text.splitlines()]


def test_a_waiting_session_takes_two_lines_and_the_hint_has_its_id(daemon: FakeDaemon):
    _, row, request, gap, _, hint = on_terminal(daemon, "fleet")
    assert row[row.index("mini") :][:3] == ["mini", "shop", "abcdefab"]
    assert (request, gap) == (["permission:", "Bash", "make", "deploy"], [])
    assert " ".join(hint) == "to answer: hivemesh allow abcdefab, or hivemesh deny abcdefab"


@pytest.mark.parametrize("command", ["fleet", "task list"])
def test_the_shown_project_selects_its_clones_and_a_pipe_keeps_the_stored_names(daemon: FakeDaemon, command: str):
    assert "mini" in on_terminal(daemon, f"{command} --project shop")[1]
    assert "project" not in next(args for name, args in reversed(daemon.asked) if name in ("fleet", "tasks"))
    piped = call_here(daemon.home.data_dir, *command.split()).out.split()
    assert "mini~k7q2" in piped
    assert command != "fleet" or "shop-main" in piped, "the list of tasks has no column for the project"


def test_spend_adds_up_the_clones_of_a_repository(daemon: FakeDaemon):
    with Terminal([*PROGRAM, "spend"], environ_of(daemon.home.data_dir)) as first:
        first.until("Pause agents after how many dollars a week?")
        first.say("\n")
        assert first.end() == 0
    assert on_terminal(daemon, "spend")[1:3] == [["shop", "$2.50", "20", "2"], []], "it asks only once"
    assert call_here(daemon.home.data_dir, "spend").out.count("$1.25") == 2


def test_an_item_whose_id_imitates_a_session_does_not_get_its_answer(daemon: FakeDaemon):
    with Terminal([*PROGRAM, "allow", "abcdefab"], environ_of(daemon.home.data_dir), columns=80) as terminal:
        terminal.until("Allow it?")
        assert "make deploy" in terminal.text
        terminal.say("n\n")
        assert terminal.end() == 5
    assert "inbox.answer" not in dict(daemon.asked)
