"""A login through which a model can read past sessions."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from node.hooks.provider import provider_hash
from node.learning.distil.history import PastSession


@dataclass(frozen=True, slots=True)
class ReadingLogin:
    """An agent's login on this machine.

    Attributes:
        provider: The hash that hooks record for its sessions.
        title: Names agent, login and provider for a person, without secrets.
        folder: The agent's folder, which has its transcripts.
        variables: The agent's environment.
    """

    agent: str
    provider: str
    title: str
    folder: Path
    variables: Mapping[str, str] = field(repr=False)

    def may_have_run(self, session: PastSession) -> bool:
        """Tell whether nothing in a session's files points to another login or provider. Blocks."""
        if session.agent != self.agent or not Path(session.path).resolve().is_relative_to(self.folder.resolve()):
            return False
        return provider_hash(self.agent, self.variables, session.folder, session.path) == self.provider
