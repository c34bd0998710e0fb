"""The list of the agents' folders, and the refusal of an ability that an agent lacks."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from node.base.agents.parts.hook import HookPart
    from node.base.agents.parts.plugin import PluginPart
    from node.base.agents.record import Agent, PartName

NAMES = ("claude", "codex", "gemini", "opencode", "copilot", "pi", "cursor", "qwen")
"""Folders of ``node.base.agents``, in the order in which agents are shown and preferred."""
DEFAULT = NAMES[0]
"""The agent of a command that names none."""

_ABILITIES = {
    "hook": "be guarded by rules and limits",
    "plugin": "be given HiveMesh's hooks",
    "sessions": "have its sessions read",
    "task": "run as a delegated task",
    "terminal": "be started in a HiveMesh terminal",
    "extras": "share its quota, notes or skills",
}
_loaded: dict[str, Agent] = {}


def get_agent(name: str) -> Agent:
    """Return the record of one of NAMES, and load no other.

    Raises:
        KeyError: There is no such agent.
    """
    if name not in _loaded and name in NAMES:
        _loaded[name] = __import__(f"node.base.agents.{name}", fromlist=["AGENT"]).AGENT
    return _loaded[name]


def find_agent(name: str) -> Agent | None:
    """Return the record for a name from outside, such as from a newer machine; None if there is no such agent."""
    return get_agent(name) if name in NAMES else None


def find_hook(name: str) -> HookPart | None:
    """Return the part ``hook`` for any name; None if there is no such agent, or it has no hook."""
    return get_agent(name).hook if name in NAMES else None


def hook_of(name: str) -> HookPart:
    """Return the part ``hook`` of an agent that is known to have it, such as that of a hook's event."""
    part = get_agent(name).hook
    assert part is not None, name
    return part


def plugin_of(name: str) -> PluginPart:
    """Return the part ``plugin`` of an agent that is known to have it."""
    part = get_agent(name).plugin
    assert part is not None, name
    return part


def all_agents() -> list[Agent]:
    """Return the records of all agents."""
    return [get_agent(name) for name in NAMES]


def names_with(part: PartName) -> tuple[str, ...]:
    """Return the names of the agents that have a part, without importing the part."""
    return tuple(name for name in NAMES if get_agent(name).has(part))


def title_of(name: str) -> str:
    """Return an agent's product name; an unknown name stays as it is."""
    return get_agent(name).title if name in NAMES else name


def one_of(names: Sequence[str]) -> str:
    """Write a choice, such as ``a, b or c``."""
    return f"{', '.join(names[:-1])} or {names[-1]}" if len(names) > 1 else "".join(names)


def all_of(names: Sequence[str]) -> str:
    """Write a list, such as ``a, b and c``."""
    return f"{', '.join(names[:-1])} and {names[-1]}" if len(names) > 1 else "".join(names)


def refusal(name: str, part: PartName, ability: str = "", able: Sequence[str] | None = None) -> str:
    """Say that an agent is unknown or lacks an ability, and which agents have it.

    Args:
        name: The agent that was asked for.
        part: The part that gives the ability.
        ability: The words after "cannot", for an ability that not every such part gives.
        able: Names of the agents with that ability.
    """
    choice = one_of(names_with(part) if able is None else able)
    if name not in NAMES:
        return f"there is no agent {name[:40]!r}; choose {choice}"
    return f"{title_of(name)} cannot {ability or _ABILITIES[part]}; choose {choice}"
