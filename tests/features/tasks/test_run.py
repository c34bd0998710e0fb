"""Tasks on other machines: exit codes, output, work trees, cancelling and policy."""

from __future__ import annotations

import gc
import json
import re
import subprocess
import warnings
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.cli.client import stream
from tests.features.fleet import open_network
from tests.process import shapes
from tests.process.coordination import home_of
from tests.process.nodes import Network, Node, git, repository, until
from tests.process.prompts import verb
from tests.process.shapes import check
from tests.support.reference.replies import check_replies


@dataclass
class Fleet:
    """Ana's laptop asks; her mini runs what she asks, her tower asks first; Ben's machine is another person's.

    One more of hers has gone; a command waits for it from the beginning, since it waits for ten seconds.
    """

    network: Network
    laptop: Node
    mini: Node
    tower: Node
    ben: Node
    gone: Node
    away: subprocess.Popen[bytes]


def start_fleet(network: Network) -> Fleet:
    laptop, mini, tower = network.mesh("laptop", "mini", "tower", options=())
    assert mini.ask("config", "set", "runs", "mine")["applied"] is True
    assert {node.ask("status")["runs"] for node in (laptop, tower)} == {"ask"}, (
        "without a word nobody runs anything unasked"
    )
    tower.run("machine", "trust", "mini", "--approvals", "yes")  # Without a sandbox, a yes gives all rights there.
    ben = network.node("bens").up("--runs", "mine")
    network.pair(laptop, ben, "--for", "ben")
    until("ben sees all", lambda: ben.sees(laptop, mini, tower) and mini.sees(ben))
    gone = network.node("gone").up("--runs", "mine")
    network.pair(laptop, gone)
    gone.end()
    until("gone is gone", lambda: laptop.peer(gone)["link"] is None)
    away = laptop.begin("--json", "run", "gone", "--", "touch", str(network.folder / "never"))
    # Otherwise `started` could take this task for the one that it has just begun.
    until("the task for gone is listed", lambda: laptop.ask("task", "list"))
    return Fleet(network, laptop, mini, tower, ben, gone, away)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("runs")) as network:
        yield start_fleet(network)


def sh(at: Node, node: str, script: str, *options: str, code: int | None = 0, cwd: Path | None = None):
    return at.run("run", node, *options, "--", "sh", "-c", script, code=code, cwd=cwd)


def last(ran) -> dict:
    return json.loads(ran.out.splitlines()[-1])


def test_exit_code_and_both_streams_come_back_apart(fleet: Fleet) -> None:
    ran = sh(fleet.laptop, "mini", "echo out; echo err >&2; echo more; exit 7", code=7)
    assert ran.out == "out\nmore\n"
    assert ran.err.startswith("err\n")
    lines = fleet.laptop.lines("run", "mini", "--", "sh", "-c", "printf out; printf err >&2; exit 5", code=5)
    *output, task = lines
    for line in output:
        check(line, shapes.OUTPUT)
    assert {(line["stream"], line["data"]) for line in output} == {("stdout", "out"), ("stderr", "err")}
    check(task, shapes.TASK)
    assert (task["state"], task["exit_code"], task["argv"][0], task["output_bytes"], task["name"]) == (
        "failed",
        5,
        "sh",
        6,
        "mini",
    )
    assert [t["state"] for t in task["transitions"]][-1] == "failed"
    assert sh(fleet.laptop, "mini", "true").out == ""


def test_a_machine_that_runs_nothing_refuses_and_is_told_how_to_change_it(fleet: Fleet) -> None:
    fleet.tower.ask("config", "set", "runs", "off")
    try:
        ran = fleet.laptop.run("--json", "run", "tower", "--", "true", code=125)
        task = last(ran)
        assert (task["state"], task["reason"]) == ("refused", "policy")
        assert "config set runs" in fleet.laptop.run("run", "tower", "--", "true", code=125).err
        assert (
            "another" in (found := fleet.laptop.run("run", "bens", "--", "true", code=125).err)
            or "belongs to ben" in found
        )
    finally:
        fleet.tower.ask("config", "set", "runs", "ask")


def waiting(at: Node, task: str) -> dict:
    return until(
        f"{at.name} shows the request", lambda: next((item for item in at.ask("inbox") if item["task"] == task), None)
    )


def started(node: Node, *words: str):
    """Begin a run with --json and wait until it is known; gives the command and the task's id."""
    known = {task["task"] for task in node.ask("task", "list")}
    command = node.begin("--json", "run", *words)
    fresh = until("the task", lambda: [task["task"] for task in node.ask("task", "list") if task["task"] not in known])
    return command, fresh[0]


def test_what_asks_is_allowed_from_a_third_machine_and_never_by_who_wants_it(fleet: Fleet) -> None:
    """Shown on the worker and on a third machine; the requester's own answer does not count."""
    command, task = started(fleet.laptop, "tower", "--", "sh", "-c", "echo allowed; exit 4")
    item = waiting(fleet.tower, task)
    check(fleet.tower.ask("inbox"), shapes.INBOX)
    check_replies("InboxItem", item)
    assert "echo allowed" in item["command"]
    assert waiting(fleet.mini, task)["digest"] == item["digest"]
    assert fleet.ben.ask("inbox") == []
    assert fleet.laptop.run("allow", item["id"], code=None).code in (2, 5)
    assert fleet.ben.run("allow", item["id"], code=None).code in (2, 5)
    assert fleet.laptop.ask("task", "show", task)["state"] == "asking"
    fleet.mini.ask("inbox", "answer", item["id"], "allow")
    ran = fleet.laptop.finish(command, code=4)
    assert json.loads(ran.out.splitlines()[0])["data"] == "allowed\n"
    until("nothing waits", lambda: fleet.tower.ask("inbox") == fleet.mini.ask("inbox") == [])
    assert fleet.mini.run("allow", item["id"], code=None).code in (2, 5)


def test_what_is_denied_does_not_run(fleet: Fleet, tmp_path: Path) -> None:
    canary = tmp_path / "ran"
    command, task = started(fleet.laptop, "tower", "--", "touch", str(canary))
    item = waiting(fleet.tower, task)
    fleet.tower.ask("deny", item["id"])
    ran = fleet.laptop.finish(command, code=125)
    assert (last(ran)["state"], canary.exists()) == ("refused", False)
    command, task = started(fleet.laptop, "tower", "--", "touch", str(canary))
    waiting(fleet.mini, task)
    fleet.laptop.ask("task", "cancel", task)
    assert last(fleet.laptop.finish(command, code=130))["state"] == "cancelled"
    until("nothing waits", lambda: fleet.tower.ask("inbox") == fleet.mini.ask("inbox") == [])
    assert not canary.exists()


def test_the_tree_travels_as_it_is_and_stays_as_it_was(fleet: Fleet) -> None:
    folder = repository(fleet.laptop)
    (folder / ".gitignore").write_text("secret*\n")
    (folder / "a.txt").write_text("changed\n")
    (folder / "new.txt").write_text("untracked\n")
    (folder / "secret.txt").write_text("stays home\n")
    git(fleet.laptop, folder, "add", ".gitignore")
    before = git(fleet.laptop, folder, "status", "--porcelain=v2", "--branch")
    refs = git(fleet.laptop, folder, "for-each-ref", "refs/heads", "refs/tags", "refs/remotes")
    ran = sh(
        fleet.laptop,
        "mini",
        "cat a.txt new.txt; ls -A; cat sub/../.gitignore; mkdir sub; rm a.txt; touch made",
        "-v",
        cwd=folder,
    )
    assert ran.out.startswith("changed\nuntracked\n")
    assert "secret.txt" not in ran.out
    assert "new.txt" in ran.err, "what travels untracked is listed"
    assert git(fleet.laptop, folder, "status", "--porcelain=v2", "--branch") == before
    assert git(fleet.laptop, folder, "for-each-ref", "refs/heads", "refs/tags", "refs/remotes") == refs
    assert "result: 2 files; " in ran.err
    assert (folder / "a.txt").read_text() == "changed\n"
    assert not (folder / "made").exists()
    assert sh(fleet.laptop, "mini", "ls -A", "--no-tree", cwd=folder).out == ""
    empty = fleet.laptop.user / "empty"
    empty.mkdir()
    git(fleet.laptop, empty, "init", "-q")
    ran = sh(fleet.laptop, "mini", "ls -A", cwd=empty, code=None)
    assert ran.code in (0, 125)


def test_the_environment_there_holds_nothing_of_the_node(fleet: Fleet) -> None:
    names = {line.split("=")[0] for line in fleet.laptop.run("run", "mini", "--", "env").out.splitlines()}
    assert "PATH" in names
    assert not [name for name in names if name.startswith("HIVEMESH_") and name != "HIVEMESH_TASK"]
    assert "PYTHONPATH" not in names
    assert sh(fleet.laptop, "mini", "cat").out == "", "its stdin is empty"


def test_any_is_the_machine_that_runs_it_at_once_and_says_why_not_the_others(fleet: Fleet) -> None:
    """And where none fits, each of them with its reason."""
    ran = sh(fleet.laptop, "any", "echo here", "--where", "os=linux", "-v")
    assert ran.out == "here\n"
    assert re.search(
        r"chose mini: 0 of 2 slots taken, [^;]*; not tower \(0 of 2 slots taken, asks a person first, [^)]*\), gone \(",
        ran.err,
    )
    assert "bens" not in ran.err
    fault = fleet.laptop.fault("run", "any", "--where", "os=macos", "--", "true", code=125)
    assert fault["reason"] == "no_machine"
    assert "mini (runs linux)" in fault["message"]
    assert fleet.laptop.fault("run", "any", "--where", "nonsense", "--", "true", code=125)["kind"] == "usage"
    assert fleet.laptop.fault("run", "mini", "--where", "gpu", "--", "true", code=125)["kind"] == "usage"


def test_a_run_is_tried_again_by_its_id(fleet: Fleet, tmp_path: Path) -> None:
    count = tmp_path / "count"
    script = f"echo x >> {count}; echo try $(wc -l < {count}); test $(wc -l < {count}) = 2"
    assert sh(fleet.laptop, "mini", script, code=1).out == "try 1\n"
    (first,) = (one for one in fleet.laptop.ask("task", "list") if script in one["argv"])
    second = fleet.laptop.ask("task", "retry", first["task"][:10], "--detach")
    check(second, shapes.TASK)
    assert (second["task"], second["attempt"], second["argv"]) == (first["task"], 2, first["argv"])
    assert fleet.laptop.run("logs", "-f", first["task"]).out == "try 2\n"
    told = fleet.laptop.run("task", "show", first["task"]).out
    assert "attempt 2" in told
    assert "done" in told.splitlines()[-1].split()
    table = fleet.laptop.run("task", "list", "--machine", "mini").out.splitlines()
    assert table[0].split() == ["TASK", "STATE", "SINCE", "TOOK", "MACHINE", "EXIT", "COST", "RESULT", "WHAT"]
    assert [line.split()[:2] for line in table[1:3]] == [[first["task"][:12], word] for word in ("done", "failed")]
    assert ["(attempt 2)" in line for line in table[1:3]] == [True, False]
    assert fleet.mini.fault("task", "retry", first["task"], code=2)["kind"] == "usage"


def test_a_retried_task_waits_once_to_be_applied(fleet: Fleet) -> None:
    laptop = fleet.laptop
    task = laptop.ask("run", "mini", "--", "touch", "new", cwd=repository(laptop, "retried"))["task"]
    laptop.ask("task", "retry", task)
    assert laptop.ask("wait", task)["attempt"] == 2
    assert [row["id"] for row in verb(laptop, "ready")].count(task) == 1
    check_replies("Task", *laptop.ask("task", "list", "--all"))


@pytest.mark.parametrize(("history", "commits"), [("none", 1), ("2", 2), ("all", 3)])
def test_the_result_of_a_task_with_less_history_is_applied(fleet: Fleet, history: str, commits: int) -> None:
    laptop, shop = fleet.laptop, repository(fleet.laptop, f"history-{history}")
    for message in ("two", "three"):
        git(laptop, shop, "commit", "-q", "--allow-empty", "-m", message)
    (shop / "a.txt").write_text("edited\n")
    script = "git rev-list --count HEAD >>a.txt"
    task = last(sh(laptop, "mini", script, "--json", "--history", history, cwd=shop))
    laptop.run("apply", task["task"], cwd=shop)
    assert (shop / "a.txt").read_text() == f"edited\n{commits}\n"
    git(laptop, shop, "fsck")


def test_a_mistake_with_history_is_named(fleet: Fleet) -> None:
    assert "none, all or a number" in sh(fleet.laptop, "mini", "true", "--history", "some", code=None).err
    assert "sends no history" in sh(fleet.laptop, "mini", "true", "--history", "1", "--no-tree", code=None).err


def test_a_reader_that_goes_during_the_output_leaves_no_log_open(fleet: Fleet, recwarn: pytest.WarningsRecorder):
    """The nodes are threads of this process, so what they leave to the garbage collector shows here."""
    warnings.simplefilter("always", ResourceWarning)
    task = fleet.laptop.ask("run", "mini", "--detach", "--", "seq", "500000")["task"]
    fleet.laptop.run("wait", task)
    with stream(home_of(fleet.laptop), "logs", {"task": task}) as reader:
        next(event for event, _ in reader.events() if event["kind"] == "output")
        whole = fleet.laptop.run("logs", task).out  # Meanwhile the socket fills, and the node waits for its reader.
    assert fleet.laptop.run("logs", task).out == whole
    gc.collect()
    assert [text for one in recwarn if "Tasks.follow" in (text := str(one.message))] == []
