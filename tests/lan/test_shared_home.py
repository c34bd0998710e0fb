"""Two machines with one home folder. Each has its own host name, and cannot see the other's home of HiveMesh."""

from __future__ import annotations

import json
import os
import subprocess
import time
from pathlib import Path

import pytest

from node.hooks.protocol import PROBE_SESSION
from tests.fakes.transcripts import Claude, claude_usage
from tests.process.nodes import Node, open_network, until
from tests.process.prompts import verb

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
ENTER = 'mount -t tmpfs none "$1" && hostname "$2" && shift 2 && exec "$@"'


def hook(node: Node, event: str, session: str, command: str = "") -> str:
    """Run the installed hook as Claude Code does on a machine, and return its output."""
    hooks = json.loads((node.user / ".claude/skills/hivemesh/hooks/hooks.json").read_text())
    words = [*node.prefix, "sh", "-c", hooks["hooks"][event][0]["hooks"][0]["command"]]
    fields = {"session_id": session, "cwd": "/srv/shop", "tool_name": "Bash", "tool_input": {"command": command}}
    return subprocess.check_output(words, input=json.dumps(fields), env=node.environ, text=True)


def denied(node: Node) -> list[str]:
    return [name for name in ("one", "two") if '"deny"' in hook(node, "PreToolUse", PROBE_SESSION, f"echo {name}")]


def spend(node: Node, session: Claude, dollars: int) -> None:
    session.at_ms = time.time_ns() // 1_000_000
    session.prompt()
    session.reply(usage=claude_usage(dollars * 1_000_000, 0))
    session.write(node.user / ".claude")


def wait_for(nodes: tuple[Node, ...], usd: dict[str, int], sessions: list[tuple[str, str]]) -> None:
    def seen(node: Node) -> object:
        listed = sorted((row["session"], row["name"]) for row in verb(node, "fleet", all=True))
        return {row["key"]: row["usd"] for row in verb(node, "spend", by="node")["rows"]}, listed

    until(f"all show {usd} and {sessions}", lambda: all(seen(node) == (usd, sessions) for node in nodes))


def test_each_machine_keeps_its_rules_and_a_reply_counts_once(tmp_path: Path):
    with open_network(tmp_path) as network:
        one, two = both = network.node("one"), network.node("two")
        two.user, two.environ = one.user, one.environ
        folder = one.user / ".claude"
        old, new = (Claude(name, "/srv/shop", model="claude-haiku-4-5") for name in ("old", "new"))
        spend(one, old, 1)
        for node, other in (both, (two, one)):
            node.prefix = ["unshare", "--mount", "--uts", "sh", "-c", ENTER, "-", str(other.home), node.name]
            node.settings = f"rules = ['deny command=\"echo {node.name}\"']\n{node.settings}"
            node.prepare_start()
        one.up().run("init", "--hooks", "--agent", "claude")
        assert "is shared with one" in two.up().run("init", "--hooks", "--agent", "claude").out
        network.pair(one, two)

        written = {file: file.stat().st_ino for file in (folder / "skills").rglob("*")}
        for node in both:
            assert "warning" not in node.run("fleet").err, "this has the node look at its hooks"
            assert denied(node) == [node.name]
        assert written == {file: file.stat().st_ino for file in (folder / "skills").rglob("*")}
        assert one.ask("init", "--check", "--agent", "claude") == {"missing": []}
        wait_for(both, {"one": 1}, [("old", "one")])

        until("the reply is past", lambda: time.time() * 1000 > old.at_ms)
        for name, session, dollars in (("new", new, 2), ("old", old, 4)):
            hook(two, "SessionStart", name)
            until("two has taken it", (folder / f"hivemesh-sessions/claude-{name}").exists)
            spend(two, session, dollars)
        wait_for(both, {"one": 1, "two": 6}, [("new", "two"), ("old", "two")])

        assert "stays for the machines that share it: two" in one.run("init", "--remove").err
        assert (denied(one), denied(two)) == ([], ["two"])
        two.run("init", "--remove")
        assert [file for file in folder.rglob("*") if file.is_file() and file.suffix != ".jsonl"] == []
