"""The files from which Claude Code takes its settings."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from node.base.agents.claude.managed import managed_files
from node.base.agents.config import Collector

USER, PROJECT, LOCAL, MANAGED = "user", "project", "local", "managed"


@dataclass(frozen=True, slots=True)
class Layer:
    """One file of settings; ``base`` is the folder at which its rooted patterns begin."""

    values: dict[str, Any]
    base: str
    scope: str

    @property
    def is_project(self) -> bool:
        """True for a file in the project, shared or local."""
        return self.scope in (PROJECT, LOCAL)


def read_layers(found: Collector) -> list[Layer]:
    """Read the files of settings; a later one wins."""
    origin = found.origin
    managed = [Layer(found.managed_settings(str(path)), origin.start, MANAGED) for path in managed_files(origin.folder)]
    if origin.is_managed_only:
        return managed
    layers = [Layer(found.settings(f"{origin.folder}/settings.json"), origin.folder, USER)]
    for level in origin.levels:
        layers.append(Layer(found.settings(f"{level}/.claude/settings.json"), level, PROJECT))
    for level in filter(None, (origin.main_top, *origin.levels)):
        layers.append(Layer(found.settings(f"{level}/.claude/settings.local.json"), origin.start, LOCAL))
    return layers + managed
