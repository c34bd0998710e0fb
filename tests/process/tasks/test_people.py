"""Tests of tasks between the machines of two people, within and beyond what the policy allows."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Node, open_network, repository, until


@pytest.fixture(scope="module")
def people(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    """Ana's laptop, and Ben's machine, which makes a real sandbox."""
    with open_network(tmp_path_factory.mktemp("people")) as network:
        laptop, bens = network.node("laptop"), network.node("bens")
        bens.settings = ""
        laptop.up("--runs", "mine", wait=False)
        bens.up("--runs", "mine", wait=False)
        for node in (laptop, bens):
            node.facts = node.first_line()
        if bens.ask("status")["sandbox"] == "none" and not os.environ.get("CI"):
            pytest.skip("no sandbox can be made here")
        network.pair(laptop, bens, "--for", "ben")
        yield laptop, bens


def test_another_person_runs_what_a_line_allows_and_nothing_without_one(
    people: tuple[Node, Node], tmp_path: Path
) -> None:
    """Refused with the line to write; written as it was told, it runs in a sandbox; taken back, it is
    refused again.
    """
    laptop, bens = people
    (tmp_path / "canary").write_text("of Ben")
    look = ("run", "bens", "--", "sh", "-c", f"cat {tmp_path}/canary; echo $?; ls {bens.home}; id -un")
    refused = laptop.run("--json", *look, code=125)
    task = json.loads(refused.out.splitlines()[-1])
    assert (task["state"], task["reason"]) == ("refused", "other_person")
    program, *words = shlex.split(task["detail"].partition("there: ")[2])
    assert program == "hivemesh"
    (line,) = bens.ask(*words)["value"]
    assert line.startswith("ask owner=")
    assert bens.ask("config", "set", "policy", line.replace("ask ", "allow ") + " timeout=1m")["applied"] is True
    ran = laptop.run(*look, code=None)
    assert ran.out.splitlines()[0] == "1", "neither Ben's files nor his node's home are there"
    assert "of Ben" not in ran.out + ran.err
    assert "identity" not in ran.out
    fault = bens.fault("config", "add", "policy", "allow owner=nobody", code=2)
    assert "nobody in this mesh" in fault["message"]
    assert bens.fault("config", "set", "runs", "nonsense", code=2)["kind"] == "usage"
    by_hand = (bens.home / "config.toml").read_text()
    (bens.home / "config.toml").write_text(by_hand.replace("allow owner", "allow all owner"))
    assert "each name once" in bens.fault("config", "reload", code=2)["message"]
    assert laptop.run(*look, code=None).out.splitlines()[0] == "1", "what held goes on to hold"
    (bens.home / "config.toml").write_text(by_hand)
    assert "policy" in bens.ask("config", "reload")["applied"]
    bens.ask("config", "remove", "policy", line.replace("ask ", "allow ") + " timeout=1m")
    assert "no line of its policy allows this task" in laptop.run(*look, code=125).err


def test_one_yes_holds_for_the_next_and_a_lent_value_is_seen_by_nobody(people: tuple[Node, Node]) -> None:
    """What was allowed once runs again, another project still asks, and no file, log or
    screen holds the value.
    """
    laptop, bens = people
    secret = "canary" + "-5b1e8f0c7d3a9642"
    laptop.network.secrets.add(secret)
    bens.ask("config", "add", "policy", "ask owner=" + laptop.ask("status")["node"]["owner"])
    bens.ask("config", "add", "tasks.env", "A_TOKEN")
    shop = repository(laptop)
    words = ("run", "bens", "--yes", "--env", "A_TOKEN", "--", "sh", "-c", "cat a.txt; echo ${#A_TOKEN} $A_TOKEN")
    command = laptop.begin(*words, cwd=shop, A_TOKEN=secret)
    (item,) = until("Ben is asked", lambda: bens.ask("inbox"))
    assert "ANOTHER PERSON" in item["what"]
    assert "with its own A_TOKEN" in item["what"]
    assert laptop.run("allow", item["id"], code=None).code in (2, 5)
    line = bens.ask("allow", item["id"], "--always")["line"]
    assert "project=shop agent=none sandbox=required network=on" in line
    assert laptop.finish(command).out == f"one\n{len(secret)} ***\n"
    assert laptop.run(*words, cwd=shop, A_TOKEN=secret).out == f"one\n{len(secret)} ***\n", "not asked about again"
    other = laptop.begin("--json", "run", "bens", "--no-tree", "--", "true")
    (item,) = until("Ben is asked about something else", lambda: bens.ask("inbox"))
    bens.ask("deny", item["id"], "--reason", "only the shop")
    assert (
        json.loads(laptop.finish(other, code=125).out.splitlines()[-1])["detail"]
        == "a person denied the task: only the shop"
    )
    for node in people:
        assert secret.encode() not in node.bytes_at_rest()


def test_both_people_learn_whose_task_was_stopped_where(people: tuple[Node, Node]) -> None:
    laptop, bens = people
    person = bens.peer(laptop)["owner"]
    bens.run("config", "set", "policy", f"allow owner={person}")
    task = laptop.ask("run", "bens", "--detach", "--no-tree", "--", "sleep", "600")["task"]
    until("it runs", lambda: laptop.ask("show", task)["state"] == "running")
    assert f"{person} sent it from laptop" in bens.run("stop", task).out
    assert "it was stopped on bens, a machine of ben" in laptop.run("wait", task, code=None).err
