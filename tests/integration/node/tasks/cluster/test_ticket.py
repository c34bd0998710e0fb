"""A task in a cluster starts at most once and only where it may, whatever its engine does."""

import os
import subprocess
from dataclasses import fields
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import OurFault, Refused, Usage
from node.base.config.run_settings import RunSettings
from node.base.home.paths import find_home
from node.base.messages.tasks import KIND_INPUT, KIND_TTY, TaskSpec, TtySpec
from node.base.system.files import opened_folder
from node.machines.upkeep.purge import purge_home
from node.tasks.cluster.ticket import UNSUBMITTED, Ticket, find_ticket, job_command, reissue, revoke, write_ticket
from node.tasks.cluster_handlers import make_private
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.policy import Allow, Ask, Deny, decide
from node.tasks.state.clusters import Cluster, ClusterTable
from node.tasks.state.context import TaskContext
from tests.unit.node.tasks.test_policy import member

FIRST, SECOND = ("hivemesh-1111111111111111", 0), ("hivemesh-2222222222222222", 3)


@pytest.fixture
def at(tmp_path):
    with opened_folder(tmp_path) as folder:
        write_ticket(folder, {"hidden": [f"{tmp_path}/identity"], "probe": ["/bin/echo", "canary"]})
        assert reissue(folder, UNSUBMITTED, FIRST)
        yield folder


def job(folder, key):
    return subprocess.run(job_command(folder, key), capture_output=True, text=True, check=True).stdout


def test_a_requeued_job_runs_nothing_and_the_ticket_is_emptied(tmp_path, at):
    assert "canary" not in " ".join(job_command(tmp_path, FIRST))
    assert [job(tmp_path, FIRST), job(tmp_path, FIRST)] == ["canary\n", ""]
    assert find_ticket(os.listdir(tmp_path)) == Ticket(FIRST, is_taken=True)
    assert (revoke(at, FIRST), reissue(at, FIRST, SECOND)) == (False, False)
    assert not any(path.read_bytes() for path in tmp_path.iterdir())


def test_of_two_submissions_only_the_later_runs(tmp_path, at):
    assert reissue(at, FIRST, SECOND)
    assert [job(tmp_path, FIRST), job(tmp_path, SECOND)] == ["", "canary\n"]


def test_a_revoked_ticket_runs_nothing(tmp_path, at):
    assert revoke(at, FIRST)
    assert job(tmp_path, FIRST) == ""


def test_each_job_looks_for_the_home(tmp_path, at):
    (tmp_path / "identity").mkdir()
    assert job(tmp_path, FIRST) == ""
    assert (tmp_path / "exposed").exists()


def test_the_folder_is_private_and_outside_the_home(tmp_path):
    home = tmp_path / "home"
    folder = make_private(f"{tmp_path}/shared", "own", home)
    table, cluster = (
        ClusterTable(home),
        Cluster(
            "hpc", "slurm", str(folder), options=("--hold",), sandbox=Sandbox("bwrap", b"\0\1", ("-x",), (("a", "b"),))
        ),
    )
    trio.run(table.store, "hpc", cluster)
    trio.run(table.place, "task", cluster)
    assert (ClusterTable(home).named, ClusterTable(home).placed) == ({"hpc": cluster}, {"task": Path(folder, "task")})
    folder.chmod(0o770)
    with pytest.raises(OurFault, match="no longer private"):
        trio.run(table.place, "other", cluster)
    for top, name in ((folder.parent, "own"), (folder, "below"), (home, "inside")):
        with pytest.raises(Usage):
            make_private(str(top), name, home)


def test_a_cluster_is_for_own_machines_and_without_a_sandbox_agents_ask():
    me, spec, settings = (
        member("login"),
        TaskSpec(1, (b"true",), "", None, None, 60, cluster="hpc"),
        RunSettings(runs="mine"),
    )
    assert not Cluster("hpc", "slurm", "/shared").sandbox.works
    assert isinstance(decide(settings, me, member("laptop"), spec, sandbox=False), Allow)
    assert isinstance(decide(settings, me, member("laptop"), spec, sandbox=False, by_agent=True), Ask)
    assert isinstance(decide(RunSettings(), me, member("laptop"), spec, sandbox=True), Ask)
    assert isinstance(
        decide(RunSettings(runs="mine", sandbox="require"), me, member("laptop"), spec, sandbox=False), Deny
    )
    assert isinstance(decide(settings, me, member("bens", mine=False), spec, sandbox=True), Deny)
    assert isinstance(
        decide(settings, me, me, TaskSpec(KIND_INPUT, (b"cat",), "", None, None, 60, cluster="hpc"), sandbox=True),
        Allow,
    )
    assert isinstance(
        decide(
            settings,
            me,
            me,
            TaskSpec(KIND_TTY, (b"top",), "", None, None, 60, tty=TtySpec(80, 24, "xterm"), cluster="hpc"),
            sandbox=True,
        ),
        Deny,
    )


@pytest.mark.parametrize(
    "change",
    [
        "opened",
        pytest.param(
            "taken over", marks=pytest.mark.skipif(os.getuid() != 0, reason="only root can give a folder away")
        ),
    ],
)
def test_a_job_runs_nothing_from_a_folder_that_another_user_can_have_written(tmp_path, at, change):
    if change == "opened":
        tmp_path.chmod(0o777)
    else:
        os.chown(tmp_path, 65534, -1)
    assert subprocess.run(job_command(tmp_path, FIRST), capture_output=True, check=False).stdout == b""
    assert find_ticket(os.listdir(tmp_path)) == Ticket(FIRST, is_taken=False)


def test_a_purge_waits_for_a_clusters_tasks_and_then_deletes_their_folders(tmp_path):
    home, name = tmp_path / "home", "a" * 16
    folder = make_private(f"{tmp_path}/shared", "own", home)
    home.mkdir()
    (home / "mesh.db").touch()
    trio.run(ClusterTable(home / "clusters").place, name, Cluster("hpc", "slurm", str(folder)))
    (folder / name / "tree").mkdir(parents=True)
    with pytest.raises(Refused):
        purge_home(find_home(str(home), {}))
    (folder / name / "exit").touch()
    purge_home(find_home(str(home), {}))
    assert (list(folder.iterdir()), home.exists()) == ([], False)


def test_a_check_in_a_cluster_gets_no_token_of_the_gateway():
    used = {
        "read_settings": lambda: RunSettings(check_env=("NPM_TOKEN",)),
        "probe": SimpleNamespace(look=None),
        "clusters": ClusterTable(),
    }
    context = TaskContext(**{one.name: used.get(one.name) for one in fields(TaskContext)})
    assert [context.in_cluster(name).settings.check_env for name in ("", "hpc")] == [("NPM_TOKEN",), ()]
