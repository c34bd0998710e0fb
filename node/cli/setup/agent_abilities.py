"""``doctor --agents``: lists what HiveMesh can do with each agent, and which of them are ready on this machine."""

from __future__ import annotations

import shutil
from typing import Any

from node.base.agents.catalog import KNOWN
from node.base.agents.registry import get_agent, hook_of, names_with
from node.base.config.settings import load_settings
from node.cli.console import Console
from node.cli.setup.hook_checks import list_missing, plugins_of
from node.cli.table import print_table
from node.hooks.protocol import PRE_TOOL_USE
from node.tasks.agent.setup import find_executable

_ABOUT = {
    "sessions": "shows its sessions",
    "delegate": "delegates to it",
    "gate": "checks its calls",
    "dialog": "asks in its dialog",
    "tools": "gives it tools",
    "mail": "delivers mail",
    "wake": "wakes it when idle",
    "pause": "pauses and stops it",
    "claims": "claims its edits",
}
_WITH_HOOKS = ("gate", "mail", "wake", "pause", "claims")


def show_agents(console: Console) -> int:
    """Print the table; it needs no node."""
    settings = load_settings(console.home, console.environ)
    plugins = plugins_of(console, settings)
    missing = {one.agent: one for one in list_missing(console, [plugin for plugin in plugins if plugin.is_installed()])}
    rows = []
    for name in names_with("sessions"):
        has_hooks, problem = get_agent(name).has("hook"), missing.get(name) or missing.get(None)
        is_installed = any(plugin.agent == name and plugin.is_installed() for plugin in plugins)
        can = {"sessions": True, "delegate": name in KNOWN, **dict.fromkeys(_WITH_HOOKS, has_hooks)}
        can["tools"] = has_hooks and settings.tools == "on"
        can["dialog"] = has_hooks and hook_of(name).can(PRE_TOOL_USE, "ask")
        state = None if not has_hooks else "missing" if not is_installed else "broken" if problem else "ready"
        mend = "hivemesh init" if state == "missing" else problem.mend if problem and state == "broken" else ""
        program = (
            find_executable(settings.programs[name], console.environ)
            if name in KNOWN
            else shutil.which(name, path=console.environ.get("PATH"))
        )
        rows.append(
            {
                "agent": name,
                "program": program or None,
                "plugin": state,
                "tested": list(get_agent(name).tested),
                "can": can,
                "mend": console.advice(mend),
            }
        )
    return console.show(rows, _print)


def _print(console: Console, rows: list[dict[str, Any]]) -> None:
    """Print one column for each agent."""
    cells = [
        ("installed", *("yes" if row["program"] else "no" for row in rows)),
        ("plugin", *(row["plugin"] or "-" for row in rows)),
    ]
    cells += [(about, *("yes" if row["can"][name] else "-" for row in rows)) for name, about in _ABOUT.items()]
    print_table(console, ("HIVEMESH", *(row["agent"].upper() for row in rows)), cells, empty="")
    console.flush()
    for row in rows:
        if row["program"] and row["mend"]:
            console.note(
                f"{row['agent']}: its plugin is {row['plugin']}, so it has only the first two; to fix: {row['mend']}"
            )
