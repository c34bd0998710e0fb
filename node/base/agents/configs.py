"""The table of the agents whose instructions and settings can be carried into a task."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from node.base.agents.catalog import CLAUDE, CODEX
from node.base.agents.claude import collect as claude_collect
from node.base.agents.claude import install as claude_install
from node.base.agents.codex import collect as codex_collect
from node.base.agents.codex import install as codex_install
from node.base.agents.config import Collector, Installation, Target
from node.base.messages.agent_config import AgentConfig


@dataclass(frozen=True, slots=True)
class ConfigFormat:
    """The functions for one agent.

    Attributes:
        denials: Lists the permissions that deny; they go to every worker.
        collect: Gathers all the rest.
        install: Decides on the worker what takes effect, and trusts nothing that it is given.
    """

    denials: Callable[[Collector], list[str]]
    collect: Callable[[Collector], AgentConfig]
    install: Callable[[AgentConfig, Target], Installation]


CONFIG_FORMATS: Mapping[str, ConfigFormat] = {
    CLAUDE: ConfigFormat(claude_collect.denials, claude_collect.collect, claude_install.install),
    CODEX: ConfigFormat(codex_collect.denials, codex_collect.collect, codex_install.install),
}
