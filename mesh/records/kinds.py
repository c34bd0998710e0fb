"""The fixed table of record kinds: category, lifetime, quota, size, and who may write a record about whom.

It is applied before a record is stored, and again when records are evaluated. Records of a kind that is not in the
table are stored and forwarded unread, within one small quota per machine, and are never control records.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, IntFlag
from functools import lru_cache


class Role(IntFlag):
    """The rights that a certificate gives a machine in the mesh; never what it may run on another machine."""

    VIEWER = 1
    MEMBER = 2
    WORKER = 4
    RELAY = 8
    ADMIN = 16


ROLES_ALL = 31
_NAMES = {"viewer": Role.VIEWER, "member": Role.MEMBER, "worker": Role.WORKER, "relay": Role.RELAY, "admin": Role.ADMIN}


@lru_cache(maxsize=ROLES_ALL + 1)
def role_names(roles: Role) -> tuple[str, ...]:
    """List the names of a set of roles, the least powerful first."""
    return tuple(name for name, role in _NAMES.items() if roles & role)


def roles_named(names: list[str]) -> Role | None:
    """Parse role names; None where one is not a role."""
    if any(name not in _NAMES for name in names):
        return None
    roles = Role(0)
    for name in names:
        roles |= _NAMES[name]
    return roles


class Category(Enum):
    """Category of records: records of one category are synced together.

    ``control`` records are synced before any channel opens, so only records that decide who may take part belong to it.
    """

    CONTROL = 0
    HIVE = 1
    PRESENCE = 2
    INVENTORY = 3
    GRANTS = 4


class Subject(Enum):
    """The machine that a record is about, as seen from its author."""

    SELF = "self"
    SAME_OWNER = "same owner"
    OTHER = "other"


DAY_MS = 86_400_000
SKEW_MS = 10 * 60 * 1000
"""Tolerance for clocks: records are offered until this long before they expire, and accepted until this long after."""


@dataclass(frozen=True, slots=True)
class KindRule:
    """The rules of one record kind.

    Attributes:
        authors: Role -> the subjects that a machine with that role may write about.
        root: True if the mesh's root key may write it, about anybody.
        life_ms: Time from its version until a record expires; None for never.
        quota: Maximum number of live records of one author; those with the greatest versions stay.
        body_bytes_max: Size limit of the body.
        terminal: Applies on receipt, whatever time its version contains. It never expires: an expiry computed from the
            author's clock could already be past.
    """

    number: int
    name: str
    category: Category
    authors: dict[Role, frozenset[Subject]]
    root: bool
    life_ms: int | None
    quota: int
    body_bytes_max: int
    terminal: bool = False


_ANYONE = frozenset(Subject)
_OWN = frozenset({Subject.SELF})
_OWNERS = frozenset({Subject.SELF, Subject.SAME_OWNER})
_EACH_ITS_OWN = dict.fromkeys(Role, _OWN)

CERTIFICATE = 1
EPOCH = 2
EXPULSION = 4
ROTATION = 5
GRANT = 6
GRANT_REVOCATION = 7
COPY_PROOF = 8
FLEET_EPOCH = 9
LEAVING = 10
SUCCESSION = 11
PRESENCE = 16
SESSION = 32
WAITING = 33
LESSON = 48
ACCEPTANCE = 49
FORGOTTEN = 50
LAST_LOOK = 51
TERMINAL = 52
CHECKOUT = 53
TERMINAL_ACCESS = 54
AUDIT_HEAD = 56
HOLD = 57
SPEND = 58
QUOTA = 59
KEEPER = 60
INTRODUCTION = 61

UNKNOWN_QUOTA = 64
UNKNOWN_BODY_BYTES_MAX = 512
"""Size limit of a record body whose kind this version does not know; a larger one is refused."""


def _as_unknown(number: int, name: str) -> KindRule:
    """Make the strict rule that all unknown kinds share."""
    return KindRule(
        number, name, Category.HIVE, _EACH_ITS_OWN, False, 7 * DAY_MS, UNKNOWN_QUOTA, UNKNOWN_BODY_BYTES_MAX
    )


_TABLE = (
    KindRule(CERTIFICATE, "certificate", Category.CONTROL, {Role.ADMIN: _ANYONE}, True, None, 4096, 1024),
    KindRule(EPOCH, "epoch", Category.CONTROL, {Role.ADMIN: _ANYONE}, True, None, 256, 128),
    KindRule(EXPULSION, "expulsion", Category.CONTROL, {Role.ADMIN: _ANYONE}, True, None, 4096, 2048, terminal=True),
    KindRule(ROTATION, "rotation", Category.CONTROL, _EACH_ITS_OWN, False, None, 4, 2048, terminal=True),
    KindRule(GRANT, "grant", Category.GRANTS, {Role.MEMBER: _OWNERS}, False, 366 * DAY_MS, 256, 512),
    KindRule(
        GRANT_REVOCATION,
        "grant revocation",
        Category.GRANTS,
        {Role.MEMBER: _OWNERS, Role.ADMIN: _ANYONE},
        False,
        None,
        1024,
        256,
        terminal=True,
    ),
    KindRule(COPY_PROOF, "copy proof", Category.CONTROL, dict.fromkeys(Role, _ANYONE), False, DAY_MS, 16, 2560),
    KindRule(FLEET_EPOCH, "fleet epoch", Category.CONTROL, {Role.MEMBER: _OWN}, False, None, 64, 128),
    KindRule(LEAVING, "leaving", Category.CONTROL, _EACH_ITS_OWN, False, None, 1, 64, terminal=True),
    KindRule(SUCCESSION, "succession", Category.CONTROL, _EACH_ITS_OWN, False, None, 4, 512, terminal=True),
    KindRule(PRESENCE, "presence", Category.PRESENCE, _EACH_ITS_OWN, False, 3_600_000, 1, 1024),
    KindRule(SESSION, "session", Category.INVENTORY, {Role.MEMBER: _OWN}, False, 900_000, 256, 2304),
    KindRule(WAITING, "waiting", Category.INVENTORY, {Role.MEMBER: _OWN, Role.WORKER: _OWN}, False, 900_000, 64, 2304),
    KindRule(LESSON, "lesson", Category.HIVE, {Role.MEMBER: _OWN}, False, 180 * DAY_MS, 200, 2304),
    KindRule(ACCEPTANCE, "acceptance", Category.HIVE, {Role.MEMBER: _OWN}, False, 180 * DAY_MS, 200, 512),
    # The rules of an unknown kind: versions without this kind must compute the same category and lifetime.
    _as_unknown(FORGOTTEN, "forgotten"),
    _as_unknown(LAST_LOOK, "last look"),
    _as_unknown(TERMINAL, "terminal"),
    _as_unknown(CHECKOUT, "checkout"),
    _as_unknown(TERMINAL_ACCESS, "terminal access"),
    _as_unknown(AUDIT_HEAD, "audit head"),
    _as_unknown(HOLD, "hold"),
    _as_unknown(SPEND, "spend"),
    _as_unknown(QUOTA, "quota"),
    _as_unknown(KEEPER, "keeper"),
    _as_unknown(INTRODUCTION, "introduction"),
)

KINDS: dict[int, KindRule] = {rule.number: rule for rule in _TABLE}


def rule_of(kind: int) -> KindRule:
    """Look up a kind's rules; all unknown kinds share one strict rule."""
    return KINDS.get(kind) or _as_unknown(kind, "unknown")


def may_author(rule: KindRule, roles: Role, subject: Subject) -> bool:
    """Decide whether a machine may write a record of a kind about a subject.

    Args:
        rule: The kind's rules.
        roles: The author's roles.
        subject: The machine that the record is about, as seen from the author.

    Returns:
        True if any of the author's roles allows it.
    """
    return any(roles & role and subject in subjects for role, subjects in rule.authors.items())
