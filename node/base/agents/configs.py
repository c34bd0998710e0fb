"""The table of the agents whose instructions and settings can be carried into a task."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from node.base.agents.catalog import CLAUDE, CODEX
from node.base.agents.claude import collect as claude_collect
from node.base.agents.claude import install as claude_install
from node.base.agents.claude import permissions
from node.base.agents.codex import collect as codex_collect
from node.base.agents.codex import install as codex_install
from node.base.agents.codex import profiles
from node.base.agents.config import Collector, Installation, Target
from node.base.messages.agent_config import AgentConfig


@dataclass(frozen=True, slots=True)
class ConfigFormat:
    """The functions for one agent.

    Attributes:
        denials: Lists the permissions that deny; they go to every worker.
        collect: Gathers all the rest.
        install: Decides on the worker what takes effect, and trusts nothing that it is given.
        unreadable_paths: Lists the patterns of the files that some denials forbid to read. For every agent, ``//a`` is
            absolute, ``~/a`` in the home and ``/a`` in the tree.
        deny_reading: Writes denials for such patterns.
    """

    denials: Callable[[Collector], list[str]]
    collect: Callable[[Collector], AgentConfig]
    install: Callable[[AgentConfig, Target], Installation]
    unreadable_paths: Callable[[Sequence[str]], list[str]]
    deny_reading: Callable[[Collector, Sequence[str]], list[str]]


CONFIG_FORMATS: Mapping[str, ConfigFormat] = {
    CLAUDE: ConfigFormat(
        claude_collect.denials,
        claude_collect.collect,
        claude_install.install,
        permissions.unreadable_paths,
        permissions.deny_reading,
    ),
    CODEX: ConfigFormat(
        codex_collect.denials,
        codex_collect.collect,
        codex_install.install,
        profiles.unreadable_paths,
        profiles.deny_reading,
    ),
}


def denials_for(agent: str, found: Collector, others: Mapping[str, str]) -> list[str]:
    """List an agent's denials, with the files that other agents may not read; ``others`` has their folders."""
    patterns = []
    for name, folder in others.items():
        kind = CONFIG_FORMATS[name]
        patterns += kind.unreadable_paths(kind.denials(Collector(found.files, replace(found.origin, folder=folder))))
    own = CONFIG_FORMATS[agent]
    return [*own.denials(found), *own.deny_reading(found, patterns)]
