"""Tests of what real nodes learn from the real agents."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Network, Node, open_network, repository
from tests.process.prompts import verb
from tests.support.fakes.agents import needs, open_agents


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


def counts(node: Node, category: str) -> dict[str, tuple[int, int]]:
    return {
        one["pattern"]: (one["positive"], one["negative"])
        for one in verb(node, "hive.lessons")
        if one["category"] == category
    }


@needs("codex", "tmux")
def test_patches_of_a_real_codex_count_and_the_answers_of_rules_never(nodes: Network) -> None:
    laptop = nodes.node("laptop")
    with open_agents(laptop) as agents:
        laptop.up().run("init", "--yes")
        agents.trust_hooks()
        verb(laptop, "config.set", key="rules", value='allow command="touch ruled"', how="add")
        verb(laptop, "config.set", key="rules", value='deny command="touch barred"', how="add")
        verb(laptop, "config.set", key="sessions.codex_wait_s", value="1")
        terminal = agents.terminal("codex", shop := repository(laptop), "--sandbox", "read-only")
        terminal.prompt("ESCALATE touch ruled", "ESCALATE touch barred", "SAY ruled")
        terminal.wait_said("ruled")
        assert (shop / "ruled").exists()
        (shop / "src").mkdir(exist_ok=True)
        for step, key in (("WRITE src/a.py one", "Enter"), ("WRITE docs/b.md two", "Escape")):
            terminal.prompt(step, "SAY written")
            terminal.answer(key)
            terminal.wait_said("written")
        terminal.prompt("SAY over")
        terminal.wait_said("over")
        verb(laptop, "hive.learn")
        assert counts(laptop, "permission") == {"src/*.py": (1, 0), "docs/*.md": (0, 1)}


@needs("claude", "tmux")
def test_the_automatic_mode_of_a_real_claude_teaches_no_permission(nodes: Network) -> None:
    laptop = nodes.node("laptop")
    with open_agents(laptop) as agents:
        laptop.up().run("init", "--yes")
        terminal = agents.terminal("claude", shop := repository(laptop), "--permission-mode", "auto")
        terminal.prompt(f"WRITE {shop}/a.py one", "DO touch b", "SAY over")
        terminal.wait_said("over")
        assert (shop / "a.py").exists()
        verb(laptop, "hive.learn")
        assert counts(laptop, "permission") == {}
