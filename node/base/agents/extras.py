"""The agents that have a quota, and those whose notes and skills are shared."""

from node.base.agents.registry import all_agents

_PARTS = {agent.name: agent.extras for agent in all_agents() if agent.extras}

QUOTAS = {name: part.quota for name, part in _PARTS.items() if part.quota}
"""How each agent reports its quota, by its name."""
STATUS_LINE_AGENT = next(name for name, quota in QUOTAS.items() if quota.in_status_line)
NOTES_AGENT, NOTES = next((name, part.notes) for name, part in _PARTS.items() if part.notes)
LIBRARY_AGENT, LIBRARY = next((name, part.library) for name, part in _PARTS.items() if part.library)
