"""The targets of soft claims: the writes that a hook reports, and the claims of another machine."""

from __future__ import annotations

import json

from node.base.messages.claims import CLAIM_MESSAGES, ClaimRow, ClaimsEnd
from node.coordination.claims.claim import claim_json, holder_name
from node.coordination.claims.paths import is_valid_path
from node.coordination.claims.remote import claim_of_untrusted
from node.coordination.claims.reported_writes import tops_untrusted, writes_untrusted
from node.hooks.report import parse_object_untrusted
from tests.fuzz.target import Target

_ROW = ClaimRow(
    "abcd2345",
    "ab" * 16,
    "shop",
    "main",
    ("src/a.py",),
    "session",
    "claude",
    "3f1c",
    "",
    "web",
    "a reason",
    5,
    600_000,
    False,
    True,
)


def _decision(data: bytes) -> None:
    decision = parse_object_untrusted(data)
    assert all(is_valid_path(write.path) and write.top.startswith("/") for write in writes_untrusted(decision))
    assert all("\0" not in top for top in tops_untrusted(decision))


def _row(data: bytes) -> None:
    if claim := claim_of_untrusted(data, "node", "mini", 1 << 40):
        json.dumps(claim_json(claim))
        assert holder_name(claim.holder).isprintable()


CLAIM_TARGETS: dict[str, Target] = {
    "node.coordination.claims.reported_writes.writes_untrusted": Target(
        _decision,
        (b'{"writes":[["/shop","src/a.py","file"],["/shop",".","below"]],"runs_in":["/shop"]}',),
        through=("node.coordination.claims.reported_writes.tops_untrusted",),
    ),
    "node.coordination.claims.remote.claim_of_untrusted": Target(
        _row, (CLAIM_MESSAGES.encode(_ROW), CLAIM_MESSAGES.encode(ClaimsEnd()))
    ),
}
