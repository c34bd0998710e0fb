"""News of the members for services, at a cost for each presence that does not grow with the mesh.

A large mesh has 25 presences a second, and nearly all repeat the one before. So services do not watch that kind of
record, but pass one of the two numbers here to ``Replica.changes``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import trio

from mesh.base.names import NodeId
from mesh.base.throttle import throttle
from mesh.records.kinds import CERTIFICATE, EXPULSION, LEAVING, PRESENCE, ROTATION
from mesh.replica.replica import Replica

MEMBER_CHANGED = -1
"""A machine came or went, or has another state, link to this one, name, role or version."""
PRESENCES_CAME = -2
"""Any presence may have changed, also in its load, addresses and links."""
PAUSE_A_MEMBER_S = 0.02
"""Pause between two looks at all members, for each member; a change of this machine's own links ends it."""


def pause_s(replica: Replica) -> float:
    """Return the pause after work that grows with the members, so that its share of the time does not."""
    return PAUSE_A_MEMBER_S * len(replica.members_now.certificates)


def _states(replica: Replica) -> list[object]:
    return [
        (one.node, one.state, one.linked, one.left, one.name, one.roles, one.version, one.is_other_revision)
        for one in replica.members()
    ]


async def run_member_news(replica: Replica, linked: Callable[[], Collection[NodeId]]) -> None:
    """Wake the watchers of MEMBER_CHANGED and PRESENCES_CAME, until cancelled."""

    async def end_at_other_links(pause: trio.CancelScope) -> None:
        while links == set(linked()):
            await changes.receive()
        pause.cancel()

    known: list[object] = []
    with replica.changes({PRESENCE, CERTIFICATE, EXPULSION, LEAVING, ROTATION}) as changes:
        while True:
            states, links, due_s = _states(replica), set(linked()), trio.current_time() + pause_s(replica)
            replica.wake({PRESENCES_CAME} if states == known else {PRESENCES_CAME, MEMBER_CHANGED})
            known = states
            await changes.receive()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(end_at_other_links, nursery.cancel_scope)
                await throttle(max(0, due_s - trio.current_time()))
                nursery.cancel_scope.cancel()
