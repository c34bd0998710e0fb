"""Which machine may invite, and what a new machine is told."""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.errors import PeerFault, Refused
from mesh.join.client import join_over
from mesh.join.invite_issuer import InviteIssuer
from mesh.join.pake import CodeJoiner
from mesh.join.protocol import Issuer, Joiner
from mesh.join.short_code import read_code_untrusted
from mesh.records.certificates import EpochBody
from mesh.records.invite import OpenInvite
from mesh.records.kinds import EPOCH, Role
from mesh.records.network_keys import network_key_commitment
from mesh.records.sealing import stand_in_key
from mesh.replica import store
from mesh.replica.keystore import Identity
from tests.support.fakes.memory_overlay import GROUP_KEY, NETWORK_KEY, keyring_of, pipes
from tests.support.fakes.meshes import NOW, NOW_S, Drawn


def issuer_of(cast, group_key=GROUP_KEY, suspended=bool) -> InviteIssuer:
    mesh, commitment = cast.mesh, network_key_commitment(NETWORK_KEY)
    mesh.records.append(mesh.sign(mesh.founder, EPOCH, commitment[:16], encode(EpochBody(commitment))))
    node = cast.node()
    identity = Identity(mesh.founder.key, mesh.ana, mesh.genesis, mesh.mesh)
    keyring = keyring_of(node, group_key)
    return InviteIssuer(node.database, identity, node.replica, lambda: NOW, Drawn(0), keyring, suspended)


async def mint(issuer, for_person=None, roles=Role.MEMBER):
    return await issuer.mint(for_person=for_person, roles=roles, uses=1, ttl_s=600, addresses=[])


@pytest.mark.parametrize("reason", ["expelled", "restored", "owner_key"])
async def test_an_expelled_restored_or_keyless_admin_makes_no_invite(cast, reason):
    if reason == "expelled":
        cast.mesh.expel(cast.mesh.root, cast.mesh.founder.node)
    group_key = stand_in_key(GROUP_KEY, is_worker=True) if reason == "owner_key" else GROUP_KEY
    issuer = issuer_of(cast, group_key, lambda: reason == "restored")
    with pytest.raises(Refused) as refused:
        await mint(issuer)
    assert refused.value.reason == reason
    assert issuer.open() == []


async def test_after_a_restore_an_invite_that_seems_unused_is_not_answered(cast):
    restored = []
    issuer = issuer_of(cast, suspended=lambda: bool(restored))
    _, invite = await mint(issuer)
    assert issuer.is_open()
    restored.append(True)
    assert not issuer.is_open()
    joiner, here = pipes()
    await joiner.send(Joiner(invite, cast.mesh.signing_key(), None, "mini", entropy=Drawn(1)).hello)
    joiner.abort()
    with pytest.raises(Refused, match="restored"):
        await issuer.serve(here)


async def test_a_member_that_forwards_joins_gets_no_guess_at_a_code(cast):
    issuer = issuer_of(cast)
    link, invite = await mint(issuer)
    code = await issuer.codes.mint(link, invite.invite, None)
    forwarder, here = pipes()
    forwarder.abort()
    with pytest.raises(PeerFault):
        await issuer.serve_forwarded(
            CodeJoiner(read_code_untrusted(code.code), entropy=Drawn(1)).hello, here, cast.bens.node
        )
    assert issuer.codes.state(invite.invite).tries_left == 3


@pytest.mark.parametrize(("for_person", "roles"), [(None, Role.MEMBER), (None, Role.WORKER), ("cy", Role.MEMBER)])
async def test_only_an_own_machine_learns_whom_to_trust_and_only_a_reader_gets_the_group_key(cast, for_person, roles):
    issuer = issuer_of(cast)
    issuer.trusted = lambda: (cast.mini.node,)
    issuer.ended_rules = lambda: (bytes(8),)
    _, invite = await mint(issuer, for_person, roles)
    there, here = pipes()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(issuer.serve, here)
        _, joined, _ = await join_over(there, invite, "new", lambda: NOW, Drawn(1))
    assert bool(joined.trusted) == bool(joined.ended_rules) == (for_person is None)
    assert (joined.fleet_key == GROUP_KEY) == (for_person is None and roles == Role.MEMBER)


async def test_an_issuer_cannot_pass_off_another_founding_as_the_invites_mesh(cast):
    mesh = cast.mesh
    _, invite = await mint(issuer_of(cast))
    genesis = encode(replace(mesh.members().genesis, nonce=bytes(16)))
    chain = (mesh.founder.certificate,)
    issuer = Issuer(OpenInvite(invite, 1), mesh.founder.key, mesh.ana, genesis, chain, entropy=Drawn(1))
    joiner = Joiner(invite, mesh.signing_key(), None, "new", entropy=Drawn(2))
    offer, _ = issuer.offer_untrusted(joiner.request_untrusted(issuer.accept_untrusted(joiner.hello, now_s=NOW_S)))
    with pytest.raises(PeerFault, match="another mesh"):
        joiner.confirm_untrusted(offer, now_s=NOW_S)


async def test_a_burned_code_takes_its_invite_with_it_and_a_closed_invite_its_code(cast):
    issuer, database = issuer_of(cast), cast.nodes[0].database
    (_, burned), (_, closed) = await mint(issuer), await mint(issuer)
    for slot, invite in enumerate((burned, closed)):
        database.write_now(store.add_code, slot, b"password", invite.invite, "link", NOW_S + 600)
    database.write_now(store.begin_guess, 0, NOW_S, 1)
    database.write_now(store.end_guess, 0, burned.invite, 1, proved=False)
    await issuer.close(closed.invite)
    assert issuer.open() == []
    assert database.write_now(store.begin_guess, 1, NOW_S, 1) is None


@pytest.mark.parametrize("fault", ["closed meanwhile", "false confirmation"])
async def test_nobody_joins_by_an_invite_that_was_closed_meanwhile_or_without_confirming(cast, fault):
    issuer, key = issuer_of(cast), cast.mesh.signing_key()
    _, invite = await mint(issuer)
    joiner = Joiner(invite, key, None, "new", entropy=Drawn(1))
    there, here = pipes()

    async def join():
        await there.send(joiner.hello)
        await there.send(joiner.request_untrusted(await there.receive()))
        confirmation, _ = joiner.confirm_untrusted(await there.receive(), now_s=NOW_S)
        if fault == "closed meanwhile":
            await issuer.close(invite.invite)
        await there.send(bytes(16) if fault == "false confirmation" else confirmation)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(join)
        with pytest.raises(Refused if fault == "closed meanwhile" else PeerFault):
            await issuer.serve(here)
    assert "new" not in [member.name for member in cast.nodes[0].replica.members()]


async def test_an_owners_key_joins_no_machine_by_the_invite_for_a_new_person(cast):
    issuer = issuer_of(cast)
    _, invite = await mint(issuer, "cy")
    joiner = Joiner(invite, cast.mesh.signing_key(), cast.bens.owner, "new", entropy=Drawn(1))
    there, here = pipes()

    async def join():
        await there.send(joiner.hello)
        await there.send(joiner.request_untrusted(await there.receive()))
        there.abort()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(join)
        with pytest.raises(PeerFault, match="stolen"):
            await issuer.serve(here)
