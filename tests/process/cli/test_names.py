"""Every verb takes the name of a terminal, a delegated agent and a planned job."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial

import pytest
import trio

from node.limits.hold.stop import stop_all
from tests.fakes.windows import open_window
from tests.process.jobs import PLANNER, WRITER, Fleet, letter, open_job_fleet
from tests.process.jobs.test_job_commands import HEAD
from tests.process.jobs.test_job_commands import task as planned_step
from tests.process.nodes import until
from tests.process.prompts import verb
from tests.process.terminals import enter, needs_tmux, new, power_off, row_of, wait_for

PLAN = HEAD + planned_step("one") + planned_step("two", 'deps = ["one"]')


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
def test_a_shell_is_shown_read_waited_for_and_ended_only_after_a_yes(fleet: Fleet) -> None:
    laptop, mini, _ = fleet.nodes
    terminal = new(laptop, "mini", "--name", "build", cwd=fleet.shop)
    enter(mini, terminal, "echo made > made.txt; echo $((40+2))")
    wait_for(mini, terminal, "42")
    assert laptop.ask("show", "build")["state"]["terminal"] == terminal
    assert laptop.run("terminal", "list", "--machine", "mini").out.splitlines()[1].split()[:2] == ["build", "open"]
    assert [row["terminal"] for row in laptop.ask("fleet", "--state", "open")] == [terminal]
    laptop.run("terminal", "kill", terminal[:3], code=2)
    assert "42" in laptop.run("logs", "mini:build").out
    assert f"terminal type {terminal[:8]}" in laptop.fault("say", "build", "hello", code=2)["hint"]
    assert "+made" in laptop.run("diff", "build").out
    assert laptop.ask("open", "build")["terminal"] == terminal
    assert laptop.fault("stop", "build", code=5)["reason"] == "needs_yes"
    assert laptop.fault("wait", "build", "--timeout", "1s", code=124)["kind"] == "timeout"
    waiting = laptop.begin("wait", "build")
    assert laptop.ask("stop", "build", "--yes")[0]["did"] == "ended"
    assert laptop.finish(waiting).out == "ended\n"
    laptop.run("apply", "build", cwd=fleet.shop)
    assert (fleet.shop / "made.txt").read_text() == "made\n"
    assert row_of(laptop, terminal)["status"] == "ended"
    assert [len(laptop.ask("terminal", "list", *more)) for more in ((), ("--all",), ("--state", "ended"))] == [0, 1, 1]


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


def test_a_delegated_agent_at_work_gets_mail_and_is_stopped_from_a_third_machine(fleet: Fleet) -> None:
    laptop, _, tower = fleet.nodes
    task = delegate(fleet, "third")
    session = next(row["session"] for row in fleet.call("fleet") if row["task"] == task)
    assert laptop.ask("show", session[:13])["task"] == tower.ask("show", task[:12])["state"]["task"] == task
    assert [node.ask("say", "mini", "use the staging database")["to"] for node in (laptop, tower)] == [task, task]
    assert laptop.fault("say", task, "--detach", "go on", code=5)["reason"] == "not_over"
    assert "known only to mini" in tower.fault("logs", task[:12], code=2)["message"]
    assert tower.fault("task", "cancel", task[:12], code=2)["hint"].endswith(f"stop {task[:12]}")
    assert laptop.fault("task", "cancel", "mini", code=5)["reason"] == "needs_yes"
    assert tower.ask("stop", "mini")[0]["id"] == task
    assert laptop.ask("wait", task, code=None)["state"] == "cancelled"
    fleet.release("third")


def test_stop_all_cancels_the_agents_that_any_machine_has_delegated(fleet: Fleet) -> None:
    laptop, _, tower = fleet.nodes
    for node in (laptop, tower):
        task = delegate(fleet, node.name)
        assert task in [one["id"] for one in node.ask("stop", "--all")]
        assert laptop.ask("wait", task, code=None)["state"] == "cancelled"
        node.run("fleet", "release", "--sessions")
        fleet.release(node.name)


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


def test_stop_all_cancels_an_agent_in_its_second_attempt(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    task = delegate(fleet, "retried")
    laptop.run("stop", task)
    laptop.run("wait", task, code=None)
    laptop.run("task", "retry", task, "--detach")
    until("it runs again", lambda: laptop.ask("show", task)["state"] == "running")
    assert task in [one["id"] for one in laptop.ask("stop", "--all")]
    ended = laptop.ask("wait", task, code=None)
    assert (ended["attempt"], ended["state"]) == (2, "cancelled")
    laptop.run("fleet", "release", "--sessions")
    fleet.release("retried")


def test_a_planned_job_is_approved_told_and_opened_by_its_name(fleet: Fleet) -> None:
    laptop, mini, _ = fleet.nodes
    shop = fleet.repository("planned")
    laptop.run("job", "profile", "edit", "check", "true", "--anyway", cwd=shop)
    fleet.on(PLANNER).play(letter("plan.toml", PLAN))
    fleet.on(WRITER, "## Your step: one").play("HOLD step\nWRITE one.txt hello", "SAY done")
    job = laptop.ask("job", "start", "greet", "--detach", cwd=shop)["job"]
    [item] = until("its plan waits", lambda: fleet.show(job)["inbox"])
    until("mini lists it", lambda: item in [one["id"] for one in fleet.call("inbox", mini)])
    with open_window(mini.words("allow", job[:12]), mini.environ) as window:
        window.wait("Allow it?")
        assert b"one.txt" in window.shown
        window.press("y\n")
        assert window.end() == 0
    until("its step works", lambda: "step" in fleet.holding)
    mini.run("say", f"{job[:12]}/one", "--", "--greet in English")
    [running] = until(
        "its task runs", lambda: [one for one in fleet.tasks(job) if one["step"] == "one" and one["state"] == "running"]
    )
    assert laptop.ask("say", running["task"][:12], "and politely")["job"] == job
    until("its agent is listed", lambda: running["task"] in [row["task"] for row in fleet.call("fleet")])
    assert laptop.ask("session", "show", f"{job[:12]}/one")["state"]["task"] == running["task"]
    with open_window(mini.words("open", job[:12]), mini.environ) as window:
        window.wait("greet")
        assert window.end("q") == 0
    fleet.release("step")
    until("the step has the words", lambda: fleet.prompts(WRITER, "--greet in English"))
    laptop.run("job", "cancel", job)
