"""The filters of the lists, on two machines that ask before they run a task."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, Session, operate
from tests.process.nodes import NEAR_S, Node, repository, until
from tests.support.fakes.windows import open_window


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("lists"), options=("--runs", "ask")) as found:
        found.nodes[1].run("config", "add", "sessions.answer_from", "laptop")
        yield found


@pytest.fixture(scope="module")
def sessions(fleet: Fleet) -> list[Session]:
    """One session in shop on laptop, and one in blog on mini."""
    places = zip(fleet.nodes, ("shop", "blog"), ("cashier", "writer"), strict=True)
    return [fleet.session(node, repository(node, project), role=role) for node, project, role in places]


def column(node: Node, field: str, line: str, *more: str) -> list[Any]:
    return [row[field] for row in node.ask(*line.split(), *more)]


@pytest.mark.parametrize("line", ["fleet", "mail role list", "claim list"])
def test_what_sessions_have_is_selected(fleet: Fleet, sessions: list[Session], line: str) -> None:
    laptop, _ = fleet.nodes
    for session in sessions if line == "claim list" else ():
        session.run("claim", "add", "a.txt")
    until("both are listed", lambda: sorted(column(laptop, "name", line)) == ["laptop", "mini"])
    printed = f"mini~{column(laptop, 'node', 'machine list')[0][:4]}"
    for options in ("--machine MINI", f"--machine {printed}", "--project blog", "--search WRIT"):
        until(options, lambda options=options: column(laptop, "name", f"{line} {options}") == ["mini"])
    assert len(column(laptop, "name", line, "--limit", "1")) == 1
    assert "no such " in laptop.run(*line.split(), "--machine", "mini", "--project", "shop").err
    assert "did you mean mini?" in laptop.fault(*line.split(), "--machine", "mnii", code=2)["hint"]


def test_machines_lessons_and_spend_take_the_words_that_they_print(fleet: Fleet) -> None:
    laptop, _ = fleet.nodes
    until("mini is live", lambda: column(laptop, "name", "machine list --state live --machine mini") == ["mini"])
    assert "did you mean live?" in laptop.fault("machine", "list", "--state", "lvie", code=2)["hint"]
    laptop.run("lesson", "add", "use the staging database")
    [state] = until("it is listed", lambda: column(laptop, "state", "lesson list --search STAGING"))
    assert column(laptop, "state", "lesson list --search staging --state", state) == [state]
    assert laptop.ask("lesson", "list", "--state", "archived") == []
    assert laptop.ask("spend", "--by", "machine")["by"] == "node"


def test_a_task_that_waits_is_found_says_who_approves_and_is_answered_by_its_name(fleet: Fleet) -> None:
    laptop, mini = fleet.nodes
    first, second = (
        laptop.ask("run", "mini", "--detach", "--no-tree", "--", "echo", word)["task"] for word in ("one 1", "two 2")
    )
    until("both wait", lambda: len(column(laptop, "task", "task list --state", "waits for approval")) == 2)
    until("both are items", lambda: len(column(mini, "task", "inbox list --state task")) == 2)
    assert column(laptop, "task", "task list --machine mini --search", "'one") == [first]
    assert [len(column(mini, "task", "task list --machine", word)) for word in ("here", "laptop")] == [2, 2]
    assert "by you, on mini or a third machine" in laptop.run("show", first).out
    assert f"allow {first[:12]}" in mini.run("show", first).out

    with open_window(laptop.words("task", "list", "--watch"), laptop.environ) as screen:
        screen.wait("mini     echo")
        mini.run("deny", first[:12])
        screen.wait("refused")
    with open_window(laptop.words("task", "list", "--state", "done", "--watch", "--json"), laptop.environ) as lines:
        lines.wait("\n")
        assert json.loads(lines.shown) == {"kind": "tasks", "tasks": []}
        with open_window(mini.words("allow", second[:12]), mini.environ) as window:
            window.wait("Allow it?")
            window.press("y\n")
            assert window.end() == 0
        lines.wait(second)


def test_an_item_that_a_filter_leaves_out_does_not_count_as_seen(fleet: Fleet, sessions: list[Session]) -> None:
    laptop, _ = fleet.nodes
    hook = sessions[1].begin_hook("PermissionRequest", tool_name="Bash", tool_input={"command": "make " + "x" * 10_000})
    [item] = until("it asks", lambda: [one["id"] for one in operate(laptop, "inbox") if one["kind"] == "permission"])
    assert laptop.ask("inbox", "--project", "shop") == []
    assert "in full" in str(laptop.fault("allow", item, code=5))
    until("it is shown", lambda: column(laptop, "complete", "inbox --project blog --state permission") == [True])
    laptop.run("allow", item)
    assert '"allow"' in hook.result(NEAR_S)[1]


def test_mail_stays_unread_when_it_is_filtered(fleet: Fleet, sessions: list[Session]) -> None:
    laptop, reader = fleet.nodes[0], sessions[1]
    for text in ("apples!", "pears!"):
        laptop.run("mail", "send", "writer@blog", text)
    until("both have arrived", lambda: len(column(laptop, "text", "mail list --sent --state arrived")) == 2)
    assert column(laptop, "text", "mail list --sent --machine laptop --search apples! --limit 1") == ["apples!"]
    assert "pears!" in reader.run("mail", "list", "--search", "pears!").out
    assert sorted(one["text"] for one in reader.ask("mail")) == ["apples!", "pears!"]


def test_share_list_tells_of_tokens_and_its_options_share_nothing(fleet: Fleet, sessions: list[Session]) -> None:
    laptop, mini = fleet.nodes
    laptop.ask("share", "add", "--outsider", "shop", cwd=sessions[0].folder)
    assert "outsiders have 1 token for shop" in laptop.run("share", "list").out
    assert laptop.ask("share", "list", "--project", "shop") == []
    for node in fleet.nodes:
        until("it is listed", lambda node=node: column(node, "grant", "share list --outsider --machine laptop"))
    assert column(mini, "grant", "share list --outsider --machine here") == []
    with open_window(laptop.words("share", "list", "--watch"), laptop.environ) as window:
        window.wait("Ctrl-C to stop")
    for line, said in (
        ("share add shop --watch", "expected one argument"),
        ("share add shop --with bob --state active", "unrecognized arguments: --state"),
        ("claim add a.txt --machine mini", "unrecognized arguments: --machine"),
    ):
        assert said in laptop.fault(*line.split(), code=2)["message"]
