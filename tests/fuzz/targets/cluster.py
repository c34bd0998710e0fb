"""The targets of a cluster: the output of Slurm's commands, and the result of the test job."""

from __future__ import annotations

import json

from node.tasks.cluster.slurm import (
    read_ids_untrusted,
    read_jobs_untrusted,
    read_outcome_untrusted,
    read_time_limit_untrusted,
)
from node.tasks.cluster_handlers import read_probed_untrusted
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.state.clusters import sandbox_fields
from tests.fuzz.target import Target


def _jobs(data: bytes) -> None:
    assert all(
        job.id.replace("_", "").isdecimal() and job.reason.isprintable() for job in read_jobs_untrusted(data).values()
    )


_PROBED = json.dumps(
    {
        "sandbox": sandbox_fields(Sandbox("/usr/bin/bwrap", b"\1\2", ("--disable-userns",), (("/bin", "usr/bin"),))),
        "machine": "x86_64",
    }
)
CLUSTER_TARGETS: dict[str, Target] = {
    "node.tasks.cluster.slurm.read_jobs_untrusted": Target(
        _jobs, (b"7_1|PENDING|hivemesh-0123456789abcdef|Resources\n",)
    ),
    "node.tasks.cluster.slurm.read_ids_untrusted": Target(lambda data: read_ids_untrusted(data, 2), (b"4711;main\n",)),
    "node.tasks.cluster.slurm.read_outcome_untrusted": Target(
        lambda data: read_outcome_untrusted(data, "ours"), (b"ours|CANCELLED by 0\n",)
    ),
    "node.tasks.cluster.slurm.read_time_limit_untrusted": Target(
        lambda data: read_time_limit_untrusted(data, ""), (b"main*|1-00:00:00\nlong|infinite\n",)
    ),
    "node.tasks.cluster_handlers.read_probed_untrusted": Target(read_probed_untrusted, (_PROBED.encode(),)),
}
