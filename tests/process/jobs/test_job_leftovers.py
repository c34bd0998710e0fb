"""Jobs whose repository is gone, and what jobs leave behind: refs and ignored files."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.jobs import Fleet, open_job_fleet
from tests.process.nodes import until
from tests.support.fakes.ref_stores import stored_refs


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


def test_a_job_whose_repository_was_deleted_can_be_discarded(fleet: Fleet) -> None:
    top = fleet.repository("deleted")
    job = fleet.wait(fleet.start('[[task]]\nname = "a"\nrun = "echo a > a.txt"\n', cwd=top), "ready")["job"]
    shutil.rmtree(top)
    assert "no longer at" in fleet.home.run("job", "accept", job, code=5).err
    assert fleet.home.ask("job", "discard", job)["state"] == "discarded"


def test_attach_to_a_job_without_a_terminal_names_the_way_to_follow_it(fleet: Fleet) -> None:
    job = fleet.run('[[task]]\nname = "a"\nrun = "true"\n')["job"][:12]
    assert f"wait {job}" in fleet.home.run("terminal", "attach", job, code=2).err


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
