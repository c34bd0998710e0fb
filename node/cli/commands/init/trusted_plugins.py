"""Asks before ``init`` replaces a plugin that its agent would have to trust again."""

from __future__ import annotations

from node.base.config.settings import Settings
from node.cli.console import Console, shown
from node.hooks.plugins.broken_hooks import REPLACE_TRUSTED, works_unchanged, would_lose_trust
from node.hooks.plugins.install import Plugin
from node.tasks.agent.setup import find_executable


def settle_trusted(console: Console, plugins: list[Plugin], settings: Settings, *, is_agreed: bool = False) -> None:
    """Say which agents must trust their plugin again, and mark as kept those to which the person does not agree.

    ``--yes`` is no such consent: scripts pass it, and nobody is there to open the agent afterwards.
    """
    for plugin in plugins:
        program = settings.programs[plugin.agent]
        if not would_lose_trust(plugin, console.environ, find_executable(program, console.environ) or program):
            continue
        count = plugin.part.count_open_sessions(plugin.folder)
        sessions = f"its open sessions ({count} now)" if count else "its open sessions"
        console.warn(
            f"{plugin.title} has to trust the plugin in {shown(plugin.folder)} again if it is updated. "
            f"Until you do that, no rule applies in {plugin.title}, and {sessions} run unguarded."
        )
        if is_agreed or not works_unchanged(plugin):
            continue
        if console.asks_person() and console.ask(f"Update it now? Afterwards, {plugin.part.trust}."):
            continue
        plugin.is_kept = True
        console.warn(f"the trusted plugin stays, and your rules hold; to update it: {REPLACE_TRUSTED}")
