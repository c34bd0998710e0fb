"""Plays months of use on two real nodes with small disks and a shifted clock, and prints a report as JSON.

    python -m tests.support.fakes.months FOLDER PLAY

It mounts the disks, so :func:`play` starts it in a mount namespace of its own. The runs are real. The copies of tool
calls and the workspaces of agents' sessions are put into the stores directly. Each day ends with the hourly clean-up.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import time
from bisect import bisect_right
from dataclasses import asdict, astuple, dataclass
from datetime import datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from node.base.home.paths import find_home
from node.machines.upkeep.databases import delete_old_copies
from node.tasks.gc import sweep_old
from node.tasks.space.keeper import SpaceKeeper
from node.tasks.worker.workspace.discard import place_of
from node.tasks.worker.workspace.state import WorkspaceState
from node.undo.loss import Limits, Loss, new_id
from node.undo.save import set_aside
from node.undo.snapshots.tree_store import TreeStore
from node.undo.store import list_copies
from tests.features.fleet import open_network
from tests.process.nodes import ROOT, Node, git, repository, until

DISK_BYTES = 2_000_000_000
PROJECTS = ("shop", "blog", "model")


@dataclass(frozen=True)
class Play:
    """The amounts of one play; sizes are multiples of ``unit_bytes``. A ``budget_bytes`` of 0 is the default.

    A script runs ``builds_a_day`` builds without a workspace, an hour apart.
    """

    days: int
    runs: int
    calls: int
    sessions: int
    unit_bytes: int
    budget_bytes: int = 0
    builds_a_day: int = 0


def play(folder: Path, amounts: Play) -> dict[str, Any]:
    """Play, check what must hold after any play, and return the report."""
    if subprocess.run(["unshare", "-m", "true"], capture_output=True, check=False).returncode:
        pytest.skip("only root may mount a small disk")
    words = ["unshare", "-m", "--propagation", "private", sys.executable, "-m", __name__]
    done = subprocess.run(
        [*words, str(folder), json.dumps(astuple(amounts))], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr[-5000:]
    report: dict[str, Any] = json.loads(done.stdout)
    print(*report.pop("screens"), json.dumps(report, indent=1), sep="\n")
    assert (report["runs"], report["results_waiting"]) == (amounts.runs, report["results_left"])
    assert report["warm_runs"] >= amounts.runs // 2
    for machine in report["machines"].values():
        if amounts.budget_bytes:
            assert machine["most_bytes"] <= 1.02 * machine["budget_bytes"], "a set budget holds, as du measures it"
        assert machine["least_free_bytes"] >= 400_000_000
        is_filled = machine["deleted_for_space"] or machine["most_bytes"] > machine["budget_bytes"]
        assert is_filled, "the play must fill the budget"
        assert (machine["unnamed"], machine["deleted_young"]) == ([], [])
        assert len(machine["warnings"]) <= 3
    return report


class ShiftedClock:
    """The wall clock of this process. The times of files stay real, so the budget gets them translated."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self._real_ns = time.time_ns
        self._jumps_ns = [0]
        self._shifts_s = [0]
        patch.setattr(time, "time_ns", lambda: self._shifted(self._real_ns()))
        patch.setattr(time, "time", lambda: time.time_ns() / 1e9)
        real = SimpleNamespace(time_ns=self._real_ns, monotonic_ns=time.monotonic_ns)
        for module in ("lifecycle", "tree"):  # These compare the clock with the times of files.
            patch.setattr(f"node.tasks.worker.workspace.{module}.time", real)
        for module in ("survey", "keeper"):
            patch.setattr(f"node.tasks.space.{module}.used_ms", lambda file: self._shifted(file.st_mtime_ns) // 10**6)

    def _shifted(self, real_ns: int) -> int:
        return real_ns + self._shifts_s[bisect_right(self._jumps_ns, real_ns) - 1] * 10**9

    def advance(self, hours: int) -> None:
        """Jump forward."""
        self._shifts_s.append(self._shifts_s[-1] + hours * 3_600)
        self._jumps_ns.append(self._real_ns())


class Machine:
    """A node with its disk, and an account of every only copy that it was seen to have."""

    def __init__(self, node: Node, amounts: Play, patch: pytest.MonkeyPatch) -> None:
        self.node = node
        self.saved: set[str] = set()
        self.most_bytes, self.least_free_bytes = 0, DISK_BYTES
        disk = node.home.with_name(f"{node.name}-disk")
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "none", disk], check=True)
        node.home, self.store = disk / "home", f"{disk}/home/undo"
        subprocess.run(["fallocate", "-l", str(300 * amounts.unit_bytes), disk / "own-work"], check=True)
        node.settings = f"[disk]\nbytes_max = {amounts.budget_bytes}\n{node.settings}"
        create = SpaceKeeper.__init__

        def note_keeper(keeper: SpaceKeeper, context: Any) -> None:
            create(keeper, context)
            if context.folder.parent == node.home:
                self.keeper, self.context, self._token = keeper, context, trio.lowlevel.current_trio_token()

        patch.setattr(SpaceKeeper, "__init__", note_keeper)
        node.up("--runs", "mine")

    def end_day(self) -> None:
        """Do what the node does every hour, and measure the disk."""
        self.saved.update(copy.id for copy in list_copies(self.store))
        trio.from_thread.run(sweep_old, self.context, trio_token=self._token)
        delete_old_copies(find_home(str(self.node.home), {}), time.time())
        trio.from_thread.run(self.keeper.check, trio_token=self._token)
        self.saved.update(copy.id for copy in list_copies(self.store))
        self.most_bytes = max(self.most_bytes, self.used_bytes())
        disk = os.statvfs(self.node.home)
        self.least_free_bytes = min(self.least_free_bytes, disk.f_bavail * disk.f_frsize)

    def used_bytes(self) -> int:
        """Measure the home without HiveMesh's code."""
        words = ["du", "-sB1", "--exclude=reserve", str(self.node.home)]  # The reserve is outside the budget.
        return int(subprocess.run(words, capture_output=True, check=False).stdout.split()[0])

    def report(self) -> dict[str, Any]:
        """Compare the account with what the machine lists as stored or as deleted."""
        warnings = self.node.ask("status")["warnings"]
        [listed] = self.node.ask("self", "disk", self.node.name, "--deleted")["machines"]
        early = [entry for entry in listed["deleted"] if entry["reason"] in ("budget", "limit")]
        stored = {row["id"] for row in self.node.ask("undo", "--all")}
        return {
            "budget_bytes": listed["budget_bytes"],
            "end_bytes": self.used_bytes(),
            "most_bytes": self.most_bytes,
            "least_free_bytes": self.least_free_bytes,
            "only_copies": len(self.saved),
            "deleted_for_space": len(early),
            "unnamed": sorted(self.saved - stored - {entry["id"] for entry in listed["deleted"]}),
            "deleted_young": [
                entry for entry in early if _age(entry) < timedelta(days=1) and "older version" not in entry["what"]
            ],
            "warnings": warnings,
        }


def _age(entry: dict[str, Any]) -> timedelta:
    return datetime.fromisoformat(entry["at"]) - datetime.fromisoformat(entry["saved_at"])


def put_call(laptop: Machine, top: Path, number: int, unit_bytes: int) -> None:
    """Store what the hooks store for a call: each twentieth names a deletion, and each seventh destroys a file."""
    if number % 20 == 0:
        (top / "dump.db").write_bytes(bytes(30 * unit_bytes))
        loss, limits = Loss([f"{top}/dump.db"]), Limits(200_000_000, 600)
        copy = set_aside(laptop.store, loss, what=f"rm dump.db #{number}", by="claude 1a2b3c4d", limits=limits)
        assert copy is not None
        laptop.saved.add(copy.id)
        (top / "dump.db").unlink()
        return
    tree, id_, content = TreeStore.of(laptop.store, str(top)), new_id(), os.urandom(unit_bytes // 20)
    os.makedirs(f"{tree.folder}/objects", exist_ok=True)
    old = [0o100644, tree.put(content), "saved", len(content)]
    record = {"what": "./tidy.sh", "by": "claude 1a2b3c4d", "top": str(top), "project": top.name, "scope": None}
    record |= {"repository": f"{top}/.git", "head": "", "head_after": "", "changes": {}, "destroyed": []}
    record["snapshot"] = tree.put_snapshot({"files": {"draft.txt": old}})
    if number % 7 == 0:
        record["changes"] = {"draft.txt": [{"old": old, "new": None, "at_ms": 0, "is_shared": False}]}
        record["destroyed"] = ["draft.txt"]
        laptop.saved.add(id_)
    tree.write_call(f"{time.time_ns() // 1_000_000}-{id_}", record)
    tree.write_cache("used", {"bytes": tree.used_bytes() + tree.added_bytes})


def put_session(mini: Machine, project: str, number: int, unit_bytes: int) -> None:
    """Store the workspace of an agent's session. The end of each fifth is never reported."""
    place = place_of(mini.context, f"session{number}")
    draft = mini.node.home.with_name("draft")  # A check of the budget may take a workspace at any time.
    sizes = {"node_modules/all.js": 69, "dist/app": 30, "out/model.bin": 70}
    for name, units in sizes.items():
        (path := draft / "tree" / name).parent.mkdir(parents=True)
        path.write_bytes((b"%8d" % number if name.startswith("out") else b"") + bytes(units * unit_bytes))
    state = WorkspaceState(place.stem, "", project=project, caller=f"session{number}", is_agents=True)
    (draft / "state").write_text(json.dumps(asdict(state)))
    place.parent.mkdir(parents=True, exist_ok=True)
    draft.rename(place)
    if number % 5:
        mini.context.space.ended_callers.add(state.caller)


def run_build(laptop: Node, top: Path, number: int, unit_bytes: int, *, leaves_result: bool) -> bool:
    """Run a build that writes 130 units, clean in each fourth run; returns whether it was warm."""
    (top / "a.txt").write_text(f"{number}\n")
    (top / "dev.db").write_bytes(os.urandom(2 * unit_bytes))
    script = f"test -d dist && echo warm; mkdir -p dist; head -c {128 * unit_bytes} /dev/zero > dist/app"
    script += f"; cp dev.db dist/bundle-{number}.js" + "; date > report.xml" * leaves_result
    option = "--warm" if number % 4 else "--fresh"
    words = ("run", "mini", option, "--with", "dev.db", "--yes", "--", "sh", "-c", script)
    return "warm" in laptop.run(*words, cwd=top, timeout_s=300).out


def run_scripted_build(laptop: Node, top: Path, unit_bytes: int) -> None:
    """Build 10 units without a workspace. One report has a new name each time, as has a file in ``/tmp``."""
    script = f"mkdir dist reports; head -c {10 * unit_bytes} /dev/zero > dist/app"
    script += "; seq 5000 | tee reports/junit.xml reports/$HIVEMESH_TASK.html $(mktemp) > ~/coverage.txt"
    task = laptop.ask("run", "mini", "--", "sh", "-ec", script, cwd=top)
    assert (task["state"], task["workspace"]) == ("done", "fresh"), task


def _play(folder: Path, amounts: Play, patch: pytest.MonkeyPatch) -> dict[str, Any]:
    clock, chance = ShiftedClock(patch), random.Random(78)
    with open_network(folder) as network:
        laptop, mini = (Machine(network.node(name), amounts, patch) for name in ("laptop", "mini"))
        network.pair(laptop.node, mini.node)
        tops = [repository(laptop.node, name) for name in PROJECTS]
        scripted = repository(laptop.node, "nightly")
        for top in (*tops, scripted):
            (top / ".gitignore").write_text("dist/\nreports/\n*.db\n")
            git(laptop.node, top, "add", "-A")
            git(laptop.node, top, "commit", "-qm", "ignore")
        # Runs come in pairs, as when a person fixes what the first one showed.
        run_days = sorted(2 * [chance.randrange(amounts.days) for _ in range(amounts.runs // 2)])
        was_warm = []
        for day in range(amounts.days):
            for hour in range(amounts.builds_a_day):
                clock.advance(min(hour, 1))
                until("the machines see each other", lambda: laptop.node.sees(mini.node))
                run_scripted_build(laptop.node, scripted, amounts.unit_bytes)
            clock.advance(24 - max(amounts.builds_a_day, 1))
            for number in range(amounts.calls * day // amounts.days, amounts.calls * (day + 1) // amounts.days):
                put_call(laptop, chance.choice(tops), number, amounts.unit_bytes)
            for number in range(amounts.sessions * day // amounts.days, amounts.sessions * (day + 1) // amounts.days):
                put_session(mini, chance.choice(PROJECTS), number, amounts.unit_bytes)
            for number in (number for number, run_day in enumerate(run_days) if run_day == day):
                until("the machines see each other", lambda: laptop.node.sees(mini.node))
                top = tops[number // 2 % len(tops)]
                was_warm.append(run_build(laptop.node, top, number, amounts.unit_bytes, leaves_result=number % 2 == 1))
                until("the task is cleaned up", lambda: not list(mini.node.home.glob("tasks/*/tree")))
            if day % 30 == 29:  # The node does that by a timer, which does not follow the shifted clock.
                laptop.node.run("machine", "key", "renew", "mini")
            clock.advance(1)
            laptop.end_day()
            mini.end_day()
        screens = []
        for node, *words in (
            (laptop.node, "inbox"),
            (laptop.node, "status"),
            (mini.node, "status"),
            (laptop.node, "self", "disk"),
        ):
            ran = node.run(*words, cwd=tops[0])
            screens.append(f"{node.name}$ hivemesh {' '.join(words)}\n{ran.out}{ran.err}")
        [stored] = laptop.node.ask("self", "disk", "laptop")["machines"]
        return {
            "runs": len(was_warm),
            "scripted_builds": amounts.days * amounts.builds_a_day,
            "warm_runs": sum(was_warm),
            "results_left": len(was_warm) // 2,
            "results_waiting": sum(row["count"] for row in stored["stored"] if row["kind"] == "results"),
            "machines": {machine.node.name: machine.report() for machine in (laptop, mini)},
            "screens": screens,
        }


if __name__ == "__main__":
    with pytest.MonkeyPatch.context() as _patch:
        print(json.dumps(_play(Path(sys.argv[1]), Play(*json.loads(sys.argv[2])), _patch)))
