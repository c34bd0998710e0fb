"""A machine that joined without a yes: what it may do, who decides, and what an older version or damage leaves."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.base.storage.checksummed import store_object
from tests.features.fleet import open_network
from tests.features.machines.test_introductions import follow, only_item, rights
from tests.features.machines.test_many_machines import ASKS, join
from tests.process.coordination import operate
from tests.process.nodes import Node, until
from tests.process.prompts import Session


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with open_network(tmp_path_factory.mktemp("undecided")) as network:
        yield network.node("laptop").up("--runs", "mine")


@pytest.fixture(scope="module")
def mini(laptop: Node) -> Node:
    return join(laptop, "mini", laptop.ask("invite")["link"])


def restart(node: Node) -> None:
    node.up("--runs", "mine", listen=node.facts["listen"][0])


def test_a_machine_that_was_undecided_at_the_update_must_ask(laptop: Node, mini: Node) -> None:
    for node in (laptop, mini):
        node.end()
        store_object(str(node.home / "gate/decided.json"), {"machines": []})  # As version 0.9.0 left it.
        restart(node)
    assert rights(laptop, mini) == ASKS
    assert rights(mini, laptop)[0] == "yes", "it chose that fleet"
    only_item(laptop, "Trust mini~")


def test_whole_conversations_need_a_yes(laptop: Node, mini: Node) -> None:
    session = Session(laptop, laptop.user)
    session.hook("UserPromptSubmit", prompt="Count the wombats").communicate()
    until("it is listed", lambda: mini.sees(laptop) and mini.ask("fleet"))
    export = "session", "export", session.id
    follow(laptop, mini.run(*export, code=5).err)
    assert "nothing was said" in mini.run(*export, code=2).err, "it is served what there is"
    laptop.run("machine", "trust", "mini", "--must-ask", "yes")
    mini.run(*export, code=5)


def test_damage_to_the_answers_trusts_nobody(laptop: Node, mini: Node) -> None:
    operate(mini, "machine.trust.change", machine="laptop", untrusted=True)
    mini.end()
    (mini.home / "gate/decided.json").write_text("damaged")
    restart(mini)
    mini.end()  # The first start must not have stored a default.
    restart(mini)
    assert rights(mini, laptop) == ASKS
    assert "which machines you have trusted" in " ".join(operate(mini, "status")["warnings"])
