"""A private Slurm cluster on loopback, whose two compute nodes do not see a folder."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.process.nodes import free_port, until

PATH = f"{os.environ['PATH']}:/usr/sbin"
needs_slurm = pytest.mark.skipif(
    os.getuid() != 0
    or not all(
        shutil.which(name, path=PATH)
        for name in ("slurmctld", "slurmd", "sbatch", "munged", "unshare", "slurmdbd", "mariadbd")
    ),
    reason="a private cluster needs root, and the packages slurmctld, slurmd, slurmdbd, munge and mariadb-server",
)
CONF = """\
ClusterName=test
SlurmctldHost={host}(127.0.0.1)
SlurmctldPort={ports[0]}
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
AuthInfo=socket={top}/munge.sock,cred_expire=20
SlurmUser=root
StateSaveLocation={top}/state
SlurmdSpoolDir={top}/spool-%n
SlurmctldPidFile={top}/slurmctld.pid
SlurmdPidFile={top}/slurmd-%n.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
MpiDefault=none
MailProg=/bin/true
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_interval=1
ReturnToService=2
MessageTimeout=5
AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost=127.0.0.1
AccountingStoragePort={ports[2]}
AccountingStoragePass={top}/munge.sock
PreemptType=preempt/partition_prio
PreemptMode=CANCEL
NodeName=one NodeHostname={host} NodeAddr=127.0.0.1 Port={ports[1]} CPUs=3
NodeName=two NodeHostname={host} NodeAddr=127.0.0.1 Port={ports[4]} CPUs=3
PartitionName=main Nodes=one,two Default=YES State=UP
PartitionName=other Nodes=one,two MaxTime=60 PriorityTier=2 State=UP
"""
DBD_CONF = """\
AuthInfo=socket={top}/munge.sock
CommunicationParameters=NoInAddrAny
DbdHost={host}
DbdAddr=127.0.0.1
DbdPort={ports[2]}
SlurmUser=root
PidFile={top}/slurmdbd.pid
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
StoragePort={ports[3]}
StorageUser=root
"""


class Slurm:
    """The daemons of a cluster."""

    def __init__(self, top: Path) -> None:
        self.top = top
        self.conf = top / "slurm.conf"
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}
        self._env = {"PATH": PATH, "SLURM_CONF": str(self.conf)}

    def start(self, name: str, *words: str) -> None:
        """Start a daemon."""
        with (self.top / f"{name}.log").open("ab") as log:
            self.daemons[name] = subprocess.Popen(
                words, env=self._env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def stop(self, name: str) -> None:
        """End a daemon."""
        daemon = self.daemons.pop(name)
        daemon.terminate()
        try:
            daemon.wait(30)
        except subprocess.TimeoutExpired:
            daemon.kill()
            daemon.wait()

    def start_controller(self) -> None:
        """Start ``slurmctld``."""
        self.start("slurmctld", "slurmctld", "-D")

    def start_accounting(self, port: int) -> None:
        """Start a database and ``slurmdbd``."""
        data = ("--no-defaults", f"--datadir={self.top}/db", "--user=root", "--innodb-log-file-size=8M")
        self.say("mariadb-install-db", *data, "--auth-root-authentication-method=normal", "--skip-test-db")
        self.start(
            "mariadbd",
            "mariadbd",
            *data,
            "--bind-address=127.0.0.1",
            f"--port={port}",
            f"--socket={self.top}/db.sock",
            f"--pid-file={self.top}/db.pid",
        )
        until("the database listens", (self.top / "db.sock").exists, 90)
        self.start("slurmdbd", "slurmdbd", "-D")
        until("slurmdbd answers", lambda: "Cluster" in self.say("sacctmgr", "list", "cluster"), 90)

    def say(self, *words: str) -> str:
        """Run one of Slurm's commands, and return its output."""
        return subprocess.run(words, env=self._env, capture_output=True, text=True, timeout=120, check=False).stdout

    def live(self) -> list[str]:
        """List the ids of the jobs that wait or run."""
        return self.say("squeue", "-h", "-r", "-o", "%i").split()

    def wait_idle(self) -> None:
        """Wait until both compute nodes take jobs."""
        until("the compute nodes are idle", lambda: set(self.say("sinfo", "-h", "-o", "%t").split()) == {"idle"}, 90)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Keep new jobs in the queue during a block."""
        self.say("scontrol", "update", "PartitionName=main", "State=DOWN")
        try:
            yield
        finally:
            self.say("scontrol", "update", "PartitionName=main", "State=UP")


@contextmanager
def open_slurm(top: Path, hidden: Path) -> Iterator[Slurm]:
    """Run a cluster during a block; its jobs find ``hidden`` empty, as they would a disk of another machine."""
    slurm = Slurm(top)
    host, ports = socket.gethostname().split(".")[0], [free_port() for _ in range(5)]
    for name, text in (("slurm.conf", CONF), ("slurmdbd.conf", DBD_CONF)):
        (top / name).write_text(text.format(top=top, host=host, ports=ports))
        (top / name).chmod(0o600)
    (top / "munge.key").write_bytes(os.urandom(128))
    (top / "munge.key").chmod(0o600)
    files = {"socket": "sock", "key-file": "key", "pid-file": "pid", "seed-file": "seed"}
    try:
        slurm.start(
            "munged",
            "munged",
            "--foreground",
            "--force",
            *(f"--{option}={top}/munge.{end}" for option, end in files.items()),
        )
        until("munged listens", (top / "munge.sock").exists)
        slurm.start_accounting(ports[3])
        slurm.start_controller()
        for name in ("one", "two"):
            slurm.start(
                name,
                "unshare",
                "--mount",
                "sh",
                "-c",
                'mount -t tmpfs none "$0" && exec slurmd -D -N "$1"',
                str(hidden),
                name,
            )
        slurm.wait_idle()
        yield slurm
        slurm.say("scancel", "--me")
        until("no job is left", lambda: not slurm.live(), 90)
    finally:
        for name in reversed(list(slurm.daemons)):
            slurm.stop(name)
