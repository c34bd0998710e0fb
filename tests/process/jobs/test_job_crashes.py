"""A job under kill -9 of its executor, and the helpers with which ``tests/soak/jobs`` kills nodes at every event."""

from __future__ import annotations

import os
import signal
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import MeshError
from node.tasks.launcher.executor_handle import read_executor_process
from tests.process.jobs import WRITER, Fleet, of_kind, open_job_fleet
from tests.process.nodes import Node, git, until
from tests.support.fakes.ref_stores import stored_refs

FAULTS = str(Path(__file__).parents[1] / "job_faults.py")
JOB_S = 1_500
PLAN: dict[str, Any] = {
    "steps": [
        {
            "name": "one",
            "prompt": "WRITE one.txt 1",
            "on": "mini",
            "verify": [{"kind": "run", "text": "test -s one.txt"}],
        },
        {
            "name": "two",
            "prompt": "WRITE two.txt wrong",
            "on": "mini",
            "after": ["one"],
            "max_retries": 0,
            "verify": [{"kind": "run", "text": "grep -q right two.txt"}],
        },
        {"name": "side", "run": "echo 3 > side.txt", "on": "laptop"},
    ]
}
ENDS = {"one": ("1", 1), "two": ("right", 2), "side": ("3", 1)}
"""The text that each step leaves in its file, and its attempts."""
WORDS = "mend it\nWRITE two.txt right"


@pytest.fixture(scope="module")
def shared(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    kind = getattr(request, "param", "light")
    with open_job_fleet(
        tmp_path_factory.mktemp("crashes"),
        **of_kind(kind, 2),
        settings="tasks.partition_wait_s = 120\nhive.distil = false",
    ) as fleet:
        yield fleet


@pytest.fixture
def fleet(shared: Fleet) -> Iterator[Fleet]:
    shared.forget()
    shared.on(WRITER, "## Your step: two").play("WRITE two.txt wrong", "WRITE two.txt right")
    yield shared
    for node in shared.nodes:
        if node.process is None or node.process.poll() is not None or FAULTS in getattr(node.process, "args", ()):
            restart(node)
    until("all are linked", lambda: shared.home.sees(*shared.nodes[1:]))


def restart(node: Node, *fault: object) -> None:
    node.end()
    node.up(listen=node.facts["listen"][0], wait=not fault, through=(FAULTS, *map(str, fault)) if fault else ())


def is_dead(node: Node) -> bool:
    return node.process is None or node.process.poll() is not None


def job_in(fleet: Fleet, top: Path) -> str:
    """Find the job of a repository, whose start may have been cut off before its reply."""
    (job,) = {ref.split("/")[3] for ref in stored_refs(fleet.home.home, top, "refs/hivemesh/job")}
    return job


def drive(fleet: Fleet, top: Path, job: str, meanwhile: Callable[[], object], words: str = WORDS) -> dict[str, Any]:
    """Answer a job's question from another machine and accept it, repeating each command that a fault has cut off."""

    def look() -> dict[str, Any] | None:
        meanwhile()
        with suppress(MeshError, OSError):
            shown = fleet.show(job)
            assert shown["state"] not in ("failed", "cancelled"), shown
            for item in shown["inbox"]:
                fleet.call("inbox.answer", fleet.nodes[-1], id=item, answer=words)
            if shown["state"] == "ready":
                fleet.call("job.accept", job=job, cwd=str(top))
            return shown if shown["state"] == "accepted" else None
        return None

    return dict(until("the job is accepted", look, JOB_S))


def check_end(
    fleet: Fleet, top: Path, shown: dict[str, Any], log: Path, who: str, points_min: int, plan: dict[str, Any] = PLAN
) -> None:
    ends = {step["name"]: ENDS[step["name"]] for step in plan["steps"]}
    points = log.read_text().splitlines()
    sent = Counter(turn.text.partition("\n\n$HOME is ")[0] for turn in fleet.prompts())
    tasks = Counter(task["state"] for task in fleet.tasks(shown["job"]))
    print(
        "",
        *(f"{who}\t{point}" for point in points),
        f"= {who}: {len(points)} points; {shown['state']}; prompts {list(sent.values())}; tasks {dict(tasks)}",
        sep="\n",
    )
    files = {path.stem: path.read_text().strip() for path in top.glob("*.txt")}
    assert files == {"a": "one"} | {name: text for name, (text, _) in ends.items()}
    assert git(fleet.home, top, "status", "--porcelain") == ""
    assert [(step["state"], step["attempt"]) for step in shown["steps"]] == [("done", n) for _, n in ends.values()]
    assert list(sent.values()) == [1] * sum(ends[step["name"]][1] for step in plan["steps"] if "prompt" in step)
    assert len(points) >= points_min


@pytest.mark.parametrize("shared", ["light"], indirect=True)
def test_a_killed_executor_is_no_attempt(fleet: Fleet) -> None:
    """The agent dies with its executor, so its step needs a new task; nothing else does."""
    top, mini = fleet.repository("executors"), fleet.nodes[1]
    fleet.on(WRITER, "## Your step: p").play("WRITE p.txt lost\nHOLD p", "WRITE p.txt kept")
    job = fleet.call("job.start", cwd=str(top), plan={"steps": [{"name": "p", "prompt": "write", "on": "mini"}]})["job"]
    task = until("its agent works", lambda: "p" in fleet.holding and fleet.show(job)["steps"][0]["task"], 180)
    os.kill(read_executor_process(next(mini.home.glob(f"tasks/{task[:16]}*")))[0], signal.SIGKILL)
    shown = fleet.wait(job, "ready")
    fleet.release("p")
    assert [step["attempt"] for step in shown["steps"]] == [1]
    assert git(fleet.home, top, "show", f"{shown['line']}:p.txt") == "kept\n"
    assert len(fleet.prompts()) == 2
