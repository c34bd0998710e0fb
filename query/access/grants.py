"""Data types of the grants database: a stored grant, and the result of an attempt to use one."""

from __future__ import annotations

import unicodedata
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from mesh.base.clock import rfc3339
from mesh.base.errors import Usage
from mesh.base.names import GrantId, NodeId, base32
from query.access.messages import GrantBody, RotationBody
from query.access.token import DAY_MS, Budget, Token, on_day, without_secrets

PREFIX_CHARS_MIN = 4
"""Characters of a grant's id that a command needs to find it; fewer are a usage error."""


class GrantName(NamedTuple):
    """The id and label by which a user can name a grant, and whether it is active."""

    grant: GrantId
    label: str
    is_active: bool


def named_grants(text: str, known: Iterable[GrantName]) -> list[GrantName]:
    """List the grants that a text can mean, by the rules of :func:`find_grant`."""
    prefix = _id_prefix(text)
    label = unicodedata.normalize("NFC", text).strip().casefold()
    names = list(known)
    by_id = [name for name in names if len(prefix) >= PREFIX_CHARS_MIN and base32(name.grant).startswith(prefix)]
    by_label = [name for name in names if label and name.label.casefold() == label]
    return list(dict.fromkeys([*by_id, *([name for name in by_label if name.is_active] or by_label)]))


def _id_prefix(text: str) -> str:
    return text.replace("-", "").strip().lower().removeprefix("gr_")


def find_grant(text: str, known: Iterable[GrantName]) -> GrantId:
    """Find the one grant that a user names.

    Args:
        text: The label, or the start of the id; case is ignored, and dashes in an id.
        known: All grants. One that is not active any more is found by its label only if no active one has it.

    Raises:
        Usage: No grant has this id or label, or several have it.
    """
    text = without_secrets(text)
    found = named_grants(text, known)
    if len(found) == 1:
        return found[0].grant
    listing = "list the grants with: hivemesh share list --outsider"
    if found:
        candidates = ", ".join(
            f"{base32(name.grant)} ({name.label})" if name.label else base32(name.grant) for name in found[:5]
        )
        raise Usage(f"several grants have the id or label {text[:80]!r}: {candidates}", hint="give more of the id")
    if len(_id_prefix(text)) < PREFIX_CHARS_MIN:
        raise Usage(
            f"no grant has the label {text[:80]!r}; give its label or at least {PREFIX_CHARS_MIN} characters of its id",
            hint=listing,
        )
    raise Usage(f"no grant has the id or label {text[:80]!r}", hint=listing)


@dataclass(frozen=True, slots=True)
class GrantRow:
    """One grant as stored in the register.

    Attributes:
        hash: Keyed hash of the token's secret.
        serve_at: Address of the server for outsiders, as stated by the owner.
        revoked_ms: Time of the revocation, or None.
        parent: The grant that it was derived from, or None.
        rotation: The last rotation, or None.
        source: The machine that created it and published its project to this one; None for a grant of this machine.
    """

    grant: GrantId
    hash: bytes
    project: str
    scopes: tuple[str, ...]
    label: str
    created_ms: int
    expires_ms: int
    serve_at: str | None
    budget: Budget
    uses: int = 0
    last_ms: int | None = None
    revoked_ms: int | None = None
    revoked_reason: str = ""
    parent: GrantId | None = None
    rotation: RotationBody | None = None
    source: NodeId | None = None

    def state(self, wall_ms: int) -> str:
        """Return ``active``, ``expired`` or ``revoked``."""
        if self.revoked_ms is not None:
            return "revoked"
        return "expired" if wall_ms >= self.expires_ms else "active"

    def as_json(self, wall_ms: int) -> dict[str, Any]:
        """Return the fields that ``share list --outsider --json`` prints; the token and its hash are not among them."""
        return {
            **self._public(),
            "state": self.state(wall_ms),
            "created_at": rfc3339(self.created_ms),
            "revoked_at": rfc3339(self.revoked_ms),
            "used_today": on_day(self.budget, wall_ms).used,
            "uses": self.uses,
            "last_used_at": rfc3339(self.last_ms),
        }

    def granted_json(self, token: str) -> dict[str, Any]:
        """Return the fields that ``share add --outsider --json`` prints once, with the token."""
        return {"grant": base32(self.grant), "token": token, **self._public()}

    def _public(self) -> dict[str, Any]:
        return {
            "grant": base32(self.grant),
            "project": self.project,
            "scopes": list(self.scopes),
            "label": self.label,
            "expires_at": rfc3339(self.expires_ms),
            "rate_per_min": self.budget.rate_per_min,
            "per_day": self.budget.per_day,
            "serve_at": self.serve_at,
            "parent": base32(self.parent) if self.parent else None,
            "rotated_at": self.rotation and rfc3339(self.rotation.rotated_ms),
            "overlap_ends_at": self.rotation and rfc3339(self.rotation.overlap_ends_ms or self.rotation.rotated_ms),
        }

    def body(self, serve_at: bytes) -> GrantBody:
        """Return the grant as a record for the owner's other machines.

        Args:
            serve_at: 16 bytes, id of the machine that answers the questions.
        """
        return GrantBody(
            self.grant,
            self.hash,
            self.project,
            self.scopes,
            self.expires_ms // 1000,
            self.budget.rate_per_min,
            self.budget.per_day,
            serve_at,
            self.label,
            self.parent or b"",
        )


def check_child(child: GrantRow, parent: GrantRow) -> None:
    """Check that a derived grant allows nothing that its parent does not.

    Raises:
        Usage: It allows more; the message names the parent's limit.
    """
    limits = (
        (child.project != parent.project, f"is for the project {parent.project}"),
        (not set(child.scopes) <= set(parent.scopes), f"has only the scope {', '.join(parent.scopes)}"),
        (child.expires_ms > parent.expires_ms, f"expires at {rfc3339(parent.expires_ms)}"),
        (
            child.budget.rate_per_min > parent.budget.rate_per_min,
            f"allows {parent.budget.rate_per_min} questions a minute",
        ),
        (child.budget.per_day > parent.budget.per_day, f"allows {parent.budget.per_day} questions a day"),
    )
    for is_exceeded, limit in limits:
        if is_exceeded:
            raise Usage(f"a grant cannot allow more than its parent, which {limit}")


@dataclass(frozen=True, slots=True)
class Permit:
    """Result for an allowed question, which has been counted already.

    Attributes:
        budget: The budget that is left.
        number: Number of the request's row in the audit log; 0 if it has none.
    """

    grant: GrantId
    budget: Budget
    project: str = ""
    scopes: tuple[str, ...] = ()
    expires_ms: int = 0
    number: int = 0

    def as_json(self) -> dict[str, Any]:
        """Return the remaining budget as shown in the answer to a question."""
        left = self.budget.per_day - self.budget.used
        return {
            "per_day": self.budget.per_day,
            "used": self.budget.used,
            "remaining": left if self.budget.parents_left is None else min(left, self.budget.parents_left),
            "rate_per_min": self.budget.rate_per_min,
            "resets_at": rfc3339((self.budget.day + 1) * DAY_MS),
        }


@dataclass(frozen=True, slots=True)
class Denied:
    """Result for a refused question.

    Attributes:
        reason: Code of the reason for the owner's audit log; never sent to the outsider.
        retry_after_s: Seconds to wait, if the token is valid but over its rate or budget. Else None, and the outsider
            must not learn anything.
    """

    reason: str
    retry_after_s: int | None = None


@dataclass(frozen=True, slots=True)
class AccessAttempt:
    """A request to use a grant.

    Attributes:
        token: The parsed token, or None if the header contained no valid one.
        project: The requested project; None for that of the grant.
        scope: The scope that the request needs; None or empty if any will do.
        question: The question, for the audit log.
        remote: The client's address; only its keyed hash is stored in the audit log.
        operation: Name of the operation, for the audit log.
        is_free: The request reads nothing of the project, so it uses up neither the rate nor the daily budget.
        refusal: Reason to refuse the request whatever its token, such as ``token_in_url``; or empty.
    """

    token: Token | None
    project: str | None
    scope: str | None
    question: str
    remote: str
    operation: str = "ask"
    is_free: bool = False
    refusal: str = ""
