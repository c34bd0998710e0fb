"""Roles and the proof of the caller, with light sessions on two nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, operate
from tests.process.nodes import Node, repository, until
from tests.support.fakes.agents import needs


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("roles"), 2) as found:
        yield found


def test_two_sessions_in_one_folder_differ_also_after_clear(fleet: Fleet):
    laptop, mini = fleet.nodes
    shop = repository(mini, "two")
    operate(mini, "mail.role.bind", role="planner", folder=str(shop))
    first, second = fleet.session(mini, shop), fleet.session(mini, shop, role="impl")
    assert [
        (one["session"], one["role"], one["by"]) for one in (first.call("role.show"), second.ask("mail", "role"))
    ] == [(first.id, "planner", "cwd"), (second.id, "impl", "session")]
    second.clear()
    assert [second.call("role.show")[name] for name in ("session", "role", "project")] == [second.id, "impl", "two"]
    fleet.wait_known(second, "impl")

    def listed() -> list[tuple[str, ...]]:
        return [
            (row["role"], row["name"], row["session"], row["cwd"])
            for row in operate(laptop, "mail.role.list")
            if row["project"] == "two"
        ]

    until(
        "the end of the cleared session has come too",
        lambda: listed() == [("impl", "mini", second.id, None), ("planner", "mini", first.id, str(shop))],
    )


def roles_of(node: Node, project: str) -> list[tuple[object, ...]]:
    return [
        (row["role"], row["name"], row["session"], row["by"])
        for row in operate(node, "mail.role.list")
        if row["project"] == project
    ]


def test_an_agent_finds_the_others_and_reads_titles_of_its_project_only(fleet: Fleet):
    laptop, mini = fleet.nodes
    me, mate = (
        fleet.session(laptop, repository(laptop, "finds")),
        fleet.session(mini, repository(mini, "finds"), role="impl"),
    )
    stranger = fleet.session(mini, repository(mini, "foreign"), role="impl")
    found = {row["session"]: row for row in me.tool("list_agents")["agents"]}
    assert (found[me.id]["you"], found[mate.id]["title"], found[mate.id]["name"]) == (True, "go on", "mini")
    assert found[stranger.id].keys() == {"session", "role", "project", "name", "agent", "status"}
    assert [row["session"] for row in me.tool("list_agents", role="impl@finds")["agents"]] == [mate.id]
    assert mate.tool("whoami")["role"] == "impl"
    assert "(impl) go on" in laptop.run("fleet", "--project", "finds").out
    assert ["role", "impl"] in [line.split() for line in laptop.run("session", "show", mate.id).out.splitlines()]


def test_a_folder_is_bound_listed_from_elsewhere_and_freed(fleet: Fleet):
    laptop, mini = fleet.nodes
    shop = repository(mini, "folder")
    (shop / "src").mkdir()
    assert (
        f"docs@folder is bound to the sessions in {shop} on mini"
        in mini.run("mail", "role", "bind", "docs", "--cwd", "folder").out
    )
    assert mini.run("mail", "role", cwd=shop / "src").out == "docs@folder\n"
    assert roles_of(laptop, "folder") == [("docs", "mini", None, "cwd")]
    assert "docs@folder" in laptop.run("mail", "role", "list").out
    session = fleet.session(mini, shop / "src")
    fleet.wait_known(session, "docs")
    assert roles_of(laptop, "folder") == [("docs", "mini", session.id, "cwd")]
    assert "docs" not in [row["role"] for row in mini.ask("mail", "role", "suggest", cwd=shop)]
    assert [row["role"] for row in laptop.ask("mail", "role", "free", "docs")["freed"]] == ["docs"]
    assert session.call("role.show")["role"] is None
    assert laptop.fault("mail", "role", "free", "docs", code=2)["message"] == "nobody is docs"


def test_reserved_roles_and_an_agent_binds_only_itself(fleet: Fleet):
    mini = fleet.nodes[1]
    shop = repository(mini, "guards")
    one, other = fleet.session(mini, shop), fleet.session(mini, shop, role="mine")
    for role in ("person", "supervisor", "User", "system@guards"):
        assert (
            one.refused("mail.role.bind", role=role)["reason"]
            == mini.fault("mail", "role", "bind", role, code=5)["reason"]
            == "reserved"
        )
    for words in (("bind", "x", "--session", other.id), ("bind", "x", "--cwd", "."), ("free", "mine")):
        assert one.fault("mail", "role", *words, code=5)["reason"] == "agent_caller"
    assert one.fault("terminal", "new", "--role", "x", code=5)["reason"] == "agent_caller"
    for words in (
        ("a b",),
        ("x@elsewhere", "--session", one.id),
        ("x", "--cwd", "missing"),
        ("x", "--session", "0000"),
        ("x", "--session", ""),
    ):
        mini.fault("mail", "role", "bind", *words, code=2)
    assert other.ask("mail", "role", "free", "mine")["freed"]
    assert roles_of(mini, "guards") == []


def test_a_role_follows_a_session_that_is_resumed_elsewhere(fleet: Fleet):
    laptop, mini = fleet.nodes
    session = fleet.session(mini, repository(mini, "lasts"), role="impl")
    session.kill()
    moved = fleet.session(laptop, repository(laptop, "lasts"), resume=session.id)
    until("the role has followed", lambda: roles_of(mini, "lasts") == [("impl", "laptop", moved.id, "session")])


@needs("tmux")
def test_a_new_terminal_gets_its_role_before_it_has_a_session(fleet: Fleet):
    mini = fleet.nodes[1]
    opened = mini.ask("terminal", "new", "--agent", "shell", "--role", "planner", cwd=repository(mini, "opened"))
    assert [row[:3] for row in roles_of(mini, "opened")] == [("planner", "mini", None)]
    mini.run("terminal", "kill", opened["terminal"])
