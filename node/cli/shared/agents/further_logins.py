"""The step of ``init`` that offers the agents' logins which the settings do not name."""

from __future__ import annotations

from node.base.config.settings import Settings
from node.cli.console import Console, shown
from node.hooks.plugins.install import Plugin
from node.hooks.plugins.logins import ADD_LOGINS, further_logins, named_folders


def choose_logins(console: Console, settings: Settings, agent: str | None, *, wanted: bool | None) -> list[Plugin]:
    """Return the further logins to add. ``--yes`` adds none, because a login may be an employer's."""
    if wanted is False:
        return []
    found = [one for one in further_logins(console.home, settings, console.environ) if agent in (None, one.agent)]
    if wanted or not found:
        return found
    if not console.asks_person():
        for one in found:
            console.warn(describe_login(one))
        console.warn(f"  to fix: {ADD_LOGINS}")
        return []
    console.warn("A login that you add gets the hooks, and your machines list its sessions.")
    if settings.hive_memory != "off":
        console.warn("Its memory is shared as that of your other logins is.")
    return [one for one in found if console.ask(f"Add the {one.title} login in {shown(one.folder)}?")]


def describe_login(login: Plugin) -> str:
    """Say what is missing for a login that the settings do not name."""
    missing = "its sessions are not read" if login.is_installed() else "no rule holds there, and undo saves nothing"
    return shown(f"{login.title} has another login in {login.folder}: {missing}")


def settings_with(logins: list[Plugin], settings: Settings) -> dict[str, list[str]]:
    """Return the changed settings; the folders that are in use stay first, also if they were only a default."""
    changes = {}
    for agent, named in named_folders(settings).items():
        if added := [one.folder for one in logins if one.agent == agent]:
            changes[f"sessions.{agent}_dir"] = [str(folder) for folder in (*named, *added)]
    return changes
