"""The doors of a job's tasks: the files for a worker, its report, and the verdict of a model."""

from __future__ import annotations

from mesh.base.codec import encode
from node.jobs.work.model import parse_judgement_untrusted
from node.messages.steps import HomeFile, Parcel, StepReport
from node.tasks.step.parcel import read_parcel_untrusted, read_report_untrusted
from tests.fakes.chat_server import completion
from tests.fuzz.doors import Door


def _parcel(data: bytes) -> None:
    assert all(part and part[0] != "." for one in read_parcel_untrusted(data).files for part in one.name.split("/"))


def _judgement(data: bytes) -> None:
    passed, reasons = parse_judgement_untrusted(data)
    assert passed or "".join(reasons).encode()


STEP_DOORS: dict[str, Door] = {
    "node.tasks.step.parcel.read_parcel_untrusted": Door(_parcel, (encode(Parcel((HomeFile("quotes/a.diff", b"+x\n"), HomeFile("status.json", b"{}")))),)),
    "node.tasks.step.parcel.read_report_untrusted": Door(read_report_untrusted, (encode(StepReport((HomeFile("verdict.json", b"{}"),), "opus", 12, "WebFetch: x", 5, 9)),)),
    "node.jobs.work.model.parse_judgement_untrusted": Door(
        _judgement, (completion('{"verdict": "fail", "reasons": ["no test"]}'), completion("PASS")), ("node.learning.model.chat.completion_text_untrusted",)
    ),
}
