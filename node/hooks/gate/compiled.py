"""The files that the node writes for the hook: the compiled rules, and the figures of live sessions."""

from __future__ import annotations

import os

from node.base.storage.checksummed import read_object, store_object, with_checksum

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from typing import Any

FORMAT = 1
FACTS = ("status", "health", "cost_usd", "context_pct", "errors", "conflict", "recent_errors")
ANY_ROLE = "*"
"""Stands for a role that cannot be read, to which every ``deny`` and ``ask`` line with a role applies, and no ``allow``
line.
"""


def compile_rules(
    lines: Iterable[str],
    *,
    danger: str = "ask",
    protected: Iterable[str] = (),
    hook: Mapping[str, Any] | None = None,
    tree: str | None = None,
    project: str | None = None,
    start: str | None = None,
) -> dict[str, Any]:
    """Build the content of ``rules.json``; ``when`` lines, which can hold secrets, are left out.

    Args:
        lines: The user's own rules.
        danger: The verdict of the danger table, ``ask`` or ``deny``.
        protected: HiveMesh's own folders.
        hook: Settings of the hook program.
        tree: A task's work tree; its lines hold for every call.
        project: A task's project, since the name of its folder says nothing.
        start: The folder in which a task's agent begins, which its hook cannot remember.

    Raises:
        Usage: A line is not valid.
    """
    from node.base.agents.all_records import guarded_paths
    from node.base.config.gate_rules import EVERYWHERE_MARK, parse_rule_untrusted
    from node.hooks.gate.repository import read_repository

    rules = [
        parse_rule_untrusted(line).compiled(f"rule {number}")
        | ({"everywhere": True} if line.endswith(EVERYWHERE_MARK) else {})
        for number, line in enumerate(lines, 1)
    ]
    fields = {
        "format": FORMAT,
        "rules": [rule for rule in rules if rule["action"] not in ("when", "limit", "waive")],
        "danger": danger,
        "protected": sorted({os.path.realpath(path) for path in protected}),
        "agents": guarded_paths(),
        "hook": dict(hook or {}),
        "tree": None if tree is None else read_repository(tree),
        "project": project,
        "start": start,
    }
    limits = [rule for rule in rules if rule["action"] == "limit"]
    if waivers := [rule for rule in rules if rule["action"] == "waive"]:
        fields["waivers"] = waivers
    return with_checksum({**fields, "limits": limits} if limits else fields)


def write_compiled(gate_dir: str, lines: Iterable[str], *, durable: bool = True, **options: Any) -> None:
    """Write ``rules.json``, with the options of :func:`compile_rules`.

    Raises:
        Usage: A line is not valid.
        OurFault: The file cannot be written; an older one stays.
    """
    store_object(f"{gate_dir}/rules.json", compile_rules(lines, **options), durable=durable)


def read_compiled(gate_dir: str) -> dict[str, Any] | None:
    """Read ``rules.json``; None if it is missing or damaged, with which the gate asks about every call."""
    compiled = read_object(f"{gate_dir}/rules.json")
    return compiled if compiled and compiled.get("format") == FORMAT else None


def write_session_facts(gate_dir: str, sessions: Mapping[tuple[str, str], Mapping[str, Any]]) -> None:
    """Write the figures that rules can name, of all live sessions by agent and id.

    Raises:
        OurFault: The file cannot be written.
    """
    fields = {
        f"{agent} {session}": {name: row.get(name) for name in FACTS} for (agent, session), row in sessions.items()
    }
    store_object(f"{gate_dir}/facts.json", {**fields, "writer": os.getpid()}, durable=False)


def read_session_facts(gate_dir: str, agent: str, session: str) -> dict[str, Any]:
    """Read the last figures of a session; empty if there are none, and with ``stale`` if the node that wrote them has
    ended.
    """
    stored = read_object(f"{gate_dir}/facts.json") or {}
    facts = dict(stored.get(f"{agent} {session}", {}))
    try:
        os.kill(stored["writer"], 0)
    except (KeyError, OSError):
        return facts and {**facts, "stale": True}
    return facts


def read_role(gate_dir: str, agent: str, session: str, folder: str) -> str:
    """Read the role that is bound to a session, else to the folder in which it began; empty for none, ANY_ROLE if the
    file is damaged.
    """
    stored = read_object(path := f"{gate_dir}/roles.json")
    if stored is None:
        return ANY_ROLE if os.path.lexists(path) else ""
    own = [one for one in stored["bindings"] if session and (one["agent"], one["session"]) == (agent, session)]
    above = [
        one for one in stored["bindings"] if one["folder"] and f"{folder}/".startswith(one["folder"].rstrip("/") + "/")
    ]
    return str(max(own or above, key=lambda one: len(one["folder"]), default={"role": ""})["role"])
