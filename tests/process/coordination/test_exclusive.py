"""Exclusive claims on real nodes: the queue, and the gate of other machines."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.coordination.test_exclusive import _numbers, clones, free, take
from tests.process.coordination import Fleet, Session, open_fleet, operate
from tests.process.nodes import Node, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("exclusive"), "laptop", "mini") as running:
        yield running


def listed(node: Node, folder: Path) -> list[tuple[str, str]]:
    claims = operate(node, "claim.list")["claims"]
    return sorted(
        (one["name"], one["state"]) for one in claims if (one["project"], one["mode"]) == (folder.name, "exclusive")
    )


def edit(session: Session, path: str) -> tuple[str, str]:
    """Run the hook before an edit; returns its verdict and reason."""
    call = {
        "tool_name": "Edit",
        "tool_input": {"file_path": str(session.folder / path)},
        "tool_use_id": f"call{next(_numbers)}",
    }
    said = session.hook("PreToolUse", **call).get("hookSpecificOutput", {})
    return said.get("permissionDecision", "none"), said.get("permissionDecisionReason", "")


def test_the_gate_of_another_machine_knows_the_claim_and_the_queue_moves(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    first, second = fleet.session(laptop, here), fleet.session(mini, there)
    held = first.call("claim.take", paths=["db"], mode="exclusive")
    verdict, reason = edit(second, "db/002.sql")
    assert (verdict, "held exclusively by" in reason, "on laptop" in reason) == ("ask", True, True)
    assert edit(first, "db/002.sql")[0] == "none"
    assert second.refused("claim.remove", claim=held["claim"])["reason"] == "agent_caller"
    assert second.refused("claim.keeper", cwd=str(there), node="mini")["reason"] == "agent_caller"

    waiting = second.begin_call("claim.take", paths=["db/001.sql"], mode="exclusive", wait_s=300)
    until("it is in the queue", lambda: listed(laptop, here) == [("laptop", "held"), ("mini", "queued")])
    free(mini, held)
    assert waiting.result(60)["result"]["token"] == held["token"] + 1
    verdict, reason = edit(first, "db/003.sql")
    assert (verdict, "has run out" in reason) == ("deny", True)


def test_a_claim_follows_clear_and_ends_with_its_process_and_a_cancelled_wait_leaves_the_queue(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    session = fleet.session(mini, there)
    held = session.tool("claim_paths", paths=["db"], mode="exclusive")
    assert session.call("claim.take", paths=["db"], mode="exclusive", minutes=5)["token"] == held["token"]
    session.clear()
    assert (edit(session, "db/001.sql")[0], listed(laptop, here)) == ("none", [("mini", "held")])
    waiting = laptop.begin("claim", "add", "db", "--mode", "exclusive", "--wait", "10m", cwd=here)
    until("it is in the queue", lambda: ("laptop", "queued") in listed(mini, there))
    waiting.kill()
    waiting.communicate()
    until("it has left", lambda: listed(mini, there) == [("mini", "held")])
    session.kill()
    assert take(laptop, here, "db", wait_s=50)["token"] == held["token"] + 1
    names = [row["event"] for row in mini.lines("self", "events", "--since", "1h") if row.get("claim") == held["claim"]]
    assert names == ["claim.taken", "claim.freed"]
