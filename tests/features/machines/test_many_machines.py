"""Machines that join by script: what an invite says and gives, and how they come and go."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from mesh.base.clock import Now
from mesh.link.handshake import discovery_tag
from tests.features.fleet import open_network
from tests.features.machines.test_introductions import only_item, rights
from tests.process.nodes import Network, Node, until
from tests.process.terminals import ask
from tests.support.fakes.screens import Terminal

ASKS = ["ask", "ask", "ask", "no", "no"]
MINE = "Whose machine is it?", "\n"


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


@pytest.fixture
def paired(network: Network) -> list[Node]:
    """Two machines with the rights that pairing gives."""
    nodes = network.mesh("laptop", "mini", options=())
    for node, other in (nodes, nodes[::-1]):
        node.run("machine", "trust", other.name, "--runs", "mine", "--terminals", "mine", "--sessions", "yes")
    until("the laptop may answer for mini", lambda: ask(nodes[0], "trust.gaps")["answers_for"])
    return nodes


def join(admin: Node, name: str, link: str, *options: str) -> Node:
    new = admin.network.node(f"{name}{len(admin.network.nodes)}")
    new.name = name
    new.up().run("join", link, *options)
    until("they are linked", lambda: admin.sees(new) and new.sees(admin))
    return new


def typed(node: Node, words: list[str], *dialog: tuple[str, str], code: int = 0) -> str:
    with Terminal(node.words(*words), node.environ) as screen:
        for question, line in dialog:
            screen.until(question)
            screen.say(line)
        assert screen.end() == code, screen.text
        return screen.text


def link_in(text: str) -> str:
    return next(word for word in text.split() if word.startswith("hmi_"))


def test_invite_first_asks_whose_machine_it_is(network: Network) -> None:
    laptop = network.node("laptop").up()
    assert "a machine of bea," in typed(laptop, ["invite"], (MINE[0], "n\n"), ("The person's name:", "\nbea\n"))
    typed(laptop, ["invite"], (MINE[0], "\x04"), code=5)
    for flags in (("--for", "ci"), ("--role", "worker"), ("--trust",)):
        assert "?" not in typed(laptop, ["invite", *flags])


def test_an_admins_yes_starts_the_waiting_run_and_reaches_workers(paired: list[Node], monkeypatch) -> None:
    monkeypatch.setattr("node.machines.membership.scripted_joins.QUIET_S", 0.1)
    laptop, mini = paired
    worker = join(laptop, "w1", laptop.ask("invite", "--role", "worker")["link"])
    worker.run("config", "set", "runs", "mine")
    link = laptop.ask("invite", "--role", "member", "--uses", "5")["link"]
    one = join(laptop, "one", link)
    until("it knows all", lambda: one.sees(mini, worker))
    assert [rights(worker, guest)[0] for guest in (laptop, mini, one)] == ["yes", "yes", "ask"]
    item = only_item(laptop, "Trust one~")
    task = one.ask("run", "w1", "--detach", "--no-tree", "--", "true")["task"]
    until("it names the cure", lambda: "--must-ask no" in (ask(one, "task", task=task)["detail"] or ""))

    laptop.run("allow", item["id"])
    one.run("wait", task)
    until("mini follows", lambda: rights(mini, one)[:4] == ["yes", "yes", "ask", "no"] and not mini.ask("inbox"))
    assert rights(laptop, join(laptop, "two", link)) == ASKS, "the yes was not for the link"


def test_a_managed_machine_gives_all_rights_to_admins_and_none_to_others(paired: list[Node]) -> None:
    laptop, mini = paired
    link = laptop.invite("--uses", "2")["link"]
    one, two = (join(laptop, name, link, "--managed") for name in ("one", "two"))
    until("it knows all", lambda: one.sees(two, mini))
    assert rights(one, laptop) == ["yes"] * 5
    assert rights(one, two) == rights(one, mini) == ASKS
    one.run("machine", "trust", "two", "--approvals", "no")  # This fills answer_from with the others.
    assert [rights(one, other)[4] for other in (laptop, mini, two)] == ["yes", "no", "no"]
    assert laptop.run("run", "one", "--as-me", "--no-tree", "--", "echo", "hi").out == "hi\n"
    laptop.run("lesson", "add", "Count the wombats first")
    until("it is in use", lambda: [row["in_use"] for row in one.ask("lesson", "list")] == [True])

    laptop.run("machine", "key", "promote", "mini", "--yes")
    until("a later admin has them too", lambda: rights(one, mini) == ["yes"] * 5)
    one.run("machine", "trust", "mini", "--must-ask", "yes")
    assert rights(one, mini) == ASKS
    assert one.fault("join", link, "--managed", code=5)["reason"] == "member"
    guest = laptop.network.node("guest").up()
    guest.run("join", laptop.ask("invite", "--for", "ben")["link"], "--managed", code=2)
    assert guest.peers() == []


def test_a_ci_machine_of_its_own_person_runs_by_a_line_and_has_no_other_right(network: Network) -> None:
    laptop = network.node("laptop").up()
    laptop.run("machine", "trust", "--runs", "mine", "--terminals", "mine")
    runner = join(laptop, "runner", laptop.ask("invite", "--for", "ci")["link"])
    run = "run", "laptop", "--yes", "--no-tree"
    assert runner.run(*run, "--", "true", code=None).code == 125
    laptop.run("config", "add", "policy", "allow owner=ci")
    assert rights(laptop, runner) == ["yes", "no", "no", "no", "no"]
    assert runner.run(*run, "--as-me", "--", "true", code=None).code == 125


def test_the_first_hour_of_1970_has_a_tag() -> None:
    assert discovery_tag(bytes(32), Now(-1, 0)) == discovery_tag(bytes(32), Now(0, 0))
