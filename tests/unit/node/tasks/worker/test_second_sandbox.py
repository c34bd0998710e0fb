"""A reviewer's commands run on a copy, in a sandbox, without network and secrets, and only so often."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.messages import steps
from node.base.messages.agents import AgentSpec
from node.tasks.worker import second_sandbox
from node.tasks.worker.second_sandbox import SECOND, SecondSandbox
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in

REVIEW = steps.StepSpec("job", read_only=True, second_sandbox=steps.SecondSandbox())


async def test_the_code_under_review_gets_nothing_but_a_copy(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(second_sandbox, "launch", worker.launch)
    monkeypatch.setattr(second_sandbox, "COMMANDS_MAX", 1)
    write(worker.top, {"carry/shop/.env": "KEY=1"})
    worker.set(carry=(".env",), carry_folder=str(worker.top / "carry"))
    reviewer = worker.task(files={"a.txt": "sent"}, agent=AgentSpec("claude", "review"), step=REVIEW)
    with pytest.raises(Refused, match="only in a sandbox"):
        await SecondSandbox(worker.context, reviewer).run("make")
    worker.use_sandbox()
    second = SecondSandbox(worker.context, reviewer)
    assert (await second.run("make"))["exit_code"] == 0
    (job,) = worker.started
    assert (job.cwd, job.sandbox.egress) == (worker.folder(reviewer) / SECOND / "tree", None)
    assert files_in(job.cwd).keys() == {".git", "a.txt"}
    with pytest.raises(Refused, match="used up"):
        await second.run("make")
