"""Words for a list that lacks the rows of some machines, which must never be said to be empty."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from node.base import replies

NAMED_MAX = 8
"""Machines that are named; the others are counted."""


def unheard_note(names: Sequence[str], what: str) -> str:
    """Say which machines did not answer, and that their ``what``, such as ``jobs``, may be missing; empty
    if all did.
    """
    if not names:
        return ""
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return f"no answer from {', '.join(names[:NAMED_MAX])}{more}; {what} there may be missing"


def away_names(peers: Iterable[replies.Peer]) -> list[str]:
    """Name the own machines in the result of ``peers`` that are down, for lists that are made of what machines have
    published. A mere relay publishes nothing.
    """
    down = (one for one in peers if one["mine"] and one["state"] in ("stale", "gone"))
    return sorted(one["name"] for one in down if one.get("roles") != ["relay"])


def machine_label(row: replies.Row | replies.Peer, machines: Sequence[replies.Peer | Any]) -> str:
    """Name a row's machine as ``Member.label`` does, given the rows of all machines."""
    states = {other["node"]: other["state"] for other in machines if other["name"] == row["name"]}
    others = [state for node, state in states.items() if node != row.get("node") and state != "expelled"]
    if len(states) < 2 or not others or not row.get("node"):
        return str(row["name"])
    return f"{row['name']}~{row['node'][:4]} ({states.get(row['node'], 'gone')})"


def absent_labels(names: Sequence[str], machines: Sequence[replies.Peer | Any]) -> list[str]:
    """Tell silent machines from their namesakes. Replies have only names, so those that are down are meant first."""
    labels = list(names)
    for machine in sorted(machines, key=lambda machine: machine["state"] != "stale"):
        if machine["name"] in labels and machine["state"] in ("stale", "gone"):
            labels[labels.index(machine["name"])] = machine_label(machine, machines)
    return labels
