"""The targets of grants and of MCP."""

from __future__ import annotations

import json
from functools import cache, partial

import trio
from hypothesis import strategies as st

from mesh.base.clock import Now
from mesh.base.codec import decode_untrusted, encode
from node.base.messages import publishing as wire
from query.access.audit import Head, head_from_untrusted, head_text
from query.access.grant_store import Register
from query.access.messages import GrantCopies, GrantCopy, RevocationBody, RotationBody, ending_from_untrusted
from query.access.token import find_untrusted, mint
from query.server.mcp.http import answer_untrusted
from query.server.mcp.protocol import VERSION, Reply
from query.server.mcp.tools import TOOLS
from query.server.refusals import RefusalLog
from query.server.service import Client, NotFound, QueryService
from tests.fuzz.fixed import folder
from tests.fuzz.target import OPEN, Target
from tests.support.fakes.mcp_messages import headers, message

KEY = bytes(32)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=9) | st.just("\ud800"),
    lambda inner: (
        st.lists(inner, max_size=2)
        | st.dictionaries(st.sampled_from(["query", "path", "id", "cursor", "\ud800"]), inner)
    ),
    max_leaves=4,
)
MESSAGES = st.builds(
    message,
    st.sampled_from(["tools/call", "initialize"]) | VALUES,
    st.sampled_from([VERSION, None]) | VALUES,
    name=st.sampled_from(list(TOOLS)) | VALUES,
    arguments=VALUES,
    protocolVersion=VALUES,
)


@cache
def served() -> tuple[QueryService, str]:
    """A service whose clock runs fast enough for any rate of requests, and a valid header."""
    home = folder("mcp")
    register, times = Register(home / "grants.db", serving=True), iter(range(10**12, 10**13, 100))
    OPEN.callback(register.close)
    token = register.grant("p", ["query", "docs"], rate_per_min=6000, per_day=10**6, now=Now(next(times), 0.0))[1]
    return QueryService(register, home, lambda: Now(next(times), 0.0)), f"Bearer {token}"


async def take_message(data: bytes) -> None:
    """Any message gets a reply that can be sent, and none without a token."""
    service, bearer = served()
    for given in (headers("tools/call", "search"), {"content-type": "application/json"}):
        assert isinstance(await answer_untrusted(service, RefusalLog(), Client(None, ""), given, data), NotFound)
        reply = await answer_untrusted(service, RefusalLog(), Client(bearer, ""), given, data)
        assert isinstance(reply, Reply)
        json.dumps(reply.message, ensure_ascii=False, allow_nan=False).encode()


COPIES = encode(GrantCopies((GrantCopy(bytes(10), ("project.query",), 1, 2, 20, 500, b"", KEY, KEY, 0, 0),)))
PUBLISHING = (
    wire.PublishRequest("p", "grants"),
    wire.PublishRequest("p", "open", "vps.example", 8787, True),
    wire.ServerPlan("", "vps.example", 8787, "https://acme.example/directory", True, True),
    wire.HostReady(bytes(16)),
    wire.SignedGrants(COPIES, bytes(64), "1"),
    wire.IndexStart("1", 1),
    wire.IndexChunk(b"x"),
    wire.HostState("1", (wire.GrantUse(bytes(10), 1, 1, 1, False),), "https://vps.example"),
    wire.HostRefusal("limit", "its disk is too full"),
)


def take_publishing(data: bytes) -> None:
    found = wire.PUBLISHING_MESSAGES.decode_untrusted(data, bytes_max=1 << 16)
    if isinstance(found, wire.SignedGrants):
        decode_untrusted(GrantCopies, found.content, bytes_max=wire.GRANTS_BYTES_MAX)


ACCESS = {
    "mesh.base.codec.Registry.decode_untrusted publishing": Target(
        take_publishing, tuple(map(wire.PUBLISHING_MESSAGES.encode, PUBLISHING))
    ),
    "query.access.audit.head_from_untrusted": Target(
        partial(head_from_untrusted, KEY), (head_text(KEY, Head(7, KEY)).encode(),), rounds=20
    ),
    "query.access.token.find_untrusted": Target(find_untrusted, (mint(bytes).text().encode(),), rounds=20),
    "query.access.messages.ending_from_untrusted": Target(
        ending_from_untrusted,
        (encode(RevocationBody(bytes(10))), encode(RotationBody(bytes(10), 1, KEY, KEY, 0))),
        rounds=20,
    ),
    "query.server.mcp.http.answer_untrusted": Target(
        partial(trio.run, take_message),
        (
            message("tools/call", name="search", arguments={"query": "q", "limit": "50"}),
            message("initialize", None),
            message("resources/list"),
        ),
        through=("query.server.mcp.protocol.parse_untrusted",),
        near=MESSAGES,
        rounds=20,
    ),
}
