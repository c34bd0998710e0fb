"""A run and a delegation from requester to worker and back, with both nodes in this process."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, get_type_hints

import pytest

from node.base.operations.call import Call
from node.base.replies.requests import ApplyArgs, TaskArgs
from tests.features.fleet import open_network
from tests.process.jobs import job_models, with_agents
from tests.process.nodes import Node, git, repository, until
from tests.support.fakes.trees import write

# As in tests/features.
pytestmark = pytest.mark.filterwarnings("ignore:Async generator .* was garbage collected:ResourceWarning")
DECLARED = {"run": TaskArgs, "delegate": TaskArgs, "apply": ApplyArgs}


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("tasks")
    with job_models() as models, open_network(folder) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.environ = with_agents(mini.environ, folder / "programs", models, ["claude"], real=False)
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        mini.run("config", "add", "tasks.env", "WORD")
        yield laptop


class WatchedArguments(dict[str, object]):
    """Arguments that record each name for which the node asks."""

    def __init__(self, args: Mapping[str, object], asked: set[str]) -> None:
        super().__init__(args)
        self._asked = asked

    def get(self, name: str, default: object = None) -> object:
        self._asked.add(name)
        return super().get(name, default)

    def __contains__(self, name: object) -> bool:
        self._asked.add(str(name))
        return super().__contains__(name)


@pytest.fixture(autouse=True)
def only_declared_reads(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Check the names that the node computes, which ``tests/house/test_arguments.py`` cannot see in the source."""
    asked: dict[str, set[str]] = {operation: set() for operation in DECLARED}
    make_call = Call.__init__

    def make_watched_call(call: Call, operation: str, args: Mapping[str, object], **more: Any) -> None:
        if operation in asked:
            args = WatchedArguments(args, asked[operation])
        make_call(call, operation, args, **more)

    monkeypatch.setattr(Call, "__init__", make_watched_call)
    yield
    assert any(asked.values())
    for operation, names in asked.items():
        assert names - get_type_hints(DECLARED[operation]).keys() == set(), operation


def last_task(laptop: Node) -> str:
    return str(laptop.ask("task", "list")[0]["task"])


def test_a_run_gets_the_uncommitted_tree_and_returns_output_code_and_changes(laptop: Node) -> None:
    top = repository(laptop, "shop")
    write(top, {".gitignore": "*.log\n", "gone.txt": "old\n", "src/tool.sh": "#!/bin/sh\necho committed\n"})
    (top / "src/tool.sh").chmod(0o755)
    git(laptop, top, "add", "-A")
    git(laptop, top, "commit", "-qm", "more")
    write(top, {"src/tool.sh": "#!/bin/sh\necho edited\n", "src/new.txt": "untracked\n", "home.log": "ignored\n"})
    (top / "gone.txt").unlink()

    script = './tool.sh; cat new.txt; ls ..; echo "$WORD" >&2; echo two >../a.txt; echo made >made.txt; exit 3'
    ran = laptop.run("run", "mini", "--env", "WORD", "--", "sh", "-c", script, cwd=top / "src", code=3, WORD="hi")
    assert ran.out == "edited\nuntracked\na.txt\nsrc\n"
    assert "hi" in ran.err.splitlines()
    assert (top / "a.txt").read_text() == "one\n"

    laptop.run("apply", last_task(laptop), cwd=top)
    assert (top / "a.txt").read_text() == "two\n"
    assert (top / "src/made.txt").read_text() == "made\n"
    assert os.access(top / "src/tool.sh", os.X_OK)


def test_a_workspace_keeps_its_build_and_follows_an_edit(laptop: Node) -> None:
    top = repository(laptop, "build")
    write(top, {".gitignore": "out\n"})
    words = ("run", "mini", "--warm", "--", "sh", "-c", "mkdir -p out; cat a.txt >>out/all; cat out/all")
    assert laptop.run(*words, cwd=top).out == "one\n"
    write(top, {"a.txt": "two\n"})
    assert laptop.run(*words, cwd=top).out == "one\ntwo\n"
    laptop.run("apply", last_task(laptop), "--artifact", "out", cwd=top)
    assert (top / "out/all").read_text() == "one\ntwo\n"


def test_a_detached_run_is_cancelled(laptop: Node, tmp_path: Path) -> None:
    words = ("run", "mini", "--detach", "--no-tree", "--", "sh", "-c", "echo begun; sleep 60")
    task = laptop.ask(*words, cwd=tmp_path)["task"]
    until("it runs", lambda: "begun" in laptop.run("logs", task).out)
    laptop.run("task", "cancel", task)
    laptop.run("wait", task, code=None)
    assert laptop.ask("task", "show", task)["state"] == "cancelled"


def test_a_delegated_agents_edit_comes_back_and_is_merged(laptop: Node) -> None:
    top = repository(laptop, "api")
    write(top, {"draft.txt": "uncommitted\n"})
    prompt = "DO cp draft.txt fix.txt\nCOST 0.25\nSAY it is fixed"
    assert "it is fixed" in laptop.run("delegate", "mini", "--agent", "claude", "--allow", "Bash", prompt, cwd=top).out
    task = last_task(laptop)
    assert laptop.ask("task", "show", task)["cost_usd"] == 0.25

    write(top, {"a.txt": "edited meanwhile\n"})
    laptop.run("apply", task, "--yes", cwd=top)
    assert (top / "fix.txt").read_text() == "uncommitted\n"
    assert (top / "a.txt").read_text() == "edited meanwhile\n"
