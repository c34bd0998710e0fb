"""``self uninstall`` after real use: ``node.machines.uninstall.inventory``, ``node.machines.uninstall.repositories``,
``node.machines.uninstall.save`` and ``node.machines.uninstall.remove``.
"""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.machines.uninstall.repositories import find_traces
from node.machines.update.installation import Installation
from node.machines.upkeep.purge import only_copies
from tests.process import crashing
from tests.process.nodes import NEAR_S, Network, Node, git, repository, until
from tests.process.preloaded import Forked
from tests.process.terminals import ask, open_terminal_network

UNINSTALL = ("self", "uninstall", "--yes")


@pytest.fixture
def network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    """Machines whose paths are so long that their sockets lie in a runtime folder."""
    (folder := tmp_path / ("long" * 12)).mkdir()
    monkeypatch.setenv("SHELL", "/bin/sh")
    with open_terminal_network(folder) as network:
        yield network


@pytest.fixture
def runtime() -> Iterator[str]:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        yield folder


def configure(node: Node, runtime: str) -> Node:
    node.environ["XDG_RUNTIME_DIR"] = runtime
    node.settings = (
        'listen = ["127.0.0.1:0"]\ndiscovery = false\nruns = "mine"\napi.listen = "off"\n'
        'tasks.sandbox = "off"\ntasks.carry = [".env"]\nterminals.allow = "mine"\nhive.distil = "off"\n'
    )
    return node


def files(folder: Path) -> dict[str, bytes | None]:
    """Read all below a folder but saved work, transcripts, and git's objects, of which ``git gc`` drops the unused."""
    return {
        str(path.relative_to(folder)): path.read_bytes() if path.is_file() else None
        for path in folder.rglob("*")
        if not any(part in str(path) for part in ("/hivemesh-saved-", "/.claude/projects", "/.git/objects/"))
    }


def follow_readme(node: Node, shop: Path, saved: Path) -> str:
    """Run the commands that the README has for tasks and jobs, and return its text."""
    git(node, shop, "gc", "-q", "--prune=now")
    text = (saved / "README.txt").read_text()
    commands = [line for line in text.partition("--reject")[0].splitlines() if line.startswith("    ")]
    subprocess.run(["sh", "-ec", "\n".join(commands)], env=node.environ, cwd=saved, timeout=5 * NEAR_S, check=True)
    return text


def test_a_failed_save_changes_nothing_and_a_killed_run_can_be_repeated(network: Network, runtime: str):
    laptop, mini = (configure(network.node(name), runtime).up() for name in ("laptop", "mini"))
    network.pair(mini, laptop)
    shop = repository(laptop)
    git(laptop, shop, "update-ref", "refs/hivemesh/ofanotherhome", "HEAD")
    (shop / "a.txt").write_text("sent\n")
    before = files(shop)
    commits = "for n in 1 2; do echo $n >>a.txt; git -c user.name=a -c user.email=a@b commit -qam $n; done"
    task = laptop.ask("run", "mini", "--", "sh", "-ec", f"{commits}; echo result >result", cwd=shop)["task"]
    until("mini has cleaned up", lambda: not only_copies(find_home(str(mini.home), {})))
    laptop.end()
    git(laptop, shop, "update-ref", f"refs/hivemesh/{task}-applied", "HEAD")  # As an earlier version left it.
    own = {"notes.txt": b"mine", "tasks": None, "tasks/todo.txt": b"mine"}
    for name in ("notes.txt", "tasks/todo.txt"):
        (laptop.home / name).write_bytes(b"mine")
    plan = laptop.ask("self", "uninstall", "--dry-run")
    assert "cannot be saved" in laptop.fault(*UNINSTALL, code=1, HOME=str(laptop.user / "missing"))["message"]
    assert laptop.ask("self", "uninstall", "--dry-run") == plan

    steps = ("repositories:write_bundle", "remove:end_processes", "remove:remove_traces")
    try:
        for step in steps:
            words = [f"node.machines.uninstall.{step}", "after", "1", *laptop.words(*UNINSTALL)[3:]]
            killed = Forked(words, laptop.environ, shop, script=crashing.__file__)
            laptop.finish(killed, UNINSTALL, code=-signal.SIGKILL, timeout_s=5 * NEAR_S)
    finally:
        laptop.run("down", code=None)
    until("mini is alone", lambda: ask(mini, "status")["mesh"]["members"] == 1)
    said = laptop.run(*UNINSTALL, timeout_s=300).out
    assert (files(shop), files(laptop.home)) == (before, own)
    saved = next(laptop.user.glob("hivemesh-saved-*/README.txt")).parent
    assert str(saved) in said
    readme = follow_readme(laptop, shop, saved)
    assert [(shop / name).read_text() for name in ("a.txt", "result")] == ["sent\n1\n2\n", "result\n"]
    assert not any(kind in readme for kind in ("`tree`", "`files`", "`.pack`"))

    assert mini.ask(*UNINSTALL)["saved"] is None
    assert (mini.home.exists(), os.listdir(mini.user)) == (False, [])


def test_a_work_tree_that_was_moved_away_keeps_its_entry(network: Network, tmp_path: Path):
    shop, tree = repository(laptop := network.node("laptop")), tmp_path / "tree"
    git(laptop, shop, "worktree", "add", "-q", "--detach", str(tree))
    assert find_traces(shop / ".git", [tree], bool, with_settings=True).work_trees == [tree]
    tree.rename(tmp_path / "elsewhere")
    assert find_traces(shop / ".git", [tree], bool, with_settings=True) is None


@pytest.mark.parametrize(
    ("mark", "words"),
    [("uv-receipt.toml", "uv tool uninstall"), ("pipx_metadata.json", "pipx"), ("x", "pip uninstall")],
)
def test_the_installer_that_brought_the_package_removes_it(tmp_path: Path, mark: str, words: str):
    (tmp_path / mark).touch()
    assert words in Installation().removal_command(tmp_path)
