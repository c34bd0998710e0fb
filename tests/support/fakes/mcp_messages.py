"""MCP requests as bytes, with their HTTP headers."""

import json

from query.server.mcp.protocol import VERSION


def message(method: str, version: object = VERSION, **params: object) -> bytes:
    """Build a request; the version None makes one of a revision with a handshake."""
    meta = {"io.modelcontextprotocol/protocolVersion": version, "io.modelcontextprotocol/clientCapabilities": {}}
    return json.dumps(
        {"jsonrpc": "2.0", "id": 1, "method": method, "params": params | ({"_meta": meta} if version else {})}
    ).encode()


def headers(method: str, name: str = "") -> dict[str, str]:
    return {"content-type": "application/json", "mcp-protocol-version": VERSION, "mcp-method": method} | (
        {"mcp-name": name} if name else {}
    )
