"""Lists that are merged from the records of all agents."""

from __future__ import annotations

from node.base.agents.registry import all_agents

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# What several agents share.
_OTHER_MARKS = ("AI_AGENT",)
_OTHER_SETTINGS = (".mcp.json", ".agents/plugins")

MARKS = frozenset({*_OTHER_MARKS, *(mark for agent in all_agents() for mark in agent.marks)})
"""Environment variables that agents set for the commands that they start."""
PROGRAMS = tuple(agent.program for agent in all_agents())
FOLDER_VARIABLES = tuple(agent.folder_variable for agent in all_agents() if agent.folder_variable)
SESSION_VARIABLES = tuple(agent.session_variable for agent in all_agents() if agent.session_variable)


def guarded_paths() -> dict[str, Any]:
    """Build the agents' part of the danger table. It is stored with the compiled rules, so a hook loads one record."""
    agents = all_agents()
    return {
        "settings": list(dict.fromkeys([*(path for one in agents for path in one.settings_paths), *_OTHER_SETTINGS])),
        "secrets": [f"{one.folder}/{name}" for one in agents for name in one.secret_files],
        "variables": {one.name: one.folder_variable for one in agents if one.folder_variable},
        "defaults": {
            one.folder_variable: one.folder for one in agents if one.folder_variable and not one.folder_in_variable
        },
    }
