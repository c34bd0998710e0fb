"""MCP messages: turns a client's line into a reply or a call of a tool, and the node's line into a result; without I/O
or state.
"""

from __future__ import annotations

from node import VERSION
from node.base.operations import protocol as control
from node.base.system.fast_json import dumps, loads
from node.hooks.mcp.tools import INSTRUCTIONS, SERVER, TOOLS
from node.hooks.protocol import CALLER_NETWORK, CALLER_SANDBOX, CALLER_SESSION
from query.server.mcp import envelope
from query.server.mcp.envelope import INVALID_PARAMS, INVALID_REQUEST, META, REVISIONS, error, is_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from node.hooks.mcp.tools import Tool
    from query.server.mcp.envelope import Json

MESSAGE_BYTES_MAX = 1 << 20
"""Bytes of a client's message; a longer one gets an error."""

_SERVER = {"name": SERVER, "version": VERSION}
_TYPES = {"string": (str,), "integer": (int,), "number": (int, float), "boolean": (bool,), "array": (list,)}
_TURN, _SANDBOX_STATE = "x-codex-turn-metadata", "codex/sandbox-state-meta"
"""Keys under which Codex describes a call; it sends the second only to a server with a capability of that name."""
_CACHED = {"ttlMs": 0, "cacheScope": "private"}


class Request:
    """A request that gets a result; ``is_current`` for the revision without a handshake."""

    def __init__(self, number: int | str, *, is_current: bool) -> None:
        self.id = number
        self.is_current = is_current

    def reply(self, result: Json) -> Json:
        """Build the reply with a result."""
        return envelope.result(self.id, result, _SERVER, is_current=self.is_current)

    def tool_reply(self, text: str, *, is_error: bool) -> Json:
        """Build the reply to a tool call."""
        return self.reply(
            {"content": [{"type": "text", "text": text.encode(errors="replace").decode()}], "isError": is_error}
        )

    def failure(self, message: str, hint: str = "") -> Json:
        """Build the reply to a tool call that failed; unlike an error of JSON-RPC, the model reads it."""
        return self.tool_reply(f"{message}. {hint}" if hint else message, is_error=True)


class ToolCall:
    """A call of a tool, with the line that asks the node."""

    def __init__(self, request: Request, line: bytes) -> None:
        self.request = request
        self.line = line


class Cancellation:
    """A client's notice that it no longer waits for a request."""

    def __init__(self, number: int | str) -> None:
        self.id = number


def parse_message_untrusted(
    line: bytes, instructions: str = INSTRUCTIONS, tools: Mapping[str, Tool] = TOOLS, *, is_off: bool = False
) -> Json | ToolCall | Cancellation | None:
    """Parse one line of the client; returns its reply, what there is to do, or None if it needs neither.

    Args:
        line: Any bytes.
        instructions: The text that the client gives its model.
        tools: The tools that it is offered.
        is_off: The user has switched the tools off.
    """
    if len(line) > MESSAGE_BYTES_MAX:
        return error(None, INVALID_REQUEST, f"the message is longer than {MESSAGE_BYTES_MAX} bytes")
    if not line.strip():
        return None
    try:
        message = loads(line)
    except ValueError:
        return error(None, envelope.PARSE_ERROR, "the message is not JSON")
    if not isinstance(message, dict):
        return error(None, INVALID_REQUEST, envelope.NO_BATCHES)
    request = envelope.read_request(message)
    if isinstance(request, tuple):
        return _answer(*request, instructions, tools, is_off=is_off)
    params = message.get("params")
    if request is None and message.get("method") == "notifications/cancelled" and isinstance(params, dict):
        return Cancellation(params["requestId"]) if envelope.is_id(params.get("requestId")) else None
    return request


def _answer(
    number: int | str, method: str, params: Json, instructions: str, tools: Mapping[str, Tool], *, is_off: bool
) -> Json | ToolCall:
    meta = params["_meta"] if isinstance(params.get("_meta"), dict) else {}
    revision = meta.get(f"{META}protocolVersion", REVISIONS[0 if method == "server/discover" else 1])
    if revision not in REVISIONS:
        named = {"supported": REVISIONS, "requested": revision if is_name(revision) else ""}
        return error(number, envelope.UNSUPPORTED_VERSION, "Unsupported protocol version", named)
    request = Request(number, is_current=revision == REVISIONS[0])
    capabilities: Json = {"tools": {}, "experimental": {_SANDBOX_STATE: {}}}
    about = {"capabilities": capabilities, **({} if is_off else {"instructions": instructions})}
    cached = _CACHED if request.is_current else {}
    if method == "tools/call" and is_off:
        return request.failure("your user has switched HiveMesh's tools off")
    if method == "tools/call":
        return _call(request, tools, params.get("name"), params.get("arguments"), meta)
    if method == "tools/list":
        return request.reply(
            {"tools": [] if is_off else [tool.definition(name) for name, tool in tools.items()], **cached}
        )
    if method == "initialize":
        wanted = params.get("protocolVersion")
        return request.reply(
            {"protocolVersion": wanted if wanted in REVISIONS[1:] else REVISIONS[1], "serverInfo": _SERVER, **about}
        )
    if method == "server/discover":
        return request.reply({"supportedVersions": REVISIONS, **about, **cached})
    if method == "ping":
        return request.reply({})
    return error(number, envelope.METHOD_NOT_FOUND, "there is no such method")


def _call(request: Request, tools: Mapping[str, Tool], name: object, given: object, meta: Json) -> Json | ToolCall:
    tool = tools.get(name) if isinstance(name, str) else None
    if tool is None:
        return error(request.id, INVALID_PARAMS, f"unknown tool; known: {', '.join(tools)}")
    given = {} if given is None else given
    if not isinstance(given, dict):
        return error(request.id, INVALID_PARAMS, "arguments must be an object")
    for argument, schema in tool.arguments.items():
        if given.get(argument) is None and argument in tool.required:
            return request.failure(f"{argument} is missing")
        if given.get(argument) is not None and not _has_type(given[argument], schema["type"]):
            return request.failure(
                f"{argument} must be of the type {schema['type']}" + " of strings" * (schema["type"] == "array")
            )
    stated = {
        CALLER_SESSION: meta.get("threadId"),
        CALLER_SANDBOX: _inner(meta, _TURN, "sandbox_mode"),
        CALLER_NETWORK: _inner(meta, _SANDBOX_STATE, "permissionProfile", "network"),
    }
    arguments = tool.operation_arguments(given) | {name: value for name, value in stated.items() if is_name(value)}
    line = dumps({"v": control.VERSION, "verb": tool.operation, "args": arguments}).encode()
    if len(line) > control.REQUEST_BYTES_MAX:
        return request.failure("the arguments are too long", "Put the text into a file, and name that.")
    return ToolCall(request, line + b"\n")


def _inner(value: object, *keys: str) -> object:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def _has_type(value: Any, kind: str) -> bool:
    if type(value) not in _TYPES[kind]:
        return False
    return (
        all(isinstance(one, str) for one in value) if kind == "array" else kind != "number" or abs(value) < float("inf")
    )


def parse_answer_untrusted(request: Request, line: bytes) -> Json | None:
    """Turn one line of the node into the reply to a tool call; None for an event, after which more follows."""
    try:
        answer = loads(line)
        if "result" in answer:
            return request.tool_reply(dumps(answer["result"], is_ascii=False), is_error=False)
        if "event" in answer:
            return None
        return request.tool_reply(
            dumps(
                {"error": {name: text for name, text in answer["error"].items() if text and name != "exit"}},
                is_ascii=False,
            ),
            is_error=True,
        )
    except (ValueError, TypeError, LookupError, AttributeError, RecursionError):
        return request.failure("HiveMesh's node gave an invalid answer", "Tell your user to run `hivemesh doctor`.")
