"""Grants of the project ``p``, and requests with them."""

from dataclasses import replace

from mesh.base.clock import Now
from query.access.grant_store import Register
from query.access.grants import AccessAttempt, Denied
from query.access.token import open_untrusted


def later(now: Now, ms: int) -> Now:
    return replace(now, wall_ms=now.wall_ms + ms)


def attempt(
    token: str, project: str = "p", scope: str = "project.query", question: str = "q", remote: str = "10.0.0.1"
) -> AccessAttempt:
    return AccessAttempt(open_untrusted(f"Bearer {token}"), project, scope, question, remote)


def grant(register: Register, now: Now, **changes):
    return register.grant("p", ["query"], **{"life_s": 3600, "rate_per_min": 60, "per_day": 100, "now": now, **changes})


async def outcome(register: Register, token: str, now: Now, **changes) -> str:
    """Make a request; returns ``ok`` or the reason for its refusal."""
    found = await register.authorise_and_charge_untrusted(replace(attempt(token), **changes), now)
    return found.reason if isinstance(found, Denied) else "ok"
