"""Key rotation: what both keys must sign, its effect on the members, and that others cannot forge it."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.codec import decode_untrusted, encode
from mesh.base.crypto import Context, SigningKey, content_id
from mesh.base.errors import Refused
from mesh.base.names import NodeId, node_id, owner_id
from mesh.records.certificates import LIFE_S, Certified, Genesis, certificate_body_untrusted, renewal, sign_owner
from mesh.records.kinds import CERTIFICATE, EXPULSION, LESSON, ROTATION, SUCCESSION, Role
from mesh.records.members import Members
from mesh.records.record import Record, Verdict, make
from mesh.records.rotation import (
    DAY_MS,
    RotationBody,
    ask,
    asked_by,
    end,
    ended_by,
    owner_signature_of,
    possible_ms,
    successor,
)
from tests.support.fakes.meshes import NOW_S, Machine, Mesh

ADMIN = Role.ADMIN | Role.MEMBER
NOBODY = NodeId(bytes(16))


class Turn:
    """One machine's change of keys, as the records of its steps."""

    def __init__(
        self, mesh: Mesh, old: Machine, *, issuer: SigningKey | None = None, keep: tuple[bytes, ...] = ()
    ) -> None:
        self.new = mesh.signing_key()
        certified = mesh.members().certificates[old.node]
        admin = bool(certified.roles & Role.ADMIN)
        issuer = issuer or (mesh.root if admin else mesh.founder.key)
        signature = sign_owner(old.owner, mesh.mesh, certified.lineage, self.new.public)
        self.asked = mesh.sign(old, SUCCESSION, self.node, encode(ask(old.key, self.new, mesh.mesh, signature)))
        self.wire = successor(
            certified, self.new.public, signature, issuer, mesh.mesh, serial=mesh.drawn(8), now_s=NOW_S
        )
        self.certificate = make(issuer, mesh.mesh, CERTIFICATE, self.node, mesh.version(), self.wire)
        self.until = mesh.version()
        self.ended = mesh.sign(
            old, ROTATION, self.node, encode(end(old.key, self.new, mesh.mesh, until=self.until, keep=keep))
        )

    @property
    def node(self) -> NodeId:
        return node_id(self.new.public)

    @property
    def records(self) -> tuple[Record, Record, Record]:
        return self.asked, self.certificate, self.ended

    def machine(self, old: Machine) -> Machine:
        return Machine(self.new, old.owner, self.wire, self.certificate)


def refusal(members: Members, chain: tuple[bytes, ...]) -> str:
    try:
        members.check_untrusted(chain, now_s=NOW_S, me=NOBODY)
    except Refused as refused:
        return refused.reason
    return ""


# Signed by both --------------------------------------------------------------------------------------------------


def test_both_keys_must_sign_for_this_mesh_and_purpose():
    """Signatures are valid in this mesh only, and neither statement passes for the other."""
    mesh = Mesh()
    old, new, evil = mesh.machine("mini"), mesh.signing_key(), mesh.signing_key()
    asked = ask(old.key, new, mesh.mesh, None)
    ended = end(old.key, new, mesh.mesh, until=7, keep=(bytes(32),))
    assert asked_by(old.node, encode(asked), mesh.mesh) == asked
    assert ended_by(old.node, encode(ended), mesh.mesh) == ended
    for body in (
        replace(asked, new_key=evil.public),
        replace(asked, old_key=evil.public),
        replace(asked, new_signature=bytes(64)),
        replace(asked, new_key=old.key.public),
    ):
        assert asked_by(old.node, encode(body), mesh.mesh) is None
    for changed in (
        replace(ended, until=8),
        replace(ended, keep=()),
        replace(ended, keep=(b"1" * 32,)),
        replace(ended, new_key=evil.public),
        replace(ended, old_key=evil.public),
        RotationBody(asked.old_key, asked.new_key, 7, (), asked.new_signature),
    ):
        assert ended_by(old.node, encode(changed), mesh.mesh) is None
    for foreign in (Mesh("elsewhere").mesh,):
        assert asked_by(old.node, encode(asked), foreign) is None
        assert ended_by(old.node, encode(ended), foreign) is None
    assert asked_by(NOBODY, encode(asked), mesh.mesh) is None
    assert ended_by(NOBODY, encode(ended), mesh.mesh) is None
    assert asked_by(old.node, b"\x80", mesh.mesh) is ended_by(old.node, b"\x80", mesh.mesh) is None


def test_the_owners_signature_counts_only_where_it_holds():
    mesh = Mesh()
    old, new = mesh.machine("mini"), mesh.signing_key()
    certified = mesh.members().certificates[old.node]
    good = sign_owner(mesh.ana, mesh.mesh, old.node, new.public)
    assert owner_signature_of(ask(old.key, new, mesh.mesh, good), certified, mesh.mesh) == good
    for bad in (
        None,
        bytes(64),
        sign_owner(new, mesh.mesh, old.node, new.public),
        mesh.ana.sign(Context.RECORD, mesh.mesh, b"x"),
    ):
        assert owner_signature_of(ask(old.key, new, mesh.mesh, bad), certified, mesh.mesh) is None


def test_the_next_certificate_is_the_same_machine_and_uses_no_invite():
    mesh = Mesh()
    old = mesh.machine("mini", invite=bytes(16))
    turn = Turn(mesh, old)
    mesh.records += turn.records
    before, after = (mesh.members().certificates[node] for node in (old.node, turn.node))
    for field in ("owner", "owner_proven", "name", "owner_name", "roles", "lineage"):
        assert getattr(after, field) == getattr(before, field)
    assert after.owner_proven
    assert (before.invite, after.invite) == (bytes(16), None)
    assert after.not_after_s == NOW_S + LIFE_S


@pytest.mark.parametrize(("roles", "end_s"), [(Role.MEMBER, NOW_S + 3600), (ADMIN, None)])
def test_an_ephemeral_machine_keeps_its_expiry_and_an_admin_has_none(roles: Role, end_s: int | None):
    mesh = Mesh()
    old = mesh.machine("guest", roles=roles, not_after_s=end_s)
    turn = Turn(mesh, old)
    assert mesh.judge(turn.certificate) is Verdict.ADMIT
    body = certificate_body_untrusted(turn.wire)
    assert body is not None
    assert body.not_after_s == end_s


@pytest.mark.parametrize(("hours", "possible"), [(None, True), (0, False), (23, False), (24, True), (-1, True)])
def test_a_machine_can_rotate_its_key_once_a_day(hours: int | None, possible: bool):
    now_ms = NOW_S * 1000
    rotated_ms = None if hours is None else now_ms - hours * 3_600_000
    found = possible_ms(rotated_ms, now_ms)
    assert (found is None) is possible
    assert found is None or rotated_ms is None or found == rotated_ms + DAY_MS


# The fold --------------------------------------------------------------------------------------------------------


def test_the_new_key_is_hidden_until_the_old_one_ends_and_both_open_links_meanwhile():
    """Both are accepted for the overlap; then the old one is refused, with the rotation as proof."""
    mesh = Mesh()
    old = mesh.machine("mini")
    turn = Turn(mesh, old)
    founder = (mesh.founder.certificate,)
    asking = mesh.members(turn.asked)
    assert [a.new for a in asking.asking(old.node)] == [turn.node]
    assert (asking.hidden, refusal(asking, (old.certificate, *founder))) == (set(), "")
    overlap = mesh.members(turn.asked, turn.certificate)
    assert overlap.hidden == {turn.node}
    assert [refusal(overlap, (wire, *founder)) for wire in (old.certificate, turn.wire)] == ["", ""]
    assert overlap.let_in(old.node) == {turn.node}
    after = mesh.members(*turn.records)
    assert after.hidden == {old.node}
    assert [refusal(after, (wire, *founder)) for wire in (old.certificate, turn.wire)] == ["replaced", ""]
    assert after.current(old.node) == turn.node == after.current(turn.node)
    assert after.is_same_machine(old.node, turn.node)
    assert set(after.lineage_of(turn.node)) == {old.node, turn.node}
    assert after.rotation_to(turn.node) == turn.ended
    assert after.asking(old.node) == []
    assert old.node in after.left
    assert not after.may_renew(after.certificates[old.node])


def test_records_of_a_rotated_key_stay_and_later_ones_do_not_count():
    mesh = Mesh()
    old = mesh.machine("mini")
    before = mesh.sign(old, LESSON, b"k", b"x" * 8)
    turn = Turn(mesh, old)
    late = mesh.sign(old, LESSON, b"k", b"x" * 8)
    members = mesh.members(*turn.records)
    verdicts = [mesh.judge(record, members) for record in (before, late)]
    assert verdicts[1] is Verdict.REPLACED
    assert verdicts[0] is not Verdict.REPLACED
    assert mesh.judge(turn.ended, members) is Verdict.ADMIT
    assert members.ended() == {old.node: turn.until}


def test_a_stolen_old_key_can_only_end_itself():
    """A rotation to a key without a certificate ends the thief's own way in; the machine's new key stays as it is."""
    mesh = Mesh()
    old = mesh.machine("mini")
    turn = Turn(mesh, old)
    evil = Turn(mesh, old)
    members = mesh.members(*turn.records, evil.asked, evil.ended)
    assert not members.frozen
    assert members.current(old.node) == turn.node
    assert refusal(members, (turn.wire, mesh.founder.certificate)) == ""
    alone = mesh.members(evil.asked, evil.ended)
    assert refusal(alone, (old.certificate, mesh.founder.certificate)) == "replaced"
    assert not alone.hidden
    said = decode_untrusted(RotationBody, turn.ended.body, bytes_max=2048)
    again = mesh.sign(old, ROTATION, turn.node, encode(replace(said, until=mesh.version() + 10**9)))
    assert mesh.members(turn.asked, turn.certificate, again).retired == {}


def test_two_keys_let_in_behind_one_are_both_frozen():
    """Two different successors of one key, whichever came first, until a person expels the lineage."""
    mesh = Mesh()
    second = mesh.machine("second", roles=ADMIN)
    old = mesh.machine("mini")
    mine, thief = Turn(mesh, old), Turn(mesh, old, issuer=second.key)
    for records in (
        (*mine.records, *thief.records),
        (*thief.records[:2], *mine.records),
        (*mine.records[:2], *thief.records[:2]),
    ):
        members = mesh.members(*records)
        assert members.contested == {mine.node, thief.node} <= members.frozen
        for node in members.contested:
            author = members.author(node)
            assert author is not None
            assert author.owner != members.certificates[mesh.founder.node].owner
        assert members.current(old.node) == old.node
        assert not members.hidden & members.contested
    mesh.records += [*mine.records, *thief.records]
    mesh.expel(mesh.founder.key, old.node)
    out = mesh.members()
    assert all(out.is_out(out.certificates[node]) for node in (old.node, mine.node, thief.node))


def test_an_admins_new_key_keeps_what_the_old_one_issued_by_its_exact_bytes():
    """The old key cannot issue certificates any more, backdated or not."""
    mesh = Mesh()
    kept, dropped = mesh.machine("kept"), mesh.machine("dropped")
    turn = Turn(mesh, mesh.founder, keep=(content_id(kept.certificate),))
    evil = mesh.certificate(mesh.signing_key(), mesh.ana, name="evil")
    more = mesh.certificate(kept.key, kept.owner, roles=Role.MEMBER)
    members = mesh.members(*turn.records)
    chain = (mesh.founder.certificate,)
    assert [refusal(members, (wire, *chain)) for wire in (kept.certificate, dropped.certificate, evil)] == [
        "",
        "expelled",
        "expelled",
    ]
    shown = members.check_untrusted((more, *chain), now_s=NOW_S, me=NOBODY)
    assert shown.wire == kept.certificate, "what is in force is taken, not what is shown"
    forged = make(mesh.founder.key, mesh.mesh, CERTIFICATE, node_id(mesh.signing_key().public), mesh.version(), evil)
    assert mesh.members(*turn.records, forged).is_out(
        mesh.members(*turn.records, forged).certificates[node_id(certificate_body_untrusted(evil).public_key)]
    )  # type: ignore[union-attr]
    renewed = renewal(dropped.certificate, turn.new, mesh.mesh, serial=bytes(8), now_s=NOW_S)
    record = make(turn.new, mesh.mesh, CERTIFICATE, dropped.node, mesh.version(), renewed)
    again = mesh.members(*turn.records, record)
    assert [refusal(again, c) for c in ((renewed, turn.wire), (dropped.certificate, *chain))] == ["", ""]
    uncertified = mesh.members(turn.asked, turn.ended)
    assert refusal(uncertified, (kept.certificate, *chain)) == "", "nothing dies before the root let the new key in"


def test_a_second_rotation_follows_the_first():
    mesh = Mesh()
    old = mesh.machine("mini")
    first = Turn(mesh, old)
    mesh.records += first.records
    second = Turn(mesh, first.machine(old))
    members = mesh.members(*second.records)
    assert {members.current(node) for node in (old.node, first.node, second.node)} == {second.node}
    assert members.hidden == {old.node, first.node}
    assert members.certificates[second.node].lineage == old.node


# Expulsion hits every key of the lineage -------------------------------------------------------------------------

CAST = Mesh("permutations")
ADMINS = (CAST.founder, CAST.machine("second", roles=ADMIN))
MINI = CAST.machine("mini")
CAST.records.remove(MINI.record)


def _steps() -> list[list[Record]]:
    """Per admin: the first certificate, a renewal, the successor's certificate, and the expulsion; and the machine's
    own words.
    """
    CAST.records.append(MINI.record)
    turns = [Turn(CAST, MINI, issuer=admin.key) for admin in ADMINS]
    CAST.records.remove(MINI.record)
    renewed = [renewal(MINI.certificate, admin.key, CAST.mesh, serial=bytes(8), now_s=NOW_S + 1) for admin in ADMINS]
    found: list[list[Record]] = []
    for number, admin in enumerate(ADMINS):
        renewal_record = make(admin.key, CAST.mesh, CERTIFICATE, MINI.node, CAST.version(), renewed[number])
        late = renewal(turns[number].wire, admin.key, CAST.mesh, serial=bytes(8), now_s=NOW_S + 2)
        late_record = make(admin.key, CAST.mesh, CERTIFICATE, turns[number].node, CAST.version(), late)
        expulsion = CAST.expel(admin.key, MINI.node)
        CAST.records.remove(expulsion)
        found.append([MINI.record, renewal_record, *turns[number].records, late_record, expulsion])
    return found


STEPS = _steps()


def _wires(records: list[Record]) -> list[bytes]:
    return [record.body for record in records if record.kind == CERTIFICATE and record.key != ADMINS[1].node]


@settings(max_examples=150, deadline=None)
@given(st.data())
def test_no_order_of_certificate_rotation_renewal_and_expulsion_leaves_a_key_in(data: st.DataObject):
    """Any order, each step by either admin, two sides of a partition: no key of the lineage opens or
    counts.
    """
    chosen = [STEPS[data.draw(st.integers(0, 1))][at] for at in range(7)]
    if data.draw(st.booleans()):
        chosen += [STEPS[1][at] for at in (2, 3, 4)]  # Two successors at once.
    order = data.draw(st.permutations(chosen))
    cut = data.draw(st.integers(0, len(order)))
    genesis = decode_untrusted(Genesis, CAST.genesis, bytes_max=200)
    sides: list[list[Record]] = [list(CAST.records), list(CAST.records)]
    for at, record in enumerate(order):
        for side in (0, 1) if at >= cut else (data.draw(st.integers(0, 1)),):
            if CAST.judge(record, Members(genesis, CAST.mesh, sides[side])) is Verdict.ADMIT:
                sides[side].append(record)
    # What a side could not judge yet is offered again once they meet, until nothing changes.
    healed = list({r.record_id: r for side in sides for r in side}.values())
    for _ in range(3):
        for record in chosen:
            if record not in healed and CAST.judge(record, Members(genesis, CAST.mesh, healed)) is Verdict.ADMIT:
                healed.append(record)
    members = Members(genesis, CAST.mesh, healed)
    assert any(record.kind == EXPULSION for record in healed)
    for wire in _wires(chosen):
        body = certificate_body_untrusted(wire)
        assert body is not None
        issuer = next(admin for admin in ADMINS if admin.node == body.issuer)
        for expired_too in (False, True):
            with pytest.raises(Refused, match="expelled"):
                members.check_untrusted((wire, issuer.certificate), now_s=NOW_S, me=NOBODY, expired_too=expired_too)
    lineage: list[Certified] = [c for c in members.certificates.values() if c.lineage == MINI.node]
    assert all(author.expelled for c in lineage if (author := members.author(c.node)))
    assert all(members.renewable(c.node, NOW_S + 80 * 86_400) is None for c in lineage)


@settings(max_examples=100, deadline=None)
@given(st.permutations([*STEPS[0][:6], *STEPS[1][2:5]]))
def test_rotations_give_the_same_members_in_any_order(order: list[Record]):
    genesis = decode_untrusted(Genesis, CAST.genesis, bytes_max=200)
    one, other = (
        Members(genesis, CAST.mesh, [*CAST.records, *records]) for records in (order, STEPS[0][:6] + STEPS[1][2:5])
    )
    for what in ("retired", "hidden", "contested", "frozen", "left", "certificates"):
        assert getattr(one, what) == getattr(other, what)
    assert one.ended() == other.ended()


def test_a_machine_with_a_new_key_stays_its_owners_whoever_certified_that() -> None:
    mesh = Mesh()
    bens = mesh.machine("tower", owner=mesh.signing_key(), roles=ADMIN)
    mini = mesh.machine("mini")
    first = Turn(mesh, mini, issuer=bens.key)
    mesh.records += first.records
    second = Turn(mesh, first.machine(mini), issuer=bens.key)
    members = mesh.members(*second.records)
    assert {members.certificates[node].owner for node in (mini.node, first.node, second.node)} == {
        owner_id(mesh.ana.public)
    }
