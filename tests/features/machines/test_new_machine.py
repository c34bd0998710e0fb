"""The items about a new machine in a fleet of two: one for both, a choice, and a denial that decides nothing."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.features.fleet import open_network
from tests.features.machines.test_introductions import add, follow, only_item, rights, speakers
from tests.process.coordination import operate
from tests.process.nodes import Node, until
from tests.process.terminals import needs_tmux


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("new")) as network:
        laptop, mini = network.mesh("laptop", "mini")
        mini.run("machine", "trust", "laptop", "--terminals", "mine", "--sessions", "yes")
        yield [laptop, mini]


@pytest.fixture(scope="module")
def third(nodes: list[Node]) -> Node:
    return add(nodes[0], "third", inviter=True)


def test_the_joint_item_lets_one_choose_and_a_removal_withdraws_the_rest(nodes: list[Node], third: Node) -> None:
    laptop, mini = nodes
    [of_mini] = re.findall(r"(\w+) \(mini\)", only_item(laptop, "agents on laptop, mini")["command"])
    laptop.run("allow", of_mini)
    only_item(laptop, "agents on laptop, and")
    assert (speakers(laptop), speakers(mini)) == (set(), {laptop.id, third.id})

    laptop.run("machine", "remove", "third", "--yes")
    until("the item is withdrawn", lambda: not laptop.ask("inbox"))
    third.end()


@pytest.fixture(scope="module")
def fourth(nodes: list[Node]) -> Node:
    return add(nodes[0], "fourth")


def test_the_denial_of_a_phone_only_closes_the_item(nodes: list[Node], fourth: Node) -> None:
    mini = nodes[1]
    item = only_item(mini, "May fourth")
    note = operate(mini, "inbox.answer", id=item["id"], digest=item["digest"], answer="deny", limited=True)["note"]
    assert rights(mini, fourth) == ["yes", "yes", "ask", "no", "yes"]
    follow(mini, note)
    assert rights(mini, fourth) == ["ask", "ask", "ask", "no", "no"]
    fourth.end()


def test_a_lesson_says_where_it_is_not_used_and_the_command_mends_that(nodes: list[Node]) -> None:
    laptop, mini = nodes
    said = mini.run("lesson", "add", "Count the wombats first").err
    assert re.search("not used on .*laptop", said)
    until("it is listed as unused", lambda: [row["in_use"] for row in laptop.ask("lesson", "list")] == [False])
    command = re.findall(r"hivemesh (?:--home \S+ )?(machine trust mini\S* --sessions yes)", said)[0]
    laptop.run(*command.split())
    until("it is used", lambda: [row["in_use"] for row in laptop.ask("lesson", "list")] == [True])


@needs_tmux
def test_a_no_closes_the_shell_that_was_opened_before_it(nodes: list[Node]) -> None:
    laptop, mini = nodes
    mini.run("machine", "trust", "laptop", "--sessions", "no")  # That right reaches terminals too.
    before = laptop.ask("terminal", "new", "mini")["terminal"]
    laptop.run("terminal", "rename", before, "first")
    mini.run("machine", "trust", "laptop", "--must-ask", "yes")
    laptop.run("terminal", "rename", before, "second", code=5)
