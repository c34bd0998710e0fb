"""The rights table, cell by cell, compared with a table written by hand: in the table itself and on admission."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest

from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.names import NodeId, node_id
from mesh.records import kinds
from mesh.records.certificates import EpochBody, Expulsion, LeavingBody
from mesh.records.clone_proof import ProofBody
from mesh.records.kinds import DAY_MS, KINDS, Category, Role, Subject, may_author, role_names, roles_named, rule_of
from mesh.records.members import Members
from mesh.records.presence import Presence
from mesh.records.record import BODY_BYTES_MAX, RECORD_BYTES_MAX, Author, Verdict, admit, make
from mesh.records.rotation import RotationBody, SuccessionBody
from mesh.records.schemas import BODIES, AboutBody, ForgottenBody, SealedBody
from tests.support.fakes.meshes import NOW, Machine, Mesh

SELF, SAME, OTHER = Subject.SELF, Subject.SAME_OWNER, Subject.OTHER
V, M, W, R, A = Role.VIEWER, Role.MEMBER, Role.WORKER, Role.RELAY, Role.ADMIN

# LAYOUT, "Record kinds": who may author which kind about whom. What is not written here is forbidden.
ALLOWED: dict[str, set[tuple[Role, Subject]]] = {
    "certificate": {(A, SELF), (A, SAME), (A, OTHER)},
    "epoch": {(A, SELF), (A, SAME), (A, OTHER)},
    "expulsion": {(A, SELF), (A, SAME), (A, OTHER)},
    "rotation": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "grant": {(M, SELF), (M, SAME)},
    "grant revocation": {(M, SELF), (M, SAME), (A, SELF), (A, SAME), (A, OTHER)},
    "copy proof": set(itertools.product(Role, Subject)),
    "fleet epoch": {(M, SELF)},
    "leaving": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "succession": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "presence": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "session": {(M, SELF)},
    "waiting": {(M, SELF), (W, SELF)},
    "lesson": {(M, SELF)},
    "acceptance": {(M, SELF)},
    "forgotten": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "audit head": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "last look": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "terminal": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "checkout": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "hold": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "introduction": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "keeper": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "spend": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "quota": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "terminal access": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
    "unknown": {(V, SELF), (M, SELF), (W, SELF), (R, SELF), (A, SELF)},
}
BY_ROOT = {"certificate", "epoch", "expulsion"}
NUMBERS = {
    "certificate": 1,
    "epoch": 2,
    "expulsion": 4,
    "rotation": 5,
    "grant": 6,
    "grant revocation": 7,
    "copy proof": 8,
    "fleet epoch": 9,
    "leaving": 10,
    "succession": 11,
    "presence": 16,
    "session": 32,
    "waiting": 33,
    "lesson": 48,
    "acceptance": 49,
    "forgotten": 50,
    "last look": 51,
    "terminal": 52,
    "checkout": 53,
    "terminal access": 54,
    "audit head": 56,
    "hold": 57,
    "spend": 58,
    "quota": 59,
    "keeper": 60,
    "introduction": 61,
    "unknown": 999,
}
CATEGORIES = {
    Category.CONTROL: {
        "certificate",
        "epoch",
        "expulsion",
        "rotation",
        "copy proof",
        "fleet epoch",
        "leaving",
        "succession",
    },
    Category.GRANTS: {"grant", "grant revocation"},
    Category.HIVE: {
        "lesson",
        "acceptance",
        "forgotten",
        "last look",
        "terminal",
        "checkout",
        "terminal access",
        "audit head",
        "hold",
        "spend",
        "quota",
        "keeper",
        "introduction",
        "unknown",
    },
    Category.PRESENCE: {"presence"},
    Category.INVENTORY: {"session", "waiting"},
}
CELLS = list(itertools.product(NUMBERS, Role, Subject))


def test_the_tables_name_the_same_kinds():
    """A new kind without a row here, in the table of rights and in the schemas fails this test."""
    assert {rule.name: number for number, rule in KINDS.items()} | {"unknown": 999} == NUMBERS
    assert ALLOWED.keys() == NUMBERS.keys()
    assert BODIES.keys() == KINDS.keys()
    numbers = {name: value for name, value in vars(kinds).items() if name.isupper() and type(value) is int}
    declared = {value for name, value in numbers.items() if name.replace("_", " ").lower() in NUMBERS}
    assert declared == set(KINDS)
    assert {name for names in CATEGORIES.values() for name in names} == NUMBERS.keys()


@pytest.mark.parametrize(("name", "role", "subject"), CELLS)
def test_every_cell_of_the_rights_table(name: str, role: Role, subject: Subject):
    """Kind x role x subject, one cell each."""
    assert may_author(rule_of(NUMBERS[name]), role, subject) is ((role, subject) in ALLOWED[name])


def test_a_set_of_roles_allows_what_one_of_them_allows():
    for name, bits, subject in itertools.product(NUMBERS, range(32), Subject):
        expected = any((role, subject) in ALLOWED[name] for role in Role if role & bits)
        assert may_author(rule_of(NUMBERS[name]), Role(bits), subject) is expected


def test_categories_lifetimes_and_quotas():
    for category, names in CATEGORIES.items():
        assert {rule_of(NUMBERS[name]).category for name in names} == {category}
    for name, number in NUMBERS.items():
        rule = rule_of(number)
        assert rule.root is (name in BY_ROOT)
        assert rule.terminal is (name in {"expulsion", "rotation", "grant revocation", "leaving", "succession"})
        assert 1 <= rule.quota <= 4096
        assert 1 <= rule.body_bytes_max <= 2560
        assert rule.life_ms is None or rule.life_ms > kinds.SKEW_MS
    assert rule_of(kinds.LESSON).life_ms == rule_of(kinds.ACCEPTANCE).life_ms == 180 * DAY_MS
    assert rule_of(kinds.LESSON).quota == 200
    assert rule_of(kinds.SESSION).life_ms == rule_of(kinds.WAITING).life_ms == 15 * 60 * 1000


def test_a_terminal_kind_never_ends_by_its_authors_clock():
    """A revocation by a machine whose clock shows 1970 must not be expired on arrival."""
    assert [rule.name for rule in KINDS.values() if rule.terminal and rule.life_ms is not None] == []


def test_unknown_kinds_share_one_strict_rule_and_are_never_control_records():
    for number in (0, 14, 15, 17, 50, 51, 56, 999, 65535):
        rule = rule_of(number)
        assert rule.name == {50: "forgotten", 51: "last look", 56: "audit head"}.get(number, "unknown"), (
            "older versions do not know these, and must agree on their rules"
        )
        assert (rule.category, rule.quota, rule.body_bytes_max) == (Category.HIVE, 64, 512)
        assert rule.life_ms == 7 * DAY_MS
        assert not rule.root
        assert not rule.terminal


def test_roles_have_names_for_users():
    for bits in range(32):
        assert roles_named(list(role_names(Role(bits)))) == Role(bits)
    assert roles_named(["member", "root"]) is None
    assert roles_named([]) == Role(0)
    assert role_names(Role.ADMIN | Role.VIEWER) == ("viewer", "admin")
    assert int(V | M | W | R | A) == kinds.ROLES_ALL


# The same table, at the door, with real certificates ----------------------------------------------------------------


class Cast:
    """One author a role, and the machines it can write about."""

    def __init__(self) -> None:
        self.mesh = Mesh("cast")
        self.ben = self.mesh.signing_key()
        self.authors = {role: self.mesh.machine(role.name or "", roles=role) for role in Role}
        self.mine = self.mesh.machine("mine")
        self.bens = self.mesh.machine("bens", owner=self.ben)
        self.members: Members = self.mesh.members()

    def subject(self, author: Machine, subject: Subject) -> Machine:
        return {SELF: author, SAME: self.mine, OTHER: self.bens}[subject]

    def body(self, name: str, about: Machine) -> tuple[bytes, bytes] | None:
        """The key and a valid body of a kind that concerns a machine; None if the kind is always about its author."""
        mesh = self.mesh
        presence = Presence(bytes(8), 30, "n", "1", (), (), 0, 0)
        sealed = encode(SealedBody(0, bytes(60)))
        return {
            "certificate": lambda: (about.node, mesh.certificate(about.key, about.owner)),
            "expulsion": lambda: (about.node, encode(Expulsion(about.node, ()))),
            "grant": lambda: (bytes(10), encode(AboutBody(about.node, b"g"))),
            "grant revocation": lambda: (bytes(10), encode(AboutBody(about.node, b"r"))),
            "fleet epoch": lambda: (bytes(16), encode(EpochBody(bytes(32)))),
            "leaving": lambda: (b"", encode(LeavingBody(5))),
            "epoch": lambda: (bytes(16), encode(EpochBody(bytes(32)))),
            "rotation": lambda: (node_id(bytes(32)), encode(RotationBody(bytes(32), bytes(32), 1, (), bytes(64)))),
            "succession": lambda: (node_id(bytes(32)), encode(SuccessionBody(bytes(32), bytes(32), bytes(64), None))),
            "copy proof": lambda: (about.node, encode(ProofBody(about.key.public, (), (b"1", b"2")))),
            "presence": lambda: (b"", encode(presence)),
            "forgotten": lambda: (about.node, encode(ForgottenBody(5))),
            "unknown": lambda: (b"k", b"body"),
        }.get(name, lambda: (b"k", sealed))()


ABOUT_MACHINES = {"certificate", "expulsion", "grant", "grant revocation"}


@pytest.fixture(scope="module")
def cast() -> Cast:
    return Cast()


@pytest.mark.parametrize(("name", "role", "subject"), [c for c in CELLS if c[0] in ABOUT_MACHINES or c[2] is SELF])
def test_every_cell_of_the_rights_table_with_real_certificates(cast: Cast, name: str, role: Role, subject: Subject):
    """Exactly the table's cells are admitted, the rest is forbidden, whoever signs well."""
    author = cast.authors[role]
    key, body = cast.body(name, cast.subject(author, subject))
    record = cast.mesh.sign(author, NUMBERS[name], key, body)
    expected = Verdict.ADMIT if (role, subject) in ALLOWED[name] else Verdict.FORBIDDEN
    assert cast.mesh.judge(record, cast.members) is expected


@pytest.mark.parametrize("name", NUMBERS)
def test_kinds_the_root_may_write(cast: Cast, name: str):
    key, body = cast.body(name, cast.bens)
    record = make(cast.mesh.root, cast.mesh.mesh, NUMBERS[name], key, cast.mesh.version(), body)
    assert cast.mesh.judge(record, cast.members) is (Verdict.ADMIT if name in BY_ROOT else Verdict.FORBIDDEN)


@pytest.mark.parametrize(("name", "role"), list(itertools.product(NUMBERS, Role)))
def test_authors_that_may_withdraw(cast: Cast, name: str, role: Role):
    """A tombstone withdraws its author's own record. Terminal kinds and the root's kinds can only be replaced.

    Else an admin could withdraw a machine's certificate, which excludes it without a visible expulsion.
    """
    record = cast.mesh.sign(cast.authors[role], NUMBERS[name], bytes(16), b"")
    final = name in BY_ROOT | {"rotation", "grant revocation", "leaving", "succession"}
    allowed = not final and any(r == role for r, _ in ALLOWED[name])
    assert cast.mesh.judge(record, cast.members) is (Verdict.ADMIT if allowed else Verdict.FORBIDDEN)


@pytest.mark.parametrize("name", NUMBERS)
def test_the_root_withdraws_nothing(cast: Cast, name: str):
    record = make(cast.mesh.root, cast.mesh.mesh, NUMBERS[name], bytes(16), cast.mesh.version(), b"")
    assert cast.mesh.judge(record, cast.members) is Verdict.FORBIDDEN


@pytest.mark.parametrize("name", NUMBERS)
def test_an_unknown_author_and_an_unproven_owner_have_no_rights(cast: Cast, name: str):
    """A certificate without the owner's signature has an unproven owner, so it has no owner in common with
    others.
    """
    stranger = Machine(cast.mesh.signing_key(), cast.ben, b"", cast.mine.record)
    key, body = cast.body(name, stranger)
    record = cast.mesh.sign(stranger, NUMBERS[name], key, body)
    assert cast.mesh.judge(record, cast.members) is Verdict.UNKNOWN_AUTHOR

    mesh = Mesh("unproven")
    mine = mesh.machine("mine")
    claimed = mesh.machine("evil", owner=mesh.ana, countersigned=False)
    grant = mesh.sign(claimed, kinds.GRANT, bytes(10), encode(AboutBody(mine.node, b"g")))
    assert mesh.judge(grant) is Verdict.FORBIDDEN


def test_admission_needs_only_the_author_and_the_subject(cast: Cast):
    """The lookups of one admission: bounded, and only of ids the record names."""
    asked: list[NodeId] = []
    author = cast.authors[M]

    def lookup(node: NodeId) -> Author | None:
        asked.append(node)
        return cast.members.author(node)

    record = cast.mesh.sign(author, kinds.GRANT, bytes(10), encode(AboutBody(cast.mine.node, b"g")))
    assert admit(record, mesh=cast.mesh.mesh, author_of=lookup, bodies=BODIES, now_ms=NOW.wall_ms) is Verdict.ADMIT
    assert asked == [author.node, cast.mine.node]


def test_every_kind_of_signed_thing_has_its_own_context():
    assert {context.value for context in Context} >= {"certificate", "owner", "record", "invite", "rotation"}


@pytest.mark.parametrize(
    ("roles", "told_kb"), [(Role.VIEWER, 649), (Role.MEMBER, 2879), (Role.MEMBER | Role.ADMIN, 17657)]
)
def test_storage_per_author_is_limited_and_refusals_are_reported(roles: Role, told_kb: int):
    """Over all categories, kinds that are unknown here included."""
    rules = [*(rule for rule in KINDS.values() if any(roles & role for role in rule.authors)), rule_of(999)]
    total = sum(rule.quota * (rule.body_bytes_max + RECORD_BYTES_MAX - BODY_BYTES_MAX) for rule in rules)
    assert round(total / 1000) == told_kb
    assert f"{told_kb} kB" in (Path(__file__).parents[4] / "docs/reference/limits.md").read_text()
