"""The proven sender or reader of a message, or the holder of a claim."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

PERSON, SUPERVISOR = "person", "supervisor"


@dataclass(frozen=True, slots=True)
class Party:
    """A person, a session, a delegated task or a node itself; found from the calling process, never from its word.

    Attributes:
        node: Id of its machine, as text.
        name: Name of its machine.
        session: The agent's id of the session, which ``/clear`` changes.
        task: Id of the delegated task or terminal that it runs in.
        role: Its role, or empty.
        project: Empty for a person, who may read every project.
        repository: Identity of its repository, or empty.
    """

    kind: Literal["person", "session", "task", "node"]
    node: str
    name: str
    agent: str = ""
    session: str = ""
    task: str = ""
    role: str = ""
    project: str = ""
    repository: str = ""
