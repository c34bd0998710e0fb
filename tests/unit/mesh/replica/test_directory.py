"""The directory of machines as one of them sees it: states, owners and presences."""

from __future__ import annotations

from mesh.base.codec import encode
from mesh.base.names import NodeId
from mesh.records import kinds
from mesh.records.certificates import Expulsion, LeavingBody
from mesh.records.kinds import DAY_MS, Role
from mesh.replica.directory import CACHED_S_A_MEMBER, JUST_JOINED_S, LARGE_MESH
from tests.support.fakes.meshes import NOW, Machine
from tests.support.fakes.replicas import Cast


async def test_members_are_listed_with_state_owner_and_presence(cast: Cast):
    node = cast.node()
    node.linked = {cast.mini.node}
    await node.take(cast.presence(cast.mini, [cast.mesh.founder.node, cast.viewer.node], name="mini now"))
    await node.take(cast.presence(cast.viewer, [cast.mini.node]), cast.presence(cast.bens, []))
    listed = {m.node: m for m in node.replica.members()}
    assert set(listed) == {cast.mini.node, cast.bens.node, cast.viewer.node}
    assert (listed[cast.mini.node].state, listed[cast.mini.node].linked, listed[cast.mini.node].mine) == (
        "live",
        True,
        True,
    )
    assert listed[cast.mini.node].name == "mini now"
    assert listed[cast.mini.node].addresses == ("192.0.2.1:9847",)
    assert (listed[cast.viewer.node].state, listed[cast.viewer.node].linked) == ("live", False)
    assert (listed[cast.bens.node].state, listed[cast.bens.node].mine) == ("stale", False)
    assert listed[cast.bens.node].last_seen_ms == NOW.wall_ms
    assert node.replica.me.name == "studio"
    assert node.replica.me.state == "live"
    assert node.replica.member(NodeId(bytes(16))) is None
    assert node.replica.heard[cast.mini.node].presence.boot == cast.mini.boot
    assert NodeId(bytes(16)) not in node.replica.heard
    node.linked = set()
    node.pass_s(400)
    assert {m.state for m in node.replica.members()} == {"gone"}


async def test_a_presence_received_before_a_restart_keeps_its_age(cast: Cast):
    node = cast.node()
    await node.take(cast.presence(cast.mini, []))
    node.pass_s(200)
    node.restart()
    member = node.replica.member(cast.mini.node)
    assert member is not None
    assert (member.state, member.last_seen_ms) == ("stale", NOW.wall_ms)
    node.pass_s(150)
    member = node.replica.member(cast.mini.node)
    assert member is not None
    assert member.state == "gone"


async def test_a_machine_that_left_in_order_is_not_waited_for(cast: Cast):
    node = cast.node()
    await node.take(cast.presence(cast.mini, []))
    await node.take(cast.mesh.sign(cast.mini, kinds.PRESENCE, b"", b""))
    member = node.replica.member(cast.mini.node)
    assert member is not None
    assert member.state == "gone"
    assert member.name == "mini"


async def test_an_absent_machine_is_a_member_and_one_that_left_or_was_expelled_is_not(cast: Cast):
    node = cast.node()
    await node.take(
        cast.mesh.sign(cast.mini, kinds.LEAVING, b"", encode(LeavingBody(5))),
        cast.mesh.sign(cast.mesh.founder, kinds.EXPULSION, cast.viewer.node, encode(Expulsion(cast.viewer.node, ()))),
    )
    node.pass_s(4000)
    assert {(m.node, m.state, m.is_in) for m in node.replica.members()} == {
        (cast.mini.node, "gone", False),
        (cast.bens.node, "gone", True),
        (cast.viewer.node, "expelled", False),
    }


async def test_an_older_presence_changes_nothing(cast: Cast):
    node = cast.node()
    older, newer = cast.presence(cast.mini, [], name="old"), cast.presence(cast.mini, [], name="new")
    await node.take(newer)
    await node.take(older)
    member = node.replica.member(cast.mini.node)
    assert member is not None
    assert member.name == "new"


async def test_an_expired_certificate_is_shown_and_a_frozen_machine_has_no_owner(cast: Cast):
    node = cast.node()
    admin = cast.mesh.machine("admin", roles=Role.ADMIN)
    rival = cast.mesh.sign(
        admin,
        kinds.CERTIFICATE,
        cast.mini.node,
        cast.mesh.certificate(cast.mini.key, cast.mesh.signing_key(), issuer=admin.key),
    )
    await node.take(admin.record, rival)
    member = node.replica.member(cast.mini.node)
    assert member is not None
    assert not member.mine
    node.jump_ms(91 * DAY_MS)
    member = node.replica.member(cast.bens.node)
    assert member is not None
    assert member.state == "expired"


async def test_a_new_member_is_stale_until_its_presence_is_due(cast: Cast):
    node = cast.node()
    joined_s = node.replica.members_now.certificates[cast.viewer.node].not_before_s
    for age_s, state in ((JUST_JOINED_S - 2, "stale"), (JUST_JOINED_S + 1, "gone")):
        node.jump_ms((joined_s + age_s) * 1000 - node.now.wall_ms)
        node.pass_s(1)
        member = next(m for m in node.replica.members() if m.node == cast.viewer.node)
        assert member.state == state, age_s


async def test_the_ids_of_the_members_follow_leaving_expulsion_and_the_end_of_a_short_stay(cast: Cast):
    guest = cast.mesh.machine("guest", not_after_s=cast.mesh.now_s + 3600)
    node = cast.node()
    ids = node.replica.member_ids()
    assert list(ids) == sorted(m.node for m in (cast.mini, cast.bens, cast.viewer, guest))
    await node.take(cast.presence(cast.mini, []))
    assert node.replica.member_ids() is ids
    await node.take(
        cast.mesh.sign(cast.mini, kinds.LEAVING, b"", encode(LeavingBody(5))),
        cast.mesh.sign(cast.mesh.founder, kinds.EXPULSION, cast.viewer.node, encode(Expulsion(cast.viewer.node, ()))),
    )
    for jump_s, there in ((0, (cast.bens, guest)), (4000, (cast.bens,)), (-4000, (cast.bens, guest))):
        node.jump_ms(1000 * jump_s)
        assert (
            list(node.replica.member_ids())
            == sorted(m.node for m in there)
            == sorted(m.node for m in node.replica.members() if m.is_in)
        )


async def test_in_a_large_mesh_liveness_follows_the_clock_but_links_and_expulsions_count_at_once(cast: Cast):
    far, *more = (cast.mesh.machine(f"m{n}") for n in range(LARGE_MESH))
    node = cast.node()

    def states(*machines: Machine) -> list[str]:
        listed = {m.node: m.state for m in node.replica.members()}
        return [listed[machine.node] for machine in machines]

    node.linked = {cast.mini.node}
    assert states(cast.mini, far) != ["live", "live"]
    await node.take(cast.presence(cast.mini, [far.node]), cast.presence(far, [cast.mini.node]))
    assert states(far) == ["live"], "the first presences after a start"
    await node.take(cast.presence(cast.mini, []), cast.presence(far, []))
    node.linked = {cast.mini.node, more[0].node}
    assert states(far, more[0]) == ["live", "live"]
    node.pass_s(2 * CACHED_S_A_MEMBER * LARGE_MESH)
    assert states(far) == ["stale"]
    await node.take(
        cast.mesh.sign(cast.mesh.founder, kinds.EXPULSION, cast.mini.node, encode(Expulsion(cast.mini.node, ())))
    )
    assert states(cast.mini) == ["expelled"]
