"""Jobs whose base branch moves before they are accepted."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.process.jobs import WRITER, Fleet, done, open_job_fleet
from tests.process.nodes import git, until

CHECK = "sh check.sh"
FILES = {"check.sh": "for one in $(cat uses); do grep -qx $one names || exit 1; done\n", "names": "tax\n", "uses": ""}
UPDATER = "The user has made new commits"


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("update"), nodes=2) as fleet:
        yield fleet
        assert not fleet.network.tracebacks()


@pytest.fixture
def fleet(shared):
    shared.forget()
    return shared


def commit(fleet: Fleet, top: Path, **files: str) -> str:
    for name, text in files.items():
        (top / name).write_text(text)
    git(fleet.home, top, "add", *files)
    git(fleet.home, top, "commit", "-q", "-m", "by hand")
    return git(fleet.home, top, "rev-parse", "HEAD").strip()


def ready_job(fleet: Fleet, top: Path, *options: str, verify: str = CHECK) -> str:
    shown = fleet.run(f"[[task]]\nname = 'use'\nrun = 'echo tax > uses'\nverify = '{verify}'\n", *options, cwd=top)
    assert shown["state"] == "ready"
    return shown["job"]


def test_a_red_merge_is_refused_and_an_agents_fix_is_shown_before_it_is_merged(fleet):
    top = fleet.repository("late", FILES)
    job, tip = ready_job(fleet, top, "--on", "mini"), commit(fleet, top, names="vat\n")
    assert fleet.home.fault("job", "accept", job, code=5, cwd=top)["reason"] == "check_failed"
    fleet.on(WRITER, UPDATER).play(f"WRITE uses vat\n{done()}")
    shown = fleet.home.run("job", "accept", job, "--update", "--yes", code=5, cwd=top)
    assert ("-tax\n+vat" in shown.out, git(fleet.home, top, "rev-parse", "HEAD").strip()) == (True, tip)
    refusal = fleet.home.fault("job", "accept", job, "--yes", code=5, cwd=top)
    assert fleet.home.ask("job", "accept", job, *refusal["hint"].split()[-2:], cwd=top)["untested"] == []
    assert git(fleet.home, top, "rev-parse", "HEAD^2").strip() == fleet.show(job)["steps"][0]["commit"]
    assert (git(fleet.home, top, "show", "HEAD:uses"), git(fleet.home, top, "status", "-s")) == ("vat\n", "")


def test_stop_cancels_a_check_that_has_no_running_job(fleet):
    top, check = fleet.repository("profile", FILES), "test ! -e other || sleep 300"
    commit(fleet, top, other="1\n")
    stopped = []

    def stop_checks() -> bool:
        for task in {one["task"] for one in fleet.call("tasks") if one["state"] == "running"}:
            stopped.append(fleet.home.ask("stop", task)[0]["kind"])
        return command.poll() is not None

    command = fleet.home.begin("job", "profile", "edit", "check", check, "--yes", cwd=top)
    until("the command has ended", stop_checks, 120)
    command.communicate()
    assert (set(stopped), command.returncode != 0) == ({"task"}, True)
