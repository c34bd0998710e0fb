"""A version is installed only after its trial, which can be taken back."""

from __future__ import annotations

import os
from contextlib import closing
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.db import Database
from mesh.base.errors import OurFault
from mesh.base.readonly_db import read_once
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.base.journal.store import SCHEMA
from node.base.operations.call import Call
from node.base.storage.restore_mark import RestoreMarkFile
from node.machines.update import databases, dependencies, feature, trial
from node.machines.update.installation import Installation
from tests.support.fakes.desk import refused
from tests.support.fakes.trees import write


@pytest.mark.parametrize("failure", ["", "it crashed"])
def test_a_failed_trial_leaves_the_old_version_with_databases_that_it_can_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failure: str
) -> None:
    make_home(home := find_home(str(tmp_path / "home"), {}))
    Database(home.journal_db, SCHEMA, durable=False).close()
    installation = Installation(tmp_path / "site/hivemesh")
    write(installation.root, {"packages/code": "old"})
    write(installation.staged, {"packages/code": "new"})
    trial.write_plan(installation, home, "offer", "build")

    def migrate(*_: object) -> str:
        with closing(Database(home.journal_db, SCHEMA, durable=False)) as database:
            database.write_now(lambda connection: connection.execute("PRAGMA user_version=999"))
        return failure

    monkeypatch.setattr(trial.signal, "signal", lambda *_: None)
    monkeypatch.setattr(trial, "Installation", lambda: installation)
    monkeypatch.setattr(trial, "_try", migrate)
    for name in ("become_node", "note_restart", "_kill_leftovers"):
        monkeypatch.setattr(trial, name, lambda *_: None)
    with open(os.devnull) as lock:
        trial.main(lock.fileno(), ["up"])
    schema = read_once(home.journal_db, lambda connection: connection.execute("PRAGMA user_version").get)
    assert ((installation.root / "packages/code").read_text(), schema) == (
        ("old", len(SCHEMA)) if failure else ("new", 999)
    )
    assert not installation.plan_file.exists()


@pytest.mark.parametrize("is_trial", [True, False])
def test_only_the_tasks_from_before_a_trial_come_back_as_no_restore(
    tmp_path: Path, monkeypatch, is_trial: bool
) -> None:
    def start(scripts: int) -> RestoreMarkFile:
        paths = [home.tasks_db, home.grants_db, home.mesh_db]
        for path in paths:
            Database(path, ["CREATE TABLE IF NOT EXISTS t (x)"] * scripts, durable=False).close()
        return RestoreMarkFile(home.mark_file, "me", [*paths, *databases.copies_to_stamp(home)])

    make_home(home := find_home(str(tmp_path / "home"), {}))
    start(1)
    databases.save_databases(home)
    with monkeypatch.context() as patch:
        patch.setattr(databases, "IS_TRIAL", is_trial)
        start(2)
    assert databases.restore_migrated(home) == ["grants.db", "mesh.db", "tasks.db"]
    assert start(1).old == (("mesh.db",) if is_trial else ("tasks.db", "grants.db", "mesh.db"))


async def test_a_version_on_trial_only_answers_status_and_starts_no_task(monkeypatch: pytest.MonkeyPatch) -> None:
    async def answer(call: Call) -> str:
        return "done"

    brakes = SimpleNamespace(at_start=[], at_offer=[])
    tasks = SimpleNamespace(context=SimpleNamespace(brakes=brakes, started_ms=7))
    node: Any = SimpleNamespace(handlers={"status": answer, "run": answer}, get=lambda _: tasks, home=None)
    noted: list[int] = []
    monkeypatch.setattr(feature, "note_trial", lambda home, started_ms: noted.append(started_ms))
    monkeypatch.setattr(feature, "IS_TRIAL", True)
    feature._prepare(node, SimpleNamespace(start_soon=lambda _: None))
    assert await node.handlers["status"](Call("status", {})) == "done"
    with refused("busy"):
        await node.handlers["run"](Call("run", {}))
    assert [bool(brake(None)) for brake in (*brakes.at_start, *brakes.at_offer)] == [True, True]
    assert noted == [7]


async def test_no_dependency_brings_a_hivemesh_from_an_index(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script = f'case "$*" in *--dry-run*) echo " + hivemesh==1.0" >&2;; *) touch {tmp_path}/installed;; esac'
    monkeypatch.setattr(dependencies, "_find_installer", lambda _: ["sh", "-c", script, "uv"])
    with pytest.raises(OurFault, match="asks for hivemesh"):
        await dependencies.fetch_missing(["helper"], tmp_path / "fetched", "uv")
    assert not (tmp_path / "installed").exists()


@pytest.mark.parametrize(
    ("links", "code", "failure"), [(1, None, ""), (0, None, "did not link"), (1, 1, "ended with exit code 1")]
)
def test_a_trial_passes_only_if_the_new_version_runs_and_links(
    monkeypatch: pytest.MonkeyPatch, links: int, code: int | None, failure: str
) -> None:
    monkeypatch.setattr(trial, "time", SimpleNamespace(monotonic=count(1).__next__, sleep=lambda _: None))
    monkeypatch.setattr(trial, "_count_links", lambda _: links)
    found = trial._watch(SimpleNamespace(poll=lambda: code), [], [])
    assert (failure in found, bool(found)) == (True, bool(failure))
