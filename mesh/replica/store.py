"""SQL of ``mesh.db``: records, open invites, addresses of machines, secret keys.

No other module contains SQL for this database.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Literal

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.db import Connection
from mesh.base.names import NodeId
from mesh.records.certificates import certificate_body_untrusted
from mesh.records.invite import InviteBody, OpenInvite
from mesh.records.kinds import CERTIFICATE, KINDS, SKEW_MS, Category, rule_of
from mesh.records.record import (
    KEPT_IF_EXPELLED,
    Record,
    expires_ms,
    is_kept_after_rotation,
    parse_untrusted,
    quota_group,
)
from mesh.replica import category_index as category_index

SCHEMA = (
    """
    CREATE TABLE record (
      id BLOB PRIMARY KEY, author BLOB NOT NULL, kind INTEGER NOT NULL, quota_group INTEGER NOT NULL,
      key BLOB NOT NULL, version INTEGER NOT NULL, lane INTEGER NOT NULL, expires_ms INTEGER,
      received_ms INTEGER NOT NULL, wire BLOB NOT NULL
    ) WITHOUT ROWID;
    CREATE UNIQUE INDEX record_register ON record (author, kind, key);
    CREATE INDEX record_kind ON record (kind);
    CREATE INDEX record_lane ON record (lane, id);
    CREATE INDEX record_expiry ON record (expires_ms) WHERE expires_ms IS NOT NULL;
    CREATE TABLE invite (id BLOB PRIMARY KEY, body BLOB NOT NULL, uses_left INTEGER NOT NULL, expires_s INTEGER NOT NULL) WITHOUT ROWID;
    CREATE TABLE address (node BLOB NOT NULL, address TEXT NOT NULL, proved_ms INTEGER NOT NULL, PRIMARY KEY (node, address)) WITHOUT ROWID;
    CREATE TABLE secret (purpose TEXT NOT NULL, epoch INTEGER NOT NULL, key BLOB NOT NULL, PRIMARY KEY (purpose, epoch)) WITHOUT ROWID;
    CREATE TABLE fact (name TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
    """,  # noqa: E501
    """
    CREATE TABLE code (
      slot INTEGER NOT NULL, password BLOB NOT NULL, invite BLOB PRIMARY KEY, link TEXT NOT NULL,
      expires_s INTEGER NOT NULL, failures INTEGER NOT NULL, state TEXT NOT NULL
    ) WITHOUT ROWID;
    """,
    category_index.SCHEMA,
    """
    CREATE TABLE equivocation (author BLOB PRIMARY KEY, one BLOB NOT NULL, other BLOB NOT NULL, seen_ms INTEGER NOT NULL) WITHOUT ROWID;
    """,  # noqa: E501
    """
    ALTER TABLE invite ADD COLUMN asks INTEGER NOT NULL DEFAULT 0;
    """,
    """
    UPDATE record SET lane=0, quota_group=kind, expires_ms=NULL WHERE kind=11;
    INSERT INTO bucket SELECT 0, substr(id,1,1), 1 FROM record WHERE kind=11 GROUP BY 2 ON CONFLICT DO UPDATE SET changes=changes+1;
    """,  # noqa: E501
)
"""SQL scripts that create ``mesh.db`` and migrate it, one per version. The last one moves key rotation requests that
an older program stored as an unknown kind to the control category."""

ADDRESSES_A_NODE_MAX = 8
"""Maximum number of addresses that are stored per machine, each proved by its key; the oldest is deleted first."""
INVITES_MAX = 256
"""Maximum number of invites that are stored; another one is refused until old ones are
deleted, a day after they expire."""


def open_in_memory() -> Connection:
    """Make an empty database of this schema that has no file."""
    connection = Connection(":memory:")
    for script in SCHEMA:
        connection.execute(script, can_cache=False)
    return connection


def put_record(connection: Connection, record: Record, now_ms: int) -> bool:
    """Merge one admitted record into the store; returns whether the store changed, as :func:`put_records` does for
    several.
    """
    return bool(put_records(connection, [record], now_ms))


def put_records(connection: Connection, records: Iterable[Record], now_ms: int) -> list[Record]:
    """Merge admitted records into the store.

    Args:
        connection: The writer connection.
        records: Admitted records.
        now_ms: Wall clock, stored as the time of arrival.

    Returns:
        Those that changed the store, in order. Left out are records of which the store had this or a greater version,
        and those whose author's quota is full of greater versions.
    """
    outcomes = [(record, _merge(connection, record, now_ms)) for record in records]
    merged = [record for record, outcome in outcomes if outcome != "ignored"]
    groups = dict.fromkeys(
        (record.author, quota_group(record.kind)) for record, outcome in outcomes if outcome == "added"
    )
    # The quotas are applied once at the end: a record beyond its quota stays beyond it, whatever is merged later.
    over = {group for group in groups if _drop_over_quota(connection, *group)}
    return [
        record
        for record in merged
        if (record.author, quota_group(record.kind)) not in over or _is_stored(connection, record)
    ]


def _merge(connection: Connection, record: Record, now_ms: int) -> Literal["added", "replaced", "ignored"]:
    """Store a record in place of a lesser version of it; it is ignored if the store has this or a greater one."""
    register = (record.author, record.kind, record.key)
    row = connection.execute("SELECT version, id FROM record WHERE author=? AND kind=? AND key=?", register).fetchone()
    if row is not None:
        if (row[0], row[1]) >= record.order:
            return "ignored"
        connection.execute("DELETE FROM record WHERE author=? AND kind=? AND key=?", register)
    rule = rule_of(record.kind)
    connection.execute(
        "INSERT INTO record (id,author,kind,quota_group,key,version,lane,expires_ms,received_ms,wire) VALUES "
        "(?,?,?,?,?,?,?,?,?,?)",
        (
            record.record_id,
            record.author,
            record.kind,
            quota_group(record.kind),
            record.key,
            record.version,
            rule.category.value,
            expires_ms(rule, record.version),
            now_ms,
            record.wire,
        ),
    )
    return "added" if row is None else "replaced"


def _drop_over_quota(connection: Connection, author: NodeId, group: int) -> bool:
    """Delete an author's records of one group beyond their quota, those with the least versions; returns whether there
    were any.
    """
    over = connection.execute(
        "SELECT id FROM record WHERE author=? AND quota_group=? ORDER BY version DESC, id DESC LIMIT -1 OFFSET ?",
        (author, group, rule_of(group).quota),
    ).fetchall()
    if over:
        connection.executemany("DELETE FROM record WHERE id=?", over)
    return bool(over)


def _is_stored(connection: Connection, record: Record) -> bool:
    return connection.execute("SELECT 1 FROM record WHERE id=?", (record.record_id,)).fetchone() is not None


def records_of(
    connection: Connection, kind: int, now_ms: int, author: NodeId | None = None
) -> list[tuple[Record, int]]:
    """List the unexpired records of one kind, by all authors or one, with their time of arrival, greatest version
    first.
    """
    which, values = ("kind=?", (kind,)) if author is None else ("author=? AND kind=?", (author, kind))
    rows: list[Any] = connection.execute(
        f"SELECT wire, received_ms FROM record WHERE {which} AND (expires_ms IS NULL OR expires_ms>?) ORDER BY "
        "version DESC, id DESC",
        (*values, now_ms),
    ).fetchall()
    readable = _readable_cached if len(rows) <= PARSED_MAX else _readable
    return [(record, row[1]) for row in rows if (record := readable(row[0])) is not None]


def category_records(connection: Connection, category: Category) -> list[Record]:
    """List all records of a category, expired ones included."""
    rows = connection.execute("SELECT wire FROM record WHERE lane=?", (category.value,))
    return [record for row in rows if (record := _readable(row[0])) is not None]


def _readable(wire: bytes) -> Record | None:
    """Parse a stored record; None for a damaged one, which is skipped so that it cannot keep the node from starting."""
    try:
        return parse_untrusted(wire)
    except Malformed:
        return None


PARSED_MAX = 256
"""Records that are kept parsed, because a watch lists all of a kind whenever one changes."""
_readable_cached = lru_cache(PARSED_MAX)(_readable)


def register(connection: Connection, author: NodeId, kind: int, key: bytes) -> Record | None:
    """Return the stored record of one author, kind and key; None if there is none."""
    row = connection.execute(
        "SELECT wire FROM record WHERE author=? AND kind=? AND key=?", (author, kind, key)
    ).fetchone()
    return None if row is None else _readable(row[0])


def newest_version(connection: Connection, author: NodeId) -> int:
    """Return the greatest stored version of an author's records, or 0."""
    return int(connection.execute("SELECT max(version) FROM record WHERE author=?", (author,)).get or 0)


def sweep(connection: Connection, now_ms: int, now_s: int) -> int:
    """Delete expired records, invites and codes; returns how many records were deleted."""
    connection.execute("DELETE FROM invite WHERE expires_s<?", (now_s - 86_400,))
    connection.execute("DELETE FROM code WHERE expires_s<?", (now_s - 86_400,))
    connection.execute("DELETE FROM record WHERE expires_ms IS NOT NULL AND expires_ms+?<?", (SKEW_MS, now_ms))
    return connection.changes()


def drop_author(connection: Connection, author: NodeId) -> None:
    """Delete an expelled machine's records, except kinds that the list of members is computed from.

    Machines that learn of the expulsion first refuse the other kinds; if this one kept them,
    the stores would differ for good.
    """
    kept = ",".join(map(str, KEPT_IF_EXPELLED))
    connection.execute(f"DELETE FROM record WHERE author=? AND kind NOT IN ({kept})", (author,))


def put_equivocation(connection: Connection, one: Record, other: Record, now_ms: int) -> None:
    """Store two records that their author signed as one version, as proof; the first proof about an author stays."""
    connection.execute(
        "INSERT OR IGNORE INTO equivocation VALUES (?,?,?,?)", (one.author, one.wire, other.wire, now_ms)
    )


def equivocators(connection: Connection) -> dict[NodeId, int]:
    """List the authors with a stored proof of equivocation, and when it was found."""
    return {NodeId(row[0]): row[1] for row in connection.execute("SELECT author, seen_ms FROM equivocation")}


def drop_later(connection: Connection, ended: Mapping[NodeId, int]) -> None:
    """Delete records that a rotated key signed after its last valid version: a clone signed them, and other machines
    refuse them.
    """
    kept = ",".join(str(number) for number in KINDS if is_kept_after_rotation(number))
    for author, version in ended.items():
        connection.execute(
            f"DELETE FROM record WHERE author=? AND version>? AND kind NOT IN ({kept})", (author, version)
        )


def own_records(connection: Connection, author: NodeId, kind: int) -> list[Record]:
    """List the current records of one author and kind, without tombstones."""
    rows = connection.execute("SELECT wire FROM record WHERE author=? AND kind=?", (author, kind))
    return [record for row in rows if (record := _readable(row[0])) is not None and record.body]


def close_invites(connection: Connection) -> None:
    """Close every open invite and short code after a key rotation, because they name the old key."""
    connection.execute("UPDATE invite SET uses_left=0")
    connection.execute("UPDATE code SET password=x'', link='', state='used' WHERE state='open'")


def add_invite(connection: Connection, body: InviteBody, *, asks: bool = False) -> bool:
    """Store a new invite, and whether the user must approve its use; False if too many invites are stored."""
    if connection.execute("SELECT count(*) FROM invite").get >= INVITES_MAX:
        return False
    connection.execute(
        "INSERT INTO invite (id,body,uses_left,expires_s,asks) VALUES (?,?,?,?,?)",
        (body.invite, encode(body), body.uses, body.expires_s, int(asks)),
    )
    return True


def invite(connection: Connection, invite_id: bytes) -> OpenInvite | None:
    """Look up an invite; used ones are found too."""
    row = connection.execute("SELECT body, uses_left, asks FROM invite WHERE id=?", (invite_id,)).fetchone()
    return None if row is None else _open_invite(row)


def invites(connection: Connection) -> list[OpenInvite]:
    """List all stored invites, used ones included."""
    rows = connection.execute("SELECT body, uses_left, asks FROM invite LIMIT ?", (INVITES_MAX,))
    return [_open_invite(row) for row in rows]


def _open_invite(row: Any) -> OpenInvite:
    return OpenInvite(decode_untrusted(InviteBody, row[0], bytes_max=640), row[1], bool(row[2]))


def has_unexpired_invite(connection: Connection, now_s: int) -> bool:
    """Return whether an invite has not expired, used ones included."""
    return connection.execute("SELECT 1 FROM invite WHERE expires_s>=? LIMIT 1", (now_s,)).fetchone() is not None


def spend_invite(connection: Connection, invite_id: bytes, certificate: Record, now_ms: int) -> bool:
    """Use an invite once and store the new machine's certificate, in one transaction; False if no use was left.

    Stored certificates that name the invite count as uses too, so that a restored database
    does not revive a used invite.
    """
    held = invite(connection, invite_id)
    if held is None or held.uses_left < 1 or len(_certified_by(connection, invite_id, now_ms)) >= held.body.uses:
        return False
    connection.execute("UPDATE invite SET uses_left=uses_left-1 WHERE id=?", (invite_id,))
    return put_record(connection, certificate, now_ms)


def close_invite(connection: Connection, invite_id: bytes) -> None:
    """Remove all remaining uses of an invite, and its short code; does nothing for an unknown one."""
    connection.execute("UPDATE invite SET uses_left=0 WHERE id=?", (invite_id,))
    connection.execute(
        "UPDATE code SET password=x'', link='', state='used' WHERE invite=? AND state='open'", (invite_id,)
    )


def _certified_by(connection: Connection, invite_id: bytes, now_ms: int) -> set[bytes]:
    """Find the public keys whose certificates name an invite."""
    found: set[bytes] = set()
    for record, _ in records_of(connection, CERTIFICATE, now_ms):
        body = certificate_body_untrusted(record.body)
        if body is not None and body.invite == invite_id:
            found.add(body.public_key)
    return found


@dataclass(frozen=True, slots=True)
class HeldCode:
    """A stored short code; once it is used or invalidated, its password and link are deleted."""

    password: bytes
    invite: bytes
    link: str
    expires_s: int
    failures: int
    state: str


_CODE = "SELECT password, invite, link, expires_s, failures, state FROM code"


def add_code(connection: Connection, slot: int, password: bytes, invite: bytes, link: str, expires_s: int) -> None:
    """Store a new short code."""
    connection.execute("INSERT INTO code VALUES (?,?,?,?,?,0,'open')", (slot, password, invite, link, expires_s))


def open_code_slots(connection: Connection, now_s: int) -> set[int]:
    """List the slots (numbers in the codes) of the short codes that can be used now."""
    return {row[0] for row in connection.execute("SELECT slot FROM code WHERE state='open' AND expires_s>=?", (now_s,))}


def code_of_invite(connection: Connection, invite_id: bytes) -> HeldCode | None:
    """Find the short code that belongs to an invite."""
    row = connection.execute(f"{_CODE} WHERE invite=?", (invite_id,)).fetchone()
    return None if row is None else HeldCode(*row)


def burned_codes(connection: Connection, now_s: int) -> int:
    """Count the short codes that wrong attempts have invalidated, and that would not have expired yet."""
    return int(connection.execute("SELECT count(*) FROM code WHERE state='burned' AND expires_s>=?", (now_s,)).get)


def begin_guess(connection: Connection, slot: int, now_s: int, tries_max: int) -> HeldCode | None:
    """Start an attempt at the short code in a slot, counted as failed until it succeeds; None if there is no code or no
    attempt left.
    """
    row = connection.execute(
        f"{_CODE} WHERE slot=? AND state='open' AND expires_s>=? AND failures<?", (slot, now_s, tries_max)
    ).fetchone()
    if row is None:
        return None
    held = HeldCode(*row)
    connection.execute("UPDATE code SET failures=failures+1 WHERE invite=?", (held.invite,))
    return held


def end_guess(connection: Connection, slot: int, invite_id: bytes, tries_max: int, *, proved: bool) -> bool:
    """End an attempt at a short code. Success uses the code up; the last failed attempt invalidates the code and its
    invite.

    Returns whether it burned.
    """
    which = (slot, invite_id)
    emptied = "UPDATE code SET password=x'', link='', state=? WHERE slot=? AND invite=? AND state='open'"
    if proved:
        connection.execute("UPDATE code SET failures=failures-1 WHERE slot=? AND invite=?", which)
        connection.execute(emptied, ("used", *which))
        return False
    row = connection.execute("SELECT failures FROM code WHERE slot=? AND invite=? AND state='open'", which).fetchone()
    if row is None or row[0] < tries_max:
        return False
    connection.execute(emptied, ("burned", *which))
    close_invite(connection, invite_id)
    return True


def note_address(connection: Connection, node: NodeId, address: str, now_ms: int) -> None:
    """Store an address at which a machine proved its key; beyond ADDRESSES_A_NODE_MAX the oldest is deleted."""
    connection.execute(
        "INSERT INTO address (node,address,proved_ms) VALUES (?,?,?) ON CONFLICT (node,address) DO UPDATE SET "
        "proved_ms=excluded.proved_ms",
        (node, address, now_ms),
    )
    connection.execute(
        "DELETE FROM address WHERE node=? AND address IN (SELECT address FROM address WHERE node=? ORDER BY proved_ms "
        "DESC LIMIT -1 OFFSET ?)",
        (node, node, ADDRESSES_A_NODE_MAX),
    )


def addresses(connection: Connection, node: NodeId) -> list[str]:
    """List the addresses at which a machine proved its key, newest first."""
    return [
        row[0]
        for row in connection.execute("SELECT address FROM address WHERE node=? ORDER BY proved_ms DESC", (node,))
    ]


def put_secret(connection: Connection, purpose: str, epoch: int, key: bytes) -> None:
    """Store a symmetric key for a purpose (``key_commitment`` or ``fleet``) and key version; an existing
    one is kept.
    """
    connection.execute("INSERT OR IGNORE INTO secret (purpose,epoch,key) VALUES (?,?,?)", (purpose, epoch, key))


def replace_secret(connection: Connection, purpose: str, epoch: int, key: bytes) -> None:
    """Replace a stored symmetric key."""
    connection.execute("UPDATE secret SET key=? WHERE purpose=? AND epoch=?", (key, purpose, epoch))


def add_secret(connection: Connection, purpose: str, key: bytes, *, count_max: int) -> None:
    """Store a key under the purpose's next version, unless it is already stored; beyond ``count_max`` the oldest is
    deleted.
    """
    if connection.execute("SELECT 1 FROM secret WHERE purpose=? AND key=?", (purpose, key)).fetchone() is None:
        connection.execute(
            "INSERT INTO secret (purpose,epoch,key) SELECT ?, coalesce(max(epoch),-1)+1, ? FROM secret WHERE purpose=?",
            (purpose, key, purpose),
        )
    connection.execute(
        "DELETE FROM secret WHERE purpose=? AND epoch IN (SELECT epoch FROM secret WHERE purpose=? ORDER BY epoch "
        "DESC LIMIT -1 OFFSET ?)",
        (purpose, purpose, count_max),
    )


def secrets(connection: Connection, purpose: str) -> dict[int, bytes]:
    """Return the keys of one purpose by key version."""
    return {row[0]: row[1] for row in connection.execute("SELECT epoch, key FROM secret WHERE purpose=?", (purpose,))}


def put_fact(connection: Connection, name: str, value: bytes) -> None:
    """Store one named value of this home, such as the public part of a key."""
    connection.execute(
        "INSERT INTO fact (name,value) VALUES (?,?) ON CONFLICT (name) DO UPDATE SET value=excluded.value",
        (name, value),
    )


def fact(connection: Connection, name: str) -> bytes | None:
    """Look up a value that :func:`put_fact` stored."""
    row = connection.execute("SELECT value FROM fact WHERE name=?", (name,)).fetchone()
    return None if row is None else bytes(row[0])
