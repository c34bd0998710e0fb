"""A member that is not trusted receives work only after a yes, which gives it no right and can be taken back."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import NodeError, call
from tests.features.fleet import open_network
from tests.features.machines.test_introductions import follow, rights
from tests.features.machines.test_many_machines import join, typed
from tests.process.nodes import Node, repository, until
from tests.support.fakes.trees import write

SECRET = "DB_PASSWORD=hunter2-of-the-shop\n"
RUN = ("--no-setup", "--", "cat", ".env")


@dataclass
class Fleet:
    """``lab`` has joined without a yes, and runs the tasks of ``laptop`` unasked."""

    laptop: Node
    lab: Node
    top: Path

    def call(self, **args: Any) -> Any:
        args = {"node": "lab", "argv": ["true"], "cwd": str(self.top), "tree": True, "no_setup": True, **args}
        return call(find_home(str(self.laptop.home), {}), "run", args, timeout_s=None, on_event=lambda _: None)

    def question(self, **args: Any) -> Any:
        with pytest.raises(NodeError) as refused:
            self.call(**args)
        return refused.value.question

    def receives(self) -> str:
        return str(self.laptop.ask("machine", "trust", "lab")["machines"][0]["receives"])

    def state_of(self, task: str) -> str:
        return str(self.laptop.ask("task", "show", task)["state"])


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        lab = join(laptop, "lab", laptop.ask("invite")["link"])
        lab.run("machine", "trust", "--runs", "mine")
        top = repository(laptop)
        write(top, {".git/info/exclude": ".env\ndata/\n", ".env": SECRET})
        laptop.run("task", "files", "--send", ".env", cwd=top)
        yield Fleet(laptop, lab, top)


def test_a_member_that_is_not_trusted_gets_nothing_until_a_yes(fleet: Fleet) -> None:
    laptop, top = fleet.laptop, fleet.top
    rights_before = rights(laptop, fleet.lab)
    assert laptop.ask("task", "files", "--ignored", "yes", cwd=top)["machines"] == []
    for words in (("any",), ("any", "--all"), ("any", "--all", "--split"), ("lab",), ("lab", "--yes")):
        assert "not trusted" in laptop.run("run", *words, *RUN, cwd=top, code=125).err
    assert "not trusted" in laptop.run("delegate", "lab", "fix it", cwd=top, code=125).err
    assert laptop.fault("terminal", "new", "lab", cwd=top, code=5)["reason"] == "not_trusted"
    assert laptop.fault("job", "start", "--on", "lab", "fix it", cwd=top, code=5)["reason"] == "not_trusted"

    yes = {fleet.question()["digest"]: {"choice": "yes"}}
    assert fleet.question(answers=yes, limited=True) is None, "a phone's yes does not count"
    assert fleet.question(agreed=["needs_yes"])["id"] == "not_trusted"
    assert "not trusted" in laptop.run("run", "lab", *RUN, cwd=top, code=125, AI_AGENT="1").err
    assert (
        laptop.fault("machine", "trust", "lab", "--receives", "yes", code=5, AI_AGENT="1")["reason"] == "agent_caller"
    )
    assert fleet.receives() == "ask"
    assert laptop.ask("task", "list", "--all") == fleet.lab.ask("task", "list", "--all") == []

    follow(laptop, laptop.run("run", "any", *RUN, cwd=top, code=125).err)
    assert laptop.run("run", "any", *RUN, cwd=top).out == SECRET
    assert fleet.receives() == "yes"
    assert rights(laptop, fleet.lab) == rights_before
    laptop.run("machine", "trust", "lab", "--must-ask", "yes")
    laptop.run("run", "any", *RUN, cwd=top, code=125)


def test_naming_it_asks_once_and_a_no_reaches_the_work_that_waits(fleet: Fleet) -> None:
    laptop, lab = fleet.laptop, fleet.lab
    words = ["run", "lab", "--no-tree", "--", "true"]
    typed(laptop, words, ("from now on", "\n"), code=125)
    assert fleet.receives() == "no"
    typed(laptop, words, ("from now on", "y\n"))
    assert "?" not in typed(laptop, words)

    lab.run("machine", "trust", "--runs", "ask")
    task = fleet.call(detach=True)["task"]
    until("it waits for approval", lambda: fleet.state_of(task) == "asking")
    laptop.run("machine", "trust", "lab", "--receives", "no")
    until("it is refused", lambda: fleet.state_of(task) == "refused")
    assert "--receives yes" in laptop.ask("task", "show", task)["detail"]
    lab.run("machine", "trust", "--runs", "mine")
    assert "not trusted" in laptop.run("task", "retry", task, code=None).err

    laptop.run("machine", "trust", "lab", "--must-ask", "no")
    laptop.run("task", "retry", task)
    until("it has run", lambda: fleet.state_of(task) == "done")
    assert laptop.fault("machine", "trust", "lab", "--receives", "no", code=5)["reason"] == "trusted"
