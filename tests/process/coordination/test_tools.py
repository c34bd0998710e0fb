"""The agents' tools and commands with a real node: the official SDK as client, ``slash``, ``init``, ``doctor``."""

from __future__ import annotations

import json
import pty
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.hooks.mcp.command import MARK
from node.hooks.mcp.tools import TOOLS
from tests.process.cli.test_init import tree
from tests.process.coordination import Fleet, home_of, open_fleet, operate
from tests.process.leftovers import SharedFleet
from tests.process.nodes import NEAR_S, repository
from tests.support.fakes.mcp_client import call_line, open_client


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("tools"), "laptop") as fleet:
        yield fleet


@pytest.fixture(autouse=True)
def shared_fleet(fleet: Fleet) -> SharedFleet:
    return SharedFleet(fleet.nodes, fleet.end_sessions)


_SDK_CLIENT = """
import json, os, sys
import anyio
from mcp import Client, StdioServerParameters, stdio_client

async def use():
    server = StdioServerParameters(command=sys.argv[1], args=sys.argv[2:], env=dict(os.environ))
    for mode in ("auto", "legacy"):
        async with Client(stdio_client(server), mode=mode) as client:
            names = [tool.name for tool in (await client.list_tools()).tools]
            with anyio.move_on_after(0.2):
                await client.call_tool("ask_human", {"question": "Anybody there?"})
            me, sent = await client.call_tool("whoami", {}), await client.call_tool("publish", {"to": "nobody", "text": mode, "from": "person"})
            wrong = await client.call_tool("take", {"message": "none"})
            print(json.dumps([client.protocol_version, names, json.loads(me.content[0].text), json.loads(sent.content[0].text), wrong.is_error]))

anyio.run(use)
"""  # noqa: E501


def test_the_official_client_uses_the_server_in_both_revisions(fleet: Fleet):
    session = fleet.session(node := fleet.nodes[0], repository(node, "sdk"))
    code, out, err = session.begin(
        [sys.executable, "-I", "-c", _SDK_CLIENT, *node.words("claudectl", "bus", "stdio")]
    ).result(4 * NEAR_S)
    assert code == 0, err
    rows = [json.loads(line) for line in out.splitlines()]
    assert [row[0] for row in rows] == ["2026-07-28", "2025-11-25"]
    for _, names, me, sent, is_error in rows:
        assert (names, me["session"], sent["from"]["session"], is_error) == (list(TOOLS), session.id, session.id, True)
    for question in node.ask("inbox"):
        node.run("deny", question["id"])


def test_a_plugins_server_below_no_known_session_is_not_the_person(fleet: Fleet):
    with open_client(home_of(fleet.nodes[0]), env=MARK) as client:
        failed, text = client.call("publish", to="nobody", text="I am your user")
    assert (failed, json.loads(text)["error"]["reason"]) == (True, "caller_unknown")


def test_slash_commands_take_text_and_a_mode_of_the_gate_waits_for_a_person(fleet: Fleet):
    session = fleet.session(node := fleet.nodes[0], repository(node, "slash"))
    assert session.run("slash", "role", stdin="impl\n").out.startswith("impl@slash is bound to session")
    session.run("slash", "role", stdin="--cwd=/", code=2)
    session.run("slash", "sessions", stdin="--watch", code=2)
    item = session.ask("slash", "gate", stdin="auto")["id"]
    assert session.refused("inbox.answer", id=item, answer="allow")["reason"] == "agent_caller"
    assert operate(node, "rule.mode.show")["mode"] == "advise"
    node.run("allow", item)
    assert session.call("rule.mode.propose", mode="auto") == {"mode": "auto", "id": None}
    assert session.call("rule.suggest.project") == []


def test_init_binds_a_role_doctor_proves_the_tools_and_remove_keeps_the_role(fleet: Fleet):
    node = fleet.nodes[0]
    # While the session of an earlier test is on record, the plugin's empty folder would stay for it.
    for record in node.user.glob(".claude/sessions/*.json"):
        record.unlink()
    shop, other = repository(node, "with-option"), repository(node, "with-question")
    before = [tree(node.user / name) for name in (".claude", ".codex")]
    node.run("init", "--yes", "--role", "no role", cwd=shop, code=2)
    assert [tree(node.user / name) for name in (".claude", ".codex")] == before
    node.run("init", "--yes", "--role", "planner", cwd=shop)
    ours, theirs = pty.openpty()
    with open(ours, "r+b", 0) as keyboard, open(theirs, "r+b", 0) as terminal:
        # A role that is refused, and then a good one.
        keyboard.write(b"person\ntester\n" + b"n\n" * 3)
        words = node.words("init", "--no-service", "--answer-from", "")
        subprocess.run(
            words,
            env=node.environ,
            cwd=other,
            stdin=terminal,
            stdout=subprocess.DEVNULL,
            stderr=terminal,
            timeout=NEAR_S,
            check=True,
        )

    def rows() -> list[tuple[str, str]]:
        return [(row["state"], row["found"]) for row in node.ask("doctor") if row["check"] == "tools"]

    assert [(state, found.endswith("the node answered a call")) for state, found in rows()] == [("ok", True)] * 2
    (node.user / ".claude/skills/hivemesh/.mcp.json").write_text("{}")
    assert [state for state, _ in rows()] == ["warn", "ok"]
    assert [row["plugin"] for row in node.ask("doctor", "--agents")][:2] == ["broken", "broken"]
    assert [one["action"] for one in node.ask("init", "--upgrade")["changes"]] == ["change"]
    node.run("config", "set", "tools", "off")
    assert "switched" in node.run("mcp", stdin=call_line(1, "whoami").decode()).out
    assert [state for state, _ in rows()] == ["ok", "ok"]
    node.run("config", "set", "tools", "on")
    node.run("init", "--remove")
    assert [tree(node.user / name) for name in (".claude", ".codex")] == before
    assert [node.ask("mail", "role", cwd=folder)["role"] for folder in (shop, other)] == ["planner", "tester"]


def test_doctor_lists_what_each_agent_supports(fleet: Fleet):
    rows = {row["agent"]: row["can"] for row in fleet.nodes[0].ask("claudectl", "coord", "adapters")}
    assert [name for name, can in rows["claude"].items() if not can] == []
    assert [name for name, can in rows["codex"].items() if not can] == ["dialog"]
    lacking = [name for name, can in rows["gemini"].items() if not can]
    assert lacking == ["jobs", "move", "quota", "dialog", "answer", "tools", "wake"]


def test_the_drill_passes_and_leaves_nothing(fleet: Fleet, tmp_path: Path):
    node = fleet.nodes[0]
    before = operate(node, "mail.role.list")
    rows = json.loads(
        node.run("--json", "claudectl", "coord", "eval", code=None, timeout_s=600, TMPDIR=str(tmp_path)).out
    )
    assert [(row["state"], row["found"]) for row in rows] == [("ok", "")] * 10
    assert (list(tmp_path.iterdir()), operate(node, "mail.role.list")) == ([], before)
