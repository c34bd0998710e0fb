"""The store under the disk budget: versions of a workspace's output, hooks without a node, and a deleted secret."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from node.base.storage.disk_budget import DAY_MS, Deletion, plan_deletions
from node.undo.delete_file import WantedFile, delete_file
from node.undo.deleted import list_deleted
from node.undo.history import list_entries
from node.undo.output_copies import adopt
from node.undo.same_repository import SameRepository
from node.undo.snapshots.prune import fit_space
from node.undo.store import list_copies, make_room
from node.undo.stored_items import copy_items, delete_stored
from tests.support.fakes.destroyed import shell
from tests.support.fakes.watched import Watched


def pass_days(monkeypatch: pytest.MonkeyPatch, days: float) -> int:
    before = time.time_ns
    monkeypatch.setattr(time, "time_ns", lambda: before() + int(days * DAY_MS * 1_000_000))
    return time.time_ns() // 1_000_000


def give_up(tmp_path: Path, workspace: str, script: str) -> str:
    (files := tmp_path / "dropped/files").mkdir(parents=True)
    shell(files, script)
    paths = [path for path in files.rglob("*") if path.is_symlink() or path.is_file()]
    states = {str(path.relative_to(files)): path.lstat() for path in paths}
    return adopt(f"{tmp_path}/undo", str(files.parent), states, path=f"/{workspace}", what="fresh", project="shop").id


def contents(tmp_path: Path) -> list[list[str]]:
    tops = [Path(copy.folder, "files") for copy in list_copies(f"{tmp_path}/undo")]
    return [shell(top, "grep -r . | sort").split() for top in tops]


def losses(agent: Watched) -> set[str]:
    return {entry.about.id for entry in list_entries(agent.home.undo_dir) if entry.has_destroyed}


@pytest.fixture
def agent(tmp_path: Path) -> Watched:
    shell(tmp_path, "git init -q shop; cd shop; echo .env > .gitignore; git add .; git commit -qm one")
    return Watched(tmp_path.resolve() / "home", tmp_path.resolve() / "shop")


def test_a_replaced_file_stays_as_an_older_copy_and_each_file_keeps_its_own_term(tmp_path, monkeypatch):
    (outside := tmp_path / "outside").mkdir()
    first = give_up(tmp_path, "a", "mkdir out link; echo 1 | tee model app out/x link/x flat")
    pass_days(monkeypatch, 10)
    assert give_up(tmp_path, "a", f"mkdir flat; echo 2 | tee app out flat/y; ln -s {outside} link") == first
    assert contents(tmp_path) == [["app:2", "flat/y:2", "model:1", "out:2"], ["app:1", "flat:1", "link/x:1", "out/x:1"]]
    assert list(outside.iterdir()) == []
    now_ms = pass_days(monkeypatch, 5)
    make_room(f"{tmp_path}/undo", now_ms)
    newest, older = list_copies(f"{tmp_path}/undo")  # Only the node deletes output, since it tells the owner.
    delete_stored(plan_deletions([*copy_items(newest, 100), *copy_items(older, 100)], now_ms), now_ms)
    assert contents(tmp_path) == [["app:2", "flat/y:2", "out:2"]]
    named = [(entry.reason, entry.files_count, entry.files[0]) for entry in list_deleted(f"{tmp_path}/undo")]
    assert (named[0][:2], named[1:]) == (("expired", 4), [("expired", 1, "model")])
    assert (now_ms - list_deleted(f"{tmp_path}/undo")[-1].saved_ms) // DAY_MS == 15


def test_the_files_of_the_last_saving_go_without_those_of_earlier_ones(tmp_path):
    give_up(tmp_path, "a", "echo 1 > notes")
    give_up(tmp_path, "a", "echo 2 > model")
    [copy] = list_copies(f"{tmp_path}/undo")
    delete_stored([Deletion(copy_items(copy, 100)[0], "budget")], copy.at_ms)
    assert contents(tmp_path) == [["notes:1"]]


def test_equal_output_is_stored_once_but_never_as_a_link_to_a_file_that_can_change(tmp_path):
    shell(tmp_path, "seq 9999 > own")
    give_up(tmp_path, "a", f"ln {tmp_path}/own app")
    for workspace in "bc":
        give_up(tmp_path, workspace, "seq 9999 > app; seq 9999 | tr 1 2 > other-$$")
    inodes = [os.stat(f"{copy.folder}/files/app").st_ino for copy in list_copies(f"{tmp_path}/undo")]
    assert inodes[0] == inodes[1] != inodes[2]
    assert len({path.stat().st_ino for path in tmp_path.glob("undo/*/files/*")}) == 3


def test_hooks_keep_the_budget_without_a_node_and_name_what_they_delete(agent, monkeypatch):
    def destroy(name: str) -> str:
        shell(agent.folder, f"head -c 300000 /dev/urandom > {name}")
        return agent.script(f"rm {name}")

    agent.settings = {"budget_bytes": 800_000}
    ids = [destroy(name) for name in "abcd"]
    pass_days(monkeypatch, 0.5)
    agent.script("true")
    assert losses(agent) == set(ids), "none goes in its first day"
    pass_days(monkeypatch, 1)
    agent.script("true")
    assert losses(agent) == set(ids[2:])
    assert [(entry.id, entry.files) for entry in list_deleted(agent.home.undo_dir)] == [
        (ids[0], ["a"]),
        (ids[1], ["b"]),
    ]
    assert agent.undo(ids[2], "--changed")["restored"] == ["c"]


def test_a_lowered_size_of_snapshots_needs_no_hook_and_spares_the_losses_of_the_day(agent, monkeypatch):
    shell(agent.folder, "head -c 300000 /dev/urandom > a")
    id_ = agent.script("rm a")
    agent.script("echo 1 > b")
    fit_space(agent.home.undo_dir, 100_000, pass_days(monkeypatch, 0))
    assert losses(agent) == {id_}
    fit_space(agent.home.undo_dir, 100_000, pass_days(monkeypatch, 2))
    assert losses(agent) == set()
    assert [entry.reason for entry in list_deleted(agent.home.undo_dir) if entry.id == id_] == ["limit"]


@pytest.mark.parametrize("name", ["shop", "renamed"])
def test_every_version_of_a_secret_is_deleted_and_the_other_files_still_come_back(agent, name):
    shell(agent.folder, "echo KEY=hunter1 > .env; echo mine > notes")
    agent.script("echo KEY=hunter2 > .env")
    named = agent.run("rm .env notes")
    shell(agent.folder, "echo KEY=hunter3 > .env; echo later > notes; git add -f .env")
    hidden = agent.script("git rm -qf .env; rm notes")
    top, store = agent.folder.rename(agent.folder.with_name(name)), agent.home.undo_dir
    for is_confirmed in (False, True):
        assert shell(top, f"grep -rho 'hunter[0-9]' {store} | sort -u").split() == ["hunter1", "hunter2", "hunter3"]
        places = delete_file(
            store, WantedFile(f"{top}/.env", SameRepository(name, "", ()), ".env"), 1, is_confirmed=is_confirmed
        )
        assert [(place.kind, place.stays) for place in places] == [("copies", ""), ("snapshots", "")]
    assert shell(top, f"grep -rl 'hunter[0-9]' {store} || true") == ""
    top.rename(agent.folder)
    for id_, text in ((hidden, "later\n"), (named, "mine\n")):
        assert agent.undo(id_, "--yes")["not_restored"] == []
        assert (agent.folder / "notes").read_text() == text
    assert not (agent.folder / ".env").exists()
    assert agent.undo(agent.script("rm notes"), "--changed")["restored"] == ["notes"]
