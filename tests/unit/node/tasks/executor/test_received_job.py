"""An executor receives a job with all its fields."""

from __future__ import annotations

import marshal
from dataclasses import fields, is_dataclass
from pathlib import Path

from node.tasks.executor.job import EgressRoute, JobSpec, JobStep, SandboxLaunch, packed
from node.tasks.executor.received_job import Received


def same(sent: object, got: object) -> bool:
    if is_dataclass(sent):
        return all(same(getattr(sent, one.name), getattr(got, one.name)) for one in fields(sent))
    return (str(sent) if isinstance(sent, Path) else sent) == got


def test_every_field_arrives() -> None:
    launch = SandboxLaunch(
        "/usr/bin/bwrap", (b"--x",), b"filter", ("/usr",), {"A": "b"}, EgressRoute(("a.lan",), (1,)), (("/in", "/out"),)
    )
    job = JobSpec(
        (b"x", b""),
        {"A": "\udcff"},
        Path("/w"),
        1.5,
        2,
        3,
        4,
        launch,
        {"nproc": 5},
        before=JobStep((b"y",), {}, Path("/")),
        masked=(b"z",),
    )
    assert same(job, Received(marshal.loads(marshal.dumps(packed(job)))))
