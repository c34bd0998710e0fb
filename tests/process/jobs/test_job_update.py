"""Jobs whose base branch moves while they run, or before they are accepted."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import MeshError
from tests.process.jobs import REVIEWER, WRITER, Fleet, done, open_job_fleet
from tests.process.nodes import git, until

CHECK = "sh check.sh"
FILES = {"check.sh": "for one in $(cat uses); do grep -qx $one names || exit 1; done\n", "names": "tax\n", "uses": ""}
UPDATER = "The user has made new commits"
GOAL = f"""goal = "g"\ndecided = []\nout_of_scope = []\n[profile]\ncheck = "{CHECK}"
[[task]]\nid = "use"\nowns = ["uses"]\nbrief = "Use the tax."\nhow = {{ size = "S", test = "check" }}\n"""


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


def test_a_conflicting_commit_is_taken_in_before_the_job_is_ready_also_across_a_kill(fleet):
    top = fleet.repository("early", FILES)
    (top / "draft").write_text("mine\n")
    fleet.on(WRITER).play(f"HOLD writer\nWRITE uses tax\n{done()}")
    fleet.on(WRITER, UPDATER).play(f"DO cat uses\nHOLD updater\nWRITE uses fee\\ntax\n{done()}")
    job = fleet.start(GOAL, "--yes", cwd=top)
    until("the writer works", lambda: "writer" in fleet.holding, 120)
    tip = commit(fleet, top, names="fee\ntax\n", uses="fee\n")
    fleet.release("writer")
    until("the update's agent works", lambda: "updater" in fleet.holding, 120)
    fleet.home.kill()
    assert "laptop did not answer" in fleet.nodes[1].run("show", job[:12], code=2).err
    fleet.home.up()
    fleet.release("updater")
    shown = fleet.wait(job, "ready")
    assert (shown["update"], shown["base"]["moved"]) == (
        {"step": "update-1", "state": "done", "files": ["uses"]},
        False,
    )
    assert "<<<<<<<" in fleet.prompts(WRITER, UPDATER)[0].results[0]
    assert (len(fleet.prompts(WRITER, UPDATER)), len(fleet.prompts(REVIEWER))) == (1, 2)
    assert [one["path"] for one in fleet.call("job.diff", job=job)["files"]] == ["uses"]
    found = fleet.home.ask("job", "accept", job, "--updated", shown["line"][:16], cwd=top)
    assert (found["merge_checked"], "draft" in found["untested"][0]) == (False, True)
    assert git(fleet.home, top, "show", "HEAD:uses") == "fee\ntax\n"
    assert git(fleet.home, top, "rev-parse", "HEAD^").strip() == tip
    assert git(fleet.home, top, "show", "HEAD^2:uses", "HEAD^2:names") == "tax\ntax\n", "the step as it was tested"
    assert "-<<<<<<<" in fleet.call("job.diff", job=job, step="update-1")["diff"]
    assert (git(fleet.home, top, "status", "-s"), git(fleet.home, top, "log", "--", "draft")) == ("?? draft\n", "")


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


def test_an_interrupted_accept_goes_on_with_its_check(fleet):
    top = fleet.repository("green", FILES)
    job = ready_job(fleet, top, verify=f"test ! -e other || {{ {fleet.first_time('merge')} && sleep 2; }}")
    commit(fleet, top, other="1\n")
    with pytest.raises(MeshError, match="still being checked"):
        fleet.call("job.accept", job=job, wait_s=1)
    found = fleet.call("job.accept", job=job)
    assert (found["merge_checked"], found["untested"], fleet.models.counts["merge"]) == (True, [], 1)


@pytest.mark.parametrize("owner", ["accept", "profile"])
def test_stop_cancels_a_check_that_has_no_running_job(fleet, owner):
    top, check = fleet.repository(owner, FILES), "test ! -e other || sleep 300"
    job = ready_job(fleet, top, verify=check) if owner == "accept" else ""
    commit(fleet, top, other="1\n")
    words = ("accept", job) if job else ("profile", "edit", "check", check, "--yes")
    stopped = []

    def stop_checks() -> bool:
        for task in {one["task"] for one in fleet.call("tasks") if one["state"] == "running"}:
            stopped.append(fleet.home.ask("stop", task)[0]["kind"])
        return command.poll() is not None

    command = fleet.home.begin("job", *words, cwd=top)
    until("the command has ended", stop_checks, 120)
    command.communicate()
    assert (set(stopped), command.returncode != 0) == ({"task"}, True)


def test_accept_says_what_it_left_out_and_an_applied_job_waits_no_longer(fleet):
    top = fleet.repository("unchecked", FILES)
    job = ready_job(fleet, top)
    commit(fleet, top, names="vat\n")
    assert job in [one["id"] for one in fleet.call("ready")]
    fleet.call("job.apply", job=job, yes=True)
    assert job not in [one["id"] for one in fleet.call("ready")]
    (top / "a.txt").write_text("edited\n")
    (top / ".git/hooks").mkdir(exist_ok=True)
    (top / ".git/hooks/pre-commit").touch(0o755)
    git(fleet.home, top, "config", "commit.gpgsign", "true")
    told = fleet.home.run("job", "accept", job, "--no-check", cwd=top).err
    for words in ("checked files in names", "uncommitted changes to a.txt", "did not run: pre-commit", "not signed"):
        assert words in told


def test_without_a_machine_for_the_check_the_job_is_merged_and_called_untested(fleet):
    top, mini = fleet.repository("alone", FILES), fleet.nodes[1]
    job = fleet.run(f"[[task]]\nname = 'a'\non = 'mini'\nrun = 'echo tax > uses'\nverify = '{CHECK}'\n", cwd=top)["job"]
    commit(fleet, top, names="vat\n")
    mini.end()
    try:
        found = fleet.call("job.accept", job=job)
    finally:
        mini.up()
    assert (found["state"], found["merge_checked"], "no machine" in found["untested"][0]) == ("accepted", False, True)
