"""The places outside the work tree where the agents keep a session's files (Claude Code 2.1.357, Codex 0.177.3).

Codex has its plan, to-do list and tool results in the transcript, and a transcript of its own for each sub-agent.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from node.base.agents.registry import get_agent


@dataclass(frozen=True, slots=True)
class Place:
    """A kind of file of a session.

    Attributes:
        about: Its name for people.
        pattern: Its files or folders below the agent's own folder; ``{slug}`` is a name in the transcript.
        is_work: A person would miss it. The others only serve the conversation.
    """

    agent: str
    about: str
    pattern: str
    is_work: bool = False


PLANS = Place("claude", "plans", "plans/{slug}*.md", is_work=True)
TODOS = Place("claude", "the to-do list", "tasks/{session}")
TOOL_RESULTS = Place("claude", "tool results", "projects/*/{session}/tool-results")
SUBAGENTS = Place("claude", "sub-agents", "projects/*/{session}/subagents")
MEMORY = Place("claude", "memory", "projects/*/memory", is_work=True)
PLACES = (
    PLANS,
    TODOS,
    TOOL_RESULTS,
    MEMORY,
    SUBAGENTS,
    Place("claude", "workflows", "projects/*/{session}/workflows", is_work=True),
    Place("claude", "the transcript", "projects/*/{session}.jsonl"),
    Place("claude", "earlier versions of files, for /rewind", "file-history/{session}"),
    Place("claude", "pasted images", "image-cache/{session}"),
    Place("codex", "the transcript", "sessions/*/*/*/rollout-*{session}*.jsonl"),
    Place("codex", "generated images", "generated_images/{session}", is_work=True),
)
SCRATCH = "claude-{uid}/*/{session}"
"""Claude Code's folder for scratch files and the output of background commands, below the temporary folder."""


def place_of(path: str) -> Place | None:
    """Return the kind of a file of any session, by its path in a home; None for settings, logins and caches."""
    parts = path.split("/")
    for place in PLACES:
        wanted = [get_agent(place.agent).folder, *place.pattern.format(session="*", slug="").split("/")]
        if len(parts) >= len(wanted) and all(map(fnmatchcase, parts, wanted)):
            return place
    return None


def present_places(agent: str, folders: Iterable[Path], session: str, slug: str = "") -> list[tuple[str, Path]]:
    """List description and path of each existing place of a session, without the memory that all sessions share."""
    return [
        (place.about, path)
        for folder in folders
        for place in PLACES
        if place.agent == agent and place != MEMORY
        for path in sorted(folder.glob(place.pattern.format(session=session, slug=slug)))
    ]
