"""Tasks for ``any`` on whole nodes: the choice, moves, the inbox's item, and commands that take several ids."""

from __future__ import annotations

import dataclasses
import os
import shutil
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pytest

from mesh.replica.replica import Replica
from node.base.messages.tasks import AskCapacity
from node.base.operations.protocol import NOTE
from node.base.operations.task_command import PARTS_MAX
from node.tasks.requester import given_up, mover
from node.tasks.several.plan import MACHINES_MAX
from node.tasks.state.events import CancelAsked
from node.tasks.worker.capacity import CapacityServer
from node.tasks.worker.runner import TaskRunner
from node.tasks.worker.server import TaskServer
from tests.fakes.overlays import until as until_true
from tests.features.fleet import open_network
from tests.process.coordination import operate
from tests.process.nodes import Node, repository, until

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


def test_choices_at_one_moment_count_each_other(pool: Pool) -> None:
    def send(_: int) -> str:
        return operate(pool.laptop, "run", node="any", argv=["sleep", "300"], detach=True)["name"]

    with ThreadPoolExecutor(8) as threads:
        spread = Counter(threads.map(send, range(8)))
    assert sorted(spread.values()) in ([4, 4], [3, 5])


def test_a_full_worker_is_not_chosen_and_is_missing_from_all(pool: Pool) -> None:
    pool.full.add("mini")
    said = " ".join(pool.laptop.run("run", "any", "--", "true").err.split())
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


def test_a_task_that_the_idle_machine_refuses_goes_back_and_stays(pool: Pool) -> None:
    pool.mini.ask("config", "set", "tasks.env", "ONLY_ON_MINI")
    task, blocker = pool.waiting_task("--env", "ONLY_ON_MINI", "--", "true", ONLY_ON_MINI="1")
    pool.laptop.ask("task", "cancel", blocker)
    until("it is back", lambda: pool.listed(task)["attempt"] == 3)
    row = pool.reaches(task, "accepted")
    assert (row["name"], [one["reason"] for one in row["moved_from"]]) == ("mini", ["withdrawn", "env"])


def test_the_folder_as_it_is_moves_only_to_machines_that_the_answer_names(pool: Pool) -> None:
    top = repository(pool.laptop, "whole")
    (top / ".gitignore").write_text("rows.csv\n")
    (top / "rows.csv").write_text("1,2\n")
    pool.laptop.run("run", "mini", "--send-ignored", "--", "true", cwd=top)
    pool.occupy("mini")
    tasks = []
    pool.full.add("tower")
    for change in ((), ("--ignored", "yes")):
        pool.laptop.run("task", "files", *change, cwd=top)
        args = {"argv": ["cat", "rows.csv"], "cwd": str(top), "tree": True, "detach": True}
        tasks.append(operate(pool.laptop, "run", node="any", **args)["task"])
        pool.reaches(tasks[-1], "accepted")
    pool.full.clear()
    assert pool.reaches(tasks[1], "done")["name"] == "tower"
    assert pool.laptop.run("logs", tasks[1]).out == "1,2\n"
    assert (pool.listed(tasks[0])["name"], pool.listed(tasks[0])["attempt"]) == ("mini", 1)


def test_an_agents_task_moves_with_its_configuration(pool: Pool) -> None:
    pool.occupy("mini")
    pool.full.add("tower")
    words = ("delegate", "any", "--agent", "claude", "--detach", "tidy up")
    task = pool.laptop.ask(*words, cwd=repository(pool.laptop, "agent"))["task"]
    pool.reaches(task, "accepted")
    pool.full.clear()
    row = pool.reaches(task, "done")
    assert (row["name"], row["message"]) == ("tower", "done")


def test_parts_on_one_machine_name_their_shared_workspace_once(pool: Pool, tmp_path: Path) -> None:
    pool.mini.ask("config", "set", "tasks.slots", "2")
    # The first part keeps its workspace until the others have run, one after the other.
    script = (
        f"if [ $HIVEMESH_SHARD_INDEX = 1 ]; then until [ -e {tmp_path}/5 ]; do sleep 0.05; done; fi; "
        f"touch {tmp_path}/$HIVEMESH_SHARD_INDEX"
    )
    words = ("run", "mini,mini", "--split", "--parts", "5", "--", "sh", "-c", script)
    said = " ".join(pool.laptop.run(*words, cwd=repository(pool.laptop, "parts")).err.split())
    pool.mini.ask("config", "set", "tasks.slots", "1")
    assert said.count("another task was using the workspace") == 1, said


def test_a_task_that_is_refused_for_lack_of_room_moves(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    own = CapacityServer.own
    monkeypatch.setattr(CapacityServer, "own", lambda *given: dataclasses.replace(own(*given), refusal=""))
    blocker = pool.occupy("tower")
    pool.full.add("mini")
    task = pool.send("any", "--", "true")
    until("it has moved", lambda: pool.listed(task)["name"] == "tower")
    pool.laptop.ask("task", "cancel", blocker)
    assert pool.laptop.ask("wait", task)["moved_from"] == [{"name": "mini", "reason": "disk_full"}]

    pool.full.add("tower")
    task = pool.send("any", "--", "true")
    assert pool.reaches(task, "refused")["attempt"] == 2
    pool.full.discard(other := ({"mini", "tower"} - {pool.listed(task)["name"]}).pop())
    monkeypatch.undo()
    assert pool.laptop.ask("task", "retry", task)["name"] == other
    assert pool.laptop.ask("wait", task)["state"] == "done"


def test_a_task_leaves_a_worker_that_lacks_its_program(
    pool: Pool, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    program, launch = tmp_path / "tool", TaskRunner.run

    async def install_on_tower(runner, key):
        program.unlink(missing_ok=True)
        if runner._context.directory.me.name == "tower":
            program.symlink_to(shutil.which("true"))
        await launch(runner, key)

    blocker = pool.occupy("tower")
    monkeypatch.setattr(TaskRunner, "run", install_on_tower)
    first = pool.send("any", "--", str(program))
    until("it has moved", lambda: pool.listed(first)["name"] == "tower")
    second = pool.send("any", "--", str(program))
    assert pool.listed(second)["name"] == "tower", "although mini is idle"
    pool.laptop.run("run", "mini", "--", str(program), code=127)
    pool.laptop.ask("task", "cancel", blocker)
    assert pool.laptop.ask("wait", first)["moved_from"] == [{"name": "mini", "reason": "not_found"}]
    assert pool.laptop.ask("wait", second)["moved_from"] == []


def test_only_a_missing_program_moves_and_the_inbox_offers_it_again(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "(it lacks the program)" in pool.laptop.run("run", "any", "--", "no-such-tool", code=127).err
    for command in (["sh", "-c", "no-such-tool"], ["./no-such-file"]):
        assert pool.laptop.lines("run", "any", "--", *command, code=127)[-1]["attempt"] == 1
    assert pool.reaches(pool.send("any", "--", "no-such-tool"), "failed")["attempt"] == 2
    assert "retry" in pool.item("did not finish: not started")["options"]
    monkeypatch.setattr(mover, "LACKING_MAX", 1)
    assert pool.laptop.lines("run", "any", "--", "no-such-tool", code=127)[-1]["attempt"] == 1


def test_control_finds_room_beside_all_tasks_that_a_worker_takes(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    waiting_max = 40  # A link has room for 32 channels of a task's size.
    monkeypatch.setattr("node.tasks.worker.capacity.WAITING_MAX", waiting_max)
    blocker = pool.occupy("mini")
    send = partial(operate, pool.laptop, "run", node="mini", argv=["true"], detach=True)
    waiting = [send()["task"] for _ in range(waiting_max - 1)]
    pool.reaches(waiting[-1], "accepted")
    assert pool.reaches(send()["task"], "refused")["reason"] == "queue_full"
    assert pool.laptop.run("session", "search", "anything", code=None).err.count("mini") == 0
    assert pool.laptop.run("task", "cancel", *waiting).out == "".join(f"{task} is cancelled\n" for task in waiting)
    said = pool.laptop.run("task", "cancel", blocker).out
    assert said in (f"{blocker} is being cancelled; mini has confirmed it\n", f"{blocker} is cancelled\n")


def test_a_task_far_back_in_the_queue_hears_its_new_position(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.tasks.worker.queue.POSITIONS_SENT_MAX", 0)
    monkeypatch.setattr("node.tasks.worker.server.POSITION_PERIOD_S", 0.1)
    blocker = pool.occupy("mini")
    first, second = (pool.reaches(pool.send("mini", "--", "true"), "accepted")["task"] for _ in range(2))
    until("it is the third", lambda: operate(pool.laptop, "task", task=second)["ahead"] == 2)
    pool.laptop.run("task", "cancel", first)
    until("it has moved up", lambda: operate(pool.laptop, "task", task=second)["ahead"] == 1)
    pool.laptop.run("task", "cancel", second, blocker)


def test_a_run_has_a_limited_number_of_machines_and_parts(pool: Pool) -> None:
    refusal = pool.laptop.run("run", ",".join(["mini"] * (MACHINES_MAX + 1)), "--split", "--", "true", code=None)
    assert f"at most {MACHINES_MAX} machines" in refusal.err
    refusal = pool.laptop.run("run", "mini,tower", "--split", "--parts", str(PARTS_MAX + 1), "--", "true", code=None)
    assert str(PARTS_MAX) in refusal.err


def test_the_inbox_names_unseen_ends_and_retries_only_what_never_started(pool: Pool, tmp_path: Path) -> None:
    laptop, starts = pool.laptop, tmp_path / "starts"
    failing = ["sh", "-c", f"echo x >> {starts}; exit 1"]
    failed = pool.send("tower", "--", *failing)
    pool.full.add("mini")
    refused, seen = pool.send("mini", "--", "true"), pool.send("mini", "--", "true")
    pool.item("3 tasks did not finish: 2 refused, 1 failed")
    laptop.run("show", seen)
    item = pool.item("2 tasks did not finish: 1 refused, 1 failed")
    assert [task[:12] in item["command"] for task in (failed, refused, seen)] == [True, True, False]
    assert item["options"][0] == "ok"

    until("tower lists it", lambda: item["id"] in str(pool.tower.ask("inbox")))
    assert pool.tower.fault("inbox", "answer", item["id"], "retry", code=5)["reason"] == "not_named"
    pool.full.clear()
    laptop.run("inbox", "answer", item["id"], "retry")
    assert pool.reaches(refused, "done")["attempt"] == 2
    laptop.run("deny", pool.item("a task for tower did not finish: failed")["id"])
    assert starts.read_text() == "x\n"

    pool.full.add("mini")
    refused = pool.send("mini", "--", "true")
    laptop.run("deny", pool.item("a task for mini did not finish: refused")["id"])
    assert pool.listed(refused)["attempt"] == 1, "a denial only dismisses"


def test_the_inbox_gives_a_failures_exit_code_and_not_its_notes(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def only_a_note(*_: object) -> str:
        return f"{NOTE}the versions differ"

    monkeypatch.setattr("node.tasks.worker.runner.failure_hint", only_a_note)
    operate(pool.laptop, "run", node="tower", argv=["sh", "-c", "exit 3"], detach=True)
    item = pool.item("a task for tower did not finish: failed")
    assert item["command"].splitlines()[0] == "tower: exit code 3"
    pool.laptop.run("deny", item["id"])


def test_cancel_retry_and_wait_take_several_ids(pool: Pool) -> None:
    laptop = pool.laptop
    good, bad = pool.send("mini", "--", "true"), pool.send("tower", "--", "sh", "-c", "exit 7")
    lines = laptop.run("wait", good, bad, code=7).out.splitlines()
    assert lines == [f"{good[:12]} done on mini", f"{bad[:12]} failed on tower"]
    first, error, second = laptop.lines("task", "retry", good, "zzzzzzzz", bad, code=2)
    assert (first["attempt"], second["attempt"], "zzzzzzzz" in error["error"]["message"]) == (2, 2, True)
    assert [row["exit_code"] for row in laptop.lines("wait", good, bad, code=7)] == [0, 7]
    running = [pool.occupy("mini"), pool.occupy("tower")]
    assert "zzzzzzzz" in laptop.run("wait", *running, "zzzzzzzz", code=125).err
    laptop.run("task", "cancel", *running)
    assert [row["state"] for row in laptop.lines("wait", *running, code=130)] == ["cancelled"] * 2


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


def test_a_task_on_a_worker_that_is_gone_is_named_and_stays(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    task, blocker = pool.waiting_task("--", "true")
    pool.mini.end()
    member = Replica.member

    def gone(replica, node):
        found = member(replica, node)
        return dataclasses.replace(found, state="gone") if found and found.name == "mini" else found

    monkeypatch.setattr(Replica, "member", gone)
    monkeypatch.setattr(given_up, "GONE_S", 0.3)
    monkeypatch.setattr("node.tasks.service.QUEUE_KNOWN_S", 0.1)
    pool.laptop.ask("task", "cancel", blocker)
    item = pool.item("2 tasks did not finish: 2 on a machine that is gone")
    assert pool.listed(task)["ahead"] is None
    assert "queued behind" not in pool.laptop.run("task", "list").out
    assert (item["options"], pool.listed(task)["name"]) == (["ok"], "mini")
    monkeypatch.undo()
    pool.mini.up("--runs", "mine")
    assert pool.reaches(task, "done")["name"] == "tower"


def test_a_task_for_a_removed_machine_is_not_offered_a_retry(pool: Pool) -> None:
    laptop = pool.laptop
    spare = laptop.network.node("spare").up("--runs", "mine")
    laptop.network.pair(laptop, spare)
    task = pool.send("spare", "--", "sleep", "300")
    pool.reaches(task, "accepted", "running")
    laptop.run("machine", "remove", "spare", "--yes")
    item = pool.item("a task for spare did not finish: lost")
    assert item["command"].endswith(f"hivemesh show {task[:12]}")
    assert laptop.fault("task", "retry", task, code=2)["message"] == "spare was removed from this mesh"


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
