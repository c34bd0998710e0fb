"""The targets of checkpoints and reports."""

from __future__ import annotations

from mesh.base.codec import encode
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX
from node.base.messages.report import REPORT_MESSAGES, Attendance, ReportEnd, ReportItem, ReportRequest, Span
from node.limits.checkpoints.checkpoint import (
    CLOSING,
    TEXT_CHARS_MAX,
    Checkpoint,
    checkpoint_text,
    checkpoint_untrusted,
)
from tests.fuzz.target import Target


def read_checkpoint(data: bytes) -> None:
    text = checkpoint_text(checkpoint_untrusted(data))
    assert text.count(CLOSING) == 1
    assert len(text) <= TEXT_CHARS_MAX


CHECKPOINTS: dict[str, Target] = {
    "node.limits.checkpoints.checkpoint.checkpoint_untrusted": Target(
        read_checkpoint, (encode(Checkpoint(1, "goal", ("more",), ("a.py",), (CLOSING,))),)
    ),
    "mesh.base.codec.Registry.decode_untrusted report": Target(
        lambda data: REPORT_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX),
        tuple(
            map(
                REPORT_MESSAGES.encode,
                (ReportRequest(1), Attendance((Span(1, 2),), 2, 1), ReportItem(1, "make", "it failed"), ReportEnd(3)),
            )
        ),
    ),
}
