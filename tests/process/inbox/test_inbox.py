"""Tests of the inbox for sessions: the real hook on ``laptop``, answered on ``tower``, which reaches it only through
``between``.
"""

from __future__ import annotations

import resource
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.inbox.test_inbox import ALLOWED, refusal, rows, start_nodes
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import NOWHERE, Session, answer, reply, verb


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("inbox")) as network:
        yield start_nodes(network)


@pytest.fixture
def session(nodes: list[Node]) -> Iterator[Session]:
    session = Session(nodes[0], nodes[0].user / "shop")
    yield session
    reply(session.hook("SessionEnd"))


@pytest.mark.parametrize("end", ["hook", "PostToolUse", "Stop", "SessionEnd"])
def test_an_item_dies_with_its_dialog_and_a_late_answer_says_so(nodes: list[Node], session: Session, end: str) -> None:
    hook = session.prompt(command="make")
    item = session.item(nodes[2])
    if end == "hook":
        hook.terminate()
    else:
        reply(session.hook(end, command="make"))
    assert reply(hook) is None
    until("the item is gone", lambda: not session.items(nodes[2], id=item["id"]))
    assert refusal(nodes[2], item, "allow").message.startswith("too late: ")


def test_with_the_other_machine_offline_the_prompt_stays_here(nodes: list[Node], session: Session) -> None:
    laptop, _, tower = nodes
    tower.kill()
    hook = session.prompt(command="make")
    item = session.item(laptop)
    assert {one["name"]: one["hooks"] for one in verb(laptop, "inbox.hooks")}["tower"] is None
    assert hook.poll() is None
    answer(laptop, item, "allow")
    assert reply(hook) == ALLOWED


def test_items_of_an_unreachable_machine_say_so_and_die_with_its_restart(nodes: list[Node], session: Session) -> None:
    laptop, between, _ = nodes
    hook = session.prompt(command="make")
    session.item(between)
    laptop.kill()
    assert reply(hook) is None
    item = session.item(between, reachable=False)
    assert "laptop is unreachable" in item["how"]
    assert "laptop has not confirmed" in between.run("deny", item["id"], code=4).err
    laptop.up("--advertise", NOWHERE)
    session.wait_empty(between)
    assert "node of its machine stopped" in refusal(between, item, "deny").message


def test_answers_work_on_a_full_disk_and_the_other_machine_catches_up_afterwards(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, tower = network.mesh("laptop", "tower")
        session = Session(laptop, repository(laptop))
        hook, item = session.prompt(command="make"), session.item(tower)
        assert laptop.process is not None
        limits = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, (0, limits[1]))
        session.prompt(command="make more")
        session.item(laptop, command="make more")
        assert "not in the journal yet" in tower.run("deny", item["id"]).err
        assert reply(hook)["behavior"] == "deny"
        resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, limits)
        until("only the open item is listed", lambda: [one["command"] for one in session.items(tower)] == ["make more"])
        assert rows(laptop, item)[-1]["event"] == "inbox.answered"
