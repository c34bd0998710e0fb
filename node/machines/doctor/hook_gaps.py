"""Finds the logins and sessions of this machine that no hook reaches, for its report on the rules."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from node.base.agents.catalog import KNOWN
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.messages.everywhere import Gap
from node.base.system.files import read_plain
from node.base.system.process_table import process_table
from node.hooks.gate.work_tree import TreeFinder
from node.hooks.plugins.codex_config import FILE_BYTES_MAX
from node.hooks.plugins.content import TITLES
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.logins import logins_without_hooks
from node.hooks.plugins.receipts import installed_since_ms, read_receipts
from node.hooks.protocol import CODEX, EVENTS
from node.hooks.report import parse_object_untrusted
from node.limits.everywhere.gaps import BROKEN_HOOKS, NO_HOOKS, OTHER_AGENT, UNGUARDED, gaps_of
from node.sessions.status.summary import SessionState


def _title(plugin: Plugin) -> str:
    title, folder = TITLES[plugin.agent], plugin.folder.name
    return title if folder == KNOWN[plugin.agent].folder else folder


def _unhooked(home: Home, settings: Settings) -> list[Plugin]:
    """List the logins without hooks; beside one with hooks, only those that were ever used."""
    without = logins_without_hooks(home, settings, os.environ)
    if not read_receipts(home):
        return without
    return [one for one in without if (one.folder / ("sessions" if one.agent == CODEX else "projects")).is_dir()]


def _began_before(pid: int, at_ms: int) -> bool:
    facts = process_table().facts(pid)
    return facts is not None and 0 < facts.started_ms < at_ms


def switching_files(folders: Iterable[str]) -> list[Path]:
    """List the settings of Claude Code that switch all hooks off in some folders or their work trees; blocks."""
    finder, found = TreeFinder(), []
    for folder in sorted({place for one in set(folders) for place in (one, finder.nearest(one).top) if place}):
        for name in ("settings.local.json", "settings.json"):  # The first that has the key wins.
            path = Path(folder, ".claude", name)
            fields = parse_object_untrusted(read_plain(path, FILE_BYTES_MAX, follow=True) or b"") or {}
            if fields.get("disableAllHooks") is True:
                found.append(path)
            if "disableAllHooks" in fields:
                break
    return found


def hook_gaps(
    home: Home,
    settings: Settings,
    broken: Sequence[Plugin],
    running: Sequence[SessionState],
    heard: Collection[str],
    outdated: Collection[SessionState],
) -> list[Gap]:
    """List the gaps among the agents that use the home's gate; blocks.

    Args:
        home: The node's folders.
        settings: The settings in force.
        broken: The plugins whose hooks may not run.
        running: The live sessions.
        heard: Ids of those of which a hook has reported since the node's start.
        outdated: Those that began before their hooks were fixed.
    """
    installed_ms = {agent: installed_since_ms(home, agent) for agent in EVENTS}

    def is_unguarded(state: SessionState) -> bool:
        if "unguarded" in state.body.health or state in outdated:
            return True
        # An agent reads hooks only at its start, and is marked only after a call has escaped.
        since_ms = installed_ms.get(state.body.agent)
        return bool(since_ms and state.pid and state.body.session not in heard and _began_before(state.pid, since_ms))

    unguarded = [one.body.session[: 13 if one.body.agent == CODEX else 8] for one in running if is_unguarded(one)]
    return [
        *gaps_of(NO_HOOKS, [_title(one) for one in _unhooked(home, settings)]),
        *gaps_of(BROKEN_HOOKS, [_title(one) for one in broken]),
        *gaps_of(UNGUARDED, sorted(unguarded)),
        *gaps_of(OTHER_AGENT, sorted({one.body.agent for one in running} - EVENTS.keys())),
    ]
