"""A machine leaves or is removed: what goes with it, and what is saved."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.fleet import open_network
from tests.features.machines.test_introductions import follow, in_use, only_item, rights
from tests.process.coordination import operate
from tests.process.nodes import Node, repository, until


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("members")) as network:
        yield [network.node(name).up("--runs", "mine") for name in ("laptop", "mini")]


@pytest.fixture
def nodes(machines: list[Node]) -> list[Node]:
    """The laptop and mini, which joins again if it is out."""
    laptop, mini = machines
    if operate(laptop, "peers", members=True):
        until("they are linked", lambda: laptop.sees(mini) and mini.sees(laptop))
        return machines
    until("it knows", lambda: not mini.peers() or "expelled" in " ".join(operate(mini, "status")["warnings"]))
    for invite in operate(laptop, "invite.list"):
        operate(laptop, "invite.revoke", id=invite["id"])
    if laptop.peers():
        laptop.run("machine", "forget", "--gone")
    mini.run("join", "--leave-current", "--yes", laptop.invite("--uses", "2")["link"])
    until("they are linked", lambda: laptop.sees(mini) and mini.sees(laptop))
    return machines


def test_after_a_leave_the_inbox_asks_and_the_leaver_keeps_only_its_own(nodes: list[Node]) -> None:
    laptop, mini = nodes
    for node, other in (nodes, nodes[::-1]):
        operate(node, "machine.trust.change", machine=other.name, sessions="yes")
        node.run("lesson", "add", f"Count the wombats of {node.name}")
    both = {(f"Count the wombats of {node.name}", "global") for node in nodes}
    until("both have both", lambda: both <= in_use(laptop) & in_use(mini))

    assert "keeps only its own lessons" in mini.run("machine", "leave", "--yes").err
    item = only_item(laptop, "wombats of mini")
    assert ("Count the wombats of mini", "global") not in in_use(laptop)
    assert in_use(mini) == {("Count the wombats of mini", "global")}
    assert b"wombats of laptop" not in mini.bytes_at_rest()
    laptop.run("allow", item["id"])
    assert both <= in_use(laptop)


def test_a_removal_saves_the_lessons_that_go_and_its_advice_brings_them_back(nodes: list[Node]) -> None:
    laptop, mini = nodes
    operate(laptop, "machine.trust.change", machine="mini", sessions="yes")
    mini.run("lesson", "add", "Feed the quokkas", "--language", "rust")
    removed = mini.ask("lesson", "add", "Shave the quokkas")["lesson"]
    feed, shave = ("Feed the quokkas", "language:rust"), ("Shave the quokkas", "global")
    until("they have arrived", lambda: {feed, shave} <= in_use(laptop))
    laptop.run("lesson", "remove", removed)

    [invite] = operate(laptop, "invite.list")
    operate(laptop, "invite.revoke", id=invite["id"])
    said = laptop.run("machine", "remove", "mini", "--yes").err
    assert "invite revoke" not in said
    assert not {feed, shave} & in_use(laptop)
    follow(laptop, said, "--yes")
    assert {feed, shave} & in_use(laptop) == {feed}


def test_a_result_that_was_lost_with_its_requester_keeps_its_repository(nodes: list[Node], tmp_path: Path) -> None:
    laptop, mini = nodes
    mini.run("run", "laptop", "--", "sh", "-c", "echo only > made", cwd=repository(mini))
    task = operate(mini, "tasks", all=False)[0]["task"]
    until("the worker knows that it was fetched", lambda: list(laptop.home.glob("tasks/*/fetched")))
    [invite] = operate(laptop, "invite.list")
    assert f"invite revoke {invite['id'][:12]}" in laptop.run("machine", "remove", "mini", "--yes").err
    laptop.run("self", "disk", "laptop", "--free", "caches,tasks", "--yes", code=None)
    laptop.run("apply", task, "--into", str(tmp_path / "saved"))
    assert (tmp_path / "saved/made").read_text() == "only\n"


def test_a_setting_managed_that_may_be_from_an_earlier_fleet_is_switched_off(nodes: list[Node]) -> None:
    laptop, mini = nodes
    mini.run("config", "set", "managed", "on")
    mini.run("config", "set", "runs", "ask")  # As a no at a later join leaves it.
    assert rights(mini, laptop)[1:3] == ["yes", "yes"]
    mini.end()
    (mini.home / "gate/managed.json").unlink()  # Version 0.8.0 kept no note.
    mini.up(listen=mini.facts["listen"][0])
    item = only_item(mini, "managed was switched off")
    assert rights(mini, laptop)[1:3] == ["ask", "ask"]
    mini.run("inbox", "answer", item["id"], "ok")
    assert mini.ask("inbox") == []


def test_a_leave_cancels_the_requests_that_wait_and_only_then_is_the_machine_forgotten(nodes: list[Node]) -> None:
    laptop, mini = nodes
    mini.run("machine", "trust", "laptop", "--must-ask", "yes")
    task = laptop.ask("run", "mini", "--no-tree", "--detach", "--", "true")["task"]
    until("it is in the inbox", lambda: mini.ask("inbox"))
    assert laptop.fault("machine", "forget", "mini", code=5)["reason"] == "not_gone"

    old_id = mini.id
    assert mini.ask("machine", "leave", "--yes")["told"] == 1
    until("it is cancelled", lambda: mini.ask("task", "show", task)["state"] == "cancelled")
    assert (mini.ask("inbox"), mini.peers()) == ([], [])
    assert mini.id != old_id
    until("it is gone", lambda: (laptop.peer(mini)["state"], laptop.peer(mini)["link"]) == ("gone", None))
    assert [row["name"] for row in laptop.ask("machine", "forget", "mini")] == ["mini"]
    assert laptop.peers() == []
