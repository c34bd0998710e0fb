"""``doctor --agents``: lists what HiveMesh can do with each agent, and which of them are ready on this machine."""

from __future__ import annotations

from typing import Any

import trio

from node.base.agents.abilities import ABILITIES, abilities_of
from node.base.agents.registry import all_agents
from node.cli.console import Console
from node.cli.shared.agents.hook_checks import plugins_of
from node.cli.shared.agents.missing_hooks import list_missing
from node.cli.table import print_table
from node.tasks.agent.setup import find_executable, find_program, is_too_old


def show_agents(console: Console) -> int:
    """Print the table; it needs no node."""
    settings = console.read_settings()
    plugins = plugins_of(console, settings)
    missing = {one.agent: one for one in list_missing(console, [plugin for plugin in plugins if plugin.is_installed()])}
    rows = []
    for agent in all_agents():
        name, can = agent.name, abilities_of(agent)
        if not any(can.values()):
            continue
        has_hooks, problem = agent.has("plugin"), missing.get(name) or missing.get(None)
        is_installed = any(plugin.agent == name and plugin.is_installed() for plugin in plugins)
        can["tools"] &= settings.tools == "on"
        state = None if not has_hooks else "missing" if not is_installed else "broken" if problem else "ready"
        mend = "hivemesh init" if state == "missing" else problem.mend if problem and state == "broken" else ""
        program = find_executable(settings.programs[name], console.environ)
        if can["delegate"] and program:
            can["delegate"] = not trio.run(is_too_old, name, find_program(program, console.environ), console.environ)
        rows.append(
            {
                "agent": name,
                "program": program or None,
                "plugin": state,
                "tested": list(agent.tested),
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
    cells += [(about, *("yes" if row["can"][name] else "-" for row in rows)) for name, about in ABILITIES.items()]
    print_table(console, ("HIVEMESH", *(row["agent"].upper() for row in rows)), cells)
    console.flush()
    for row in rows:
        if row["program"] and row["mend"]:
            console.note(f"{row['agent']}: its plugin is {row['plugin']}, so no rule applies; to fix: {row['mend']}")
