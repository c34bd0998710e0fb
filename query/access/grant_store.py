"""Register of grants: an SQLite file with the grants, their use, their revocations and the audit log.

One transaction checks a grant, counts the question and writes the audit row. So budgets are exact even with several
server processes, and a revocation applies from the next request on. The file ``grants.pepper`` beside it keys the
hashes of the secrets and of the audit log; without it nobody can test guessed secrets against a stolen database.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from mesh.base.clock import Now
from mesh.base.crypto import Entropy, derive, digest, same
from mesh.base.db import Connection, Database
from mesh.base.errors import Refused, Usage
from mesh.base.names import GRANT_ID_BYTES, GrantId, project_name
from query.access import audit
from query.access import token as grants
from query.access.grants import AccessAttempt, Denied, GrantName, GrantRow, Permit, find_grant
from query.access.hash_key import open_pepper
from query.access.messages import REASON_BYTES_MAX, RevocationBody
from query.access.token import Budget, Wait

GRANTS_MAX = 256
"""Active grants at one time; a further one is refused until one is revoked or expires."""
FOREIGN_REVOCATIONS_MAX = 16_384
"""Revocations on record for grants that this register does not contain; a further one is refused."""
AUDIT_ROWS_MAX = 100_000
"""Rows kept in the audit log; beyond it the oldest are deleted."""
DENIED_PER_MIN = 60
"""Denied attempts per minute, from one address or with one grant, that are written to the audit log; the others are
only counted."""
DENIED_SOURCES_MAX = 1_024
"""Addresses and grants whose denied attempts are counted separately; beyond it the least recent is dropped."""
KEEP_EXPIRED_MS = 400 * grants.DAY_MS
"""Time that an expired grant stays in the register, in milliseconds."""

_SCHEMA = (
    """
    CREATE TABLE permission(
      id BLOB PRIMARY KEY, hash BLOB NOT NULL, project TEXT NOT NULL, scopes TEXT NOT NULL, label TEXT NOT NULL,
      created_ms INTEGER NOT NULL, expires_ms INTEGER NOT NULL, rate INTEGER NOT NULL, budget INTEGER NOT NULL,
      serve_at TEXT, day INTEGER NOT NULL DEFAULT 0, used INTEGER NOT NULL DEFAULT 0, due_us INTEGER NOT NULL DEFAULT 0,
      uses INTEGER NOT NULL DEFAULT 0, last_ms INTEGER, published INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID;
    CREATE TABLE revocation(
      id BLOB PRIMARY KEY, at_ms INTEGER NOT NULL, reason TEXT NOT NULL, published INTEGER NOT NULL) WITHOUT ROWID;
    CREATE TABLE audit(
      number INTEGER PRIMARY KEY, at_ms INTEGER NOT NULL, grant_id BLOB NOT NULL, project TEXT NOT NULL,
      operation TEXT NOT NULL, outcome TEXT NOT NULL, reason TEXT NOT NULL, question TEXT NOT NULL, remote BLOB NOT NULL,
      quiet INTEGER NOT NULL, before BLOB NOT NULL, link BLOB NOT NULL);
    CREATE TABLE clock(one INTEGER PRIMARY KEY CHECK(one = 1), newest_ms INTEGER NOT NULL);
    INSERT INTO clock VALUES(1, 0);
    """,
    "ALTER TABLE clock ADD COLUMN held INTEGER NOT NULL DEFAULT 0;",
)
_COLUMNS = (
    "permission.id, hash, project, scopes, label, created_ms, expires_ms, rate, budget, serve_at, day, used, due_us, uses, last_ms,"
    " revocation.at_ms, revocation.reason"
)
_ROWS = f"SELECT {_COLUMNS} FROM permission LEFT JOIN revocation ON revocation.id = permission.id"


class Register:
    """Database of the grants of one installation.

    Args:
        path: ``grants.db``, in an existing folder. ``grants.pepper`` is created beside it the first time.
        entropy: Source of random bytes.

    Raises:
        Damaged: The database is damaged, or it contains grants and the pepper file is missing or too short.
        OurFault: One of the files cannot be read or written.
    """

    def __init__(self, path: Path, entropy: Entropy = os.urandom) -> None:
        self._database = Database(path, _SCHEMA)
        self._entropy = entropy
        try:
            used = bool(self._database.reader.execute("SELECT EXISTS(SELECT 1 FROM permission)").get)
            self._pepper = open_pepper(path.with_suffix(".pepper"), entropy, may_make=not used)
        except BaseException:
            self._database.close()
            raise
        self._audit_key = derive(self._pepper, "audit")
        self._remote_key = derive(self._pepper, "remote")
        self._decoy = derive(self._pepper, "decoy")
        self._denials: dict[bytes, Budget] = {}
        self._denials_unwritten = 0

    def close(self) -> None:
        """Close the database; using the register afterwards is a programming error."""
        self._database.close()

    def grant(
        self,
        project: str,
        scopes: Sequence[str],
        *,
        label: str = "",
        life_s: int,
        rate_per_min: int = grants.RATE_PER_MIN_DEFAULT,
        per_day: int = grants.PER_DAY_DEFAULT,
        serve_at: str | None = None,
        now: Now,
    ) -> tuple[GrantRow, str]:
        """Create a grant that lets one outsider ask about one project. It is on disk when this returns; blocks.

        Args:
            project: Name of the project; there is no value for all projects.
            scopes: ``query`` or ``docs``, at least one.
            label: The owner's name for the grant, at most 80 bytes.
            life_s: Seconds until it expires, from one minute to 366 days.
            rate_per_min: Questions allowed per minute.
            per_day: Questions allowed per UTC day.
            serve_at: Address of the server, to be shown to the outsider.
            now: The current time.

        Returns:
            The grant and its token, which is not stored anywhere.

        Raises:
            Usage: An argument is out of range.
            Refused: GRANTS_MAX grants are active.
        """
        project = project_name(project)
        chosen = tuple(sorted({grants.scope_from(scope) for scope in scopes}))
        if not chosen:
            raise Usage("a grant needs a scope", hint="--scope query")
        grants.check_limits(life_s, rate_per_min, per_day)
        token = grants.mint(self._entropy)
        label = grants.label_from(label)

        def work(connection: Connection) -> GrantRow:
            wall_ms = _tick(connection, now.wall_ms)
            _forget_expired(connection, wall_ms)
            if _count_in_force(connection, wall_ms) >= GRANTS_MAX:
                raise Refused(f"{GRANTS_MAX} grants are active already", reason="limit", hint="revoke one: hivemesh access revoke ID")
            row = GrantRow(
                token.grant, grants.secret_hash(self._pepper, token.secret), project, chosen, label, wall_ms,
                wall_ms + life_s * 1000, serve_at, Budget(rate_per_min, per_day), 0, None, None, "",
            )  # fmt: skip
            _insert(connection, row)
            self._write_row(connection, wall_ms, token.grant, project, "grant", "done")
            return row

        return self._database.write_now(work), token.text()

    def list(self) -> Sequence[GrantRow]:
        """List all grants, including expired and revoked ones, newest first."""
        return [_row(values) for values in self._database.reader.execute(f"{_ROWS} ORDER BY created_ms DESC, permission.id")]

    def revoke(self, name: str, now: Now, reason: str = "") -> GrantRow:
        """Revoke a grant. It is on disk when this returns; a running server refuses the grant from the next request on.

        Args:
            name: The grant's label, or the start of its id.
            now: The current time.
            reason: Reason for the revocation, for the owner only, at most 120 bytes.

        Returns:
            The revoked grant; revoking it again changes nothing.

        Raises:
            Usage: No grant, or more than one, has this label or id.
        """
        grant = find_grant(name, self.names(now))
        self._database.write_now(lambda connection: self._revoke(connection, grant, reason, now, published=False))
        return next(row for row in self.list() if row.grant == grant)

    def names(self, now: Now) -> Sequence[GrantName]:
        """List the ids and labels of all grants, for :func:`query.access.grants.find_grant`."""
        return [GrantName(row.grant, row.label, row.state(now.wall_ms) == "active") for row in self.list()]

    async def apply_remote_revocation(self, body: RevocationBody, now: Now) -> bool:
        """Apply a revocation that another of the owner's machines published, even if its grant is not known here yet.

        Args:
            body: The revocation; the mesh has checked that its author may revoke this grant.
            now: The current time.

        Returns:
            True if the revocation is new.

        Raises:
            Refused: There are FOREIGN_REVOCATIONS_MAX revocations of unknown grants already.

        If cancelled: it is applied completely or not at all.
        """
        grant = GrantId(body.grant)
        return await self._database.write(
            lambda connection: self._revoke(connection, grant, body.reason, now, published=True)
        )

    def _revoke(self, connection: Connection, grant: GrantId, reason: str, now: Now, *, published: bool) -> bool:
        wall_ms = _tick(connection, now.wall_ms)
        held = _select_one(connection, grant)
        if held is None and _count_foreign(connection) >= FOREIGN_REVOCATIONS_MAX:
            raise Refused("there are too many revocations of unknown grants", reason="limit", hint="see: hivemesh doctor")
        short = reason.encode()[:REASON_BYTES_MAX].decode(errors="ignore")
        new = bool(
            connection.execute("INSERT OR IGNORE INTO revocation VALUES(?, ?, ?, ?) RETURNING 1", (grant, wall_ms, short, published)).get
        )
        if new:
            self._write_row(connection, wall_ms, grant, held.project if held else "", "revoke", "done")
        return new

    async def hold(self, on: bool) -> None:
        """Suspend all grants, or end the suspension; running servers follow from the next question on.

        Args:
            on: True after a restore from a backup, in which grants may be active that have been revoked since.

        If cancelled: the change is made or not.
        """
        await self._database.write(lambda connection: connection.execute("UPDATE clock SET held = ?", (int(on),)).fetchall())

    def unpublished(self) -> tuple[Sequence[GrantRow], Sequence[RevocationBody]]:
        """List the grants and revocations of this machine that are not published in the mesh yet."""
        reader = self._database.reader
        rows = [_row(values) for values in reader.execute(f"{_ROWS} WHERE permission.published = 0")]
        ends = reader.execute("SELECT id, reason FROM revocation WHERE published = 0")
        return rows, [RevocationBody(grant, reason) for grant, reason in ends]

    async def mark_published(self, granted: Sequence[bytes], revoked: Sequence[bytes]) -> None:
        """Mark grants and revocations as published, once their records are in the mesh's store.

        If cancelled: all are marked or none; publishing one twice is harmless.
        """

        def work(connection: Connection) -> None:
            connection.executemany("UPDATE permission SET published = 1 WHERE id = ?", [(grant,) for grant in granted])
            connection.executemany("UPDATE revocation SET published = 1 WHERE id = ?", [(grant,) for grant in revoked])

        await self._database.write(work)

    async def authorise_and_charge_untrusted(self, attempt: AccessAttempt, now: Now) -> Permit | Denied:
        """Decide about one question, count it and write the audit row, in one transaction.

        An unknown id is compared with a decoy hash, and every refusal runs the same statements. So neither the
        response nor its timing shows an outsider whether a token is unknown or revoked.

        Args:
            attempt: The outsider's request.
            now: The current time.

        Returns:
            A permit if the question is allowed and counted, else the reason.

        Raises:
            StorageFull, OurFault, Damaged: The database could not be written; the question must not be answered.

        If cancelled: the question may have been counted, without an answer.
        """
        return await self._database.write(lambda connection: self._authorise(connection, attempt, now))

    def _authorise(self, connection: Connection, attempt: AccessAttempt, now: Now) -> Permit | Denied:
        token = attempt.token
        grant = token.grant if token else GrantId(bytes(GRANT_ID_BYTES))
        row = _select_one(connection, grant)
        wall_ms = grants.believed_ms(now.wall_ms, _newest_ms(connection))
        proven = same(row.hash if row else self._decoy, grants.secret_hash(self._pepper, token.secret if token else ""))
        reason = attempt.refusal or grants.fault(
            known=row is not None and token is not None,
            proven=proven,
            revoked=row is not None and row.revoked_ms is not None,
            expired=row is not None and wall_ms >= row.expires_ms,
            granted=(row.project, row.scopes) if row else ("", ()),
            wanted=(attempt.project, attempt.scope),
        )
        if not reason and connection.execute("SELECT held FROM clock").get:
            reason = "held"
        remote = digest(attempt.remote.encode(), size=8, key=self._remote_key)
        if reason or row is None:
            self._write_denial(connection, wall_ms, grant if proven else b"", attempt, reason or "unknown", remote)
            return Denied(reason or "unknown")
        after = row.budget if attempt.is_free else grants.charge(row.budget, wall_ms)
        if isinstance(after, Wait):
            self._write_denial(connection, wall_ms, grant, attempt, after.reason, remote)
            return Denied(after.reason, after.retry_after_s)
        _tick(connection, now.wall_ms)
        connection.execute(
            "UPDATE permission SET day = ?, used = ?, due_us = ?, uses = uses + 1, last_ms = ? WHERE id = ?",
            (after.day, after.used, after.due_us, wall_ms, grant),
        )
        self._write_row(connection, wall_ms, grant, row.project, attempt.operation, "done", question=attempt.question, remote=remote)
        return Permit(grant, after, row.project, row.scopes, row.expires_ms)

    def _write_denial(self, connection: Connection, wall_ms: int, grant: bytes, attempt: AccessAttempt, reason: str, remote: bytes) -> None:
        """Write a denied attempt to the audit log; only count it if its address or grant is denied too often."""
        source = grant or remote
        before = self._denials.pop(source, Budget(DENIED_PER_MIN, 1 << 60))
        after = grants.charge(before, wall_ms)
        self._denials[source] = before if isinstance(after, Wait) else after
        if len(self._denials) > DENIED_SOURCES_MAX:
            del self._denials[next(iter(self._denials))]
        if isinstance(after, Wait):
            self._denials_unwritten += 1
            return
        project = (attempt.project or "")[:64]
        self._write_row(connection, wall_ms, grant, project, attempt.operation, "denied", reason=reason, question=attempt.question, remote=remote)

    def _write_row(
        self, connection: Connection, wall_ms: int, grant: bytes, project: str, operation: str, outcome: str,
        *, reason: str = "", question: str = "", remote: bytes = b"",
    ) -> None:  # fmt: skip
        """Append a row to the audit log, in the caller's transaction."""
        last = list(connection.execute("SELECT number, link FROM audit ORDER BY number DESC LIMIT 1"))
        number, before = last[0] if last else (0, audit.FIRST_LINK)
        quiet, self._denials_unwritten = self._denials_unwritten, 0
        row = audit.Row(number + 1, wall_ms, grant, project, operation, outcome, reason, audit.escaped(question), remote, quiet)
        values = (
            row.number, row.at_ms, row.grant, row.project, row.operation, row.outcome, row.reason, row.question, row.remote,
            row.quiet, before, audit.link(self._audit_key, before, row),
        )  # fmt: skip
        connection.execute("INSERT INTO audit VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", values)
        connection.execute("DELETE FROM audit WHERE number <= ?", (row.number - AUDIT_ROWS_MAX,))

    def cursor_mac(self, *parts: bytes) -> bytes:
        """Return 16 bytes that authenticate the parts of a cursor; the same in all processes of this installation."""
        return digest(*parts, size=16, key=derive(self._pepper, "cursor"))

    def audit_rows(self, limit: int) -> Sequence[audit.Row]:
        """List the newest rows of the audit log, newest first.

        Args:
            limit: Maximum number of rows.
        """
        return [row for row, _, _ in _audit(self._database.reader, "ORDER BY number DESC LIMIT ?", (limit,))]

    def audit_break(self) -> int | None:
        """Verify the whole audit log; returns the number of the first row that does not match, or None."""
        rows = list(_audit(self._database.reader, "ORDER BY number", ()))
        before = rows[0][1] if rows else audit.FIRST_LINK
        return audit.first_break(self._audit_key, before, ((row, stated) for row, _, stated in rows))


def _row(values: Sequence[Any]) -> GrantRow:
    grant, hashed, project, scopes, label, created, expires, rate, budget, serve_at, day, used, due, uses, last, revoked, reason = values
    return GrantRow(
        GrantId(grant), hashed, project, tuple(scopes.split()), label, created, expires, serve_at,
        Budget(rate, budget, day, used, due), uses, last, revoked, reason or "",
    )  # fmt: skip


def _select_one(connection: Connection, grant: bytes) -> GrantRow | None:
    rows = list(connection.execute(f"{_ROWS} WHERE permission.id = ?", (grant,)))
    return _row(rows[0]) if rows else None


def _insert(connection: Connection, row: GrantRow) -> None:
    connection.execute(
        "INSERT INTO permission(id, hash, project, scopes, label, created_ms, expires_ms, rate, budget, serve_at)"
        " VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (row.grant, row.hash, row.project, " ".join(row.scopes), row.label, row.created_ms, row.expires_ms,
         row.budget.rate_per_min, row.budget.per_day, row.serve_at),
    )  # fmt: skip


def _newest_ms(connection: Connection) -> int:
    value = connection.execute("SELECT newest_ms FROM clock").get
    assert isinstance(value, int)
    return value


def _tick(connection: Connection, wall_ms: int) -> int:
    """Store the latest time seen, and return the time to use; see :func:`query.access.token.believed_ms`."""
    newest_ms = _newest_ms(connection)
    if wall_ms > newest_ms:
        connection.execute("UPDATE clock SET newest_ms = ?", (wall_ms,))
    return grants.believed_ms(wall_ms, newest_ms)


def _count_in_force(connection: Connection, wall_ms: int) -> int:
    value = connection.execute(
        "SELECT count(*) FROM permission WHERE expires_ms > ? AND id NOT IN (SELECT id FROM revocation)", (wall_ms,)
    ).get
    assert isinstance(value, int)
    return value


def _count_foreign(connection: Connection) -> int:
    value = connection.execute("SELECT count(*) FROM revocation WHERE id NOT IN (SELECT id FROM permission)").get
    assert isinstance(value, int)
    return value


def _forget_expired(connection: Connection, wall_ms: int) -> None:
    """Delete grants that expired more than KEEP_EXPIRED_MS ago; their tokens are refused as unknown from then on."""
    connection.execute("DELETE FROM permission WHERE expires_ms < ?", (wall_ms - KEEP_EXPIRED_MS,))


def _audit(connection: Connection, tail: str, values: tuple[int, ...]) -> Iterator[tuple[audit.Row, bytes, bytes]]:
    statement = f"SELECT number, at_ms, grant_id, project, operation, outcome, reason, question, remote, quiet, before, link FROM audit {tail}"
    for *fields, before, stated in connection.execute(statement, values):
        yield audit.Row(*fields), before, stated
