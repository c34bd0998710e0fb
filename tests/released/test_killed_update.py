"""A released version tries this one and is killed. It must find all as it was, although ``tasks.db`` has gone back."""

from __future__ import annotations

import json
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import trio

from mesh.base.clock import read_clock
from node import VERSION
from node.web.tokens import Ticket, TokenStore
from tests.effort import soak_only
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import verb
from tests.released.installation import V0_9_0, V0_10_0, Installation, restart_updated, version_of
from tests.released.updates import POINTS, WAIT_S, Edits, Pair, mortal, replacing, status, variant

# 0.9.0 has no command for this, so its own functions store the noes and read them.
ANSWERS_OF_0_9_0 = """
import json, os, sys, trio
from pathlib import Path
from mesh.base.db import Database
from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.tasks.requester import clone_answer as old
from node.tasks.state.store import SCHEMA, TaskStore

async def main():
    store = TaskStore(Database(Path(sys.argv[1]), SCHEMA))
    clone = await find_repository(Git(os.environ, time_limit_s=60, trusted_home=True), Path.cwd())
    if sys.argv[2:]:
        await old.store_folder_answer(store, clone, [])
        await old.store_kept(store, clone, ["notes.txt"])
    folder = old.folder_answer(store, clone, bytes(16))
    print(json.dumps([folder, old.all_declined(store, clone)]))

trio.run(main)
"""
NOES = [False, ["notes.txt"]]
"""To the ignored files, and to a file."""
RULE = 'deny command="make wipe" project=blog'
"""The migration of accepted denials, which waits until the update is decided."""
TRIAL_POINTS = {
    "migrating": ("node/migrations/tasks_db.py", "    _split_answers(connection)"),
    "stamping": ("node/base/storage/restore_mark.py", "            put_stamp(database, starts)"),
    "stamped": ("node/base/storage/restore_mark.py", "        self._put(stamped=True)"),
    "told": ("node/limits/hold/service.py", "        after = store.holds().in_force"),
}
"""Points in the version on trial, at which it is killed together with the process that tries it."""
TAKEN_BACK = [point for point, (*_, end) in POINTS.items() if end != "updated"] + [*TRIAL_POINTS, "stopped"]
INSTALLED = [point for point, (*_, end) in POINTS.items() if end == "updated"]
# The task ends while the new version runs, or else when the test says so.
TASK = """
echo once >> {folder}/starts-{point}
until [ -e {folder}/tried-{point} ] || [ -e {folder}/go ]; do sleep 0.1; done
echo {point} | tee made
"""


def on_trial(folder: Path, point: str) -> Edits:
    """Change the new version, so that it meets a point and tells the task that it runs."""
    edits = {}
    if point in TRIAL_POINTS:
        path, line = TRIAL_POINTS[point]
        indent = line.removesuffix(line.lstrip())
        kill = f"import os; os.unlink(os.path.expanduser('~/{point}')); os.kill(os.getppid(), 9); os._exit(9)"
        edits[path] = replacing(f"\n{line}", f"\n{indent}{kill}\n{line}")
    lines = [f"open('{folder}/tried-{point}', 'w').close()"]
    if point == "told":  # It links only once the hold is set, which the old version thus has not heard of.
        lines.append(f"while not os.path.exists('{folder}/held'): __import__('time').sleep(0.1)")
    if point.startswith("restor"):
        lines.append("raise RuntimeError('on purpose')")
    if point == "stopped":
        lines.append("os.unlink(os.path.expanduser('~/stopped')); os.kill(os.getppid(), 15)")
    line = "        _restrict(node, nursery)\n"
    edits["node/machines/update/feature.py"] = replacing(line, line + "".join(f"        {new}\n" for new in lines))
    return edits


def noes(mini: Node, installed: Installation, clone: Path, *, store: bool = False) -> list[object]:
    """Ask the version that mini runs for a clone's answers."""
    if status(mini)["node"]["version"] == "0.9.0":
        python = installed.program.with_name("python")
        words = [python, "-c", ANSWERS_OF_0_9_0, mini.home / "tasks.db", *(["store"] if store else [])]
        environ = mini.environ | {"PYTHONPATH": str(installed.packages / "hivemesh/packages")}
        return list(json.loads(subprocess.check_output(words, cwd=clone, env=environ)))
    options = ("--ignored", "no", "--keep", "notes.txt") if store else ()
    found = mini.ask("task", "files", *options, cwd=clone)
    return [found["machines"][0]["commands"], found["kept"]]


def pair_phone(mini: Node) -> str:
    """Store a phone's token while the node is stopped; returns its id."""
    tokens = TokenStore(mini.home / "tokens", read_clock, bool, lambda *_, **__: None)
    return trio.run(tokens.mint, Ticket("device", "phone"))[1].id


@pytest.mark.parametrize("wheel", [*soak_only(V0_9_0), V0_10_0], ids=version_of)
@pytest.mark.parametrize(
    "points",
    soak_only([*TAKEN_BACK, INSTALLED[0]], *([point] for point in INSTALLED[1:])) or [["linked", "decided"]],
    ids=lambda points: points[-1],
)
def test_no_kill_loses_a_no_a_task_or_a_phone(tmp_path: Path, wheel: Path, points: list[str]) -> None:
    with open_network(tmp_path) as network, ThreadPoolExecutor() as threads:
        installed = Installation(tmp_path / "installed", wheel)
        for edits in mortal(is_brief=False):
            for path, edit in edits.items():
                file = installed.packages / "hivemesh/packages" / path
                file.write_text(edit(file.read_text()))
        laptop = installed.given_to(network.node("laptop"))
        mini = installed.given_to(network.node("mini"))
        mini.settings = f'updates = "mine"\n{mini.settings}slots = {len(points)}\n'
        mini.prepare_start()
        phone = pair_phone(mini)
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        pair = Pair(network, laptop, mini, installed.packages / "hivemesh")
        shop = repository(laptop)
        clone = repository(mini, "blog")
        (clone / "notes.txt").write_text("private\n")
        assert noes(mini, installed, clone, store=True) == NOES
        verb(mini, "hive.teach", verdict="deny", tool="Bash", subject="make wipe", project="blog")
        verb(mini, "gate.mode", mode="auto")
        try:
            tasks = {}
            for point in [*points, "queued"]:
                script = TASK.format(folder=tmp_path, point=point)
                tasks[point] = laptop.ask("run", "mini", "--detach", "--", "sh", "-c", script, cwd=shop)["task"]
            until("mini has all tasks", lambda: len(mini.ask("task", "list")) == len(tasks))
            until("they run", lambda: len(list(tmp_path.glob("starts-*"))) == len(points))
            restart_updated(laptop)

            for point in points:
                (mini.user / point).touch()
                until("they are linked", lambda: laptop.sees(mini))
                offered = threads.submit(pair.offer, variant(VERSION, on_trial(tmp_path, point)))
                if point == "told":
                    until("it is on trial", (tmp_path / "tried-told").exists, WAIT_S)
                    laptop.run("fleet", "hold", "--project", "other", code=None)
                    (tmp_path / "held").touch()
                until("it is killed", lambda: not (mini.user / point).exists() or offered.done(), WAIT_S)
                assert mini.end(None) == (0 if point == "stopped" else -signal.SIGKILL), point
                mini.up("--runs", "mine", listen=mini.facts["listen"][0])
                assert (offered.result()["state"] == "updated") == (point in INSTALLED), point
                assert status(mini)["node"]["version"] == (VERSION if point in INSTALLED else version_of(wheel))
                assert noes(mini, installed, clone) == NOES, point
                rules = [row["rule"].partition(" #")[0] for row in mini.ask("rule", "list")]
                assert rules == ([RULE] if point in INSTALLED else []), point
                assert mini.ask("rule", "test", "Bash", "make wipe", cwd=clone)["verdict"] == "deny", point
                assert phone in mini.run("--json", "dashboard", "tokens").out, point
                if (tmp_path / "held").exists():
                    assert len(mini.ask("fleet", "holds")["holds"]) == 1, point
        finally:
            (tmp_path / "go").touch()

        for point, task in tasks.items():
            laptop.run("wait", task)
            assert laptop.run("logs", task).out == f"{point}\n"
            assert f"+{point}\n" in laptop.run("diff", task).out
            assert (tmp_path / f"starts-{point}").read_text() == "once\n"
        log = mini.home / "log/node.log"
        log.write_text("".join(line for line in log.read_text().splitlines(keepends=True) if "on purpose" not in line))
