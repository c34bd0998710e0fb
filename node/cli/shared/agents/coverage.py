"""Names the agents that are installed on this machine, and that no rule binds or no limit interrupts."""

from __future__ import annotations

import shutil
from contextlib import suppress

from mesh.base.errors import MeshError
from node.base import replies
from node.base.agents.registry import all_agents, all_of, get_agent
from node.base.config.settings import load_settings
from node.base.home.lock import lock_holder
from node.cli.client import call
from node.cli.console import Console
from node.cli.shared.agents.missing_hooks import list_missing
from node.hooks.plugins.install import find_plugins
from node.hooks.plugins.logins import named_folders
from node.hooks.plugins.receipts import installed_agents


def print_coverage(console: Console) -> None:
    """Say which agents have working hooks here, if an installed one has none."""
    try:
        settings = load_settings(console.home, console.environ)
    except MeshError:
        return  # Invalid settings are reported as that.
    plugins = find_plugins(console.home, named_folders(settings), console.environ)
    hooked = {plugin.agent: plugin.title for plugin in plugins if plugin.is_installed()}
    unbound = [
        agent
        for agent in all_agents()
        if agent.name not in hooked
        and shutil.which(settings.programs.get(agent.name, agent.program), path=console.environ.get("PATH"))
    ]
    if not unbound:
        return
    console.flush()
    broken = {one.agent for one in list_missing(console, [plugin for plugin in plugins if plugin.is_installed()])}
    # A problem without an agent is one of the rules themselves.
    if None not in broken and (titles := [title for name, title in hooked.items() if name not in broken]):
        console.note(f"guarded here: {all_of(titles)}")
    if titles := [agent.title for agent in unbound if agent.has("plugin")]:
        console.note(f"installed, but not guarded: {all_of(titles)}; to fix: hivemesh init")
    if titles := [agent.title for agent in unbound if not agent.has("plugin")]:
        console.note(f"installed, but HiveMesh cannot guard: {all_of(titles)}")


def print_endless_turns(console: Console, only: str | None) -> None:
    """Name the agents whose turn a limit cannot end: those with hooks here, and those with such a session anywhere."""
    names = {name for name in installed_agents(console.home) if get_agent(name).pause_ends_turn != "hook"}
    if lock_holder(console.home) is not None:
        with suppress(MeshError):  # The limit is set, whether or not the sessions can be listed.
            rows = call(console.home, replies.FLEET, {"own": True, "without_git": True})
            names.update(row["agent"] for row in rows if row.get("turn_goes_on"))
    titles = [
        f"{agent.title} without its background server" if agent.pause_ends_turn == "server" else agent.title
        for agent in all_agents()
        if agent.name in names and only in (None, agent.name)
    ]
    if titles:
        console.flush()
        console.note(f"at the limit, the turn goes on in {all_of(titles)}")
        console.note("  calls are denied, and the inbox offers to end a session that keeps spending")
