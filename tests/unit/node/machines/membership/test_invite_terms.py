"""What an invite may give, and when a machine may join."""

from __future__ import annotations

import os
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.clock import read_clock
from mesh.base.errors import Refused, Unreachable, Usage
from mesh.base.names import base32
from mesh.join.invite_issuer import InviteIssuer
from mesh.records.invite import read_link_untrusted
from mesh.records.kinds import INTRODUCTION
from node.machines.invite_answers import InviteAnswers
from node.machines.membership.invites import InviteHandlers
from node.machines.membership.pair import PairHandlers
from node.machines.ssh.piped import PipeHandlers
from node.machines.trust import TrustHandlers
from tests.integration.node.cli.commands.test_invite_and_join import LINK
from tests.support.fakes.bare_node import Fleet, call
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.desk import refused
from tests.support.fakes.overlays import founder


def handlers_of(node: Any, tasks: int = 0) -> InviteHandlers:
    """Make handlers that can reach nobody."""

    async def nothing(*_: object) -> None:
        pass

    issuer = InviteIssuer(
        node.database, node.identity, node.replica, read_clock, os.urandom, node.keyring, lambda: False
    )
    return InviteHandlers(
        mesh=node.identity.mesh,
        replica=node.replica,
        pairing=issuer,
        discovery=None,
        advertised=tuple,
        busy=lambda: tasks,
        read_clock=read_clock,
        dial_join=None,
        move=nothing,
        reopen=lambda: None,
        hide_grants=nothing,
        forwarders=None,
        trust=TrustHandlers(node.home, node.replica, node.live, dict, InviteAnswers(node.replica, node.sealer)),
        skip_rules=None,
    )


@pytest.fixture
def node(fleet: Fleet) -> Any:
    opened = fleet.open()
    opened.identity.owner = fleet.ana
    return opened


async def test_an_invite_beyond_the_limits_is_not_made(node: Any) -> None:
    handlers = handlers_of(node)
    for terms in ({"ttl": "31d"}, {"ephemeral": "8d"}, {"trust": True, "for": "ben"}, {"approve": True}):
        with pytest.raises(Usage):
            await handlers.invite(call(no_addresses=True, **terms))
    with pytest.raises(Usage, match="for one machine"):
        await handlers.invite(call(code=True, uses=2))
    assert not handlers.pairing.open()


async def test_an_invite_makes_no_admin_trusts_only_on_request_and_can_be_revoked(node: Any) -> None:
    handlers = handlers_of(node)
    invite: Any = await handlers.invite(call(no_addresses=True, roles=["admin", "worker"]))
    assert invite["roles"] == ["worker"]
    assert node.replica.entries(INTRODUCTION) == []
    await handlers.invite_revoke(call(id=invite["id"]))
    assert not handlers.pairing.open()


@pytest.mark.parametrize("tie", ["a machine", "a task"])
async def test_no_way_of_joining_leaves_machines_or_tasks_unasked(fleet: Fleet, tie: str) -> None:
    if tie == "a machine":
        fleet.machine("mini")
    handlers = handlers_of(fleet.open(), tasks=int(tie == "a task"))

    async def receive() -> bytes:
        return b"link"

    met = SimpleNamespace(link_untrusted=lambda _: read_link_untrusted(LINK))
    with refused("in_a_mesh"):
        await handlers.join(call(invite=LINK))
    with refused("in_a_mesh"):
        await PipeHandlers(handlers, None).join(call(invite=LINK))
    with refused("in_a_mesh"):
        await PairHandlers(handlers, 0)._move_in(SimpleNamespace(receive=receive), met, ())


@pytest.mark.parametrize("is_own", [True, False])
async def test_a_joining_machine_trusts_its_inviter_only_if_both_are_one_persons(fleet: Fleet, is_own: bool) -> None:
    me = fleet.machine("me", owner=None if is_own else fleet.ben)
    node = fleet.open(me)
    certificates, inviter = node.replica.members_now.certificates, fleet.founder.node
    joined = SimpleNamespace(
        certified=certificates[me.node], issuer=certificates[inviter], trusted=(), mesh=fleet.mesh, reached=inviter
    )
    await handlers_of(node).settle(founder(), joined, ())
    assert (base32(inviter) in node.live.decided.state.trusted) == is_own


async def test_the_invite_of_a_pairing_ends_with_it(node: Any) -> None:
    async def send(message: bytes) -> None:
        raise Unreachable("the connection ended")

    handlers = handlers_of(node)
    with pytest.raises(Unreachable):
        await PairHandlers(handlers, 0)._let_in(SimpleNamespace(send=send), SimpleNamespace(seal_link=str.encode))
    assert not handlers.pairing.open()


async def test_wrong_digits_end_a_pairing_before_any_invite_is_sent(fleet: Fleet, node: Any) -> None:
    sent = []

    async def send(message: bytes) -> None:
        sent.append(message)
        raise Unreachable("the connection ended")

    async def agree(*_: object) -> None:
        raise Refused("the digits are wrong", reason="wrong")

    handlers = handlers_of(node)
    handlers.pairing.meeting.agree = agree
    mine = handlers.pairing.standing(alone=False)
    met = SimpleNamespace(
        peer=replace(mine, mesh=bytes(16), public_key=fleet.ben.public, alone=True, able=False),
        shown="123456",
        seal_link=str.encode,
    )
    run = SimpleNamespace(call=call(), mine=mine, hide=lambda: None)
    with refused("wrong"):
        await PairHandlers(handlers, 0)._go_on(run, SimpleNamespace(send=send), met, ())
    assert sent == []


async def test_a_mere_member_of_a_fleet_cannot_pair(fleet: Fleet) -> None:
    with refused("role"):
        PairHandlers(handlers_of(fleet.open(fleet.machine("me"))), 0)._introduction()
