"""Connects the HTTP interface, metrics, updates, backups and ``doctor`` to the node."""

from __future__ import annotations

from pathlib import Path

from mesh.base.names import fingerprint_text
from node.api.operate.backup import start_backup
from node.api.operate.doctor import sandbox_warnings, start_doctor
from node.api.operate.metrics import start_metrics
from node.api.operate.parts import OperateParts
from node.api.operate.phone import start_phone
from node.api.operate.protections import start_protections
from node.api.operate.update import start_update
from node.api.operate.upkeep import start_upkeep
from node.api.operate.web import start_web
from node.home.damaged import loss_warnings
from node.supervisor import Supervisor


async def start_operating(parts: OperateParts, nursery: Supervisor) -> None:
    """Start the services; the HTTP interface serves the operations of those before it, and phones use it."""
    for start in (start_doctor, start_protections, start_metrics, start_update, start_backup, start_upkeep, start_web, start_phone):
        await start(parts, nursery)


def start_facts(parts: OperateParts) -> dict[str, object]:
    """Return the fields that ``up`` prints."""
    machines, me = parts.machines, parts.machines.replica.me
    return {
        "name": me.name,
        "fingerprint": fingerprint_text(me.public_key),
        "listen": list(machines.listening),
        "advertise": list(machines.advertised()),
        "api": next(iter(machines.api), None),
        "warnings": [*parts.api_warnings, *sandbox_warnings(parts.node), *parts.protection_warnings, *loss_warnings(Path(parts.node.home.data_dir))],
    }
