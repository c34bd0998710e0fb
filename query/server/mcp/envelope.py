"""The envelope of MCP messages, for the outsiders' server and for that of the agents' tools. No I/O.

Every agent's session runs the latter, so this module imports nothing.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    Json = dict[str, Any]

REVISIONS = ("2026-07-28", "2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05")
"""The first is named in every request; the older ones begin with ``initialize``."""
META = "io.modelcontextprotocol/"
NAME_CHARS_MAX = 128
"""Characters of a request's id, method or version, and of a session's id; a longer one is invalid."""
PARSE_ERROR = -32700
INVALID_REQUEST = -32600
METHOD_NOT_FOUND = -32601
INVALID_PARAMS = -32602
UNSUPPORTED_VERSION = -32022
NO_BATCHES = "a message must be one JSON object; batches are not supported"


def result(number: int | str, content: Json, server: Json, *, is_current: bool) -> Json:
    """Build the reply with a result; in the current revision it names the server."""
    if is_current:
        content = {"resultType": "complete", **content, "_meta": {f"{META}serverInfo": server}}
    return {"jsonrpc": "2.0", "id": number, "result": content}


def error(number: int | str | None, code: int, message: str, data: object = None) -> Json:
    """Build an error of JSON-RPC."""
    details = {"data": data} if data else {}
    return {"jsonrpc": "2.0", "id": number, "error": {"code": code, "message": message, **details}}


def is_name(value: object) -> bool:
    """Return whether a value is a text that can be sent back: short, and without lone surrogates."""
    return isinstance(value, str) and len(value) <= NAME_CHARS_MAX and value.isprintable()


def is_id(value: object) -> bool:
    """Return whether a value can be the id of a request."""
    return is_name(value) or (type(value) is int and abs(value) < 1 << 64)


def read_request(message: Json) -> tuple[int | str, str, Json] | Json | None:
    """Return a request's id, method and parameters; or an error; or None for a reply or a notification."""
    number = message["id"] if is_id(message.get("id")) else None
    method: Any = message.get("method")
    params = {} if message.get("params") is None else message["params"]
    if method is None and ("result" in message or "error" in message):
        return None
    if message.get("jsonrpc") != "2.0" or not is_name(method):
        return error(number, INVALID_REQUEST, 'a message needs "jsonrpc": "2.0" and a method')
    if "id" not in message:
        return None
    if number is None:
        return error(
            None, INVALID_REQUEST, f"an id must be a whole number or a text of at most {NAME_CHARS_MAX} characters"
        )
    if not isinstance(params, dict):
        return error(number, INVALID_PARAMS, "params must be an object")
    return number, method, params
