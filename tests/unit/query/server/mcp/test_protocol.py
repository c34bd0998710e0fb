import json

import pytest

from query.server.mcp.protocol import HANDSHAKE_VERSIONS, VERSION, Request, describe, parse_untrusted
from query.server.mcp.tools import RESULT_BYTES_MAX, TOOLS
from query.server.schemas import ANSWER
from tests.support.fakes.mcp_messages import headers, message

CALL, HEADERS = message("tools/call", name="search"), headers("tools/call", "search")


def test_bombs_repeated_keys_and_contradicting_headers_are_errors():
    cases = [
        (b'{"a":' * 3000, HEADERS, 400, -32700),
        (b"[" * 10_000, HEADERS, 400, -32600),
        (CALL + b" " * 20_000, HEADERS, 413, -32600),
        (CALL.replace(b'"name"', b'"name": "get_doc", "name"'), HEADERS, 400, -32700),
        (CALL.decode().encode("utf-16"), HEADERS, 400, -32700),
        (CALL.replace(b'"2.0"', b"2"), HEADERS, 400, -32600),
        *(
            (CALL.replace(b": 1,", b": %s," % bad), HEADERS, 400, -32600)
            for bad in (b"null", b"true", b"1e999", b"[]", b'"\\ud800"', b"9" * 99)
        ),
        *((CALL, HEADERS | {name: "2025-06-18"}, 400, -32020) for name in HEADERS if name.startswith("mcp")),
        *(
            (CALL, {key: HEADERS[key] for key in HEADERS.keys() - {name}}, 400, -32020)
            for name in HEADERS
            if name.startswith("mcp")
        ),
        (message("tools/call", None, name="get_doc"), {"mcp-name": "search"}, 400, -32020),
        (message("tools/call", None, name="search"), HEADERS, 400, -32602),
        (message("tools/list", [1]), None, 400, -32602),
        (message("tools/list", "2099-01-01"), None, 400, -32022),
        (message("resources/read"), headers("resources/read"), 404, -32601),
        (message("resources/read", None), {}, 200, -32601),
        (message("tools/call", name=["search"]), None, 200, -32602),
        (message("tools/call", name="search", arguments=[]), None, 200, -32602),
    ]
    for data, given, status, code in cases:
        reply = parse_untrusted(data, given)
        assert (reply.status, reply.message["error"]["code"]) == (status, code), (data[:200], given)
    assert isinstance(parse_untrusted(CALL, HEADERS | {"mcp-name": "=?base64?c2VhcmNo?="}), Request)


def test_notifications_and_responses_get_no_reply():
    for data in (CALL.replace(b'"id": 1,', b""), b'{"jsonrpc": "2.0", "id": 1, "result": {}}'):
        assert parse_untrusted(data, None) == (202, None)


def test_the_handshake_agrees_on_the_clients_revision_or_offers_the_newest():
    for asked in (*HANDSHAKE_VERSIONS, VERSION, [1]):
        result = describe(parse_untrusted(message("initialize", None, protocolVersion=asked), {}), "p", None).message[
            "result"
        ]
        assert result["protocolVersion"] == (asked if asked in HANDSHAKE_VERSIONS else "2025-11-25")


@pytest.mark.parametrize(("field", "shown"), [("answers", "results"), ("closest", "closest")])
def test_search_results_that_grow_by_their_urls_stay_within_the_limit(field, shown):
    cited = {"project": "p", "commit": "c", "path": "\u65e5" * 1000, "lines": [1, 2]}
    quote = dict.fromkeys(("id", "heading", "text", "previous", "next"), "t") | {"suspicious": False, "citation": cited}
    found = TOOLS["search"].success(dict.fromkeys(ANSWER["required"], ()) | {field: [quote] * 5})
    assert len(found["content"][0]["text"].encode()) <= RESULT_BYTES_MAX
    assert len(json.loads(found["content"][0]["text"])[shown]) == 2
