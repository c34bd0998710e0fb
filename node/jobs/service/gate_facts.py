"""The lines of a gate that the pure engine cannot know: the machines that would take the work, and their networks."""

from __future__ import annotations

from collections.abc import Sequence

from node.jobs.lead.documents import Facts
from node.jobs.work.ports import Machine

_NETWORKS = {
    "on": "package sources; with --auto, the internet",
    "off": "none",
    "host": "all that the machine reaches",
    "": "as tasks.network says there",
}
_NO_SANDBOX = "no sandbox, so all that your account reaches"


def facts_of(machines: Sequence[Machine], estimate: str) -> Facts:
    """Describe the machines that take a job's tasks now; others may join before a step starts."""
    if not machines:
        return Facts("none takes its tasks now; later any of yours", estimate=estimate)
    groups: dict[str, list[str]] = {}
    for one in machines:
        groups.setdefault(_NETWORKS.get(one.network, _NETWORKS[""]) if one.has_sandbox else _NO_SANDBOX, []).append(
            one.name
        )
    network = "; ".join(
        words if len(groups) == 1 else f"{words} on {', '.join(names)}" for words, names in groups.items()
    )
    return Facts(f"any of yours, now {', '.join(one.name for one in machines)}", network, estimate)
