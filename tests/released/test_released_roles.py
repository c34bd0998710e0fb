"""A machine of version 0.1.0 in a fleet that uses roles."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

from tests.process.coordination import Fleet, operate
from tests.process.nodes import open_network, repository, until
from tests.released.installation import V0_1_0, Installation


def test_a_machine_of_0_1_0_lists_a_session_with_a_role_and_is_named_as_too_old_for_one(tmp_path: Path) -> None:
    with open_network(tmp_path) as network, ExitStack() as stack:
        laptop, mini = (
            network.node("laptop"),
            Installation(tmp_path / "installed", V0_1_0).given_to(network.node("mini")),
        )
        for node in (laptop, mini):
            (node.user / ".claude/projects").mkdir(parents=True)
            node.up()
        network.pair(laptop, mini)
        fleet = Fleet(network, stack)
        fleet.nodes = [laptop]
        session = fleet.session(laptop, repository(laptop), role="impl")
        session.stop()
        until(
            "mini has the record with the role",
            lambda: [row for row in mini.ask("fleet") if (row["session"], row["status"]) == (session.id, "your_turn")],
        )
        assert [row["role"] for row in laptop.ask("role", "list")] == ["impl"]
        old = fleet.session(mini, repository(mini))
        assert [row["role"] for row in session.call("role.agents")["agents"] if row["session"] == old.id] == [None]
        assert (
            laptop.fault("role", "bind", "docs", "--session", old.id, code=5)["message"]
            == "mini runs a version without roles"
        )
        assert len(operate(laptop, "role.list")) == 1
