"""A running node mends its hooks and names what is not in force (``node.machines.doctor.watch_protections``,
``node.machines.doctor.protections``).
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Node, open_network, until


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        node = network.node("mini")
        (node.user / ".claude/projects").mkdir(parents=True)
        node.environ.pop("CLAUDE_CONFIG_DIR", None)
        node.up()
        yield node


def says(node: Node, text: str) -> bool:
    """Tell whether `status` warns of something; `fleet` must agree."""
    found = any(text in warning for warning in node.ask("status")["warnings"])
    assert (text in node.run("fleet").err) == found
    return found


def test_hooks_are_mended_or_named(node: Node):
    assert "no hooks are installed" in node.run("rule", "add", 'deny command="touch no*"').err
    assert says(node, "no hooks are installed")
    node.run("init", "--yes", "--agent", "claude")
    hooks = node.user / ".claude/skills/hivemesh/hooks/hooks.json"
    right = hooks.read_text()
    python = json.loads(right)["hooks"]["PreToolUse"][0]["hooks"][0]["command"].split()[0]
    hooks.write_text(right.replace(python, "/gone/python"))
    until("the hooks are mended", lambda: hooks.read_text() == right)
    assert not says(node, "Claude Code")

    node.run("down")
    assert node.end(None) == 0
    hooks.write_text(right.replace(python, "/gone/python"))
    assert "/gone/python, which is gone" in node.run("rule").err
    node.up()
    assert not says(node, "Claude Code")
    assert hooks.read_text() == right
    hooks.unlink()
    assert says(node, "no rule applies to Claude Code")
    assert not hooks.exists()


def test_rules_that_do_not_hold_are_named(node: Node):
    added = node.run("rule", "add", "deny path=*.pem,*.key")
    assert """rule add 'deny path="*.key"'""" in added.err
    checked = node.ask("rule", "check")
    assert (checked["ok"], checked["active"], checked["warnings"][0]["instead"]) == (
        True,
        1,
        ['deny path="*.pem"', 'deny path="*.key"'],
    )
    assert says(node, "may never match")

    config = node.home / "config.toml"
    config.write_text(config.read_text().replace("*.pem,*.key", "*.pem"))
    assert says(node, "not in force yet")
    config.write_text("")
    node.run("config", "reload")
    assert says(node, "has lost: 1 rule")
    assert "has lost: 1 rule" in node.run("rule").err
