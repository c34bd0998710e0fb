"""The state of a node, as ``status --json`` prints it; docs/reference/json.md describes the fields."""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict


class StatusOfNode(TypedDict):
    """The machine and its program."""

    id: str
    name: str
    fingerprint: str
    owner: str
    version: str
    build: NotRequired[str | None]
    boot: str
    uptime_s: int


class StatusOfMesh(TypedDict):
    """The fleet, and this machine's roles in it."""

    id: str
    members: int
    roles: list[str]


class StatusOfDiscovery(TypedDict):
    """The search for machines on the local network."""

    on: bool
    reason: str | None


class StatusOfLink(TypedDict):
    """An open link."""

    node: str
    name: str | None
    kind: str
    via: str | None
    address: str | None
    ssh: bool
    rtt_ms: float | None
    since: str | None


class StatusOfWorker(TypedDict):
    """The way in which tasks run here."""

    sandbox: str
    sandbox_reason: str | None
    sleep_reason: str | None
    agents: dict[str, str]


class Status(StatusOfWorker):
    """The reply of ``status``. Wrappers add ``update``, ``port_mapping`` and ``disk``."""

    node: StatusOfNode
    mesh: StatusOfMesh
    listen: list[str]
    advertise: list[str]
    api: str | None
    discovery: StatusOfDiscovery
    links: list[StatusOfLink]
    runs: str
    warnings: list[str]
    inbox_warnings: NotRequired[list[str]]
    project_names: NotRequired[dict[str, str]]
    update: NotRequired[dict[str, Any] | None]
    port_mapping: NotRequired[dict[str, Any] | None]
    disk: NotRequired[dict[str, Any] | None]
