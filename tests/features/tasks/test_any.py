"""Tasks for ``any`` on whole nodes: the choice, moves, the inbox's item, and commands that take several ids."""

from __future__ import annotations

import os
import shutil
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pytest

from node.base.messages.tasks import AskCapacity
from node.base.operations.protocol import NOTE
from node.base.operations.task_command import PARTS_MAX
from node.tasks.requester import given_up, mover
from node.tasks.several.plan import MACHINES_MAX
from node.tasks.state.events import CancelAsked
from node.tasks.worker.capacity import CapacityServer
from node.tasks.worker.server import TaskServer
from tests.features.fleet import open_network
from tests.process.coordination import operate
from tests.process.nodes import Node, repository, until
from tests.support.fakes.overlays import until as until_true

AGENT = """#!/bin/sh
[ "$1" = -p ] || exit 0
echo '{"type":"result","subtype":"success","result":"done","total_cost_usd":0.25}'
"""


@dataclass
class Pool:
    """A laptop, and two workers with one slot each. The disks of those in ``full`` have no room."""

    laptop: Node
    mini: Node
    tower: Node
    full: set[str]
    cleared: set[str] = field(default_factory=set)
    """The tasks of earlier tests."""

    def send(self, machine: str, *words: str, cwd: Path | None = None, **environ: str) -> str:
        return self.laptop.ask("run", machine, "--detach", *words, cwd=cwd, **environ)["task"]

    def listed(self, task: str) -> dict:
        """Return a task's row; unlike ``task show``, this does not count as a look at it."""
        return next(row for row in self.laptop.ask("task", "list") if row["task"] == task)

    def reaches(self, task: str, *states: str) -> dict:
        return until(f"it is {states}", lambda: (row := self.listed(task))["state"] in states and row)

    def occupy(self, machine: str) -> str:
        task = self.send(machine, "--", "sleep", "300")
        self.reaches(task, "running")
        return task

    def waiting_task(self, *words: str, cwd: Path | None = None, **environ: str) -> tuple[str, str]:
        """Return a task for ``any`` that waits on mini, and the task that keeps tower busy."""
        self.occupy("mini")
        blocker = self.occupy("tower")
        self.full.add("tower")
        task = self.send("any", *words, cwd=cwd, **environ)
        assert self.reaches(task, "accepted")["name"] == "mini"
        self.full.clear()
        return task, blocker

    def item(self, what: str) -> dict:
        return until(what, lambda: next((item for item in self.laptop.ask("inbox") if what in item["what"]), None))


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pool]:
    with open_network(tmp_path_factory.mktemp("any")) as network, pytest.MonkeyPatch.context() as patch:
        programs = tmp_path_factory.mktemp("programs")
        (programs / "claude").write_text(AGENT)
        (programs / "claude").chmod(0o755)
        patch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
        patch.setenv("ANTHROPIC_API_KEY", "sk-of-the-workers")
        laptop, mini, tower = network.mesh("laptop", "mini", "tower")
        pool, disk_usage = Pool(laptop, mini, tower, set()), shutil.disk_usage

        def usage(path):
            is_full = any(Path(path).is_relative_to(network.folder / name) for name in set(pool.full))
            return disk_usage(path)._replace(free=1_000_000) if is_full else disk_usage(path)

        patch.setattr(shutil, "disk_usage", usage)
        patch.setattr(mover, "LOOK_S", 0.2)
        patch.setattr(mover, "AVOIDED_S", 0)
        patch.setattr(given_up, "GATHER_S", 0.05)
        for worker in (mini, tower):
            worker.ask("config", "set", "tasks.slots", "1")
        yield pool


@pytest.fixture
def pool(machines: Pool) -> Iterator[Pool]:
    yield machines
    machines.full.clear()
    for row in machines.laptop.ask("task", "list"):
        if row["state"] not in ("done", "cancelled") and row["task"] not in machines.cleared:
            machines.cleared.add(row["task"])
            machines.laptop.ask("task", "cancel", row["task"])
            machines.laptop.run("wait", row["task"], code=None)
    until("the inbox is empty", lambda: not machines.laptop.ask("inbox"))


def test_a_full_worker_is_not_chosen_and_is_missing_from_all(pool: Pool) -> None:
    pool.full.add("mini")
    said = " ".join(pool.laptop.run("run", "any", "-v", "--", "true").err.split())
    assert "chose tower" in said
    assert "mini (the disk of mini has less than 200 MB free)" in said
    parts = pool.laptop.lines("run", "any", "--all", "--", "true", code=125)[-1]["parts"]
    assert {part["name"]: part["exit_code"] for part in parts} == {"tower": 0, "mini": 125}
    pool.full.add("tower")
    assert "--where" not in pool.laptop.fault("run", "any", "--", "true", code=125)["hint"]


def test_a_waiting_task_moves_with_its_stored_files_and_variables_and_is_followed(pool: Pool) -> None:
    for worker in (pool.mini, pool.tower):
        worker.ask("config", "set", "tasks.env", "COLOUR")
    top = repository(pool.laptop, "moved")
    (top / "note.txt").write_text("as sent\n")
    script = ("sh", "-c", "cat note.txt; echo $COLOUR | tr e E; exit 3")
    task, blocker = pool.waiting_task("--env", "COLOUR", "--", *script, cwd=top, COLOUR="green")
    (top / "note.txt").write_text("edited later\n")
    follower = pool.laptop.begin("logs", "-f", task)
    assert follower.stderr is not None
    assert b"queued behind 1" in follower.stderr.readline()
    pool.laptop.ask("task", "cancel", blocker)
    ran = pool.laptop.finish(follower, code=3)
    assert ran.out == "as sent\ngrEEn\n"
    assert "moved to tower from mini (it was waiting)" in ran.err
    [row] = [row for row in pool.laptop.ask("task", "list") if row["task"] == task]
    assert (row["name"], row["attempt"], row["moved_from"]) == ("tower", 2, [{"name": "mini", "reason": "withdrawn"}])
    assert "mini (it was waiting)" in pool.laptop.run("show", task).out
    there = pool.mini.ask("task", "show", task)
    assert (there["reason"], there["started_at"]) == ("withdrawn", None)


def test_a_task_that_has_started_is_not_withdrawn(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    """The worker starts the task while the request to withdraw it is on its way."""
    answered, handle = threading.Event(), TaskServer._withdraw
    task, blocker = pool.waiting_task("--", "sleep", "300")

    async def late(server, peer, withdraw):
        live = partial(server._context.store.live, "worked")
        await server._queue.advance(live()[0].key, CancelAsked())
        await until_true(lambda: [one.text_id for one in live() if one.state in ("starting", "running")] == [task])
        report = await handle(server, peer, withdraw)
        answered.set()
        return report

    monkeypatch.setattr(TaskServer, "_withdraw", late)
    monkeypatch.setattr(mover, "ANSWER_S", 30)
    pool.laptop.ask("task", "cancel", blocker)
    assert answered.wait(30)
    row = pool.reaches(task, "running")
    assert (row["name"], row["attempt"], pool.mini.ask("task", "show", task)["cancel_requested"]) == ("mini", 1, False)


def test_a_run_has_a_limited_number_of_machines_and_parts(pool: Pool) -> None:
    refusal = pool.laptop.run("run", ",".join(["mini"] * (MACHINES_MAX + 1)), "--split", "--", "true", code=None)
    assert f"at most {MACHINES_MAX} machines" in refusal.err
    refusal = pool.laptop.run("run", "mini,tower", "--split", "--parts", str(PARTS_MAX + 1), "--", "true", code=None)
    assert str(PARTS_MAX) in refusal.err


def test_the_inbox_gives_a_failures_exit_code_and_not_its_notes(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def only_a_note(*_: object) -> str:
        return f"{NOTE}the versions differ"

    monkeypatch.setattr("node.tasks.worker.runner.failure_hint", only_a_note)
    operate(pool.laptop, "run", node="tower", argv=["sh", "-c", "exit 3"], detach=True)
    item = pool.item("a task for tower did not finish: failed")
    assert item["command"].splitlines()[0] == "tower: exit code 3"
    pool.laptop.run("deny", item["id"])


def test_a_colleague_learns_the_lent_machines_and_they_learn_nothing(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    bens = pool.laptop.network.node("bens").up()
    pool.laptop.network.pair(pool.laptop, bens, "--for", "ben")
    until("it sees the workers", lambda: bens.sees(pool.mini, pool.tower))
    pool.mini.ask("config", "add", "policy", "allow owner=ben project=shop")
    asked, own = [], CapacityServer.own

    def noting(server, requester, question):
        asked.append((question, own(server, requester, question).disk_free_mb))
        return own(server, requester, question)

    monkeypatch.setattr(CapacityServer, "own", noting)
    fault = bens.fault("run", "any", "--", "true", cwd=repository(bens), code=125)
    assert fault["message"].endswith("lent to you: mini")
    assert fault["hint"].endswith("run mini -- CMD")
    assert set(asked) == {(AskCapacity(1, None, 1), None)}


def test_only_this_machine_retries_from_the_inbox_and_only_what_never_started(pool: Pool, tmp_path: Path) -> None:
    starts = tmp_path / "starts"
    pool.send("tower", "--", "sh", "-c", f"echo x >> {starts}; exit 1")
    pool.full.add("mini")
    refused = pool.send("mini", "--", "true")
    item = pool.item("2 tasks did not finish")
    until("tower lists it", lambda: item["id"] in str(pool.tower.ask("inbox")))
    assert pool.tower.fault("inbox", "answer", item["id"], "retry", code=5)["reason"] == "not_named"
    pool.full.clear()
    pool.laptop.run("inbox", "answer", item["id"], "retry")
    assert pool.reaches(refused, "done")["attempt"] == 2
    assert starts.read_text() == "x\n"


def test_several_ids_give_the_worst_exit_code_and_a_wrong_one_stops_no_other(pool: Pool) -> None:
    bad, running = pool.send("tower", "--", "sh", "-c", "exit 7"), pool.occupy("mini")
    error, _ = pool.laptop.lines("task", "cancel", "zzzzzzzz", running, code=2)
    assert "zzzzzzzz" in error["error"]["message"]
    lines = pool.laptop.run("wait", bad, running, code=130).out.splitlines()
    assert lines == [f"{bad[:12]} failed on tower", f"{running[:12]} cancelled on mini"]


def test_a_missing_program_is_looked_for_elsewhere_but_no_started_command_runs_again(pool: Pool) -> None:
    for command, attempts in ((["no-such-tool"], 2), (["sh", "-c", "no-such-tool"], 1)):
        assert pool.laptop.lines("run", "any", "--", *command, code=127)[-1]["attempt"] == attempts


def test_an_agents_task_goes_to_a_machine_with_room(pool: Pool) -> None:
    pool.full.add("mini")
    row = pool.laptop.lines("delegate", "any", "--agent", "claude", "--no-tree", "tidy up")[-1]
    assert (row["name"], row["message"]) == ("tower", "done")


def test_a_timeout_over_the_workers_limit_starts_nothing(pool: Pool) -> None:
    pool.mini.ask("config", "set", "tasks.timeout_s", "4h")
    try:
        for options in ((), ("--detach",)):
            ran = pool.laptop.run("run", "mini", *options, "--timeout", "12h", "--", "echo", "started", code=125)
            assert (ran.out, "ends tasks after 4h; use --timeout 4h" in " ".join(ran.err.split())) == ("", True)
    finally:
        pool.mini.ask("config", "unset", "tasks.timeout_s")
