"""Which commands and setups of tasks have the internet."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from node.base.agents.catalog import TASK_AGENTS
from node.base.config.egress_rules import is_in_subnets
from node.base.messages.access import Access
from node.base.messages.agents import AgentSpec
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.base.messages.terminals import SHELL, TerminalSpec
from node.tasks.state.internet import command_has_internet, setup_has_internet

RUN = TaskSpec(KIND_RUN, (b"make",), "shop", None, None, 60)
CLAUDE = AgentSpec("claude", "work")
STEP = StepSpec("job")
ROWS: dict[str, tuple[dict[str, Any], bool, bool]] = {
    "run": ({}, True, True),
    **{name: ({"agent": AgentSpec(name, "work")}, name == "claude", True) for name in TASK_AGENTS},
    "allowed commands": ({"agent": replace(CLAUDE, rules=("WebFetch", "Bash(make *)"))}, False, True),
    "allowed pages": ({"agent": replace(CLAUDE, rules=("WebFetch",))}, True, True),
    "follow-up": ({"agent": replace(CLAUDE, continues=bytes(16))}, True, False),
    "writer": ({"agent": CLAUDE, "step": STEP}, False, False),
    "check": ({"step": STEP}, False, False),
    "check of the base": ({"step": replace(STEP, shares_setup=True)}, False, True),
    "shell": ({"terminal": TerminalSpec(agent=SHELL)}, True, True),
    "terminal of Claude Code": ({"terminal": TerminalSpec(agent="claude")}, True, True),
    "terminal of Codex": ({"terminal": TerminalSpec(agent="codex")}, False, True),
}
"""The fields of a task, and whether its command and its setup have the internet without ``--auto``."""


@pytest.mark.parametrize("row", ROWS)
def test_who_has_the_internet(row: str):
    fields, *expected = ROWS[row]

    def found(**access: Any) -> list[bool]:
        task: Any = SimpleNamespace(spec=replace(RUN, access=Access(**access), **fields), agent_depth=0)
        return [command_has_internet(task.spec), setup_has_internet(task)]

    assert found() == expected
    assert found(optional_auto=True) == [True, True]
    assert found(offline=True) == found(offline=True, auto=True) == [False, False]


def test_neighbours_are_found_in_every_notation():
    own = [("192.0.2.130", 25), ("2001:db8:0:1::5", 128)]
    assert all(is_in_subnets(one, own) for one in ("192.0.2.255", "::ffff:192.0.2.129", "2001:db8:0:1:a::9"))
    assert not any(is_in_subnets(one, own) for one in ("192.0.2.127", "2001:db8:0:2::5"))
