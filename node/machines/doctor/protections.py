"""Warnings about protections that are not in force, for the node and for the commands that work without it. All of it
reads files.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import lru_cache

from mesh.base.errors import MeshError
from node.base.agents.parts.plugin import Problem
from node.base.config.gate_rules import masked
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.projects.work_tree import RULES_FILE, TreeFinder, resolved
from node.hooks.gate.misnamed_rule_files import misnamed_files, rules_in, similar_files
from node.hooks.gate.rules.unmatched import find_unmatched
from node.hooks.last_event import last_heard
from node.hooks.plugins.install import Plugin, find_plugins
from node.hooks.plugins.logins import named_folders
from node.inbox.notices.rule_handlers import own_lines

NAMED_MAX = 5
"""Rule lines, and repositories, that get a warning each; the others are counted."""
TREES_MAX = 32
"""Folders of running sessions whose rules are checked."""


def sentence(problem: Problem) -> str:
    """Write a problem of the hooks as a warning."""
    return f"{problem.found}; {'' if problem.mend.startswith('to ') else 'to fix: '}{problem.mend}"


def plugins_here(home: Home, settings: Settings) -> list[Plugin]:
    """List the plugins of the home's receipts, and of the agents' folders that exist."""
    return find_plugins(home, named_folders(settings), {"PATH": ""})


def _is_cautious(line: str) -> bool:
    return line.lstrip().lower().startswith(("deny", "ask", "limit"))


def unhooked_warnings(home: Home, rules: Iterable[str], plugins: Sequence[Plugin]) -> list[str]:
    """Warn of rules on a machine whose agents are used and have never had hooks, as after a restore."""
    used = [plugin for plugin in plugins if plugin.was_used()]
    if (
        not used
        or not any(map(_is_cautious, rules))
        or any(plugin.is_installed() for plugin in plugins)
        or last_heard(home)
    ):
        return []
    titles = " and ".join(dict.fromkeys(plugin.title for plugin in used))
    return [
        f"your rules do not apply to sessions of {titles} that you start yourself: no hooks are installed; to fix: "
        "hivemesh init"
    ]


@lru_cache(maxsize=NAMED_MAX + TREES_MAX)
def _unmatched(lines: tuple[str, ...]) -> list[tuple[int, str]]:
    return [(place, str(found)) for place, line in enumerate(lines) if (found := find_unmatched(line))]


def _capped(warnings: list[str], noun: str) -> list[str]:
    return (
        warnings
        if len(warnings) <= NAMED_MAX
        else [*warnings[:NAMED_MAX], f"{len(warnings) - NAMED_MAX} more {noun}: hivemesh rule check"]
    )


def stray_warnings(home: Home, rules: Sequence[str]) -> list[str]:
    """Warn of a file of rules beside ``config.toml``, which nothing reads."""
    paths = [path for path in similar_files(home.config_dir) if rules_in(path, home.config_dir).keys() - set(rules)]
    return [
        f"the rules in {path} are not in force: your own are in config.toml; to fix: hivemesh rule add - < {path}"
        for path in paths
    ]


def rule_warnings(home: Home, rules: tuple[str, ...], *, is_overridden: bool = False) -> list[str]:
    """Warn of own lines that can match nothing, and of those that the file has and ``rules``, the lines in force, have
    not.
    """
    found = _capped(
        [f"rule {place + 1}, `{masked(rules[place])}`, may never match: {why}" for place, why in _unmatched(rules)],
        "rules may never match",
    )
    try:
        if not is_overridden and {line.strip() for line in own_lines(home) if _is_cautious(line)} - set(
            map(str.strip, rules)
        ):
            found.append(f"{home.config_file} has rules that are not in force yet; to fix: hivemesh config reload")
    except MeshError as error:
        found.append(f"the last edit of the settings is not in force: {error.message}")
    return found + stray_warnings(home, rules)


def repository_warnings(folders: Iterable[str]) -> list[str]:
    """Warn of the rules files around some folders. Their text is anybody's, and other projects' agents read warnings,
    so it is not quoted.
    """
    finder, found = TreeFinder(), []
    for top in dict.fromkeys(
        tree.top for folder in sorted(set(folders))[:TREES_MAX] for tree in finder.around(resolved(folder))
    ):
        with suppress(OSError):
            lines = rules_in(path := os.path.join(top, RULES_FILE), top)
            if unmatched := _unmatched(tuple(lines)):
                numbers = ", ".join(str([*lines.values()][place]) for place, _ in unmatched[:NAMED_MAX])
                found.append(
                    f"{path} has rules that may never match (line {numbers}); see in that folder: hivemesh rule check"
                )
            found += [
                f"the rules in {other} are not in force: only {RULES_FILE} is read" for other in misnamed_files(top)
            ]
    return _capped(found, "files have such rules; see in their folders")
