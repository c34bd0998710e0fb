"""The work of a job is in no backup, and both the backup and the restore say so."""

from __future__ import annotations

import json
from pathlib import Path

from node.base.home.paths import Home
from node.machines.backup.not_in_backup import not_restored, only_in_repositories
from tests.support.fakes.destroyed import shell
from tests.unit.node.machines.backup.homes import empty, founded, sql


def add_job(home: Home, name: str, top: Path, state: str, line: str) -> None:
    origin = json.dumps({"base": {"top": str(top), "commit": "base"}}).encode()
    summary = json.dumps({"state": state, "line": line}).encode()
    insert = "INSERT INTO job (id, created_ms, format, origin, summary, body) VALUES (?, 1, 1, ?, ?, x'')"
    sql(home, "tasks.db", lambda connection: connection.execute(insert, (name, origin, summary)).fetchall())


def test_merged_work_that_was_not_accepted_is_named_while_its_ref_is_missing(tmp_path: Path) -> None:
    home = founded(empty(tmp_path / "home"))
    (shop := tmp_path / "shop").mkdir()
    shell(shop, "git init -q; git -c user.name=a -c user.email=a@b commit -q --allow-empty -m one")
    add_job(home, "waiting", shop, "ready", "merged")
    add_job(home, "untouched", shop, "running", "base")
    add_job(home, "taken", shop, "accepted", "merged")
    add_job(home, "dropped", shop, "discarded", "merged")

    [warning] = only_in_repositories(home)
    assert warning.startswith(f"the work of job waiting is only in {shop}/.git;")
    [missing] = not_restored(home, Path(home.data_dir), 0)
    assert missing.startswith("the work of job waiting: ")

    shell(shop, "git update-ref refs/hivemesh/job/waiting/line HEAD")
    assert not_restored(home, Path(home.data_dir), 0) == []
