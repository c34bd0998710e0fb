"""Jobs whose repository changes under them, and what jobs leave behind: refs, costs and remembered passes."""

from __future__ import annotations

import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.fakes.ref_stores import stored_refs
from tests.process.jobs import WRITER, Fleet, open_job_fleet
from tests.process.nodes import git, until

DISTILLER = "did not go smoothly"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_job_fleet(
        tmp_path_factory.mktemp("leftovers"), agents=("claude",), settings="hive.distil = true"
    ) as opened:
        yield opened


def refs(fleet: Fleet, top: Path) -> list[str]:
    return stored_refs(fleet.home.home, top)


def test_a_discarded_job_leaves_no_ref_of_a_failed_attempt(fleet: Fleet) -> None:
    top = fleet.repository("failed")
    job = fleet.run('[[task]]\nname = "half"\nrun = "echo half > a.txt; exit 1"\n', cwd=top)["job"]
    fleet.home.ask("job", "discard", job)
    until("its refs are gone", lambda: not refs(fleet, top), 20)


def test_an_ignored_source_file_of_a_step_is_named_in_the_job_and_can_be_fetched(fleet: Fleet) -> None:
    top = fleet.repository("ignoring")
    (top / ".gitignore").write_text("lib/\n*.log\n")
    prompt = "DO mkdir lib; echo words | tee lib/words.py test.log app.py"
    job = fleet.run(f'[[task]]\nname = "one"\nprompt = "{prompt}"\n', cwd=top)["job"]
    assert "git ignores lib/words.py;" in fleet.home.run("job", "show", job).out
    [sentence] = fleet.home.ask("job", "accept", job, "--yes", cwd=top)["left_out"]
    fleet.home.run(*sentence.partition("hivemesh ")[2].split(), cwd=top)
    assert (top / "lib/words.py").read_text() == "words\n"


def test_the_end_of_the_distiller_deletes_no_work_that_the_discard_has_not_set_aside(tmp_path: Path) -> None:
    """The discard may be slower than the distiller. That state is made by putting the refs back without a copy."""
    with open_job_fleet(tmp_path, agents=("claude",)) as fleet:
        fleet.call("config.set", key="hive.distil", value="on")
        fleet.on(DISTILLER).play("HOLD distilling")
        top = fleet.repository("unwanted")
        job = fleet.run('[[task]]\nname = "one"\nprompt = "WRITE only.txt only"\n', cwd=top)["job"]
        copy = fleet.home.ask("job", "discard", job, "--reason", "not wanted", cwd=top)["set_aside"]
        until("the distiller runs", lambda: fleet.prompts(DISTILLER))
        fleet.home.ask("undo", copy["id"], "--yes", cwd=top)
        shutil.rmtree(fleet.home.home / "undo")
        fleet.release("distilling")
        until("its refs are gone", lambda: not [ref for ref in refs(fleet, top) if job in ref])
        assert f"job discard {job[:12]}" in str(fleet.home.ask("undo", cwd=top))


def test_the_check_of_a_step_that_changes_no_file_always_runs(fleet: Fleet) -> None:
    plan = f'[[task]]\nname = "deploy"\nrun = "true"\nverify = \'{fleet.first_time("healthy")}\'\n'
    top = fleet.repository("deployed")
    assert [fleet.run(plan, cwd=top)["steps"][0]["state"] for _ in range(2)] == ["done", "needs_human"]


def test_the_cost_of_the_distiller_is_the_jobs(fleet: Fleet) -> None:
    fleet.forget()
    fleet.on(WRITER, "Write one.").play("WRITE one wrong", "WRITE one right")
    fleet.on(DISTILLER).play("COST 0.45")
    plan = '[[task]]\nname = "one"\nprompt = "Write one."\nverify = "grep -q right one"\nbudget_usd = 0.33\n'
    job = fleet.wait(fleet.start(plan, "--budget-usd", "1", cwd=fleet.repository("thrifty")), "ready")["job"]
    with closing(sqlite3.connect(fleet.home.home / "tasks.db")) as database:
        until(
            "all is distilled",
            lambda: (
                not database.execute(
                    "SELECT 1 FROM dossier WHERE body IS NOT NULL AND id LIKE ?", (f"%{job}%",)
                ).fetchall()
            ),
        )
    assert (len(fleet.prompts(DISTILLER)), fleet.show(job)["cost_usd"]) == (1, 0.47)


def test_a_job_survives_git_gc_and_a_repository_that_is_away_for_a_while(fleet: Fleet) -> None:
    top = fleet.repository("moving")
    fleet.on(WRITER, "Write moved.").play("WRITE b.txt b\nHOLD moved", "WRITE b.txt b")
    job = fleet.start(
        '[[task]]\nname = "a"\nrun = "echo a > a.txt"\n[[task]]\nname = "b"\nafter = ["a"]\nprompt = "Write moved."\n',
        cwd=top,
    )
    until("it works", lambda: "moved" in fleet.holding)
    git(fleet.home, top, "gc", "-q", "--prune=now")
    away = top.rename(top.with_name("away"))
    fleet.release("moved")
    assert f"no longer at {top}" in fleet.wait(job)["steps"][1]["reason"]
    away.rename(top)
    git(fleet.home, top, "gc", "-q", "--prune=now")
    fleet.home.ask("job", "retry", job)
    fleet.wait(job, "ready")
    fleet.home.ask("job", "accept", job, cwd=top)
    assert [(top / name).read_text() for name in ("a.txt", "b.txt")] == ["a\n", "b\n"]


def test_a_job_whose_repository_was_deleted_can_be_discarded(fleet: Fleet) -> None:
    top = fleet.repository("deleted")
    job = fleet.wait(fleet.start('[[task]]\nname = "a"\nrun = "echo a > a.txt"\n', cwd=top), "ready")["job"]
    shutil.rmtree(top)
    assert "no longer at" in fleet.home.run("job", "accept", job, code=5).err
    assert fleet.home.ask("job", "discard", job)["state"] == "discarded"


def test_attach_to_a_job_without_a_terminal_names_the_way_to_follow_it(fleet: Fleet) -> None:
    job = fleet.run('[[task]]\nname = "a"\nrun = "true"\n')["job"][:12]
    assert f"wait {job}" in fleet.home.run("terminal", "attach", job, code=2).err


def test_the_refs_of_a_job_that_was_given_up_go_with_it(tmp_path: Path) -> None:
    with open_job_fleet(tmp_path, agents=()) as fleet:
        home, job = fleet.home, fleet.run('[[task]]\nname = "red"\nrun = "false"\n')["job"]
        home.end()
        (home.home / "run" / "jobs.anchor").unlink()
        home.up()
        assert home.ask("job", "cancel", job)["state"] == "cancelled"
        home.end()
        with closing(sqlite3.connect(home.home / "tasks.db")) as database, database:
            database.execute("UPDATE job SET ended_ms = ended_ms - 91 * 86400000")
        home.up()
        until("it is gone", lambda: job not in str(fleet.call("job.list", all=True)))
        assert not refs(fleet, fleet.shop)


def test_a_restore_on_the_same_machine_keeps_what_jobs_did_since_the_backup(tmp_path: Path) -> None:
    words = "seven long words that nobody would ever guess"
    with open_job_fleet(tmp_path, agents=()) as fleet:
        home, plan = fleet.home, "[[task]]\nname = 'a'\nrun = '{} && exit 1; echo a > a.txt'\n"
        before = fleet.run(plan.format(fleet.first_time("before")))["job"]
        file = home.ask("self", "backup", str(tmp_path), HIVEMESH_PASSPHRASE=words)["file"]
        home.ask("job", "retry", before)
        fleet.wait(before, "ready")
        after = fleet.run(plan.format(fleet.first_time("after")))["job"]
        home.end()
        home.ask("self", "restore", file, "--yes", HIVEMESH_PASSPHRASE=words)
        home.up()
        assert {row["job"]: row["state"] for row in fleet.call("job.list")["jobs"]} == {before: "ready", after: "held"}
        home.ask("job", "resume", after)
        home.ask("job", "retry", after)
        fleet.wait(after, "ready")
