"""Roles and the proof of the caller, with light sessions on two nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.coordination.test_roles import roles_of
from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.nodes import repository, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("roles"), "laptop", "mini") as found:
        yield found


def test_a_thread_of_codex_counts_only_among_the_busy_sessions_of_its_server(fleet: Fleet):
    mini = fleet.nodes[1]
    one, other = fleet.codex(mini, repository(mini, "cx-a"), repository(mini, "cx-b"))
    claude = fleet.session(mini, one.folder)
    assert [(found["session"], found["project"]) for found in (one.call("role.show"), other.ask("mail", "role"))] == [
        (one.id, "cx-a"),
        (other.id, "cx-b"),
    ]
    assert claude.call("role.show", codex_thread=one.id)["session"] == claude.id
    other.stop()
    until("the turn is over", lambda: operate(mini, "fleet", project="cx-b", status="your_turn"))
    for thread in (claude.id, other.id, "", 7):
        assert one.refused("role.show", codex_thread=thread)["reason"] == "caller_unknown"


def test_of_two_holders_the_newer_wins_and_the_older_is_told(fleet: Fleet):
    laptop, mini = fleet.nodes
    older, newer = (
        fleet.session(laptop, repository(laptop, "twice"), role="impl"),
        fleet.session(mini, repository(mini, "twice")),
    )
    assert laptop.ask("mail", "role", "bind", "impl", "--session", newer.id[:8])["taken_from"] == [
        {"name": "laptop", "session": older.id}
    ]
    until("the older has lost it", lambda: older.call("role.show")["role"] is None)
    [notice] = until("it is told", lambda: older.call("mail.read", peek=True)["messages"])
    assert "impl@twice" in notice["text"]
    assert roles_of(laptop, "twice") == [("impl", "mini", newer.id, "session")]
    operate(laptop, "mail.role.bind", role="docs", folder=str(older.folder))
    fleet.wait_known(older, "docs")
    newer.call("mail.role.bind", role="docs")
    until(
        "the folder's session is told",
        lambda: any("docs@twice" in one["text"] for one in older.call("mail.read", peek=True)["messages"]),
    )
    newer.kill()
    until("the folder's binding counts again", lambda: older.call("role.show")["role"] == "docs")


def test_a_rule_names_a_role_and_no_agent_takes_or_leaves_that(fleet: Fleet):
    laptop, mini = fleet.nodes
    shop = repository(mini, "ruled")
    bound, free = fleet.session(mini, shop), fleet.session(mini, shop)
    mini.run("rule", "add", "deny tool=Edit role=critic")
    mini.run("mail", "role", "bind", "critic", "--session", bound.id)
    edit = {"tool_name": "Edit", "tool_input": {"file_path": str(shop / "a.txt")}, "tool_use_id": "1"}
    assert bound.hook("PreToolUse", **edit)["hookSpecificOutput"]["permissionDecision"] == "deny"
    assert "deny" not in str(free.hook("PreToolUse", **edit))
    for session, verb, role in (
        (bound, "mail.role.bind", "impl"),
        (bound, "mail.role.free", "critic"),
        (free, "mail.role.bind", "critic"),
    ):
        assert "a rule names the role critic" in session.refused(verb, role=role)["message"]
    assert laptop.fault("mail", "role", "free", "critic", code=5)["reason"] == "not_named"
    rival = fleet.session(laptop, repository(laptop, "ruled"), role="critic")
    assert {row[2] for row in roles_of(mini, "ruled")} == {bound.id, rival.id}
    assert bound.call("role.show")["role"] == "critic"
