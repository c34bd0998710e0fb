"""What a task gets into its tree before it starts: the cache of its setup, and the worker's own secrets."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.messages.access import Access
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import SETUP_PATH
from node.base.projects.identity import identity_of_roots
from node.base.system.files import opened_folder
from node.tasks.environment.local_packages import ChangedTree
from node.tasks.state.task import Task
from node.tasks.worker.carry import carry_files
from node.tasks.worker.prepare_tree import prepare_tree
from node.tasks.worker.setup_cache.copies import SetupState, restore_copy, save_setup
from node.tasks.worker.setup_cache.restore import _touch_changed_files, restore_setup
from node.tasks.worker.setup_script import blob_id
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in

SCRIPT = "true\n"


def with_script(worker: Worker, *sender: Any, text: str = SCRIPT, **spec: Any) -> Task:
    task = worker.task(*sender, files={SETUP_PATH: text}, setup=blob_id(SCRIPT.encode(), sha256=False), **spec)
    write(worker.folder(task) / "tree", {SETUP_PATH: text})
    return task


async def test_only_the_setup_script_that_the_offer_names_runs(worker: Worker):
    with pytest.raises(Refused, match="differs from the one in its offer"):
        await restore_setup(worker.context, with_script(worker, text="false\n"))


async def test_code_with_other_rights_does_not_write_the_cache_of_the_owners_commands(worker: Worker):
    async def entry_of(*sender: Any, **spec: Any) -> Path | None:
        return (await restore_setup(worker.context, with_script(worker, *sender, **spec))).entry

    shared = await entry_of()
    assert await entry_of(worker.tablet) == shared
    assert await entry_of(access=Access(as_me=True)) is None
    others = [await entry_of(worker.stranger), await entry_of(access=Access(isolated=True))]
    others.append(await entry_of(step=StepSpec("job")))
    worker.use_sandbox()
    assert shared not in [*others, await entry_of()]


@pytest.mark.parametrize(
    ("path", "is_restored"), [("./.venv", True), ("~/.npm", True), ("./.git", False), ("~/.claude", False)]
)
def test_a_cache_replaces_neither_the_repository_nor_the_agents_settings(tmp_path: Path, path: str, is_restored: bool):
    write(tmp_path, {"kept/files/paths": f"{path}\n", "kept/files/0/file": "cached", "tree/a": "", "home/a": ""})
    with (
        opened_folder(tmp_path / "kept") as kept,
        opened_folder(tmp_path / "tree") as tree,
        opened_folder(tmp_path / "home") as home,
    ):
        assert restore_copy(tmp_path / "entry", kept, tmp_path, tree, home, ["~/.npm"]) == is_restored
    assert (tmp_path / "kept/files/0").exists() != is_restored


def test_a_link_that_a_setup_left_does_not_become_a_cache_entry(tmp_path: Path):
    write(tmp_path, {"private/key": "", "kept/a": ""})
    (tmp_path / "kept/files").symlink_to(tmp_path / "private")
    save_setup(tmp_path, SetupState(tmp_path / "entry", False), sandboxed=True)
    assert not (tmp_path / "entry/files").exists()


async def test_carried_secrets_reach_only_the_owners_agreed_tasks_and_never_their_result(worker: Worker):
    write(worker.top, {"carry/shop/.env": "KEY=1"})
    worker.set(carry=(".env",), carry_folder=str(worker.top / "carry"))
    own, *others = (
        worker.task(files={"a": ""}),
        worker.task(worker.stranger, files={"a": ""}),
        worker.task(files={"a": ""}, step=StepSpec("job", is_unproved=True)),
    )
    for task in (own, *others):
        await prepare_tree(worker.context, task)
        assert files_in(worker.folder(task) / "tree") == ({".env": "KEY=1"} if task is own else {})
    assert (worker.folder(own) / "tree/.env").stat().st_mode & 0o077 == 0
    assert "/.env" in (worker.folder(own) / "repo/info/exclude").read_text().split()


def test_carried_secrets_reach_no_namesake_and_replace_no_file(worker: Worker):
    write(worker.top, {"carry/shop/.env": "KEY=1", "first/a": "", "second/a": "", "sent/.env": "sent", "gate/a": ""})
    settings = replace(
        worker.mini.settings, carry=(".env",), carry_folder=str(worker.top / "carry"), gate_dir=str(worker.top / "gate")
    )
    one, other = (identity_of_roots(bytes([number]) * 16) for number in (1, 2))
    for name, identity, wanted in (("first", one, "KEY=1"), ("second", other, None), ("sent", one, "sent")):
        with opened_folder(worker.top / name) as tree:
            carry_files(settings, "shop", identity, tree)
        assert files_in(worker.top / name).get(".env") == wanted


async def test_a_setup_script_beyond_its_size_is_refused_for_that(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.worker.setup_cache.key.SETUP_BYTES_MAX", len(SCRIPT) - 1)
    with pytest.raises(Refused, match="is larger than"):
        await restore_setup(worker.context, with_script(worker))


async def test_a_tree_with_too_many_included_manifests_is_refused(worker: Worker, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.worker.setup_cache.key.INPUTS_MAX", 2)
    few, many = with_script(worker), with_script(worker)
    write(worker.folder(few), {"tree/requirements.txt": "-r a\n"})
    write(worker.folder(many), {"tree/requirements.txt": "-r a\n-r b\n"})
    assert (await restore_setup(worker.context, few)).entry
    with pytest.raises(Refused, match="more than 2 manifests"):
        await restore_setup(worker.context, many)


def test_a_changed_link_does_not_make_its_target_newer(tmp_path: Path):
    write(tmp_path, {"tree/a.rs": "", "key": ""})
    (tmp_path / "tree/link").symlink_to("../key")
    files, changed = [tmp_path / "tree/a.rs", tmp_path / "key"], ["a.rs", "link"]
    for file in files:
        os.utime(file, (1, 1))
    with opened_folder(tmp_path / "tree") as at:
        _touch_changed_files(ChangedTree(at, (), changed, ["link"], changed, (), was_written=False))
    assert [file.stat().st_mtime > 1 for file in files] == [True, False]
