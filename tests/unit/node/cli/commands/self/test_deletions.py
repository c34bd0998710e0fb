"""``self disk`` and ``self uninstall`` delete only after a yes, and the latter saves first."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from mesh.base.db import Database
from mesh.base.errors import OurFault
from node.base.journal import store
from node.cli.commands.self import uninstall
from node.machines.uninstall import inventory
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli
from tests.support.fakes.trees import write

ROW = {"kind": "copies", "project": "shop", "count": 1, "bytes": 1, "only_copies": 1, "stays": None, "place": None}
MACHINE = {"node": "a", "name": "mini", "refusal": None, "stored": [ROW], "listed_ms": 50, "more": 0, "freed_bytes": 1}
TASK = "a" * 16


@pytest.mark.parametrize(
    ("option", "operation", "mark"),
    [("--free=copies", "self.disk.free", "before_ms"), ("--delete-file=.env", "self.disk.delete_file", "confirmed")],
)
def test_stored_data_is_deleted_only_after_a_yes(cli: Dialogue, option: str, operation: str, mark: str) -> None:
    deletions = []

    def answer(args: Any) -> Any:
        if mark in args:
            deletions.append(args)
            raise OurFault("the node ends the command here")
        return {"machines": [dict(MACHINE)], "unheard": [], "file": ".env"}

    cli.replies |= {operation: answer, "mesh.show": {"members": []}}
    cli.run("self", "disk", option, typed="\n")
    cli.run("self", "disk", option, "--dry-run", "--yes")
    assert deletions == []
    cli.run("self", "disk", option, typed="y\n")
    assert len(deletions) == 1


@pytest.fixture
def user(cli: Dialogue, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Make the user's folder beside a home with a session's changes; no process is looked at or ended."""
    (folder := tmp_path / "user").mkdir()
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.setenv("PATH", str(folder))
    monkeypatch.setattr(uninstall, "_agents", lambda _: [])
    monkeypatch.setattr(uninstall, "end_processes", lambda _: None)
    monkeypatch.setattr(uninstall, "plugins_of", lambda *_: [])
    write(Path(cli.home.data_dir), {"identity/node.key": "", f"handoffs/{'a' * 32}.patch": "my work"})
    return folder


def test_uninstalling_needs_a_yes(cli: Dialogue, user: Path) -> None:
    assert cli.run("self", "uninstall", typed="\n").code == 5
    assert cli.run("self", "uninstall", "--dry-run", "--yes").code == 0
    assert (cli.home.identity_dir.exists(), list(user.iterdir())) == (True, [])


def test_uninstalling_saves_work_before_it_leaves_and_again_when_no_process_is_left(
    cli: Dialogue, user: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def saved() -> list[str]:
        return sorted(path.read_text() for path in user.glob("hivemesh-saved-*/*.patch"))

    def end_processes(home: Any) -> None:
        before.extend(saved())
        write(Path(home.handoffs_dir), {f"{'b' * 32}.patch": "written last"})

    before: list[str] = []
    monkeypatch.setattr(uninstall, "end_processes", end_processes)
    assert cli.run("self", "uninstall", "--yes").code == 0
    assert (before, saved(), cli.home.identity_dir.exists()) == (["my work"], ["my work", "written last"], False)


@pytest.mark.parametrize(("event", "leaves"), [("hold.on", True), ("backup.made", False), ("backup.restored", False)])
def test_a_machine_whose_key_is_in_a_backup_does_not_leave(
    cli: Dialogue, user: Path, monkeypatch: pytest.MonkeyPatch, event: str, leaves: bool
) -> None:
    def leave(console: Any) -> dict[str, int]:
        left.append(console)
        return {"told": 1}

    left: list[Any] = []
    with closing(Database(cli.home.journal_db, store.SCHEMA)) as database:
        database.write_now(store.append, [store.Entry(1, event, {})])
    monkeypatch.setattr(inventory, "_fleet", lambda _: {"id": "mini"})
    monkeypatch.setattr(uninstall, "_leave", leave)
    assert cli.run("self", "uninstall", "--yes").code == 0
    assert bool(left) == leaves


def test_nothing_is_uninstalled_if_the_work_cannot_be_saved(cli: Dialogue, user: Path) -> None:
    user.rmdir()
    assert "cannot be saved" in cli.run("self", "uninstall", "--yes").err
    assert len(os.listdir(cli.home.handoffs_dir)) == 1


def test_uninstalling_does_not_end_its_own_terminal_or_leave_a_task_in_a_cluster(
    cli: Dialogue, user: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uninstall, "running_in_clusters", lambda _: [Path(TASK)])
    assert "in a cluster" in cli.run("self", "uninstall", "--yes").err
    monkeypatch.setattr(uninstall, "_task_processes", lambda _: {os.getpid()})
    assert "end the terminal" in cli.run("self", "uninstall", "--yes").err
    assert cli.home.identity_dir.exists()
