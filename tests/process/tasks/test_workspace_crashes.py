"""A power cut while a workspace is taken or put back loses no result, and the next run has the right tree."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from node.base.operations.protocol import STARTS_WITHOUT
from node.base.system.processes import boot_id
from tests.process.matrix import FINAL, ROUND_S, Point, Stage, open_stage
from tests.process.nodes import until
from tests.support.fakes.ref_stores import result_git

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="finds processes by /proc")
SCRIPT = "[ a.o -nt a.txt ] || cp a.txt a.o; cat a.o b.txt; ls; echo altered >b.txt; cp a.o made; cp a.o ../../../made"
LAST = Point("worker", "after workspace rename in put_back", 1)


def cut_power(stage: Stage) -> None:
    """Leave the disk as a reboot may: nothing of a workspace was synced."""
    for folder in (*stage.worker.home.glob("repos/*/*.ws"), *stage.worker.home.glob("tasks/*")):
        for output in folder.glob("**/a.o"):
            output.write_text("torn\n")
        for state in folder.glob("**/state"):
            state.write_text(state.read_text().replace(boot_id(), "earlier"))


def run(stage: Stage, texts: Iterator[str], point: Point | None = None, victim: str = "") -> dict[str, Any]:
    """Edit and run once, until the worker is at rest again, and check the outcome."""
    (stage.tree / "a.txt").write_text(text := next(texts))
    stage.watch.arm(point, victim)
    options = dict.fromkeys(("tree", "detach", "yes", "warm"), True)
    args = {"node": "worker", "argv": ["sh", "-c", SCRIPT], "cwd": str(stage.tree), **options}
    name = stage.ask(stage.requester, "run", args)["task"]

    until(f"{point or LAST} is reached", lambda: stage.watch.struck if point else LAST in stage.watch.trace, ROUND_S)
    if victim:
        assert stage.worker.process is not None
        stage.worker.process.wait(ROUND_S)
        stage.mend()
        until("they are linked", lambda: stage.requester.sees(stage.worker), ROUND_S)

    def ended() -> Any:
        task = stage.ask(stage.requester, "task", {"task": name})
        return task["state"] in FINAL and task

    task = until(f"the task has ended: {point}", ended, ROUND_S)
    folder = stage.worker.home / "tasks" / name[:16]
    if task["state"] == "done":
        lines = stage.output(name).decode().splitlines(keepends=True)
        output = "".join(line for line in lines if not line.startswith(STARTS_WITHOUT))
        assert output == f"{text}sent\na.o\na.txt\nb.txt\n", point
        assert result_git(stage.requester.home, stage.tree, task["task"], "show", "RESULT:made") == text.strip()
    else:
        assert (task["state"], point is not None) == ("lost", True), task
        if (stage.worker.home / "made").read_text() == text:
            assert (folder / "tree/made").read_text() == text, point
    until("its folder is cleaned up", lambda: not (folder / "home").exists(), ROUND_S)
    return task


def test_a_power_cut_after_a_workspace_was_taken_or_put_back(tmp_path: Path) -> None:
    texts = ("x" * size + "\n" for size in count(1))
    with open_stage(tmp_path / "stage") as stage:
        stage.set("runs", "mine")
        stage.before_restart = lambda: cut_power(stage)
        (stage.tree / ".gitignore").write_text("*.o\n")
        (stage.tree / "b.txt").write_text("sent\n")
        assert [run(stage, texts)["workspace"] for _ in range(2)] == ["fresh", "warm"]
        renames = [
            point
            for point in stage.watch.trace
            if "rename" in point.label and (point.role == "supervisor" or point.label.startswith("after workspace"))
        ]
        for point in (renames[0], LAST):
            run(stage, texts, point, "machine")
            assert run(stage, texts)["state"] == "done"
