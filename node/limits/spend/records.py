"""SPEND records: one for each day of UTC, with a machine's use by project.

A record tells the owner's other machines that there are new entries to fetch. Until they have them, its excess over
their copy counts.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from mesh.base.codec import encode
from mesh.base.db import Connection
from mesh.base.names import NodeId
from node.base.messages.spend import AMOUNT_MAX, ProjectUse, SpendBody
from node.limits.spend import store
from node.limits.spend.entries import name_of

DAY_SLOTS = 96
DAYS = 9
"""Days with a record: today and those before. Their keys are reused, because older versions keep few records of unknown
kinds.
"""
BODY_BYTES_MAX = 448
"""Bytes of a record before it is sealed; the cheapest projects are combined to fit."""
UNNAMED_MODEL = "unknown"


@dataclass(frozen=True, slots=True)
class Excess:
    """Use that another machine has announced, and whose entries are not here yet; it counts at the last slot of its
    day.
    """

    node: bytes
    slot: int
    use: ProjectUse


def _combined(uses: Sequence[ProjectUse]) -> ProjectUse:
    micro, tokens = sum(one.micro for one in uses), sum(one.tokens for one in uses)
    return ProjectUse(None, min(micro, AMOUNT_MAX), min(tokens, AMOUNT_MAX), any(one.unpriced for one in uses))


def own_bodies(connection: Connection, now_slot: int) -> dict[bytes, SpendBody]:
    """Return this machine's records by key; none if it has never counted anything."""
    found, today, head = {}, now_slot // DAY_SLOTS, store.serial_of(connection, store.HERE)
    for day in range(today - DAYS + 1, today + 1) if head else ():
        rows = store.by_project(connection, store.HERE, day * DAY_SLOTS, (day + 1) * DAY_SLOTS)
        if not rows and day != today:
            continue
        uses = [ProjectUse(row[0], min(row[1], AMOUNT_MAX), min(row[2], AMOUNT_MAX), bool(row[3])) for row in rows]
        slot, serial = (
            max((row[4] for row in rows), default=day * DAY_SLOTS),
            head if day == today else max(row[5] for row in rows),
        )
        for named in range(min(len(uses), 63), -1, -1):
            body = SpendBody(slot, serial, (*uses[:named], *([_combined(uses[named:])] if uses[named:] else ())))
            if len(encode(body)) <= BODY_BYTES_MAX:
                found[bytes([day % DAYS])] = body
                break
    return found


def excess(connection: Connection, announced: Mapping[NodeId, Sequence[SpendBody]]) -> Iterator[Excess]:
    """Yield the parts of other machines' records that their stored entries lack."""
    for node, bodies in announced.items():
        serial = store.serial_of(connection, node)
        for body in bodies:
            if body.serial > serial:
                yield from _excess_of(connection, node, body)


def _excess_of(connection: Connection, node: bytes, body: SpendBody) -> list[Excess]:
    first = body.slot // DAY_SLOTS * DAY_SLOTS
    have = {
        row[0]: ProjectUse(None, row[1], row[2], False)
        for row in store.by_project(connection, node, first, first + DAY_SLOTS)
    }
    found = []
    for use in sorted(body.projects, key=lambda one: one.project is None):
        name = None if use.project is None else name_of(use.project)
        known = _combined(list(have.values()) if name is None else [have.pop(name)] if name in have else [])
        more = ProjectUse(name, max(0, use.micro - known.micro), max(0, use.tokens - known.tokens), use.unpriced)
        if more.micro or more.tokens:
            found.append(Excess(node, body.slot, more))
    return found
