"""MCP over standard input and output, for a client on this machine: one message a line, and no token."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import BinaryIO

from mesh.base.errors import MeshError
from query.server.indexes import Indexes
from query.server.mcp.protocol import MESSAGE_BYTES_MAX, Reply, describe, parse_untrusted
from query.server.mcp.tools import OPERATION_BYTES_MAX, failure
from query.server.operations import Caller


def run_stdio(indexes: Callable[[], Indexes], project: str, source: BinaryIO, sink: BinaryIO) -> None:
    """Answer messages until the input ends; blocks.

    Args:
        indexes: Called for each tool call only, so that the handshake waits for nothing that it loads.
        project: The one project that is served.
        source: The client's messages.
        sink: Gets the replies.

    Raises:
        OSError: The client has closed the output.
    """
    for line in _lines(source):
        if message := _answer(indexes, project, line).message:
            # As ASCII, because some clients also end a line at U+2028.
            sink.write(json.dumps(message, separators=(",", ":")).encode() + b"\n")
            sink.flush()


def _lines(source: BinaryIO) -> Iterator[bytes]:
    """Read the lines that are not blank; of a line over the limit, only enough to tell."""
    while line := source.readline(MESSAGE_BYTES_MAX + 1):
        rest = line
        while len(rest) > MESSAGE_BYTES_MAX and not rest.endswith(b"\n"):
            rest = source.readline(MESSAGE_BYTES_MAX + 1)
        if line.strip():
            yield line


def _answer(indexes: Callable[[], Indexes], project: str, line: bytes) -> Reply:
    request = parse_untrusted(line, None)
    if isinstance(request, Reply):
        return request
    if request.tool is None:
        return describe(request, project, None)
    try:
        result = indexes().run_untrusted(
            project, request.tool.operation, request.arguments, Caller(OPERATION_BYTES_MAX)
        )
    except MeshError as fault:
        return request.reply(failure(fault.message_and_hint))
    return request.reply(request.tool.success(result))
