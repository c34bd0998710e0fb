"""What ``self uninstall`` saves, and what it leaves alone."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.home.paths import Home, find_home
from node.machines.uninstall import inventory, remove
from node.machines.uninstall.inventory import take_inventory
from node.machines.uninstall.repositories import REFS, find_traces, search_repositories
from node.machines.uninstall.save import SavedFolder
from node.machines.upkeep import purge
from node.machines.upkeep.purge import only_copies, purge_home
from tests.support.fakes.desk import refused
from tests.support.fakes.trees import git, make_repository, write

TASK, OTHER = "a" * 26, "b" * 26


@pytest.fixture
def home(tmp_path: Path) -> Home:
    write(tmp_path / "home", {"identity/node.key": ""})
    return find_home(str(tmp_path / "home"), {})


def test_unapplied_results_uncommitted_work_and_the_root_key_are_saved(
    home: Home, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop, tree = make_repository(tmp_path / "shop", {"a": "one\n"}), tmp_path / "terminal"
    result = git(shop, "commit-tree", "HEAD^{tree}", "-p", "HEAD", "-m", "result")
    for task in (TASK, OTHER):
        git(shop, "update-ref", f"{REFS}{task}", result)
    git(shop, "worktree", "add", "-q", "--detach", str(tree))
    write(tree, {"notes": "uncommitted"})
    Path(home.data_dir, "checkouts").mkdir()
    Path(home.data_dir, "checkouts", f"tree-{'0' * 32}").symlink_to(tree)
    (home.identity_dir / "root.key").write_bytes(bytes(32))
    (home.identity_dir / "root.key").chmod(0o600)
    monkeypatch.setattr(inventory, "_origins", lambda *_: {TASK: str(shop)})
    monkeypatch.setattr(inventory, "_fleet", lambda _: {"id": "mini"})
    found, saved = take_inventory(home, tmp_path, None), SavedFolder(tmp_path)
    saved.save(found.work)
    [bundle] = saved.path.glob("*.bundle")
    assert f"{result} {REFS}{TASK}".encode() in bundle.read_bytes()
    assert [path.read_text() for path in saved.path.rglob("notes")] == ["uncommitted"]
    assert len((saved.path / "root-key.txt").read_text().split()) == 24
    assert [list(traces.refs) for traces in found.repositories] == [[f"{REFS}{TASK}"]], "the other is another home's"


def test_a_work_tree_with_a_lock_or_submodules_is_not_removed(tmp_path: Path) -> None:
    shop, tree = make_repository(tmp_path / "shop", {"a": "one\n"}), tmp_path / "terminal"
    git(shop, "worktree", "add", "-q", "--detach", str(tree))
    assert find_traces(shop / ".git", [tree], bool, with_settings=False).work_trees == [tree]
    (shop / ".git/worktrees/terminal/modules").mkdir()
    assert find_traces(shop / ".git", [tree], bool, with_settings=False) is None


def test_only_the_hooks_and_servers_of_this_home_are_ended(home: Home) -> None:
    hook = ["python", "-I", "-S", "/site/node/hooks/start.py"]
    commands = [[*hook, home.data_dir], [*hook, "/another/home"], ["python", "-m", "app", "serve"]]
    table: Any = SimpleNamespace(command=lambda pid: (commands[pid], ""), open_files=lambda _: set())
    assert [remove._serves(home, table, pid) for pid in range(3)] == [True, False, False]


def test_the_tree_of_a_task_and_the_output_in_a_workspace_are_only_copies(home: Home) -> None:
    write(home.tasks_dir, {f"{TASK[:16]}/tree/new": "work"})
    write(home.repos_dir, {f"{OTHER}/shop.ws/tree/out/model.bin": "output"})
    assert [copy.name for copy in only_copies(home)] == [f"task-{TASK[:16]}", "output-shop"]


def test_no_home_is_purged_while_a_task_runs(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    write(home.tasks_dir, {f"{TASK[:16]}/tree/new": "work"})
    monkeypatch.setattr("node.machines.upkeep.purge.has_executor", lambda _: True)
    with refused("busy"):
        purge_home(home)
    assert (home.tasks_dir / TASK[:16] / "tree/new").exists()


def test_a_process_that_has_got_the_id_of_an_ended_executor_is_not_killed(
    home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    def kill(folder: Path, name: str, *, executor: int) -> None:
        running.remove(folder)
        killed.append(executor)

    running, killed = [Path("one"), Path("two")], []
    home.run_dir.mkdir(mode=0o700)
    monkeypatch.setattr(purge, "running_tasks", lambda _: list(running))
    monkeypatch.setattr(purge, "read_executor_process", lambda folder: (50, 500 if folder.name == "one" else 499))
    monkeypatch.setattr(purge, "start_time", lambda _: 500)
    monkeypatch.setattr(purge, "kill_processes", kill)
    purge.end_running_tasks(home)
    assert killed == [50, 0]


def test_a_task_that_does_not_end_is_reported(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    looks = iter([[], [Path("one")]])
    home.run_dir.mkdir(mode=0o700)
    monkeypatch.setattr(purge, "running_tasks", lambda _: next(looks, []))
    monkeypatch.setattr(purge, "END_S", -1)
    with pytest.raises(Refused, match="in one does not end"):
        purge.end_running_tasks(home)


def test_the_search_for_repositories_follows_no_link(tmp_path: Path) -> None:
    write(tmp_path, {"start/shop/.git/HEAD": "", "elsewhere/vault/.git/HEAD": ""})
    (tmp_path / "start/link").symlink_to(tmp_path / "elsewhere")
    assert list(search_repositories(tmp_path / "start", "hivemesh")) == [tmp_path / "start/shop"]


def test_the_tree_of_a_terminal_is_saved_with_its_repository(home: Home, tmp_path: Path) -> None:
    folder = home.tasks_dir / TASK[:16]
    make_repository(tree := folder / "tree", {"a": "one\n"})
    write(tree, {"typed": "only here"})
    saved = SavedFolder(tmp_path)
    saved.save(take_inventory(home, tmp_path, None).work)
    [copy] = saved.path.glob("task-*/tree")
    assert ((copy / "typed").read_text(), git(copy, "show", "HEAD:a").strip()) == ("only here", "one")
    assert f"task-{TASK[:16]}" in (saved.path / "README.txt").read_text()


def test_the_checkout_of_a_session_that_moved_here_is_saved(home: Home, tmp_path: Path) -> None:
    write(Path(f"{home.data_dir}-worktrees/moved/0f8fad5b-abcdef"), {"shop/made": "only here"})
    saved = SavedFolder(tmp_path)
    saved.save(take_inventory(home, tmp_path, None).work)
    assert [path.read_text() for path in saved.path.glob("moved-*/shop/made")] == ["only here"]
