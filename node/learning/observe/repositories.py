"""Finds the repository in which something was observed. All functions block."""

from __future__ import annotations

from collections.abc import Iterable

from mesh.base.db import Connection
from node.base.config.project_names import names_of
from node.sessions.transcripts import store
from node.sessions.transcripts.stored_paths import revealed
from node.sessions.transcripts.workspace import read_identified_place


def repository_at(folder: str, project: str) -> str:
    """Return the identity of the repository around a folder; empty if there is none with this name."""
    place = read_identified_place(revealed(folder))
    return place.repository if project in names_of(place.project or "/") else ""


def first_folders(connection: Connection, sessions: Iterable[store.Key]) -> dict[store.Key, str]:
    """Read the folder in which each session began, which decides its project; empty if it is unknown."""
    positions = {key: store.main_position(connection, *key) for key in sessions}
    return {key: (one and one.state.folder) or "" for key, one in positions.items()}
