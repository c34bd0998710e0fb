"""Every verb takes the name of a terminal and of a delegated agent."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial

import pytest
import trio

from node.limits.hold.stop import stop_all
from tests.process.jobs import Fleet, open_job_fleet
from tests.process.nodes import until
from tests.process.prompts import verb
from tests.process.terminals import enter, needs_tmux, new, power_off, row_of, wait_for


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_job_fleet(tmp_path_factory.mktemp("names"), nodes=3, settings='terminals.allow = "mine"') as found:
        try:
            until("all are linked", lambda: found.nodes[1].sees(found.nodes[2]))
            yield found
        finally:
            for node in found.nodes:
                power_off(node)


def delegate(fleet: Fleet, hold: str) -> str:
    """Start an agent on mini that waits in its turn, and that all machines list."""
    task = fleet.home.ask("delegate", "mini", "--agent", "claude", "--detach", f"HOLD {hold}", cwd=fleet.shop)["task"]
    until("it works", lambda: hold in fleet.holding)
    for node in fleet.nodes:
        until("it is listed", lambda node=node: task in [row["task"] for row in fleet.call("fleet", node)])
    return str(task)


@needs_tmux
def test_wait_means_the_ended_shell_of_this_machine_before_a_running_one_of_another(fleet: Fleet) -> None:
    _, mini, tower = fleet.nodes
    own = new(tower, "--agent", "shell", "--name", "release")
    other = new(mini, "--agent", "shell", "--name", "release")
    enter(tower, own, "exit 7")
    until("it has ended", lambda: row_of(tower, own)["status"] == "ended")
    until("the other is listed", lambda: other in [row["terminal"] for row in fleet.call("fleet", tower, own=True)])
    assert tower.ask("wait", "release", "--timeout", "30s", code=7)["task"] == own
    assert tower.fault("wait", "mini:release", "--timeout", "1s", code=124)["kind"] == "timeout"
    assert tower.ask("show", "release")["state"]["terminal"] == other
    mini.run("terminal", "kill", other)


def test_a_device_without_the_right_to_cancel_is_told_which_agents_go_on(fleet: Fleet) -> None:
    laptop, task = fleet.nodes[0], delegate(fleet, "kept")

    async def ask(operation: str, args: Mapping[str, object]) -> object:
        return verb(laptop, operation, **args)

    outcome = trio.run(partial(stop_all, ask, may_cancel=False))
    assert f"task {task[:12]} on mini still runs" in outcome.warnings[0]
    assert not laptop.ask("show", task)["cancel_requested"]
    assert "you sent it from laptop: HOLD kept" in laptop.run("stop", "--all").out
    laptop.run("wait", task, code=None)
    laptop.run("fleet", "release", "--sessions")
    fleet.release("kept")


@needs_tmux
def test_a_shell_is_read_by_its_name_and_ended_only_after_a_yes(fleet: Fleet) -> None:
    laptop, mini, _ = fleet.nodes
    terminal = new(laptop, "mini", "--name", "build", "--dir", ".")
    enter(mini, terminal, "echo $((40+2))")
    wait_for(mini, terminal, "42")
    assert "42" in laptop.run("logs", "mini:build").out
    assert f"terminal type {terminal[:8]}" in laptop.fault("say", "build", "hello", code=2)["hint"]
    assert laptop.fault("stop", "build", code=5)["reason"] == "needs_yes"
    assert laptop.ask("stop", "build", "--yes")[0]["did"] == "ended"
    assert row_of(mini, terminal)["status"] == "ended"


def test_stop_all_cancels_an_agent_that_another_machine_has_delegated(fleet: Fleet) -> None:
    laptop, _, tower = fleet.nodes
    task = delegate(fleet, "all")
    assert task in [one["id"] for one in tower.ask("stop", "--all")]
    assert laptop.ask("wait", task, code=None)["state"] == "cancelled"
    tower.run("fleet", "release", "--sessions")
    fleet.release("all")


def test_a_delegated_agent_at_work_gets_mail_and_is_stopped_from_a_third_machine(fleet: Fleet) -> None:
    laptop, _, tower = fleet.nodes
    task = delegate(fleet, "third")
    assert tower.ask("say", task[:12], "use the staging database")["to"] == task
    assert tower.ask("stop", task[:12])[0]["id"] == task
    assert laptop.ask("wait", task, code=None)["state"] == "cancelled"
    fleet.release("third")
