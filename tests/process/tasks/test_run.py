"""Tests of tasks on other machines, end to end: exit codes, output, cancelling and policy."""

from __future__ import annotations

import base64
import hashlib
import os
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.tasks.test_run import Fleet, last, start_fleet, started
from tests.process import shapes
from tests.process.nodes import ROOT, open_network, until
from tests.process.shapes import check
from tests.support.fakes.commands import interrupt

MEGABYTES = 6
FLOOD = f"seq 1 9999999 | head -c {MEGABYTES << 20}"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("runs")) as network:
        yield start_fleet(network)


@pytest.mark.parametrize(
    ("words", "code"),
    [
        (("run", "mini", "--", "no-such-program-anywhere"), 127),
        (("run", "nobody", "--", "true"), 125),
        (("run", "laptop", "--", "true"), 125),
        (("run", "bens", "--", "true"), 125),
        (("run", "mini", "true"), 125),
        (("run", "mini", "--"), 125),
        (("run",), 125),
        (("run", "mini", "--timeout", "never", "--", "true"), 125),
        (("run", "mini", "--timeout", "1s", "--", "sleep", "60"), 124),
        (("run", "mini", "--", "sh", "-c", "kill -9 $$"), 137),
        (("wait", "zzzz"), 125),
        (("logs", "-f", "zzzz"), 125),
        (("logs", "zzzz"), 2),
    ],
    ids=lambda words: " ".join(words)[:40] if isinstance(words, tuple) else str(words),
)
def test_exit_codes_of_the_contract(fleet: Fleet, words: tuple[str, ...], code: int) -> None:
    ran = fleet.laptop.run("--json", *words, code=code)
    found = last(ran)
    check(found, shapes.ERROR if "error" in found else shapes.TASK)
    if words[:2] == ("run", "nobody"):
        assert "nobody" in fleet.laptop.run(*words, code=code).err, "without --json, stderr says which of ours it was"


def test_an_agent_submits_work_with_its_own_rights_only(fleet: Fleet) -> None:
    """No option that grants rights, and a person's approval where no sandbox holds the task."""
    laptop = fleet.laptop
    running = laptop.begin("run", "mini", "--", "echo", "done by an agent", CLAUDECODE="1")
    item = until(
        "mini asks",
        lambda: next((one for one in fleet.tower.ask("inbox") if "done by an agent" in one["command"]), None),
    )
    assert item["what"].startswith("an agent on laptop wants")
    assert laptop.fault("allow", item["id"], code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    fleet.tower.run("allow", item["id"])
    ran = laptop.finish(running)
    assert ran.out == "done by an agent\n"
    assert laptop.ask("task", "list")[0]["timeout_s"] == 3600
    for words, option in (
        (("run", "mini", "--yes", "--", "true"), "--yes"),
        (("run", "mini", "--env", "TOKEN", "--", "true"), "--env"),
        (("delegate", "mini", "--allow", "Bash(*)", "go on"), "--allow"),
        (("say", item["task"], "--allow", "Bash(*)", "go on"), "--allow"),
        (("apply", item["task"], "--yes-executes"), "--yes-executes"),
    ):
        refused = laptop.run(*words, code=None, CLAUDECODE="1", TOKEN="t").err
        assert f"{words[0]} {option} was refused: it was called from within an agent's session" in refused
        assert "in a terminal that no agent started: hivemesh --home" in refused
        assert shlex.join(words) in refused, "what the user can type"


def test_a_task_passes_on_no_more_than_it_has_itself(fleet: Fleet) -> None:
    """A command of a task is recognised by the process that started it, and its own tasks get its remaining
    time.
    """
    mini = fleet.mini
    inner = ("env", f"PYTHONPATH={ROOT}", *mini.words("run", "tower", "--detach", "--timeout", "1h"))
    started = fleet.laptop.run(
        "run", "mini", "--timeout", "100s", "--", *inner, "--", "echo", "second in the chain"
    ).out.strip()
    assert 1 <= mini.ask("task", "show", started)["timeout_s"] <= 100
    item = until(
        "tower asks",
        lambda: next((one for one in fleet.tower.ask("inbox") if "second in the chain" in one["command"]), None),
    )
    assert item["what"].startswith("an agent on mini wants")
    mini.run("task", "cancel", started)
    refused = fleet.laptop.run("run", "mini", "--", *inner, "--yes", "--", "true", code=125).err
    assert "it was called from within a delegated task" in refused


def test_much_output_arrives_byte_for_byte(fleet: Fleet) -> None:
    process = fleet.laptop.begin("run", "mini", "--", "sh", "-c", FLOOD)
    out, err = process.communicate(timeout=60)
    assert (process.returncode, len(out)) == (0, MEGABYTES << 20), err
    assert out.startswith(b"1\n2\n3\n")
    assert hashlib.sha256(out).digest() == hashlib.sha256(subprocess.check_output(["sh", "-c", FLOOD])).digest()
    newest = fleet.laptop.ask("task", "list")[0]
    assert (newest["state"], newest["output_bytes"]) == ("done", MEGABYTES << 20)
    tail = fleet.laptop.lines("logs", newest["task"], "--since", str((MEGABYTES << 20) - 10))
    assert (
        sum(len(base64.b64decode(line["data_b64"])) if "data_b64" in line else len(line["data"]) for line in tail[:-1])
        == 10
    )
    for node in (fleet.laptop, fleet.mini):
        assert len(node.run("logs", newest["task"], "--since", str(MEGABYTES << 20)).out) == 0


def test_a_detached_run_is_followed_waited_for_and_read_again(fleet: Fleet, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    script = f"echo one; while ! [ -e {gate} ]; do sleep 0.05; done; echo two; exit 6"
    task = fleet.laptop.ask("run", "mini", "--detach", "--", "sh", "-c", script)
    check(task, shapes.TASK)
    until("it runs and its first line is here", lambda: fleet.laptop.run("logs", task["task"]).out == "one\n")
    follower = fleet.laptop.begin("logs", "-f", task["task"][:8])
    waiter = fleet.laptop.begin("--json", "wait", task["task"])
    gate.touch()
    assert fleet.laptop.finish(follower, code=6).out == "one\ntwo\n"
    assert last(fleet.laptop.finish(waiter, code=6))["exit_code"] == 6
    assert fleet.laptop.run("wait", task["task"], code=6)
    assert fleet.mini.ask("task", "show", task["task"])["state"] == "failed"
    check(fleet.laptop.ask("task", "list"), [shapes.TASK])
    created = [one["created_at"] for one in fleet.laptop.ask("task", "list")]
    assert created == sorted(created, reverse=True)


def test_a_machine_that_is_away_is_given_up_or_waited_for(fleet: Fleet, tmp_path: Path) -> None:
    """A foreground run leaves nothing queued; a detached one starts when the machine comes back, once."""
    ran = tmp_path / "ran"
    task = fleet.laptop.ask("run", "gone", "--detach", "--", "sh", "-c", f"echo x >> {ran}")
    assert task["state"] in ("queued", "offered")
    found = last(fleet.laptop.finish(fleet.away, code=125))
    assert (found["state"], found["reason"], found["exit_code"]) == ("failed", "unreachable", None)
    fleet.gone.up("--runs", "mine")
    assert fleet.laptop.run("wait", task["task"])
    assert ran.read_text() == "x\n"
    assert not (fleet.network.folder / "never").exists()
    states = {one["task"]: one["state"] for one in fleet.laptop.ask("task", "list", "--all")}
    assert not {"queued", "offered", "running"} & set(states.values())
    fleet.gone.end()


def test_a_requester_killed_in_the_middle_has_all_of_it_afterwards(fleet: Fleet, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    script = f"echo one; while ! [ -e {gate} ]; do sleep 0.05; done; echo two; exit 8"
    command, task = started(fleet.laptop, "mini", "--", "sh", "-c", script)
    until("it runs", lambda: fleet.laptop.run("logs", task).out == "one\n")
    fleet.laptop.kill()
    gate.touch()
    fleet.laptop.up()
    until("it ended there", lambda: fleet.mini.ask("task", "show", task)["state"] == "failed")
    ran = fleet.laptop.finish(command, code=None)
    # The command goes on by itself where the node is back in time.
    assert ran.code == 8 or (ran.code == 125 and "continues on its machine" in ran.out)
    assert fleet.laptop.run("wait", task, code=8)
    assert fleet.laptop.run("logs", task).out == "one\ntwo\n"


def test_ctrl_c_twice_cancels_there(fleet: Fleet, tmp_path: Path) -> None:
    began = tmp_path / "began"
    command, _ = started(fleet.laptop, "mini", "--", "sh", "-c", f"touch {began}; exec sleep 300")
    until("it runs", began.exists)
    interrupt(command)
    assert command.stderr is not None
    assert "the task continues" in command.stderr.readline().decode()
    interrupt(command)
    assert last(fleet.laptop.finish(command, code=130))["state"] == "cancelled"
    assert os.path.exists(fleet.mini.home)
