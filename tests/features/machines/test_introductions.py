"""The item that offers a newly paired machine the right ``sessions``: who gets it, how often, and who may allow it."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.cli.commands.machine.offered_rights import inherited_rights, offered_rights, withdraw_others
from node.cli.console import Console
from tests.features.fleet import open_network
from tests.process.nodes import Node, until
from tests.process.terminals import ask


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[Node]]:
    with open_network(tmp_path) as network:
        yield network.mesh("laptop", "mini")


def add(admin: Node, name: str) -> Node:
    new = admin.network.node(name).up()
    new.ask("join", admin.ask("invite")["link"])
    new.run("status", code=None)
    assert ask(new, "pair.introduce")
    return new


def only_item(node: Node, about: str) -> Any:
    def look() -> Any:
        items = node.ask("inbox")
        return len(items) == 1 and about in items[0]["what"] and items[0]

    return until(f"{node.name} lists only {about}", look)


def speakers(node: Node) -> set[str]:
    return {row["node"] for row in node.ask("machine", "trust")["machines"] if row["sessions"] == "yes"}


def test_only_a_person_who_has_a_shell_there_allows_it(nodes: list[Node]) -> None:
    laptop, mini = nodes
    mini.run("machine", "trust", "laptop", "--terminals", "mine", "--sessions", "no")
    third = add(laptop, "third")
    for node in (third, laptop):
        item = only_item(node, "May third")
        assert not item["can_answer"]
        assert node.fault("allow", item["id"], code=5)["reason"] == "not_named"
    assert "phones" in item["command"]

    mini.run("machine", "trust", "laptop", "--terminals", "ask", "--sessions", "yes")
    assert "machine trust --terminals mine" in laptop.run("allow", item["id"], code=5).err
    mini.run("machine", "trust", "--terminals", "mine")
    for node in nodes:
        assert node.fault("allow", item["id"], code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    assert speakers(mini) == {laptop.id}

    third.run("config", "set", "name", "laptop")
    item = only_item(laptop, f"May laptop~{third.id[:4]}")
    assert item["can_answer"]
    laptop.run("allow", item["id"])
    assert speakers(mini) == {laptop.id, third.id}
    assert speakers(laptop) == speakers(third) == set()


def test_a_machine_that_was_off_asks_until_it_is_decided(nodes: list[Node]) -> None:
    laptop, mini = nodes
    mini.end()
    third = add(laptop, "third")
    item = only_item(mini.up(), "May third")
    mini.end()
    assert only_item(mini.up(), "May third")["id"] == item["id"]
    mini.run("deny", item["id"])
    mini.end()
    third.end()

    mini.up()
    decisions = {
        "fourth": [("machine", "trust", "fourth", "--sessions", "no")],
        "fifth": [("config", "add", "sessions.answer_from", "fifth"), ("config", "unset", "sessions.answer_from")],
    }
    for name, commands in decisions.items():
        new = add(laptop, name)
        only_item(mini, f"May {name}")
        new.end()
        for words in commands:
            mini.run(*words)
            until("the item is withdrawn", lambda: not mini.ask("inbox"))
    add(laptop, "sixth")
    only_item(mini, "May sixth")
    laptop.run("machine", "remove", "sixth", "--yes")
    until("the item is withdrawn", lambda: not mini.ask("inbox"))
    assert speakers(mini) == set()


def test_a_lesson_says_where_it_is_not_used_and_the_command_mends_that(nodes: list[Node]) -> None:
    laptop, mini = nodes
    said = laptop.run("lesson", "add", "Count the wombats first").err
    assert "not used on mini" in said
    until("mini lists it", lambda: "not in use" in mini.run("lesson", "list").out)
    assert [(row["state"], row["in_use"]) for row in mini.ask("lesson", "list")] == [("mine", False)]
    assert "not in use" in mini.run("lesson", "show", mini.ask("lesson", "list")[0]["lesson"]).out

    command = said.partition("type there: ")[2].strip()
    assert command in [check["mend"] for check in ask(mini, "doctor")]
    mini.run(*command.split()[1:])
    until("mini uses it", lambda: "accepted" in mini.run("lesson", "list").out)
    until("the laptop knows", lambda: not ask(laptop, "trust.gaps")["withholding"])
    assert "not used" not in laptop.run("lesson", "add", "Feed the wombats last").err


def test_a_no_at_a_pairing_ends_an_earlier_yes(nodes: list[Node]) -> None:
    laptop, mini = nodes
    mini.run("machine", "trust", "laptop", "--terminals", "mine", "--sessions", "yes")
    console = Console(str(mini.home), mini.environ)
    assert inherited_rights(console) == ["open terminals as you"]
    fingerprint = mini.ask("peers")[0]["fingerprint"]
    assert not withdraw_others(console, [], fingerprint), "`up --runs mine` holds until the node stops"
    only_runs = offered_rights(has_sandbox=True)[:1]
    assert withdraw_others(console, only_runs, fingerprint)
    [rights] = mini.ask("machine", "trust")["machines"]
    assert [rights[name] for name in ("node", "runs", "terminals", "sessions")] == [laptop.id, "yes", "ask", "no"]
    assert inherited_rights(console) == []


def test_a_removal_names_the_lessons_that_go_and_its_advice_keeps_them(nodes: list[Node], tmp_path: Path) -> None:
    laptop, mini = nodes

    def texts() -> set[str]:
        return {row["text"] for row in laptop.ask("lesson", "list")}

    laptop.run("machine", "trust", "mini", "--sessions", "yes")
    mini.run("lesson", "add", "Feed the wombats last")
    laptop.run("lesson", "add", "Feed the wombats last")
    mini.run("lesson", "add", "Count the wombats first")
    until("both have arrived", lambda: len(texts()) == 2)
    [only] = [row["lesson"] for row in laptop.ask("lesson", "list") if "Count" in row["text"]]
    mini.end()
    plan = laptop.run("machine", "remove", "mini", code=5).err
    assert f"lose 1 lesson that only it has: {only}\n" in plan
    before, after = re.findall(r": hivemesh (?:--home \S+ )?(lesson .*)", plan)

    laptop.run(*shlex.split(before), cwd=tmp_path)
    laptop.run("machine", "remove", "mini", "--yes")
    until("it is gone", lambda: texts() == {"Feed the wombats last"})
    laptop.run(*shlex.split(after), cwd=tmp_path)
    assert texts() == {"Feed the wombats last", "Count the wombats first"}

    [warning] = [text for text in laptop.ask("status")["warnings"] if "cannot answer" in text]
    laptop.run(*shlex.split(warning.partition(": hivemesh ")[2]))
    assert not any("cannot answer" in text for text in laptop.ask("status")["warnings"])
