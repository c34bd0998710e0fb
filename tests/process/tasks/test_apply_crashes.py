"""A node that is killed while ``apply`` writes a file leaves none behind."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.process.matrix import ROUND_S, Point, open_stage
from tests.process.nodes import until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="finds processes by /proc")


def test_the_next_start_deletes_the_temporary_file(tmp_path: Path) -> None:
    with open_stage(tmp_path / "stage") as stage:
        laptop, top = stage.requester, stage.tree
        stage.set("runs", "mine")
        (top / ".gitignore").write_text("*.o\n")
        script = "mkdir d; echo two > a.txt; echo new > d/new; echo built > a.o"
        task = laptop.ask("--yes", "run", "worker", "--detach", "--artifact", "a.o", "--", "sh", "-c", script, cwd=top)
        laptop.ask("wait", task["task"])
        args = {"task": task["task"], "cwd": str(top)}
        for operation, more, number in (("apply", {}, 2), ("apply.artifacts", {"artifacts": ["a.o"]}, 1)):
            stage.watch.arm(Point("requester", "after write into the work tree", number), "requester")
            assert stage.ask(laptop, operation, args | more) is None
            assert laptop.process is not None
            laptop.process.wait(ROUND_S)
            assert len(list(top.rglob(".hivemesh-*"))) == 1
            stage.mend()
            until("the temporary file is gone", lambda: not list(top.rglob(".hivemesh-*")), ROUND_S)
            assert stage.ask(laptop, operation, args | more)["files"]
        assert [(top / name).read_text() for name in ("a.txt", "d/new", "a.o")] == ["two\n", "new\n", "built\n"]
