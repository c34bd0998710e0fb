"""Finds what keeps the agents' hooks from working, without running them."""

from __future__ import annotations

from typing import NamedTuple

from node.base.agents.parts.plugin import Problem
from node.cli.console import Console
from node.hooks.gate.compiled import read_compiled
from node.hooks.plugins.broken_hooks import check_age
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.verify import UPGRADE, check_consent, check_files


class Missing(NamedTuple):
    """One item of ``init --check``.

    Attributes:
        check: ``plugin``, ``trust`` or ``gate``.
        agent: The agent that it concerns; None for both.
    """

    check: str
    agent: str | None
    found: str
    mend: str


def list_missing(console: Console, plugins: list[Plugin], *, with_older: bool = False) -> list[Missing]:
    """List all that keeps the hooks from working; ``with_older`` adds the plugins that a script can upgrade."""
    missing = []
    for plugin in plugins:
        older = check_age(plugin)
        if older and with_older and not plugin.part.trust:
            missing.append(Missing("plugin", plugin.agent, *older))
        elif not older and (problem := check_files(plugin)):
            missing.append(Missing("plugin", plugin.agent, *problem))
        elif problem := check_consent(plugin, console.environ, console.read_settings().programs[plugin.agent]):
            missing.append(Missing("trust", plugin.agent, *problem))
    if any(plugin.is_installed() for plugin in plugins) and (problem := check_rules(console)):
        missing.append(Missing("gate", None, *problem))
    return missing


def check_rules(console: Console) -> Problem | None:
    """Check that the hooks can read the compiled rules."""
    if read_compiled(console.home.gate_dir) is None:
        return Problem(
            f"the compiled rules in {console.home.gate_dir} are missing or damaged, so every call asks", UPGRADE
        )
    return None
