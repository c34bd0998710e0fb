"""Meter: decides about a request, charges its grant and that grant's parents, and writes the audit row.

All refusals that an outsider must not tell apart run the same statements and hash the same amount of data.
"""

from __future__ import annotations

from dataclasses import replace

from mesh.base.crypto import derive, digest, same
from mesh.base.db import Connection
from mesh.base.names import GRANT_ID_BYTES, GrantId
from mesh.base.recent import put_newest
from query.access import audit, tables
from query.access.audit_log import AuditLog
from query.access.grants import AccessAttempt, Denied, Permit
from query.access.token import (
    CLOCK_BACK_MS_MAX,
    SECRET_CHARS,
    Budget,
    Token,
    Wait,
    believed_ms,
    charge,
    charge_all,
    fault,
    on_day,
    secret_hash,
    verifier_hash,
    verifier_of,
)

DENIED_PER_MIN = 60
"""Refused requests per minute, of one address or grant, that are written to the audit log; the others are only counted.
"""
UNCHARGED_PER_DAY = 100
"""Refused requests per day, of one address or grant, that are written to the audit log; the same for a grant's free
requests.
"""
ANONYMOUS_PER_DAY = 250
"""Requests per day without the secret of any grant that are written to the audit log; so they need over a year to fill
it.
"""
FREE_PER_MIN = 120
"""Free requests per minute, grant and server process, unless the grant's rate is higher; further ones get status 429.
"""
SOURCES_MAX = 1_024
"""Addresses and grants whose refused or free requests are counted separately; beyond it the least recent is dropped."""

_NO_TOKEN = Token(GrantId(bytes(GRANT_ID_BYTES)), "0" * SECRET_CHARS)


class _Throttle:
    """Limit of events per minute and per day for each source, in memory."""

    def __init__(self, per_day: int = 1 << 60) -> None:
        self._per_day = per_day
        self._buckets: dict[bytes, Budget] = {}
        self._newest_ms = 0

    def count(self, source: bytes, per_min: int, wall_ms: int) -> Wait | None:
        """Count an event; returns the time to wait if its source has too many."""
        if wall_ms < self._newest_ms - CLOCK_BACK_MS_MAX:  # The owner has reset the clock.
            self._buckets.clear()
        self._newest_ms = wall_ms
        before = self._buckets.get(source) or Budget(per_min, self._per_day)
        after = charge(before, wall_ms)
        put_newest(self._buckets, source, before if isinstance(after, Wait) else after, SOURCES_MAX)
        return after if isinstance(after, Wait) else None


class Meter:
    """Access check of one process.

    Args:
        pepper: Key of the hashes of secrets.
        log: The audit log.
    """

    def __init__(self, pepper: bytes, log: AuditLog) -> None:
        self._pepper = pepper
        self._log = log
        self._remote_key = derive(pepper, "remote")
        self._decoy = derive(pepper, "decoy")
        self._free = _Throttle()
        self._free_rows = _Throttle(UNCHARGED_PER_DAY)
        self._by_grant = _Throttle(UNCHARGED_PER_DAY)
        self._by_address = _Throttle(UNCHARGED_PER_DAY)
        self._anonymous = _Throttle(ANONYMOUS_PER_DAY)

    def decide(self, connection: Connection, attempt: AccessAttempt, clock_ms: int) -> Permit | Denied:
        """Decide about one request, in the caller's transaction."""
        token = attempt.token or _NO_TOKEN
        terms = tables.terms_of(connection, token.grant, self._decoy)
        wall_ms = believed_ms(clock_ms, terms.newest_ms)
        reason = _fault(terms, self._hash(token, terms), attempt.project, attempt.scope, wall_ms)
        grant = b"" if reason in ("unknown", "bad_secret") else token.grant
        reason = attempt.refusal or reason
        remote = digest(attempt.remote.encode(errors="replace"), size=8, key=self._remote_key)
        if reason and reason != "scope":
            # An end that was enforced once must hold when the clock is set back.
            tables.raise_clock(connection, clock_ms if reason in ("expired", "rotated") else 0)
            self._write_denial(connection, wall_ms, grant, attempt, reason, remote)
            return Denied(reason)
        if clock_ms > terms.newest_ms:
            tables.raise_clock(connection, clock_ms)
        after = self._charge(connection, token.grant, wall_ms, is_free=attempt.is_free)
        if isinstance(after, Wait) and not reason:
            denied = Denied(after.reason, after.retry_after_s)
        elif isinstance(after, Wait) or reason:
            denied = Denied("scope")
        else:
            number = self._write_use(connection, wall_ms, grant, attempt, terms.project, remote)
            return Permit(token.grant, after, terms.project, tuple(terms.scopes.split()), terms.expires_ms, number)
        self._write_denial(connection, wall_ms, grant, attempt, denied.reason, remote)
        return denied

    def predict(
        self, connection: Connection, holder: Token | GrantId, project: str | None, scope: str | None, clock_ms: int
    ) -> Denied | None:
        """Tell how a request would be refused, and change nothing; an id stands for the grant's current token."""
        grant = holder.grant if isinstance(holder, Token) else holder
        terms = tables.terms_of(connection, grant, self._decoy)
        wall_ms = believed_ms(clock_ms, terms.newest_ms)
        hashed = self._hash(holder, terms) if isinstance(holder, Token) else terms.hash
        if reason := _fault(terms, hashed, project, scope, wall_ms):
            return Denied(reason)
        after = charge_all(list(tables.budgets_of(connection, grant).values()), wall_ms)
        return Denied(after.reason, after.retry_after_s) if isinstance(after, Wait) else None

    def _hash(self, token: Token, terms: tables.Terms) -> bytes:
        """Hash a secret as its grant's was; both ways are computed, so that the time tells nothing."""
        own, hosted = secret_hash(self._pepper, token.secret), verifier_hash(self._pepper, verifier_of(token.secret))
        return hosted if terms.is_hosted else own

    def _charge(self, connection: Connection, grant: GrantId, wall_ms: int, *, is_free: bool) -> Budget | Wait:
        """Charge a grant and its parents, or none of them; returns the grant's budget, less what its parents lack."""
        budgets = tables.budgets_of(connection, grant)
        after: list[Budget] | Wait
        if is_free:
            wait = self._free.count(grant, max(FREE_PER_MIN, budgets[grant].rate_per_min), wall_ms)
            after = wait or [on_day(budget, wall_ms) for budget in budgets.values()]
        else:
            after = charge_all(list(budgets.values()), wall_ms)
        if isinstance(after, Wait):
            return after
        if not is_free:
            for charged, budget in zip(budgets, after, strict=True):
                tables.store_use(connection, charged, budget, wall_ms)
        own = after[0]
        return replace(own, parents_left=min(one.per_day - one.used for one in after[1:])) if after[1:] else own

    def _write_use(
        self, connection: Connection, wall_ms: int, grant: bytes, attempt: AccessAttempt, project: str, remote: bytes
    ) -> int:
        """Write an allowed request to the audit log; returns its row's number, or 0 for a free request that is only
        counted.
        """
        if attempt.is_free and self._free_rows.count(grant, UNCHARGED_PER_DAY, wall_ms):
            self._log.unwritten += 1
            return 0
        return self._log.append(
            connection, wall_ms, grant, project, attempt.operation, text=audit.escaped(attempt.question), remote=remote
        )

    def _write_denial(
        self, connection: Connection, wall_ms: int, grant: bytes, attempt: AccessAttempt, reason: str, remote: bytes
    ) -> None:
        """Write a refused request to the audit log; only count it if its source is refused too often.

        A request with a grant's secret is not counted by its address: behind a proxy, any stranger could keep it out of
        the log.
        """
        if grant:
            wait = self._by_grant.count(grant, DENIED_PER_MIN, wall_ms)
        else:
            wait = self._by_address.count(remote, DENIED_PER_MIN, wall_ms) or self._anonymous.count(
                b"", ANONYMOUS_PER_DAY, wall_ms
            )
        if wait:
            self._log.unwritten += 1
            return
        project, text = audit.escaped(attempt.project or "", 64), audit.escaped(attempt.question)
        self._log.append(
            connection, wall_ms, grant, project, attempt.operation, reason=reason, text=text, remote=remote
        )


def _fault(terms: tables.Terms, hashed: bytes, project: str | None, scope: str | None, wall_ms: int) -> str | None:
    is_current, is_previous = same(terms.hash, hashed), same(terms.previous_hash, hashed)
    return fault(
        known=bool(terms.project),
        proven=is_current or is_previous,
        revoked=bool(terms.is_revoked),
        expired=wall_ms >= terms.expires_ms,
        rotated=not is_current
        and (not terms.overlap_ends_ms or max(wall_ms, terms.newest_ms) >= terms.overlap_ends_ms),
        held=bool(terms.is_held),
        granted=(terms.project, tuple(terms.scopes.split())),
        wanted=(project, scope or None),
    )
