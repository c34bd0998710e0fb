"""Finds the agents' logins that the settings do not name, such as ``~/.claude-work``; no rule holds in them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from glob import glob, iglob
from pathlib import Path

from node.base.agents.registry import get_agent, names_with
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.hooks.plugins.install import Plugin, find_plugins
from node.hooks.plugins.receipts import Receipt

ADD_LOGINS = "hivemesh init --all-logins"
_PLACES = (".{}*", ".{}?*/*", ".config/{}*")
_BACKUP = re.compile(r"(?i)[-_.](bak|backups?|old|orig)(?![a-z])")


def named_folders(settings: Settings) -> dict[str, tuple[Path, ...]]:
    """Return the folders that the settings name for each agent that has a plugin."""
    return {agent: settings.agent_folders[agent] for agent in names_with("plugin")}


def further_logins(home: Home, settings: Settings, environ: Mapping[str, str]) -> list[Plugin]:
    """List the logins that are not in the settings, except those that report to another node of this machine."""
    found = []
    for agent, named in named_folders(settings).items():
        if not get_agent(agent).login_signs:
            continue
        seen = set(map(os.path.realpath, named))
        for folder in _candidates(agent, environ):
            if os.path.realpath(folder) not in seen and _is_login(agent, folder):
                seen.add(os.path.realpath(folder))
                found.append(Plugin(home, Receipt(agent, folder)))
    return [plugin for plugin in found if not plugin.other_home()]


def logins_without_hooks(home: Home, settings: Settings, environ: Mapping[str, str]) -> list[Plugin]:
    """List all logins, in the settings or not, in which this home's plugin is not installed; reads only files."""
    named = find_plugins(home, named_folders(settings), {"PATH": ""})
    return [plugin for plugin in (*named, *further_logins(home, settings, environ)) if not plugin.is_installed()]


def _candidates(agent: str, environ: Mapping[str, str]) -> Iterator[str]:
    account = environ.get("HOME") or os.path.expanduser("~")
    for place in _PLACES:
        for name in sorted(glob(place.format(agent), root_dir=account)):
            if not _BACKUP.search(name):
                yield os.path.join(account, name)
    if os.path.isabs(chosen := environ.get(get_agent(agent).folder_variable, "")):
        yield chosen


def _is_login(agent: str, folder: str) -> bool:
    """Check for files of the agent itself; many other tools have folders such as ``~/.claude-mem``."""
    return any(any(iglob(pattern, root_dir=folder)) for pattern in get_agent(agent).login_signs)
