"""Real nodes: jobs across restarts, copies, damage and backups of their home, and under a limit."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from mesh.base.errors import MeshError
from tests.features.jobs.test_job_service import item_of, reaches, start, starts, step, waits_for
from tests.process.jobs import open_job_fleet
from tests.process.machines.test_backup import SEALED
from tests.process.nodes import Node, git, open_network, repository, until
from tests.process.terminals import ask
from tests.support.fakes.webhook import open_webhook


def events(node: Node, job: str) -> list[str]:
    return [row["event"] for row in node.lines("self", "events") if row.get("job") == job]


def test_a_restart_keeps_the_item_and_a_copy_of_the_home_runs_nothing(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        folder, first, second = repository(laptop), tmp_path / "first", tmp_path / "second"
        asking = start(laptop, folder, step("red", "false", max_retries=0))
        job = start(laptop, folder, step("one", waits_for(first)), step("two", waits_for(second), after=["one"]))
        before = item_of(laptop, asking)
        until("the first step runs", lambda: starts(first))
        assert "jobs" in laptop.fault("machine", "key", "rotate", "--yes", code=5)["message"]
        assert "unfinished jobs: 2" in laptop.run("down").err
        laptop.end(None)
        shutil.copytree(
            laptop.home, tmp_path / "copy", symlinks=True, ignore=shutil.ignore_patterns("*.sock", "*.fifo", "tasks")
        )
        laptop.up()
        assert [item_of(laptop, asking)[name] for name in ("id", "digest")] == [before["id"], before["digest"]]
        first.touch(), second.touch()
        reaches(laptop, job, "ready")
        copy = network.node("copy").up()
        row = ask(copy, "job.follow", job=job)
        assert (row["state"], "copy" in row["reason"], ask(copy, "inbox")) == ("held", True, [])
        assert "cannot" not in copy.fault("job", "retry", job, code=5)["message"]
        assert ask(copy, "job.discard", job=job)["state"] == "cancelled"
        copy.ask("job", "resume", asking)
        item_of(copy, asking)
        laptop.ask("job", "accept", job, cwd=folder)
        assert (starts(first), starts(second)) == (1, 1)
        assert {"job.started", "job.running", "job.step", "job.ready", "job.ordered", "job.accepted"} <= set(
            events(laptop, job)
        )


def test_a_damaged_or_newer_row_stops_only_its_job_and_old_jobs_go_with_their_refs(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up()
        folder, gate = repository(laptop), tmp_path / "gate"
        old = start(laptop, folder, step("one", "echo 1 > one.txt"))
        ask(laptop, "job.follow", job=old)
        damaged, newer, sound = (start(laptop, folder, step("red", f"test -e {gate}", max_retries=0)) for _ in range(3))
        assert all(item_of(laptop, job) for job in (damaged, newer, sound))
        laptop.end()
        with closing(sqlite3.connect(laptop.home / "tasks.db")) as database, database:
            database.execute("UPDATE job SET body = x'7b00', summary = x'ff' WHERE id = ?", (damaged,))
            database.execute("UPDATE job SET format = 99 WHERE id = ?", (newer,))
            database.execute("UPDATE job SET ended_ms = ended_ms - 91 * 86400000 WHERE id = ?", (old,))
            database.execute("UPDATE task SET ended_ms = ended_ms - 91 * 86400000, fetched_ms = 1")
        laptop.up()
        until("the old job is gone", lambda: old not in str(ask(laptop, "job.list", all=True)))
        assert old not in git(laptop, folder, "for-each-ref")
        assert any(old[:12] in warning and "hivemesh undo" in warning for warning in laptop.ask("status")["warnings"])
        rows = {row["job"]: row for row in ask(laptop, "job.list")["jobs"]}
        assert ("damaged" in rows[damaged]["reason"], "newer" in rows[newer]["reason"]) == (True, True)
        laptop.run("job", "list"), laptop.run("job", "show", damaged)
        assert laptop.ask("task", "show", ask(laptop, "job.show", job=sound)["steps"][0]["task"])["state"] == "failed"
        gate.touch()
        laptop.ask("job", "retry", sound)
        reaches(laptop, sound, "ready")
        assert ask(laptop, "job.cancel", job=damaged)["state"] == "cancelled"


def test_a_reached_limit_holds_a_job_until_its_item_is_allowed(tmp_path: Path) -> None:
    with open_job_fleet(tmp_path, settings='rules = ["limit usd=1 per=project then=pause"]') as fleet:
        fleet.wait(start(fleet.home, fleet.shop, {"name": "other", "prompt": "COST 1.5", "agent": "claude"}))
        until("the limit is reached", lambda: fleet.home.ask("spend")["total_usd"] >= 1.5)
        job = start(fleet.home, fleet.shop, {"name": "a", "prompt": "SAY done", "agent": "claude"})
        assert "`limit usd=1 per=project then=pause` is reached" in fleet.wait(job, "held")["reason"]
        assert "is reached" in fleet.home.fault("job", "resume", job, code=5)["message"]
        fleet.wait(start(fleet.home, fleet.shop, step("free", "true")), "ready")
        [item] = until("the limit asks", lambda: ask(fleet.home, "inbox"))
        fleet.home.ask("allow", item["id"])
        fleet.wait(job, "ready")


def test_an_unwatched_end_is_a_notice_and_a_restored_backup_does_not_run_the_job_again(tmp_path: Path) -> None:
    with open_network(tmp_path) as network, open_webhook() as (url, posted):
        laptop = network.node("laptop").up()
        laptop.ask("rule", "add", f"when status=needs_you then=webhook:{url}/hook")
        folder, first, second = repository(laptop), tmp_path / "first", tmp_path / "second"
        job = start(laptop, folder, step("one", waits_for(first)), step("two", waits_for(second), after=["one"]))
        until("the first step runs", lambda: starts(first))
        with pytest.raises(MeshError, match="tasks or jobs are unfinished"):
            ask(laptop, "leave")
        file = laptop.ask("self", "backup", str(tmp_path), **SEALED)["file"]
        first.touch(), second.touch()
        until(
            "the notice arrives", lambda: [one for one in posted if f"job {job[:12]} has finished".encode() in one.body]
        )
        laptop.end()
        for path in laptop.home.glob("tasks.db*"):  # Else the restore takes the job's end from them.
            path.unlink()
        laptop.ask("self", "restore", file, "--yes", **SEALED)
        for _ in range(2):
            laptop.up()
            row = ask(laptop, "job.follow", job=job)
            assert (row["state"], "restored" in row["reason"], starts(first), starts(second)) == ("held", True, 1, 1)
            laptop.ask("doctor", "--accept-restore")
            laptop.end()
