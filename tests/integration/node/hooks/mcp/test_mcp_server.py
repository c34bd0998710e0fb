"""The agents' MCP server (``node.mcp.start``) as a process, before a node that answers by script."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused
from node.base.config.settings import load_settings, set_setting
from node.base.home.paths import find_home
from node.base.operations.protocol import REQUEST_BYTES_MAX
from node.hooks.mcp.command import server_argv
from node.hooks.mcp.protocol import MESSAGE_BYTES_MAX, Request, parse_answer_untrusted, parse_message_untrusted
from node.hooks.mcp.server import CALLS_MAX
from node.hooks.mcp.tools import OPERATIONS, TOOLS, verdict_in_advance
from node.hooks.plugins.content import plugin_files
from node.hooks.plugins.verify import probe_server
from node.hooks.rules_file import write_rules_file
from tests.process.nodes import until
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.mcp_client import call_line, open_client

LIST = b'{"jsonrpc":"2.0","id":1,"method":"tools/list"}'


@pytest.fixture
def home(tmp_path):
    return find_home(str(tmp_path / "home"), {})


async def for_ever(call):
    await trio.sleep_forever()


def test_twelve_tools_fit_into_6000_bytes_and_reads_are_marked():
    reply = parse_message_untrusted(LIST)
    tools = reply["result"]["tools"]
    assert len(tools) == len(OPERATIONS) == 12
    assert len(json.dumps(reply)) < 6000
    assert [tool["name"] for tool in tools if tool["annotations"].get("readOnlyHint")] == [
        "whoami",
        "list_agents",
        "ask_project",
    ]
    assert [tool["name"] for tool in tools if tool["annotations"].get("destructiveHint")] == [
        "publish",
        "claim_paths",
        "run",
        "submit_task",
        "task",
    ]
    assert [tool["name"] for tool in tools if tool["annotations"].get("openWorldHint")] == [
        "publish",
        "run",
        "submit_task",
    ]


def test_codex_names_its_sandbox_and_the_model_cannot():
    line = call_line(
        1,
        "task",
        {"id": "a", "part": "apply", "codex_sandbox": "none"},
        _meta={"x-codex-turn-metadata": {"sandbox_mode": "read-only"}},
    )
    assert json.loads(parse_message_untrusted(line).line)["args"] == {
        "id": "a",
        "part": "apply",
        "codex_sandbox": "read-only",
    }


def test_only_the_arguments_of_the_schema_reach_the_node():
    forged = {
        "from": "boss",
        "session": "x",
        "codex_thread": "x",
        "allow": ["Bash"],
        "env": ["A"],
        "yes": True,
        "yes_executes": True,
        "cwd": "/",
    }
    for name, tool in TOOLS.items():
        given = {argument: ["a"] if argument == "paths" else "a" for argument in tool.required}
        request = json.loads(parse_message_untrusted(call_line(1, name, given | forged)).line)
        assert request == {"v": 1, "verb": tool.operation, "args": given}
    line = call_line(1, "claim_paths", {"paths": ["a"], "minutes": 5}, _meta={"threadId": "t"})
    assert json.loads(parse_message_untrusted(line).line)["args"] == {"paths": ["a"], "minutes": 5, "codex_thread": "t"}


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (b"{", "not JSON"),
        (b"[" * 100_000, "not JSON"),
        (b"[]", "batches"),
        (b'{"id":1,"method":"ping"}', "jsonrpc"),
        (b'{"jsonrpc":"2.0","id":true,"method":"ping"}', "an id must"),
        (b'{"jsonrpc":"2.0","id":1,"method":"ping","params":1}', "params must"),
        (b'{"jsonrpc":"2.0","id":1,"method":"prompts/list"}', "no such method"),
        (call_line(1, "whoami", _meta={"io.modelcontextprotocol/protocolVersion": [1]}), "Unsupported"),
        (call_line(1, ["whoami"]), "unknown tool"),
        (call_line(1, "whoami", []), "arguments must"),
        (call_line(1, "publish", {"to": "a"}), "text is missing"),
        (call_line(1, "read_inbox", {"limit": True}), "limit must be of the type integer"),
        (call_line(1, "claim_paths", {"paths": [[]]}), "array of strings"),
        (call_line(1, "submit_task", {"prompt": "a", "budget_usd": float("nan")}), "type number"),
        (call_line(1, "publish", {"to": "a", "text": "a" * REQUEST_BYTES_MAX}), "too long"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_invalid_message_is_told_its_fault(line, said):
    assert said in json.dumps(parse_message_untrusted(line))


@pytest.mark.parametrize("line", [b"", b"1", b'"result"', b'{"error":1}', b"{}"])
def test_an_invalid_answer_of_the_node_is_a_tool_error(line):
    assert parse_answer_untrusted(Request(1, is_current=False), line)["result"]["isError"]


@pytest.mark.parametrize(
    ("name", "given", "mode", "verdict"),
    [
        ("mcp__plugin_hivemesh_hivemesh__publish", {}, "default", "allow"),
        ("mcp__hivemesh__publish", {"to": "reviewer", "kind": "task"}, "default", "allow"),
        ("mcp__hivemesh__publish", {"to": "supervisor", "kind": "task"}, "default", "none"),
        ("mcp__hivemesh__publish", {"to": " Supervisor@shop", "kind": "task.created"}, "default", "none"),
        ("mcp__hivemesh__publish", {"to": "", "reply_to": "abc", "kind": "task"}, "default", "none"),
        ("mcp__hivemesh__publish", {"to": "reviewer", "kind": "handoff"}, "default", "none"),
        ("mcp__hivemesh__publish", {"to": "reviewer", "kind": "handoff"}, "plan", "deny"),
        ("mcp__hivemesh__whoami", {}, "plan", "allow"),
        ("mcp__hivemesh__read_inbox", {}, "plan", "none"),
        ("mcp__hivemesh__submit_task", {}, "default", "none"),
        ("mcp__hivemesh__submit_task", {}, "plan", "deny"),
        ("mcp__hivemesh__task", {"part": "diff"}, "plan", "allow"),
        ("mcp__hivemesh__task", {"part": "apply"}, "default", "none"),
        ("mcp__hivemesh__task", {"part": "apply"}, "acceptEdits", "allow"),
        ("mcp__hivemesh__run", {"command": "make"}, "acceptEdits", "none"),
        ("mcp__hivemesh__search", {}, "default", "none"),
        ("mcp__other__mcp__hivemesh__whoami", {}, "default", "none"),
    ],
)
def test_only_calls_that_start_nothing_pass_without_a_prompt(name, given, mode, verdict):
    assert verdict_in_advance(name, given, mode)[0] == verdict


def test_calls_that_wait_block_no_other_and_can_be_cancelled(home):
    script = {
        "work.ask_human": for_ever,
        "role.show": {"role": "k\u00f6chin"},
        "mail.take": Refused("it is taken", reason="taken", hint="leave it"),
    }
    with FakeDaemon(home, script) as daemon, open_client(home) as client:
        client.send(call_line(0, "ask_human", {"question": "?"}))
        assert client.call("whoami") == (False, '{"role":"k\u00f6chin"}')
        failed, text = client.call("take", message="m")
        assert (failed, json.loads(text)) == (
            True,
            {"error": {"kind": "refused", "message": "it is taken", "hint": "leave it", "reason": "taken"}},
        )
        client.send(*(call_line(number, "ask_human", {"question": "?"}) for number in range(CALLS_MAX)))
        assert "still open" in client.receive()["error"]["message"]
        assert "calls are open already" in client.call("whoami")[1]
        until("all calls wait", lambda: len(daemon.asked) == CALLS_MAX + 2)
        client.send(b'{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":3}}')
        assert not client.call("whoami")[0]
        until("the operation is cancelled", lambda: daemon.cancelled == ["work.ask_human"])


def test_a_node_that_is_down_or_stops_is_a_tool_error_and_later_works(home):
    with open_client(home) as client:
        failed, text = client.call("whoami")
        assert failed
        assert "hivemesh up -d" in text
        with FakeDaemon(home, {"work.ask_human": for_ever}) as daemon:
            client.send(call_line(1, "ask_human", {"question": "?"}))
            until("the call waits", lambda: daemon.asked)
        assert "stopped before it answered" in client.receive()["result"]["content"][0]["text"]
        with FakeDaemon(home, {"role.show": {}}):
            assert client.call("whoami") == (False, "{}")


def test_a_line_without_end_is_skipped_and_the_setting_switches_the_tools_off_at_once(home):
    with open_client(home) as client:
        client.send(b"x" * 3 * MESSAGE_BYTES_MAX, b"\xff", LIST)
        assert [client.receive()["error"]["code"] for _ in range(2)] == [-32600, -32700]
        assert client.receive()["result"]["tools"]
        os.makedirs(home.data_dir)
        set_setting(home, "tools", "off")
        write_rules_file(home, load_settings(home, {}))
        client.send(LIST)
        assert client.receive()["result"]["tools"] == []
        assert "switched" in client.call("whoami")[1]


def test_the_server_ends_with_its_parent_although_its_input_stays_open(home):
    parent = "import subprocess, sys; subprocess.Popen(sys.argv[1:]).wait()"
    with subprocess.Popen(
        [sys.executable, "-S", "-c", parent, *server_argv(home)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        process.stdin.write(LIST + b"\n")
        process.stdin.flush()
        assert process.stdout.readline()
        process.kill()
        assert process.stdout.read() == b""


@pytest.mark.parametrize(("agent", "folder"), [("claude", "skills/hivemesh"), ("codex", "hivemesh/plugin")])
def test_the_installed_server_imports_nothing_of_the_project_and_nothing_large(home, tmp_path, agent, folder):
    config = plugin_files(home, agent, "0.5.0")[f"{folder}/.mcp.json"]
    server = json.loads(config)["mcpServers"]["hivemesh"]
    assert os.path.isabs(server["command"])
    for name in ("node", "json", "select", "_socket", "__future__", "sitecustomize", "os"):
        (tmp_path / f"{name}.py").write_text("open('canary', 'w')")
    argv, environ = (
        [server["command"], "-X", "importtime", *server["args"]],
        {"PYTHONPATH": str(tmp_path), "PATH": str(tmp_path)},
    )
    done = subprocess.run(
        argv, input=call_line(1, "whoami"), env=environ, cwd=tmp_path, capture_output=True, check=True
    )
    assert b"not running" in done.stdout
    assert not Path(tmp_path, "canary").exists()
    assert not {line.split()[-1] for line in done.stderr.decode().splitlines()} & {
        "re",
        "typing",
        "trio",
        "mesh",
        "socket",
        "enum",
    }
    assert probe_server(config, {}).tools == len(TOOLS)
    assert probe_server(config.replace(b"start.py", b"gone.py"), {}) is None
