"""The mail of a backup as a restore installs it: nothing that may have been read since is delivered again by itself."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.errors import Damaged
from mesh.base.names import base32
from node.coordination.mail import state, store
from node.coordination.mail.message import ENDS, RESTORED, Message
from node.coordination.roles.proven_caller import PERSON
from node.machines.backup.copies import opened, standing_of

NAME = "mail.db"
NOT_KNOWN = "its reader's machine was restored from a backup, and cannot tell whether it was read"

_COLUMNS = "id, kind, rank, due_ms, created_ms, sender, role, unread, route, box, asks, offers, body"
_TAKE_LATER = f"""
    DELETE FROM main.mail WHERE id IN (SELECT id FROM later.mail);
    INSERT INTO main.mail({_COLUMNS}) SELECT {_COLUMNS} FROM later.mail ORDER BY serial;
    INSERT INTO main.texts SELECT * FROM later.texts;
    INSERT INTO main.views SELECT * FROM later.views;
    INSERT INTO main.outbox(machine, id, rank) SELECT machine, id, rank FROM later.outbox ORDER BY serial;
    INSERT OR REPLACE INTO main.subscriptions SELECT * FROM later.subscriptions;
    """


def after_restore(message: Message, me: str, now_ms: int) -> Message:
    """Stop a message that still looked for its reader when the backup was made.

    One of this machine waits for a person's word. One of another machine is refused, which tells its sender. A question
    to a person only comes back to the inbox, and who takes ``--any`` work of another machine is decided there.
    """
    if message.state in ENDS or message.held or message.to.role == PERSON or not (store.is_new(message) or message.any):
        return message
    if message.home == me:
        return replace(state.place(message, (), message.project), held=RESTORED)
    return (
        state.end(message, "refused", NOT_KNOWN, now_ms)
        if store.is_offered(message, me) and not message.any
        else message
    )


def merge_mail(new: Path, now: Path, now_ms: int, *, same: bool) -> int:
    """Take each message that the machine still has as it is now, and stop the others; returns how many of those wait
    for a person.

    Raises:
        Damaged: A message of the backup cannot be read.
    """
    if not (new / NAME).exists():
        return 0
    with opened(new, "mesh.db") as database:
        me = base32(database.read(standing_of).me.lineage)
    with opened(new, NAME) as database:
        return database.write_now(partial(_merge, now / NAME if same and (now / NAME).exists() else None, me, now_ms))


def _merge(later: Path | None, me: str, now_ms: int, connection: Connection) -> int:
    unknown, held = "SELECT id FROM main.mail", 0
    if later is not None:
        connection.execute("ATTACH ? AS later", (str(later),))
        connection.execute(_TAKE_LATER)
        unknown += " WHERE id NOT IN (SELECT id FROM later.mail)"
    for (id_,) in connection.execute(unknown).fetchall():
        try:
            old = store.get(connection, str(id_))
        except ValueError:
            raise Damaged(f"a message in {NAME} is damaged", path=NAME) from None
        if old is not None and (stopped := after_restore(old, me, now_ms)) != old:
            store.put(connection, stopped, me)
            held += bool(stopped.held)
            if not stopped.held:
                store.enqueue(connection, stopped.home, stopped)
    return held
