"""The ``sessions`` part of any agent, also of one that has none, and the places where transcripts are read."""

from __future__ import annotations

import functools
import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from node.base.agents.parts.sessions import SessionsPart
from node.base.agents.registry import find_agent

AgentFolders = Mapping[str, Sequence[Path]]
"""The folders of each agent by its name, such as ``~/.claude``; they need not exist."""

_HOOKS_ONLY = SessionsPart()


@functools.lru_cache(64)
def sessions_of(agent: str) -> SessionsPart:
    """Return an agent's part ``sessions``; without one, or for an unknown name, the defaults, which read nothing."""
    record = find_agent(agent)
    return (record.sessions if record else None) or _HOOKS_ONLY


def folder_of(agent: str, transcript: str, folders: AgentFolders) -> Path:
    """Return the agent's folder that has a transcript, given its real path; else its first one."""
    for folder in folders[agent]:
        if any(Path(transcript).is_relative_to(os.path.realpath(folder / root)) for root in sessions_of(agent).roots):
            return folder
    return folders[agent][0]
