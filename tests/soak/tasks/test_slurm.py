"""Tasks, agents and jobs on a real Slurm cluster, through a gateway.

Needs root, Debian's ``slurmctld``, ``slurmd``, ``slurmdbd``, ``munge``, ``mariadb-server``, and an address besides
127.0.0.1, which can be 127.0.0.2.
"""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
import signal
import subprocess
import tempfile
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from node.tasks.cluster import slurm as engine
from node.tasks.cluster.spool import PIECES_MAX
from node.tasks.state.clusters import Cluster
from tests.process.jobs import PLANNER, WRITER, Fleet, done, letter, open_job_fleet
from tests.process.nodes import Node, git, until
from tests.process.slurm import Slurm, needs_slurm, open_slurm
from tests.support.fakes.agents import PLACES, needs

pytestmark = needs_slurm
LONG_S = 180
WAITS = (
    "echo run >> {mark}; echo began; echo partial > made; until [ -e {mark}.go ]; do sleep 0.1; done; echo ended; "
    "exit 3"
)


@dataclass
class Site:
    fleet: Fleet
    slurm: Slurm
    laptop: Node
    gateway: Node
    shared: Path
    listen: str

    def begin(self, script: str, *options: str) -> str:
        return self.laptop.ask("run", "hpc", "--detach", *options, "--", "sh", "-c", script, cwd=self.shop)["task"]

    @property
    def shop(self) -> Path:
        return self.laptop.user / "shop"

    def wait(self, task: str, **wanted: object) -> dict:
        return until(
            f"{wanted}",
            lambda: (found := self.laptop.ask("task", "show", task)) and wanted.items() <= found.items() and found,
            LONG_S,
        )

    def queued(self, task: str) -> str:
        return until(
            "it is in the queue",
            lambda: (
                (words := (self.laptop.ask("task", "show", task)["detail"] or "").split())[2:4] == ["is", "in"]
                and words[1]
            ),
            LONG_S,
        )

    def running(self, mark: Path) -> tuple[str, str]:
        task = self.begin(WAITS.format(mark=mark))
        self.wait(task, state="running")
        return task, self.laptop.run("logs", task).out

    def restart_gateway(self, crash: tuple[str, str, int] | None = None) -> None:
        self.gateway.up(listen=self.listen, crash=crash)
        until(
            "the cluster is known again",
            lambda: self.laptop.sees(self.gateway) and self.laptop.ask("machine", "cluster", "list"),
            LONG_S,
        )


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    top = Path(tempfile.mkdtemp(prefix="slurm-"))  # Short, for the sockets.
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SLURM_CONF", str(top / "slurm.conf"))
        patch.setenv("CANARY_OF_NODE", "canary-node")
        with open_job_fleet(
            tmp_path_factory.mktemp("cluster"), 2, sandbox=False, settings='tasks.env = ["TOKEN"]'
        ) as fleet:
            laptop, gateway = fleet.nodes
            with open_slurm(top, gateway.home) as slurm:
                site = Site(fleet, slurm, laptop, gateway, top / "shared", gateway.ask("status")["listen"][0])
                gateway.run(
                    "machine",
                    "cluster",
                    "add",
                    "slurm",
                    "hpc",
                    "--partition",
                    "main",
                    "--option",
                    "--comment=ours",
                    "--folder",
                    str(site.shared),
                    timeout_s=LONG_S,
                )
                until("the laptop knows it", lambda: laptop.ask("machine", "cluster", "list"))
                yield site
    shutil.rmtree(top)


@pytest.fixture
def site(whole):
    until("the queue is empty", lambda: not whole.slurm.live(), LONG_S)
    whole.fleet.forget()
    return whole


def job_of(site: Site, mark: Path) -> tuple[str, str]:
    task, _ = site.running(mark)
    until("it has written", lambda: "began" in site.laptop.run("logs", task).out)
    (job,) = site.slurm.live()
    return task, job


@pytest.mark.parametrize("at", ["laptop", "gateway"])
def test_a_command_has_the_same_tree_output_exit_code_and_result(site, at):
    node = getattr(site, at)
    shop = site.shop if at == "laptop" else Path(shutil.copytree(site.shop, node.user / "shop"))
    script = 'git status --short; git log -1 --format=%H; echo "$SLURM_JOB_PARTITION" >&2; echo new > new.txt; exit 7'
    ran = node.run("run", "hpc", "--", "sh", "-c", script, code=7, cwd=shop, timeout_s=LONG_S)
    assert ran.out == git(node, shop, "rev-parse", "HEAD").strip() + "\n"
    assert "main" in ran.err.splitlines()
    task = node.ask("task", "list")[0]
    assert (task["name"], task["exit_code"]) == ("hpc", 7)
    assert "+new" in node.run("diff", task["task"], cwd=shop).out
    node.run("apply", task["task"], cwd=shop)
    assert (shop / "new.txt").read_text() == "new\n"
    node.run("apply", task["task"], "--undo", cwd=shop)
    node.run("task", "retry", task["task"], cwd=shop)
    again = node.lines("wait", task["task"], code=7, cwd=shop)[-1]
    assert (again["attempt"], again["name"]) == (2, "hpc")
    until("no tree is left", lambda: not list(site.shared.glob(f"*/{task['task'][:8]}*/tree")))


def test_a_task_survives_its_gateway_killed_in_the_queue_and_while_it_runs(site, tmp_path):
    mark = tmp_path / "mark"
    with site.slurm.paused():
        task = site.begin(WAITS.format(mark=mark))
        job = site.queued(task)
        site.gateway.kill()
        site.restart_gateway()
    site.wait(task, state="running")
    assert site.slurm.live() == [job]
    site.gateway.kill()
    Path(f"{mark}.go").touch()
    until("the job has ended", lambda: not site.slurm.live(), LONG_S)
    site.restart_gateway()
    assert site.wait(task, state="failed")["exit_code"] == 3
    assert (site.laptop.run("logs", task).out, mark.read_text()) == ("began\nended\n", "run\n")
    assert "+partial" in site.laptop.run("diff", task, cwd=site.shop).out


def test_tasks_survive_slurmctld_restarted(site, tmp_path):
    mark = tmp_path / "mark"
    task, _ = job_of(site, mark)
    site.slurm.stop("slurmctld")
    try:
        later = site.begin(f"echo run >> {tmp_path}/later")
        assert (
            "scontrol ping"
            in site.gateway.ask("machine", "cluster", "add", "slurm", "two", "--folder", str(site.shared), code=4)[
                "error"
            ]["hint"]
        )
        until(
            "the user is told",
            lambda: "does not take" in (site.laptop.ask("task", "show", later)["detail"] or ""),
            LONG_S,
        )
    finally:
        site.slurm.start_controller()
    site.wait(later, state="done")
    Path(f"{mark}.go").touch()
    assert site.wait(task, state="failed")["exit_code"] == 3
    assert (mark.read_text(), (tmp_path / "later").read_text()) == ("run\n", "run\n")


def test_a_requeued_job_does_not_start_its_task_again_and_its_work_comes_back(site, tmp_path):
    task, job = job_of(site, tmp_path / "mark")
    site.slurm.say("scontrol", "requeue", job)
    assert f"hpc requeued job {job} while the task ran" in site.wait(task, state="lost")["detail"]
    assert "+partial" in site.laptop.run("diff", task, cwd=site.shop).out
    until("the requeued job is cancelled", lambda: not site.slurm.live(), LONG_S)
    assert (tmp_path / "mark").read_text() == "run\n"


def test_a_job_requeued_while_the_gateway_is_away_runs_nothing_the_second_time(site, tmp_path):
    task, job = job_of(site, tmp_path / "mark")
    site.gateway.kill()
    try:
        site.slurm.say("scontrol", "requeue", job)
        until(
            "it ran again",
            lambda: (
                site.slurm.say("scontrol", "update", f"JobId={job}", "StartTime=now") is None or not site.slurm.live()
            ),
            300,
        )
        assert "Restarts=1" in site.slurm.say("scontrol", "show", "job", job)
    finally:
        site.restart_gateway()
    assert "started once" in site.wait(task, state="lost")["detail"]
    assert (tmp_path / "mark").read_text() == "run\n"


def test_a_job_killed_without_warning_is_lost(site, tmp_path):
    task, job = job_of(site, tmp_path / "mark")
    site.slurm.say("scancel", "--signal=KILL", "--full", job)
    assert f"hpc ended job {job}" in site.wait(task, state="lost")["detail"]
    (tmp_path / "mark.go").touch()


def test_cancel_ends_a_running_task_and_takes_a_waiting_one_out_of_the_queue(site, tmp_path):
    task, _ = job_of(site, tmp_path / "mark")
    with site.slurm.paused():
        waiting = site.begin(f"touch {tmp_path}/never")
        site.queued(waiting)  # So that the next is no element of its array, of which Slurm may keep no state.
        withdrawn = site.begin(f"touch {tmp_path}/never")
        site.slurm.say("scancel", site.queued(withdrawn))
        assert site.gateway.fault("machine", "cluster", "remove", "hpc", code=5)["reason"] == "busy"
        for one in (task, waiting):
            site.laptop.run("task", "cancel", one)
            site.wait(one, state="cancelled")
        assert "(CANCELLED) before the task began" in site.wait(withdrawn, state="failed")["detail"]
        until("the queue is empty", lambda: not site.slurm.live(), LONG_S)
    assert not (tmp_path / "never").exists()
    assert "+partial" in site.laptop.run("diff", task, cwd=site.shop).out


def test_a_job_sees_no_home_and_slurm_lists_no_secret(site):
    home = site.gateway.home
    with site.slurm.paused():
        script = (
            f': canary-command; test "$TOKEN" = canary-token && test ! -e {home}/identity && test ! -e '
            f"{home}/run/control.sock"
        )
        task = site.laptop.ask(
            "run", "hpc", "--detach", "--env", "TOKEN", "--", "sh", "-c", script, cwd=site.shop, TOKEN="canary-token"
        )["task"]
        job = site.queued(task)
        listed = (
            site.slurm.say("scontrol", "-dd", "show", "job", job)
            + site.slurm.say("scontrol", "write", "batch_script", job, "-")
            + site.slurm.say("squeue", "-o", "%all")
        )
        stored = b"".join(path.read_bytes() for path in (site.slurm.top / "state").glob("hash.*/*/*"))
        assert "Comment=ours" in listed
        assert b"SLURM_CONF" in stored
        assert b"canary" not in listed.encode() + stored
        (ticket,) = site.shared.glob(f"*/{task[:8]}*/order.*")
        assert b"canary-token" in ticket.read_bytes()
        assert [path.stat().st_mode & 0o077 for path in (ticket, ticket.parent, ticket.parent.parent)] == [0, 0, 0]
    site.wait(task, state="done")
    assert not [path for path in ticket.parent.rglob("*") if path.is_file() and b"canary-token" in path.read_bytes()]


def test_a_home_that_jobs_can_see_is_refused(site):
    fault = site.laptop.fault("machine", "cluster", "add", "slurm", "open", "--folder", str(site.shared), code=5)
    assert fault["reason"] == "home_visible"
    assert [one["name"] for one in site.laptop.ask("machine", "cluster", "list")] == ["hpc"]


def test_the_sandbox_is_the_one_that_a_job_proved(site, tmp_path):
    (tmp_path / "outside").touch()
    site.gateway.run("config", "set", "tasks.sandbox", "require")
    try:
        assert site.gateway.ask("machine", "cluster", "list")[0]["sandbox"].startswith("bwrap")
        site.wait(site.begin(f'test ! -e {tmp_path}/outside && test -n "$SLURM_JOB_ID" && git log -1'), state="done")
        ran = site.laptop.run(
            "delegate", "hpc", "WRITE boxed.txt hello", "--allow", "Write", cwd=site.shop, timeout_s=LONG_S, code=None
        )
        assert "+hello" in site.laptop.run("diff", site.laptop.ask("task", "list")[0]["task"], cwd=site.shop).out, ran
    finally:
        site.gateway.run("config", "set", "tasks.sandbox", "off")


def test_a_job_on_a_cluster_takes_no_slots(site):
    steps = "".join(f'[[tasks]]\nname = "s{n}"\nrun = "echo $SLURM_JOB_PARTITION > s{n}.txt"\n' for n in range(4))
    (plan := site.laptop.user / "plan.toml").write_text(f'{steps}[[tasks]]\nname = "agent"\nprompt = "write it"\n')
    site.fleet.on(WRITER).play("WRITE agent.txt hello")
    with site.slurm.paused():
        job = site.laptop.ask("job", "start", "--file", str(plan), "--on", "hpc", "--yes", "--detach", cwd=site.shop)[
            "job"
        ]
        until("all five are in the queue, with two slots", lambda: len(site.slurm.live()) == 5, LONG_S)
        assert any("_" in one for one in site.slurm.live()), "some form an array"
    site.fleet.wait(job, "ready")
    changes = site.laptop.run("diff", job, cwd=site.shop).out
    assert (changes.count("+main"), changes.count("+hello")) == (4, 1)


def test_the_accounting_tells_how_each_job_of_an_array_ended(site):
    slurm = engine.Slurm(Cluster("hpc", "slurm", "/"), os.environ)
    ids = trio.run(slurm.submit, "hivemesh-0123456789abcdef", [["true"], ["false"], ["sleep", "300"]], 600)
    until(
        "the third runs",
        lambda: site.slurm.say("squeue", "-h", "-r", "-o", "%i %T").split() == [ids[2], "RUNNING"],
        LONG_S,
    )
    trio.run(slurm.cancel, ids[2])
    until(
        "all are accounted",
        lambda: (
            [trio.run(slurm.outcome, "hivemesh-0123456789abcdef", one) for one in ids]
            == ["COMPLETED", "FAILED", "CANCELLED"]
        ),
        LONG_S,
    )


def test_a_task_outlasts_a_shared_folder_that_is_mounted_late(site, tmp_path):
    task, _ = job_of(site, tmp_path / "mark")
    site.gateway.kill()
    (tmp_path / "mark.go").touch()
    until("the job has ended", lambda: not site.slurm.live(), LONG_S)
    away = site.shared.rename(site.shared.with_name("away"))
    try:
        site.restart_gateway()
        assert "missing or no longer private" in site.wait(site.begin("true"), state="refused")["detail"]
    finally:
        away.rename(site.shared)
    assert site.wait(task, state="failed")["exit_code"] == 3
    assert site.laptop.run("logs", task).out == "began\nended\n"


def test_the_gateway_sends_variables_to_its_own_cluster(site):
    site.gateway.run(
        "run",
        "hpc",
        "--env",
        "TOKEN",
        "--",
        "sh",
        "-c",
        'test "$TOKEN" = own-token',
        TOKEN="own-token",
        timeout_s=LONG_S,
    )


def test_an_interrupted_add_takes_its_test_job_out_of_the_queue(site):
    with site.slurm.paused():
        adding = site.gateway.begin("machine", "cluster", "add", "slurm", "two", "--folder", str(site.shared))
        until("it is in the queue", site.slurm.live, LONG_S)
        adding.send_signal(signal.SIGTERM)
        site.gateway.finish(adding, code=None)
        until("it has left", lambda: not site.slurm.live(), LONG_S)
    assert not list(site.shared.glob("*/probe-*"))


def test_mistakes_are_one_line_each(site):
    add = ("machine", "cluster", "add", "slurm")
    assert (
        "invalid partition"
        in site.gateway.fault(*add, "two", "--partition", "none", "--folder", str(site.shared), code=5)[
            "message"
        ].lower()
    )
    assert "cannot be set" in site.gateway.fault(*add, "two", "--option", "--wrap=id", code=2)["message"]
    assert "a machine is called" in site.gateway.fault(*add, site.laptop.name, code=2)["message"]
    assert (
        "node's home"
        in site.gateway.fault(*add, "two", "--folder", os.fspath(site.gateway.home / "x"), code=2)["message"]
    )
    assert (
        "requires an argument"
        in site.gateway.fault(*add, "two", "--option", "--comment", "--folder", str(site.shared), code=5)["message"]
    )
    assert "delegate and jobs: hpc" in site.laptop.fault("terminal", "new", "hpc", code=2)["hint"]
    assert "remove it on mini" in site.laptop.fault("machine", "cluster", "remove", "hpc", code=2)["hint"]
    site.gateway.run(*add, "two", "--partition", "other", "--folder", str(site.shared), timeout_s=LONG_S)
    assert (
        site.gateway.run("run", "two", "--timeout", "5m", "--", "printenv", "SLURM_JOB_PARTITION", timeout_s=LONG_S).out
        == "other\n"
    )
    task = site.gateway.ask("run", "two", "--detach", "--timeout", "2h", "--", "true")["task"]
    until("it says what to do", lambda: "shorter --timeout" in (site.gateway.ask("task", "show", task)["detail"] or ""))
    site.gateway.run("task", "cancel", task)
    site.gateway.run("wait", task, code=130)
    site.gateway.run("machine", "cluster", "remove", "two")
    until("the laptop has heard", lambda: len(site.laptop.ask("machine", "cluster", "list")) == 1)


@pytest.mark.parametrize(
    ("place", "moment", "state"),
    [
        ("follower:write_ticket", "before", "lost"),
        ("follower:write_ticket", "after", "done"),
        ("gateway:reissue", "after", "done"),
        ("gateway:record_id", "before", "done"),
        ("gateway:record_id", "after", "done"),
        ("follower:erase", "before", "done"),
    ],
)
def test_a_gateway_killed_at_each_step_makes_one_job_or_none(site, tmp_path, place, moment, state):
    site.gateway.end()
    site.restart_gateway(crash=(f"node.tasks.cluster.{place}", moment, 1))
    with nullcontext() if place.endswith("erase") else site.slurm.paused():
        task = site.begin(f"echo run >> {tmp_path}/mark")
        assert site.gateway.end(None) == -signal.SIGKILL
        before = site.slurm.live()
        site.restart_gateway()
        if state == "done" and not place.endswith("erase"):
            assert [site.queued(task)] == site.slurm.live() == (before or site.slurm.live())
    site.wait(task, state=state)
    assert [path.read_text() for path in tmp_path.glob("mark")] == ["run\n"] * (state == "done")


def test_a_job_that_is_held_or_requeued_before_its_task_began_runs_it_once(site, tmp_path):
    with site.slurm.paused():
        task = site.begin(f"echo run >> {tmp_path}/mark; echo $SLURM_RESTART_COUNT")
        job = site.queued(task)
        site.gateway.kill()
        away = site.shared.rename(site.shared.with_name("away"))  # As on a compute node that has not mounted it.
    try:
        until("its first run has failed", lambda: not site.slurm.live(), LONG_S)
    finally:
        away.rename(site.shared)
        site.slurm.say("scontrol", "requeuehold", job)
        site.restart_gateway()
    until(
        "it says that it is held",
        lambda: "held" in (site.laptop.ask("task", "show", task)["detail"] or "").lower(),
        LONG_S,
    )
    site.slurm.say("scontrol", "release", job)
    site.wait(task, state="done")
    assert ((tmp_path / "mark").read_text(), site.laptop.run("logs", task).out) == ("run\n", "1\n")


def test_a_suspended_job_is_told_and_goes_on(site, tmp_path):
    task, job = job_of(site, tmp_path / "mark")
    site.slurm.say("scontrol", "suspend", job)
    site.wait(task, state="running", detail=f"job {job} is suspended")
    site.slurm.say("scontrol", "resume", job)
    site.wait(task, state="running", detail=None)
    (tmp_path / "mark.go").touch()
    assert site.wait(task, state="failed")["exit_code"] == 3


@pytest.mark.parametrize("state", ["PREEMPTED", "TIMEOUT", "NODE_FAIL"])
def test_a_job_that_slurm_ends_loses_its_task_with_the_reason(site, tmp_path, state):
    task, job = job_of(site, tmp_path / "mark")
    node = site.slurm.say("squeue", "-h", "-j", job, "-o", "%N").strip()
    if state == "PREEMPTED":
        site.slurm.say(
            "sbatch",
            "--partition=other",
            "--time=1",
            "--exclusive",
            f"--nodelist={node}",
            "--output=/dev/null",
            "--wrap=true",
        )
    elif state == "TIMEOUT":
        site.slurm.say("scontrol", "update", f"JobId={job}", "TimeLimit=1")
    else:
        site.slurm.say("scontrol", "update", f"JobId={job}", "Requeue=0")
        site.slurm.say("scontrol", "update", f"NodeName={node}", "State=DOWN", "Reason=test")
    try:
        assert f"({state})" in site.wait(task, state="lost")["detail"]
    finally:
        site.slurm.say("scontrol", "update", f"NodeName={node}", "State=RESUME")
    site.slurm.wait_idle()
    assert (tmp_path / "mark").read_text() == "run\n"


def test_a_job_of_two_compute_nodes_runs_its_command_once_and_srun_reaches_both(site):
    site.gateway.run(
        "machine",
        "cluster",
        "add",
        "slurm",
        "wide",
        "--option",
        "--nodes=2",
        "--folder",
        str(site.shared),
        timeout_s=LONG_S,
    )
    script = f'test "$SLURM_CONF" = {site.slurm.conf} && echo once && srun printenv SLURMD_NODENAME | sort'
    assert site.gateway.run("run", "wide", "--", "sh", "-c", script, timeout_s=LONG_S).out == "once\none\ntwo\n"
    site.gateway.run("machine", "cluster", "remove", "wide")
    until("the laptop has heard", lambda: len(site.laptop.ask("machine", "cluster", "list")) == 1)


@pytest.mark.parametrize("at", ["laptop", "gateway"])
def test_input_reaches_the_command(site, at):
    for text in ("one\ntwo\n", ""):
        assert getattr(site, at).run("run", "hpc", "-i", "--", "cat", stdin=text, timeout_s=LONG_S).out == text
    assert not list(site.shared.glob("*/*/stdin"))


def test_large_input_waits_within_its_bound_and_outlasts_a_killed_gateway(site, tmp_path):
    (tmp_path / "input").write_bytes(data := os.urandom(20 << 20))
    with (tmp_path / "input").open("rb") as file, site.slurm.paused():
        words = site.laptop.words("run", "hpc", "-i", "--", "sha256sum")
        command = subprocess.Popen(
            words, env=site.laptop.environ, cwd=site.shop, stdin=file, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        site.fleet.network.begun.append(command)
        until("the folder is full", lambda: len(list(site.shared.glob("*/*/stdin/0*"))) == PIECES_MAX, LONG_S)
        site.gateway.kill()
        site.restart_gateway()
        assert len(list(site.shared.glob("*/*/stdin/0*"))) == PIECES_MAX
    assert command.communicate(timeout=LONG_S)[0].split()[0].decode() == hashlib.sha256(data).hexdigest()


def test_endless_input_ends_with_its_command_and_a_terminal_is_refused(site):
    endless = subprocess.run(
        ["sh", "-c", 'yes | "$@"', "sh", *site.laptop.words("run", "hpc", "-i", "--", "head", "-1")],
        env=site.laptop.environ,
        cwd=site.shop,
        capture_output=True,
        timeout=LONG_S,
        check=True,
    )
    assert endless.stdout == b"y\n"
    words = ["script", "-qec", shlex.join(site.laptop.words("run", "hpc", "-t", "--", "top")), os.devnull]
    refused = subprocess.run(
        words, env=site.laptop.environ, cwd=site.shop, input=b"", capture_output=True, timeout=LONG_S, check=False
    )
    assert (refused.returncode, b"has no terminal" in b" ".join(refused.stdout.split())) == (125, True), refused


def test_a_planned_job_runs_its_planner_writers_and_reviewers_in_the_cluster(site):
    steps = "".join(
        f'[[task]]\nid = "{name}"\nowns = ["{name}.txt"]\nbrief = "write {name}"\nhow = {{ test = "check" }}\n'
        for name in ("left", "right")
    )
    plan = f'goal = "two files"\ndecided = []\nout_of_scope = []\n{steps}'
    site.fleet.on(PLANNER).play(letter("plan.toml", plan))
    for name in ("left", "right"):
        site.fleet.on(WRITER, f"write {name}").play(f"DO echo $SLURM_JOB_PARTITION > {name}.txt\n{done()}")
    site.gateway.run("config", "set", "tasks.sandbox", "require")
    try:
        job = site.laptop.ask("job", "start", "two files", "--on", "hpc", "--yes", "--detach", cwd=site.shop)["job"]
        until(
            "it asks for the repository's check",
            lambda: [one for one in site.laptop.ask("inbox") if one["kind"] == "problem"],
            LONG_S,
        )
        for shop in site.gateway.home.glob("jobs/*/shop"):
            site.gateway.run("job", "profile", "edit", "check", "true", "--yes", cwd=shop)
        site.fleet.wait(job, "ready", time_s=2 * LONG_S)
    finally:
        site.gateway.run("config", "set", "tasks.sandbox", "off")
    assert site.laptop.run("diff", job, cwd=site.shop).out.count("+main") == 2
    assert {task["name"] for task in site.gateway.ask("task", "list") if task["job"] == job} == {"hpc"}


def test_a_new_line_reaches_an_agent_that_runs_in_the_cluster(site):
    task = site.laptop.ask("delegate", "hpc", "--detach", "HOLD ruled\nDO touch made", cwd=site.shop)["task"]
    until("it runs", lambda: "ruled" in site.fleet.holding, LONG_S)
    site.gateway.run("rule", "add", 'deny command="touch made"')
    site.fleet.release("ruled")
    site.wait(task, state="done")
    site.gateway.run("rule", "remove", "1")
    assert "it matches rule 1" in site.fleet.prompts("HOLD ruled")[0].results[0]


@needs("claude", "codex")
def test_the_real_agents_work_in_a_job_and_their_changes_come_back(site):
    gateway, path = site.gateway, site.gateway.environ["PATH"]
    gateway.run("config", "set", "tasks.sandbox", "require")
    gateway.end()
    gateway.environ["PATH"] = PLACES
    try:
        site.restart_gateway()
        task = site.laptop.ask("delegate", "hpc", "--detach", "DO sh -c 'touch made'", cwd=site.shop)["task"]
        site.wait(task, state="running")
        (item,) = until("it asks", lambda: [one for one in site.laptop.ask("inbox") if one["task"] == task], LONG_S)
        site.laptop.run("allow", item["id"])
        assert site.wait(task, state="done")["session"]
        assert "made" in site.laptop.run("diff", task, cwd=site.shop).out
        task = site.laptop.ask("delegate", "hpc", "--agent", "codex", "--detach", "DO touch first", cwd=site.shop)[
            "task"
        ]
        site.wait(task, state="done")
        task = site.laptop.ask("say", task, "--detach", "DO touch second", cwd=site.shop)["task"]
        assert site.wait(task, state="done")["name"] == "hpc"
        assert "second" in site.laptop.run("diff", task, cwd=site.shop).out
    finally:
        gateway.run("config", "set", "tasks.sandbox", "off")
        gateway.end()
        gateway.environ["PATH"] = path
        site.restart_gateway()


def start_step(site: Site, mark: Path, more: str = "", on: str = "hpc") -> str:
    script = f"echo run >> {mark}; until [ -e {mark}.go ]; do sleep 0.1; done"
    return site.fleet.start(f'[[task]]\nname = "long"\non = "{on}"\nrun = "{script}"\n{more}')


def nth_start(site: Site, mark: Path, count: int) -> str:
    until(f"start {count}", lambda: mark.exists() and mark.read_text() == "run\n" * count, LONG_S)
    return site.slurm.say("squeue", "-h", "-t", "RUNNING", "-o", "%i").strip()


def item_of(site: Site, job: str) -> tuple[str, str]:
    (item,) = site.fleet.wait(job)["inbox"]
    return item, " ".join(site.laptop.run("inbox", "show", item).out.split())


def test_a_time_limit_is_a_failure_under_the_steps_own_retries(site, tmp_path):
    marks = {1: tmp_path / "once", 2: tmp_path / "twice"}
    site.gateway.run(
        "machine",
        "cluster",
        "add",
        "slurm",
        "short",
        "--option=--time=1",
        "--folder",
        str(site.shared),
        timeout_s=LONG_S,
    )
    until("the laptop has heard", lambda: len(site.laptop.ask("machine", "cluster", "list")) == 2)
    jobs = {1: start_step(site, marks[1], on="short"), 2: start_step(site, marks[2], "max_retries = 1\n", on="short")}
    for count, job in jobs.items():
        _, text = item_of(site, job)
        assert ("ran out of time" in text, "(TIMEOUT)" in text, "not run again" in text) == (True, True, False)
        assert marks[count].read_text() == "run\n" * count
        assert [task["state"] for task in site.fleet.tasks(job)] == ["lost"] * count
        site.laptop.run("job", "cancel", job)
    site.gateway.run("machine", "cluster", "remove", "short")
    until("the laptop has heard", lambda: len(site.laptop.ask("machine", "cluster", "list")) == 1)


def test_a_requeued_step_is_repeated_and_after_scancel_the_inbox_asks(site, tmp_path):
    job = start_step(site, mark := tmp_path / "mark", "max_retries = 3\n")
    site.slurm.say("scontrol", "requeue", nth_start(site, mark, 1))
    site.slurm.say("scancel", nth_start(site, mark, 2))
    item, text = item_of(site, job)
    assert ("(CANCELLED)" in text, mark.read_text()) == (True, "run\n" * 2)
    with site.slurm.paused():
        site.laptop.run("inbox", "answer", item, "retry")
        site.slurm.say("scancel", *until("it is in the queue", site.slurm.live, LONG_S))
        item, text = item_of(site, job)
    assert ("(CANCELLED) before the task began" in text, mark.read_text()) == (True, "run\n" * 2)
    (tmp_path / "mark.go").touch()
    site.laptop.run("inbox", "answer", item, "retry")
    assert (site.fleet.wait(job, "ready")["steps"][0]["attempt"], mark.read_text()) == (1, "run\n" * 3)


def test_a_default_time_is_cut_to_the_partition_and_a_step_that_can_never_start_is_an_item(site, tmp_path):
    add = ("machine", "cluster", "add", "slurm", "hour", "--partition", "other", "--folder", str(site.shared))
    assert "PartitionTimeLimit" in site.gateway.fault(*add, "--option=--time=90", code=5)["message"]
    assert "the time limit is 1h, not 4h" in site.gateway.run(*add, timeout_s=LONG_S).err
    until("the laptop has heard", lambda: len(site.laptop.ask("machine", "cluster", "list")) == 2)
    assert "the time limit is 1h, not 4h" in site.gateway.run("run", "hour", "--", "true", timeout_s=LONG_S).err
    (tmp_path / "mark.go").touch()
    site.fleet.wait(start_step(site, tmp_path / "mark", on="hour"), "ready")
    job = start_step(site, tmp_path / "mark", "timeout_min = 120\n", on="hour")
    item, text = item_of(site, job)
    assert "PartitionTimeLimit" in text
    assert [row["job"] for row in site.laptop.ask("fleet", "report")["stopped"] if row["job"] == job] == [job]
    site.slurm.say("scontrol", "update", "PartitionName=other", "MaxTime=180")
    try:
        site.laptop.run("inbox", "answer", item, "retry")
        site.fleet.wait(job, "ready")
    finally:
        site.slurm.say("scontrol", "update", "PartitionName=other", "MaxTime=60")
    site.gateway.run("machine", "cluster", "remove", "hour")
    until("the laptop has heard", lambda: len(site.laptop.ask("machine", "cluster", "list")) == 1)
