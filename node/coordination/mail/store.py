"""Schema and statements of ``mail.db``.

A message is one JSON value. The other columns are derived from it, and are null where the message does not belong into
their index, so that no statement gets slower with the number of messages that wait for others.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Sequence
from typing import Any

import msgspec

from mesh.base.db import Connection
from node.coordination.mail.message import ENDS, INTERRUPTS, Address, Message
from node.coordination.mail.state import due_ms
from node.coordination.mail.state import is_new as is_new
from node.coordination.roles.proven_caller import PERSON, Party

SCHEMA = (
    """
    CREATE TABLE mail(
        serial INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL UNIQUE, kind TEXT NOT NULL, rank INTEGER NOT NULL, due_ms INTEGER NOT NULL,
        created_ms INTEGER NOT NULL, sender TEXT, role TEXT, unread TEXT, route TEXT, box TEXT, asks TEXT,
        offers INTEGER NOT NULL DEFAULT 0, body BLOB NOT NULL
    ) STRICT;
    CREATE INDEX mail_due ON mail(due_ms);
    CREATE INDEX mail_sender ON mail(sender, created_ms) WHERE sender IS NOT NULL;
    CREATE INDEX mail_role ON mail(role, rank) WHERE role IS NOT NULL;
    CREATE INDEX mail_unread ON mail(unread) WHERE unread IS NOT NULL;
    CREATE INDEX mail_route ON mail(route) WHERE route IS NOT NULL;
    CREATE INDEX mail_box ON mail(box, rank) WHERE box IS NOT NULL;
    CREATE INDEX mail_kind ON mail(kind) WHERE box IS NOT NULL;
    CREATE INDEX mail_asks ON mail(asks) WHERE asks IS NOT NULL;
    CREATE TABLE texts(id TEXT PRIMARY KEY REFERENCES mail(id) ON DELETE CASCADE, text BLOB NOT NULL) STRICT;
    CREATE TABLE views(
        id TEXT NOT NULL REFERENCES mail(id) ON DELETE CASCADE, session TEXT NOT NULL, offers INTEGER NOT NULL, step TEXT NOT NULL,
        PRIMARY KEY(id, session)
    ) STRICT;
    CREATE INDEX views_offered ON views(session) WHERE step = 'offered';
    CREATE TABLE outbox(
        serial INTEGER PRIMARY KEY AUTOINCREMENT, machine TEXT NOT NULL, id TEXT NOT NULL REFERENCES mail(id) ON DELETE CASCADE,
        rank INTEGER NOT NULL, UNIQUE(id, machine)
    ) STRICT;
    CREATE INDEX outbox_machine ON outbox(machine, rank);
    CREATE TABLE subscriptions(reader TEXT NOT NULL, role TEXT NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY(reader, role)) STRICT;
    """,  # noqa: E501
)
NEW, READ = "new ", "read "
"""Starts of a ``box``: the message is to be shown, or is still to be acknowledged."""
_DECODER = msgspec.json.Decoder(Message)


def box_of(role: str, project: str, session: str = "", *, is_any: bool = False) -> str:
    """Name the mailbox of a session, of a role, or of the work for any holder of a role."""
    return f"#{session}" if session else f"{'*' if is_any else '@'}{role}@{project}"


def key_of(party: Party) -> str:
    """Name a sender among those of this machine."""
    return party.session or party.kind


def rank_of(message: Message) -> int:
    """Return a message's place in the order of reading and sending: interrupts, then high priority."""
    return 0 if message.kind in INTERRUPTS else {"high": 1, "low": 3}.get(message.priority, 2)


def is_offered(message: Message, me: str) -> bool:
    """Tell whether this machine offers a message to its sessions."""
    return me in message.places and message.state not in ENDS


def put(connection: Connection, message: Message, me: str) -> None:
    """Insert or replace a message."""
    to, is_home, is_open = message.to, message.home == me, message.state not in ENDS
    box = (
        (NEW if is_new(message) else READ) + box_of(to.role, message.project, to.session, is_any=message.any)
        if is_offered(message, me)
        else None
    )
    is_listed = box is not None or (is_home and is_open and (is_new(message) or bool(message.places)))
    route = json.dumps(
        [
            str(to),
            to.node,
            message.sender.project,
            message.any,
            message.project,
            message.places,
            *filter(None, [to.repository]),
        ]
    )
    derived = (
        due_ms(message),
        to.role if is_listed else None,
        str(to) if is_listed and is_new(message) else None,
        route if is_home and is_new(message) and not message.held else None,
        box,
        key_of(message.sender) if is_home and is_open and (message.held or (to.role == PERSON and box)) else None,
        msgspec.json.encode(message),
    )
    connection.execute(
        "UPDATE mail SET due_ms = ?, role = ?, unread = ?, route = ?, box = ?, asks = ?, body = ? WHERE id = ?",
        (*derived, message.id),
    )
    if not connection.changes():
        fixed = (
            message.id,
            message.kind,
            rank_of(message),
            message.created_ms,
            key_of(message.sender) if is_home else None,
        )
        connection.execute(
            "INSERT INTO mail(due_ms, role, unread, route, box, asks, body, id, kind, rank, created_ms, "
            f"sender) VALUES({_marks(12)})",
            (*derived, *fixed),
        )


def _marks(count: int) -> str:
    return ", ".join("?" * count)


def _select(connection: Connection, where: str, values: Sequence[Any]) -> list[Message]:
    return [
        _DECODER.decode(body) for (body,) in connection.execute(f"SELECT body FROM mail WHERE {where}", tuple(values))
    ]


def _distinct(
    connection: Connection, table: str, column: str, after: str = "", before: str = "\U0010ffff"
) -> list[str]:
    """List the values of an indexed column in time that does not depend on how often each occurs."""
    found = [after]
    while (
        value := connection.execute(
            f"SELECT min({column}) FROM {table} WHERE {column} > ? AND {column} < ?", (found[-1], before)
        ).get
    ) is not None:
        found.append(value)
    return found[1:]


def get(connection: Connection, id_: str) -> Message | None:
    """Read a message."""
    return next(iter(_select(connection, "id = ?", (id_,))), None)


def find(connection: Connection, prefix: str) -> list[Message]:
    """Read up to two messages whose id has this start."""
    return _select(connection, "id >= ? AND id < ? LIMIT 2", (prefix, prefix + "~"))


def delete(connection: Connection, id_: str) -> None:
    """Delete a message and all that belongs to it."""
    connection.execute("DELETE FROM mail WHERE id = ?", (id_,))


def count(connection: Connection) -> int:
    """Count all messages."""
    return int(connection.execute("SELECT count(*) FROM mail").get)


def oldest_closed(connection: Connection, limit: int) -> list[Message]:
    """Read the oldest messages that wait for nothing."""
    return _select(connection, "role IS NULL AND id NOT IN (SELECT id FROM outbox) ORDER BY serial LIMIT ?", (limit,))


def count_unread(connection: Connection, to: Address) -> int:
    """Count the messages that wait for an address."""
    return int(connection.execute("SELECT count(*) FROM mail WHERE unread = ?", (str(to),)).get)


def unread_with_key(connection: Connection, message: Message) -> Message | None:
    """Find the unread message that has the same sender, address, kind and ``dedupe``."""
    where = (
        "serial IN (SELECT serial FROM mail WHERE unread = ?) AND +sender = ? AND +kind = ? AND CAST(body AS TEXT) "
        "->> 'dedupe' = ? LIMIT 1"
    )
    return next(
        iter(_select(connection, where, (str(message.to), key_of(message.sender), message.kind, message.dedupe))), None
    )


def count_sent(connection: Connection, sender: Party, since_ms: int, until_ms: int) -> int:
    """Count the messages of a sender in a span of time."""
    return int(
        connection.execute(
            "SELECT count(*) FROM mail WHERE sender = ? AND created_ms > ? AND created_ms <= ?",
            (key_of(sender), since_ms, until_ms),
        ).get
    )


def sent(connection: Connection, sender: Party | None, limit: int) -> list[Message]:
    """Read the newest messages of one sender, or of all on this machine."""
    if sender is None:
        return _select(connection, "+sender IS NOT NULL ORDER BY serial DESC LIMIT ?", (limit,))
    return _select(connection, "sender = ? ORDER BY created_ms DESC, serial DESC LIMIT ?", (key_of(sender), limit))


def due(connection: Connection, now_ms: int, limit: int) -> list[Message]:
    """Read messages whose next change by time has come."""
    return _select(connection, "due_ms <= ? LIMIT ?", (now_ms, limit))


def next_due_ms(connection: Connection) -> int | None:
    """Return the time of the next change by time."""
    found: int | None = connection.execute("SELECT min(due_ms) FROM mail").get
    return found


def routes(connection: Connection) -> list[str]:
    """List the groups of this machine's unread messages that have one address and one route."""
    return _distinct(connection, "mail", "route")


def on_route(connection: Connection, route: str, limit: int) -> list[Message]:
    """Read the oldest messages of such a group."""
    return _select(connection, "route = ? ORDER BY serial LIMIT ?", (route, limit))


def sessions_with_mail(connection: Connection, start: str) -> list[str]:
    """List the sessions that have ``NEW`` or ``READ`` mail under their id."""
    return [box.removeprefix(f"{start}#") for box in _distinct(connection, "mail", "box", f"{start}#", f"{start}$")]


def has_new(connection: Connection) -> bool:
    """Tell whether this machine has mail to show."""
    return connection.execute("SELECT 1 FROM mail WHERE box > ? AND box < ? LIMIT 1", (NEW, NEW + "~")).get is not None


def in_boxes(
    connection: Connection,
    boxes: Collection[str],
    session: str,
    steps: Collection[str],
    kinds: Collection[str],
    limit: int,
) -> list[Message]:
    """Read mail in the order of reading.

    Args:
        connection: Any connection.
        boxes: Each with its start.
        session: The reader.
        steps: Only messages that have come to one of these steps with it; empty text for those never offered to it.
        kinds: Only these, unless it is empty.
        limit: Number of messages.
    """
    statement = f"""
        SELECT rank, serial, body FROM mail INDEXED BY mail_box WHERE box = ?
        AND coalesce((SELECT step FROM views WHERE views.id = mail.id AND session = ?), '') IN ({_marks(len(steps))})
        AND (? OR kind IN ({_marks(len(kinds))})) ORDER BY rank, serial LIMIT ?"""
    rows = sorted(
        row for box in boxes for row in connection.execute(statement, (box, session, *steps, not kinds, *kinds, limit))
    )
    return [_DECODER.decode(body) for _, _, body in rows[:limit]]


def offered_here(connection: Connection, kinds: Collection[str]) -> list[Message]:
    """Read the messages that this machine offers, of some kinds or all, oldest first."""
    of_kinds = f"AND kind IN ({_marks(len(kinds))})" if kinds else ""
    return _select(connection, f"box IS NOT NULL {of_kinds} ORDER BY +serial", tuple(kinds))


def search(
    connection: Connection, role: str, project: str, kinds: Collection[str], *, unread: bool, limit: int
) -> list[Message]:
    """Read open messages for a person: those of one role or all, in the order of reading."""
    where = f"""{"role = ?" if role else "role >= ?"} AND (? OR +unread IS NOT NULL) AND (? OR +kind IN ({_marks(len(kinds))}))
        AND (? = '' OR CAST(body AS TEXT) ->> 'project' = ? OR (box IS NULL AND CAST(body AS TEXT) ->> '$.to.project' = ''))"""  # noqa: E501
    inner = f"SELECT serial FROM mail WHERE {where} ORDER BY rank, serial LIMIT ?"
    return _select(
        connection,
        f"serial IN ({inner}) ORDER BY rank, serial",
        (role, not unread, not kinds, *kinds, project, project, limit),
    )


def senders_asking(connection: Connection) -> list[str]:
    """List the senders of messages that wait for a person."""
    return _distinct(connection, "mail", "asks")


def asking(connection: Connection, sender: str, limit: int) -> list[Message]:
    """Read the oldest of these messages of one sender."""
    return _select(connection, "asks = ? ORDER BY serial LIMIT ?", (sender, limit))


def put_text(connection: Connection, id_: str, text: bytes) -> None:
    """Store the whole text of a long message."""
    connection.execute("INSERT OR IGNORE INTO texts VALUES(?, ?)", (id_, text))


def text_of(connection: Connection, id_: str) -> bytes:
    """Read the whole text of a long message; empty for others."""
    return connection.execute("SELECT text FROM texts WHERE id = ?", (id_,)).get or b""


def put_view(connection: Connection, id_: str, session: str, step: str, offers: int) -> None:
    """Note that a message was ``offered`` or ``handed`` to a session, or ``shown`` in it, and add to the offers."""
    connection.execute("UPDATE mail SET offers = offers + ? WHERE id = ?", (offers, id_))
    connection.execute(
        "INSERT INTO views VALUES(?, ?, ?, ?) ON CONFLICT DO UPDATE SET offers = offers + excluded.offers, "
        "step = excluded.step",
        (id_, session, offers, step),
    )


def has_view(connection: Connection, id_: str, session: str) -> bool:
    """Tell whether a session has had a message."""
    return connection.execute("SELECT 1 FROM views WHERE id = ? AND session = ?", (id_, session)).get is not None


def has_offer(connection: Connection, session: str) -> bool:
    """Tell whether anything was offered to a session that it has not read since."""
    return (
        connection.execute("SELECT 1 FROM views WHERE session = ? AND step = 'offered' LIMIT 1", (session,)).get
        is not None
    )


def delete_views(connection: Connection, id_: str) -> None:
    """Forget who has seen a message, so that it is offered to all again."""
    connection.execute("DELETE FROM views WHERE id = ?", (id_,))
    connection.execute("UPDATE mail SET offers = 0 WHERE id = ?", (id_,))


def count_offers(connection: Connection, id_: str, session: str | None) -> int:
    """Count the offers of a message to one session, or to all."""
    if session is None:
        return connection.execute("SELECT offers FROM mail WHERE id = ?", (id_,)).get or 0
    return connection.execute("SELECT offers FROM views WHERE id = ? AND session = ?", (id_, session)).get or 0


def enqueue(connection: Connection, machine: str, message: Message) -> None:
    """Note that a machine lacks the newest state of a message."""
    connection.execute(
        "INSERT OR REPLACE INTO outbox(machine, id, rank) VALUES(?, ?, ?)", (machine, message.id, rank_of(message))
    )


def machines_with_post(connection: Connection) -> list[str]:
    """List the machines that lack something."""
    return _distinct(connection, "outbox", "machine")


def post_for(connection: Connection, machine: str, limit: int) -> list[tuple[int, Message]]:
    """Read the messages whose state a machine lacks, each with the number of that entry."""
    statement = (
        "SELECT outbox.serial, body FROM outbox JOIN mail USING(id) WHERE machine = ? ORDER BY outbox.rank, "
        "outbox.serial LIMIT ?"
    )
    return [(serial, _DECODER.decode(body)) for serial, body in connection.execute(statement, (machine, limit))]


def dequeue(connection: Connection, serials: Collection[int]) -> None:
    """Delete confirmed entries; one whose message has changed meanwhile has a new number, and stays."""
    connection.executemany("DELETE FROM outbox WHERE serial = ?", [(serial,) for serial in serials])


def subscriptions(connection: Connection) -> list[tuple[str, str]]:
    """List the mailboxes whose readers also get the work for a role, with that role, oldest first."""
    return list(connection.execute("SELECT reader, role FROM subscriptions ORDER BY at_ms"))


def subscribe(connection: Connection, reader: str, role: str, now_ms: int) -> None:
    """Add a subscription."""
    connection.execute("INSERT OR REPLACE INTO subscriptions VALUES(?, ?, ?)", (reader, role, now_ms))


def unsubscribe(connection: Connection, reader: str, role: str) -> None:
    """Delete a subscription."""
    connection.execute("DELETE FROM subscriptions WHERE reader = ? AND role = ?", (reader, role))
