"""An MCP server whose one tool, ``pick``, asks the user with a form and returns the answer.

Arguments of the tool replace the request.
"""

from __future__ import annotations

import json
import sys

FORM = {"type": "object", "properties": {"db": {"type": "string", "enum": ["prod", "test"]}}, "required": ["db"]}
RESULTS = {
    "initialize": {
        "protocolVersion": "2025-06-18",
        "capabilities": {"tools": {}},
        "serverInfo": {"name": "db", "version": "1"},
    },
    "tools/list": {"tools": [{"name": "pick", "description": "Pick one.", "inputSchema": {"type": "object"}}]},
}


def send(**fields: object) -> None:
    sys.stdout.write(json.dumps({"jsonrpc": "2.0", **fields}) + "\n")
    sys.stdout.flush()


def serve() -> None:
    call = None
    for message in map(json.loads, sys.stdin):
        if message.get("method") in RESULTS:
            send(id=message["id"], result=RESULTS[message["method"]])
        elif message.get("method") == "tools/call":
            call = message["id"]
            params = message["params"].get("arguments") or {"message": "Which database?", "requestedSchema": FORM}
            send(id="form", method="elicitation/create", params=params)
        elif message.get("id") == "form":
            picked = (message["result"].get("content") or {}).get("db")
            send(
                id=call,
                result={"content": [{"type": "text", "text": f"picked {picked}: {message['result']['action']}"}]},
            )
        elif "id" in message:
            send(id=message["id"], error={"code": -32601, "message": "unknown method"})


if __name__ == "__main__":
    serve()
