#!/usr/bin/env python3
"""A light program in the place of a delegated Claude Code, which runs the lines of its prompt that begin with ``PY`` as
Python.

They call the task's real MCP server by ``tool`` and its real hooks by ``hook``. Its last words are the JSON of
``said``.
"""

import json
import os
import re
import subprocess
import sys
import time

WORDS, HOME, SESSION = sys.argv[1:], os.environ.get("HOME", ""), "11111111-2222-4333-8444-555555555555"


def option(name, default=""):
    return WORDS[WORDS.index(name) + 1] if name in WORDS else default


def keep(text):
    os.makedirs(f"{HOME}/.claude/projects/kept", exist_ok=True)
    with open(f"{HOME}/.claude/projects/kept/{SESSION}.jsonl", "a") as file:
        print(json.dumps({"type": "light", "text": text}), file=file)
    return text


def tool(name, /, **arguments):
    server = json.loads(option("--mcp-config"))["mcpServers"].get("hivemesh")
    if server is None:
        return None
    with subprocess.Popen(
        [server["command"], *server["args"]], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as child:
        print(
            json.dumps(
                {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": arguments}}
            ),
            file=child.stdin,
            flush=True,
        )
        return json.loads(keep(json.loads(child.stdout.readline())["result"]["content"][0]["text"]))


def hook(event):
    command = json.loads(option("--settings"))["hooks"][event][0]["hooks"][0]["command"]
    given = {
        "session_id": SESSION,
        "cwd": os.getcwd(),
        "hook_event_name": event,
        "tool_name": "Bash",
        "tool_input": {"command": "true"},
    }
    while "could not check" in (
        out := subprocess.run(
            ["sh", "-c", command], input=json.dumps(given), capture_output=True, text=True, check=True
        ).stdout
    ):
        pass  # On a very busy machine the gate may run out of time.
    return json.loads(keep(out) or "{}").get("hookSpecificOutput", {})


def letters():
    while not (found := tool("read_inbox")["messages"]):
        time.sleep(0.5)
    return found


def write(path, text):
    os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
    with open(path, "w") as file:
        file.write(text)


def main():
    names = {
        **globals(),
        "said": [],
        "cost": 0.01,
        "budget": float(option("--max-budget-usd", "0")),
        "prompt": sys.stdin.read(),
    }
    print(json.dumps({"type": "system", "subtype": "init", "session_id": SESSION}), flush=True)
    exec("\n".join(re.findall(r"^PY (.*)$", names["prompt"], re.M)), names)
    usage = {"claude-opus-5-6": {"inputTokens": 1000, "outputTokens": 100}}
    print(
        json.dumps(
            {
                "type": "result",
                "subtype": "success",
                "is_error": False,
                "result": json.dumps(names["said"]),
                "total_cost_usd": names["cost"],
                "modelUsage": usage,
            }
        )
    )


if __name__ == "__main__":
    main()
