"""Names the agents that are installed on this machine, and that no rule binds or no limit interrupts."""

from __future__ import annotations

import shutil
from contextlib import suppress

from mesh.base.errors import MeshError
from node.base import replies
from node.base.agents.registry import all_agents, all_of, get_agent, title_of
from node.cli.console import Console, shown
from node.cli.shared.agents.missing_hooks import list_missing
from node.hooks.plugins.install import find_plugins
from node.hooks.plugins.logins import named_folders
from node.hooks.plugins.receipts import installed_agents


def print_coverage(console: Console) -> None:
    """Say which agents have working hooks here, if an installed one has none."""
    try:
        settings = console.read_settings()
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
    """Name what a limit cannot interrupt: such agents with hooks here, and the other agents' sessions of that kind."""
    hooked = [get_agent(name) for name in installed_agents(console.home) if only in (None, name)]
    titles = [agent.title for agent in hooked if agent.pause_ends_turn not in ("hook", "server")]
    if console.has_node():
        with suppress(MeshError):  # The limit is set, whether or not the sessions can be listed.
            for row in console.call(replies.FLEET, {"own": True, "without_git": True}):
                title = title_of(row["agent"])
                if row.get("turn_goes_on") and only in (None, row["agent"]) and title not in titles:
                    titles.append(f"{title} in {row['project']}")
    if titles:
        console.flush()
        names = all_of(sorted(set(titles)))
        console.note(shown(f"{names} cannot be interrupted; at the limit, tool calls are blocked instead"))
