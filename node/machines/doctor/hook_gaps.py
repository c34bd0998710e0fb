"""Finds the logins and sessions of this machine that no hook reaches, for its report on the rules."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from node.base.agents.formats import sessions_of
from node.base.agents.registry import get_agent
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.messages.everywhere import Gap
from node.base.projects.work_tree import TreeFinder
from node.base.system.process_table import process_table
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.logins import logins_without_hooks
from node.hooks.plugins.receipts import installed_since_ms, read_receipts
from node.limits.everywhere.gaps import BROKEN_HOOKS, NO_HOOKS, OTHER_AGENT, UNGUARDED, gaps_of
from node.sessions.status.summary import SessionState


def _title(plugin: Plugin) -> str:
    title, folder = plugin.title, plugin.folder.name
    return title if folder == os.path.basename(get_agent(plugin.agent).folder) else folder


def _unhooked(home: Home, settings: Settings) -> list[Plugin]:
    """List the logins without hooks; beside one with hooks, only those that were ever used."""
    without = logins_without_hooks(home, settings, os.environ)
    if not read_receipts(home):
        return without
    return [one for one in without if one.was_used()]


def _began_before(pid: int, at_ms: int) -> bool:
    facts = process_table().facts(pid)
    return facts is not None and 0 < facts.started_ms < at_ms


def project_switches(plugins: Sequence[Plugin], folders: Iterable[tuple[str, str]]) -> list[tuple[Path, Path, str]]:
    """List project, file and key of the settings that switch hooks off in some folders or their work trees; blocks.

    Args:
        plugins: The installed plugins.
        folders: Pairs of an agent and a folder in which it works.
    """
    finder, found = TreeFinder(), []
    parts, logins = {one.agent: one.part for one in plugins}, {one.folder for one in plugins}
    used = {(agent, folder) for agent, folder in folders if agent in parts}
    for agent, project in sorted(
        {(agent, one) for agent, cwd in used for one in (cwd, finder.nearest(cwd).top) if one}
    ):
        switch = parts[agent].project_switch(Path(project))
        if switch and switch[0].parent not in logins:
            found.append((Path(project), *switch))
    return list(dict.fromkeys(found))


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
    installed_ms = installed_since_ms(home)

    def is_unguarded(state: SessionState) -> bool:
        if state.body.guarded_again:
            return False
        if "unguarded" in state.body.health or state in outdated:
            return True
        # An agent reads hooks only at its start, and is marked only after a call has escaped.
        since_ms = installed_ms.get(state.body.agent)
        return bool(since_ms and state.pid and state.body.session not in heard and _began_before(state.pid, since_ms))

    unguarded = [one.body.session[: sessions_of(one.body.agent).id_chars] for one in running if is_unguarded(one)]
    return [
        *gaps_of(NO_HOOKS, [_title(one) for one in _unhooked(home, settings)]),
        *gaps_of(BROKEN_HOOKS, [_title(one) for one in broken]),
        *gaps_of(UNGUARDED, sorted(unguarded)),
        *gaps_of(OTHER_AGENT, sorted({one.body.agent for one in running} - installed_ms.keys())),
    ]
