"""The targets of checkouts."""

from __future__ import annotations

import json

from node.base.messages.git import LOOK_BYTES_MAX, LOOK_MESSAGES, GitState, Look, Looked, git_json
from node.terminals.checkouts.remote import pack, unpack_untrusted
from node.terminals.checkouts.status import parse_status_untrusted
from tests.fuzz.target import Target

_STATUS = (
    b"# branch.ab +1 -2\0001 .M N... 100644 100644 100644 ab ab a b\0002 R. N... 1 1 1 a b R100 new\0old\0u UU x\0? y\0"
)


def _record(data: bytes) -> None:
    for _, state in unpack_untrusted(data):
        shown = git_json(state)
        assert shown is not None
        assert str(shown["branch"]).isprintable()
        json.dumps(shown, ensure_ascii=False).encode()


CHECKOUTS: dict[str, Target] = {
    "node.terminals.checkouts.status.parse_status_untrusted": Target(parse_status_untrusted, (_STATUS,)),
    "node.terminals.checkouts.remote.unpack_untrusted": Target(
        _record, tuple(pack({"a": GitState("main", 1, 0, 2, 3, 0, 1 << 40)}))
    ),
    "mesh.base.codec.Registry.decode_untrusted look": Target(
        lambda data: LOOK_MESSAGES.decode_untrusted(data, bytes_max=LOOK_BYTES_MAX),
        (LOOK_MESSAGES.encode(Look(watch=True)), LOOK_MESSAGES.encode(Looked(bytes(32)))),
    ),
}
