"""A router's answers in PCP and NAT-PMP."""

from __future__ import annotations

from contextlib import suppress

from mesh.base.errors import Unreachable
from node.machines.port_mapping.pcp import match_answer_untrusted
from tests.fuzz.target import Target


def match(data: bytes) -> None:
    for request, size in ((b"\2\1" + bytes(58), 60), (b"\0\0", 12), (b"\0\2" + bytes(10), 16)):
        with suppress(Unreachable):
            assert match_answer_untrusted(request, data) is None or len(data) >= size


TARGETS = {
    "node.machines.port_mapping.pcp.match_answer_untrusted": Target(
        match, (b"\2\x81" + bytes(52) + b"\xff\xff" + bytes(4), b"\0\x80" + bytes(10), b"\0\x82" + bytes(14))
    )
}
