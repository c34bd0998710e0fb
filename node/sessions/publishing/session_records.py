"""Exchange of session states between the owner's machines: decides what to publish when, and lists the whole fleet.

A change of a session's status is published at once, other changes after a pause that grows with the number of working
sessions. Unchanged sessions are published again before their records expire.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache

from mesh.base.clock import Now
from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.names import NodeId, base32
from mesh.base.ports import Entry, Member, Sealer
from mesh.records.record import Record
from node.base import replies
from node.sessions.status.summary import SessionBody, SessionState, body_untrusted, encode_body, fleet_row

DETAILS_S_A_SESSION = 0.25
"""Seconds between two publications of a session whose status has not changed, for each working session of this machine.
"""
DETAILS_S_MAX = 5.0
"""Longest such pause, except in large meshes."""
DETAILS_S_A_MEMBER = 0.03
REFRESH_S = 300.0
"""Seconds after which an unchanged session is published again; its record would expire after three times as long."""
_decoded = lru_cache(256)(body_untrusted)
"""Decoder that keeps its results, because a watch lists all sessions whenever one changes."""


@dataclass(frozen=True, slots=True)
class PublishedSession:
    """The last published state of a session, and its time on the steady clock."""

    body: SessionBody
    at_s: float


@dataclass(frozen=True, slots=True)
class PublishPlan:
    """Records to publish and withdraw now, by key, and the time of the next check."""

    publish: tuple[tuple[bytes, SessionBody], ...]
    withdraw: tuple[bytes, ...]
    next_look_s: float


def register_key(body: SessionBody) -> bytes:
    """Return the key of a session's record: a hash, because other people's machines can see it."""
    return digest(body.agent.encode(), body.session.encode(), size=16, person=b"hivemesh-session")


def _urgent_part(body: SessionBody) -> tuple[object, ...]:
    """Return the fields whose change is published at once."""
    return body.status, body.since_ms, body.waiting_for, body.health, body.typing, body.role


def plan(
    listed: Sequence[SessionState], published: Mapping[bytes, PublishedSession], *, members: int, now_s: float
) -> PublishPlan:
    """Decide which of this machine's sessions to publish now.

    Args:
        listed: The current sessions.
        published: The last published states, by record key.
        members: Number of machines in the mesh; with more, details are published less often.
        now_s: Steady clock.

    Returns:
        The plan.
    """
    working = max(1, sum(state.body.status == "working" for state in listed))
    pause_s = max(min(DETAILS_S_MAX, DETAILS_S_A_SESSION * working), DETAILS_S_A_MEMBER * members)
    out: list[tuple[bytes, SessionBody]] = []
    next_look_s = now_s + REFRESH_S
    present: set[bytes] = set()
    for state in listed:
        key = register_key(state.body)
        present.add(key)
        old = published.get(key)
        if old is None or _urgent_part(old.body) != _urgent_part(state.body):
            out.append((key, state.body))
        else:
            due_s = old.at_s + (REFRESH_S if old.body == state.body else pause_s)
            if due_s <= now_s:
                out.append((key, state.body))
            else:
                next_look_s = min(next_look_s, due_s)
    return PublishPlan(tuple(out), tuple(key for key in published if key not in present), next_look_s)


def remote_bodies_untrusted(
    entries: Iterable[Entry], me: NodeId, sealer: Sealer
) -> list[tuple[NodeId, SessionBody, int]]:
    """Decrypt the session records of the owner's other machines; unreadable and invalid ones are ignored.

    Returns:
        Machine, session, and the time when the record arrived, by this machine's clock.
    """
    found: list[tuple[NodeId, SessionBody, int]] = []
    for entry in entries:
        plain = None if entry.author == me else sealer.unseal(entry.body, entry.author)
        if plain is None:
            continue
        try:
            found.append((entry.author, _decoded(plain), entry.received_ms))
        except Malformed:
            continue
    return found


def gist_of(sealer: Sealer, record: Record) -> object:
    """Return the part of a session's record whose change is stored at once; None if this machine cannot read it."""
    try:
        body = _decoded(sealer.unseal(record.body, record.author) or b"")
    except Malformed:
        return None
    return body.status, body.waiting_for, body.title, body.role


def seal_body(body: SessionBody, sealer: Sealer) -> bytes:
    """Encode and encrypt a session as a record body."""
    return sealer.seal(encode_body(body))


_ORDER = ("needs_you", "stuck", "limited", "your_turn", "working", "unknown", "ended")


def fleet_rows(
    local: Sequence[SessionState],
    remote: Sequence[tuple[NodeId, SessionBody, int]],
    me: Member,
    member_of: Callable[[NodeId], Member | None],
    now: Now,
) -> list[replies.Session]:
    """List the sessions of all the owner's machines, those that wait for the user first.

    Args:
        local: Sessions of this machine.
        remote: Sessions of other machines, from :func:`remote_bodies_untrusted`.
        me: This machine.
        member_of: Returns the member with an id.
        now: Current time.

    Returns:
        Rows of ``fleet --json``. A machine that left the mesh has none. A session of several machines, such as one
        that joined anew, has the rows of those that are live, else the newest one.
    """
    rows = [
        fleet_row(
            s.body, node=base32(me.node), node_name=me.name, heard_ms=now.wall_ms, stale=False, now_ms=now.wall_ms
        )
        for s in local
    ]
    for node, body, received_ms in remote:
        member = member_of(node)
        if member is None or not member.is_in:
            continue
        heard_ms = now.wall_ms if member.linked else max(received_ms, member.last_seen_ms or 0)
        rows.append(
            fleet_row(
                body,
                node=base32(node),
                node_name=member.name,
                heard_ms=heard_ms,
                stale=member.state != "live",
                now_ms=now.wall_ms,
            )
        )
    first: dict[tuple[str, str | None], replies.Session] = {}
    for row in sorted(rows, key=lambda r: (r["stale"], r["age_s"])):
        first.setdefault((row["agent"], row["session"]), row)
    rows = [row for row in rows if not row["stale"] or first[row["agent"], row["session"]] is row]
    return sorted(rows, key=lambda r: (_ORDER.index(r["status"]), r["name"], r["session"] or ""))
