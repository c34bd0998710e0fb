"""A machine, as ``machine list --json`` prints it, and the replies of other commands for machines."""

from __future__ import annotations

from typing import Annotated, NotRequired, TypedDict

from node.base.replies.action import Action


class _Machine(TypedDict):
    node: Annotated[str, "The machine's id."]
    name: Annotated[str, "The machine's name."]
    owner: Annotated[str, "The owner's name."]
    mine: Annotated[bool, "The machine is yours."]
    state: Annotated[
        str, "`live`, `stale` (recently unreachable), `gone` (long so, or left), `expelled` or `expired` (certificate)."
    ]


class Peer(_Machine):
    """Another machine of the fleet."""

    fingerprint: Annotated[str, "The fingerprint of its key."]
    roles: Annotated[list[str], "Its roles."]
    link: Annotated[str | None, "`direct` or `circuit`."]
    ssh: Annotated[bool, "The direct link runs through an ssh login."]
    rtt_ms: Annotated[float | None, "The link's round-trip time."]
    last_seen_s: Annotated[int | None, "Seconds since it was last seen. Null if never."]
    addresses: Annotated[list[str], "Its addresses."]
    version: Annotated[str | None, "Its version of HiveMesh."]
    update: Annotated[str | None, "How to update it, if it is treated as offline because it runs another version."]
    may: Annotated[
        list[str],
        "What it may do here without confirmation: `read`, `brake` (pause), `speak` (control sessions), `run` (tasks), "
        "`install` (updates).",
    ]
    slots: Annotated[int | None, "The number of tasks that it can run at the same time."]
    slots_used: Annotated[int | None, "The slots in use, also by other people's tasks."]
    gpus: Annotated[dict[str, int] | None, "Its NVIDIA cards by number, each with the count of tasks on it."]
    disk_free_mb: Annotated[int | None, "Free disk space for tasks. Null on another person's machine."]
    rights: NotRequired[
        Annotated[list[dict[str, str]], "With `--rights`: each `right`, `answer` (`yes`, `ask`, `no`) and `because`."]
    ]
    label: NotRequired[str]


class RemoteSetting(TypedDict):
    """One machine's answer to ``config --machine``: the value, or with a ``reason`` why there is none."""

    name: str
    text: str
    reason: str | None


class Worker(_Machine, total=False):
    """A machine with its sessions and tasks counted."""

    worker_id: str
    self: bool
    version: str | None
    sessions: int | None
    running: int | None
    slots: int | None
    disk_free_mb: int | None
    actions: list[Action]


UnclaimedTask = TypedDict("UnclaimedTask", {"task": str, "node": str, "name": str, "what": str, "here": bool})
Unclaimed = TypedDict("Unclaimed", {"tasks": list[UnclaimedTask], "total": int, "unheard": list[str]})
CopiedWork = TypedDict(
    "CopiedWork", {"task": str, "folder": str, "has_changes": bool, "later": list[str], "left_out": list[str]}
)
Losses = TypedDict("Losses", {"count": int, "bytes": int})
RemovedCluster = TypedDict("RemovedCluster", {"removed": str, "folder": str})
Renewal = TypedDict("Renewal", {"node": str, "name": str, "expires_at": str | None})
KeyPlan = TypedDict("KeyPlan", {"node": str, "name": str, "fingerprint": str, "waiting": bool, "let_in_by": str})
MetricsText = TypedDict("MetricsText", {"text": str})
AcceptedIndex = TypedDict("AcceptedIndex", {"project": str, "node": str, "this_node": str})
KeptLessons = TypedDict("KeptLessons", {"imported": int})


class SavedLesson(TypedDict):
    """A saved lesson for a command. It ``is_known`` if agents here got it already, and it allows no call."""

    content: str
    line: str
    is_known: bool


class TermsWriter(TypedDict):
    """An agent's login, or the local model, that could write search terms."""

    name: Annotated[str, "The agent's name, or `local`."]
    provider: Annotated[str, "Identifies the login or the model."]
    title: Annotated[str, "Names it for a person."]
    is_free: bool


class TermsWriters(TypedDict):
    """Those that could write an index's search terms, the preferred one first."""

    writers: list[TermsWriter]


class ServerPlan(TypedDict):
    """A machine's server for outsiders: the one that runs, or else the one that would."""

    machine: Annotated[str, "The machine's name."]
    url: Annotated[str, "The address of the server; empty unless it runs."]
    host: Annotated[str, "The name or address that is proposed, or empty."]
    port: Annotated[int, "The port that is proposed."]
    authority: Annotated[str, "The ACME directory; empty if no certificate can be ordered."]
    keeps_self_signed: Annotated[bool, "Active links rely on its self-signed certificate."]
    has_phones: Annotated[bool, "It forwards phones."]
