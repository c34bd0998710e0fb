"""The targets of jobs between machines: their messages, documents, and a job that is given away."""

from __future__ import annotations

import msgspec

from node.base.messages.jobs import JOB_MESSAGES, JobCall, JobEnd, JobPart
from node.base.peers.remote_calls import parse_document_untrusted
from node.jobs.branch.base import Base
from node.jobs.delivery.find_forge import ForgeSettings, parse_remote_untrusted
from node.jobs.delivery.replies import Remark, parse_reply_untrusted
from node.jobs.delivery.texts import visible_untrusted
from node.jobs.plan.failure_list import read_failures_untrusted
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.service.job_transfer import JobTransfer, parse_job_transfer_untrusted
from node.jobs.service.start import Brief
from tests.fuzz.target import Target

_GIFT = JobTransfer(
    "a" * 26, Brief("tasks", Plan((StepPlan("one", run="true"),))), Base("", "", "0" * 40, project="shop")
)


def _gift(data: bytes) -> None:
    gift = parse_job_transfer_untrusted(parse_document_untrusted(data).args or {})
    assert gift.job.isalnum()
    assert gift.base.commit.isalnum()


JOB_TARGETS: dict[str, Target] = {
    "node.jobs.delivery.replies.parse_reply_untrusted": Target(
        lambda data: parse_reply_untrusted(data, list[Remark]),
        (b'[{"id":1,"user":{"login":"ann","id":2},"body":"no","path":"a.py","line":3}]',),
    ),
    "node.jobs.delivery.find_forge.parse_remote_untrusted": Target(
        lambda data: parse_remote_untrusted(data.decode(errors="replace"), ForgeSettings(url="https://a.example/git")),
        (b"git@a.example:me/shop.git", b"https://a.example/git/me/shop"),
    ),
    "node.jobs.delivery.texts.visible_untrusted": Target(
        lambda data: visible_untrusted(data.decode(errors="replace")),
        (b'Fix [it](x "y") <!-- z --><details>a</details>',),
    ),
    "node.jobs.plan.failure_list.read_failures_untrusted": Target(
        lambda data: read_failures_untrusted(data.decode(errors="replace")),
        (b"FAILED a.py::test[b] - no\n1 failed in 0.1s\nhivemesh: the only command that failed is 1: pytest\n",),
    ),
    "node.base.peers.remote_calls.parse_document_untrusted": Target(
        parse_document_untrusted, (b'{"result":{"jobs":[]}}', b'{"error":{"message":"no","exit":5}}')
    ),
    "node.jobs.service.job_transfer.parse_job_transfer_untrusted": Target(
        _gift, (msgspec.json.encode({"args": _GIFT}),)
    ),
    "mesh.base.codec.Registry.decode_untrusted jobs": Target(
        lambda data: JOB_MESSAGES.decode_untrusted(data, bytes_max=1 << 16),
        tuple(map(JOB_MESSAGES.encode, (JobCall("job.show"), JobPart(b"{}"), JobEnd()))),
    ),
}
