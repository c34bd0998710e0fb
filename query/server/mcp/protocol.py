"""MCP messages: parses requests and builds replies, without I/O and without state.

The revision 2026-07-28 names its version in every request. Older revisions begin with ``initialize``; they get no
session, so each of their requests stands alone too. JSON-RPC batches are refused.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from query.search.question import BadQuestion
from query.server.mcp import envelope
from query.server.mcp.envelope import INVALID_PARAMS, INVALID_REQUEST, META, REVISIONS, is_name
from query.server.mcp.tools import NOTICE, TOOLS, Tool, definitions
from query.server.routes import parse_json_untrusted

VERSION = REVISIONS[0]
HANDSHAKE_VERSIONS = REVISIONS[1:]
MESSAGE_BYTES_MAX = 16 << 10
"""Bytes of a message from a client; a longer one gets an error."""
LIST_TTL_MS = 300_000
"""Time that a client may keep the list of tools, in milliseconds."""
HEADER_MISMATCH = -32020

_SERVER = {"name": "hivemesh", "version": "1"}
"""Name of the server and version of its tools; outsiders do not learn the program's version."""
_EMPTY_LISTS = {
    "resources/list": "resources",
    "resources/templates/list": "resourceTemplates",
    "prompts/list": "prompts",
}
"""The field of each list that this server lacks; agents ask for them anyway, and give up after an error."""
_METHODS = ("server/discover", "tools/list", "tools/call", "ping", *_EMPTY_LISTS)
_HANDSHAKE_METHODS = ("initialize", "tools/list", "tools/call", "ping", *_EMPTY_LISTS)


class Reply(NamedTuple):
    """A JSON-RPC message to send, or None for a notification, and its status over HTTP."""

    status: int
    message: dict[str, Any] | None


@dataclass(frozen=True, slots=True)
class Request:
    """A valid request for a method that this server has.

    Attributes:
        version: Revision of the reply; all revisions with a handshake get the same replies after it.
        tool: The tool to call; None for the methods that :func:`describe` answers.
        arguments: Arguments of the tool's operation, not checked yet.
    """

    id: int | str
    method: str
    version: str
    tool: Tool | None = None
    arguments: dict[str, Any] | None = None

    def reply(self, result: dict[str, Any]) -> Reply:
        """Build the reply with a result."""
        return Reply(200, envelope.result(self.id, result, _SERVER, is_current=self.version == VERSION))


def error(request_id: int | str | None, code: int, message: str, *, status: int = 400, data: object = None) -> Reply:
    """Build the reply with a JSON-RPC error."""
    return Reply(status, envelope.error(request_id, code, message, data))


def parse_untrusted(data: bytes, headers: Mapping[str, str] | None) -> Request | Reply:
    """Parse one message.

    Args:
        data: Any bytes.
        headers: HTTP headers by their lower-case names; None on stdio.

    Returns:
        The request; or the reply, if the message is invalid or needs no answer.
    """
    if len(data) > MESSAGE_BYTES_MAX:
        return error(None, INVALID_REQUEST, f"the message is longer than {MESSAGE_BYTES_MAX} bytes", status=413)
    if data.lstrip().startswith(b"["):
        return error(None, INVALID_REQUEST, envelope.NO_BATCHES)
    try:
        message = parse_json_untrusted(data)
    except BadQuestion as invalid:
        return error(None, envelope.PARSE_ERROR, invalid.message)
    request = envelope.read_request(message)
    if isinstance(request, tuple):
        return _request(*request, headers)
    return Reply(202 if request is None else 400, request)


def _request(
    request_id: int | str, method: str, params: dict[str, Any], headers: Mapping[str, str] | None
) -> Request | Reply:
    version = _version(request_id, method, params, headers)
    if isinstance(version, Reply):
        return version
    is_current = version == VERSION
    if headers is not None and (header := _wrong_header(headers, method, params.get("name"), is_required=is_current)):
        return error(request_id, HEADER_MISMATCH, f"the header {header} is missing or does not match the message")
    if method not in (_METHODS if is_current else _HANDSHAKE_METHODS):
        # An older client takes status 404 for the end of its session.
        status = 404 if is_current else 200
        return error(request_id, envelope.METHOD_NOT_FOUND, f"there is no method {json.dumps(method)}", status=status)
    if method != "tools/call":
        return Request(request_id, method, version)
    name, arguments = params.get("name"), params.get("arguments")
    if not isinstance(name, str) or name not in TOOLS:
        return error(request_id, INVALID_PARAMS, f"unknown tool; known: {', '.join(TOOLS)}", status=200)
    if not isinstance(arguments, dict | None):
        return error(request_id, INVALID_PARAMS, "arguments must be an object", status=200)
    return Request(request_id, method, version, TOOLS[name], TOOLS[name].operation_arguments(arguments or {}))


def _version(
    request_id: int | str, method: str, params: dict[str, Any], headers: Mapping[str, str] | None
) -> str | Reply:
    """Find the revision of a request."""
    meta = params["_meta"] if isinstance(params.get("_meta"), dict) else {}
    in_body, in_header = meta.get(f"{META}protocolVersion"), (headers or {}).get("mcp-protocol-version")
    if in_body is None and method == "initialize":
        wanted = params.get("protocolVersion")
        return str(wanted) if wanted in HANDSHAKE_VERSIONS else HANDSHAKE_VERSIONS[0]
    if in_body is not None and headers is not None and in_header != in_body:
        return error(
            request_id, HEADER_MISMATCH, "the header MCP-Protocol-Version is missing or does not match the message"
        )
    version = (
        in_body
        if in_body is not None
        else in_header or (VERSION if method == "server/discover" else HANDSHAKE_VERSIONS[0])
    )
    if not is_name(version) or (version == VERSION and (in_body is None or f"{META}clientCapabilities" not in meta)):
        return error(
            request_id, INVALID_PARAMS, f"params._meta needs {META}protocolVersion and {META}clientCapabilities"
        )
    if version not in REVISIONS:
        named = {"supported": list(REVISIONS), "requested": version}
        return error(request_id, envelope.UNSUPPORTED_VERSION, "Unsupported protocol version", data=named)
    return str(version)


def _wrong_header(headers: Mapping[str, str], method: str, name: object, *, is_required: bool) -> str | None:
    """Name a routing header that contradicts the message, so that a proxy cannot be shown another call than the one
    that runs.
    """
    allowed = {"Mcp-Method": [method]}
    if method == "tools/call" and isinstance(name, str):
        allowed["Mcp-Name"] = [name, f"=?base64?{base64.b64encode(name.encode(errors='replace')).decode()}?="]
    for header, values in allowed.items():
        if headers.get(header.lower(), None if is_required else values[0]) not in values:
            return header
    return None


def describe(request: Request, project: str, scopes: Collection[str] | None) -> Reply:
    """Answer a request that calls no tool. No text of the project is in the reply, because clients give it to a model
    as instructions.

    Args:
        request: The request.
        project: Name of the project that is served.
        scopes: Those of the client's grant; None where no token is needed.
    """
    cached = {"ttlMs": LIST_TTL_MS, "cacheScope": "private"} if request.version == VERSION else {}
    instructions = (
        f"These tools answer questions about the project {project} with verbatim, cited quotes from its "
        f"documentation. {NOTICE}"
    )
    about = {"capabilities": {"tools": {}}, "instructions": instructions}
    if request.method == "initialize":
        return request.reply({"protocolVersion": request.version, "serverInfo": _SERVER, **about})
    if request.method == "server/discover":
        return request.reply({"supportedVersions": list(REVISIONS), **about, **cached})
    if request.method in _EMPTY_LISTS:
        return request.reply({_EMPTY_LISTS[request.method]: [], **cached})
    return request.reply({"tools": definitions(scopes), **cached} if request.method == "tools/list" else {})
