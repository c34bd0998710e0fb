"""One contract for asking other machines: each way in which an answer fails has its reason, for every feature."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Channels, Incoming, Member
from node.base.messages.handoffs import Fetch
from node.base.messages.hold import HOLD_MESSAGES, AskWaiting, Waiting
from node.base.messages.record import AnswerEnd
from node.base.messages.report import ReportRequest
from node.base.messages.roles import ROLE_MESSAGES, AskBindings, RoleRefusal
from node.base.messages.say import SAY_MESSAGES, ListQueued, SayRefused
from node.base.messages.sessions import AskTurns, TurnPart
from node.base.peers import purposes
from node.base.peers.asking import ask, ask_all
from node.base.peers.on_demand import DIALLED_MAX, LINK_S, OnDemandChannels
from node.base.peers.purposes import PURPOSE_HOLD, PURPOSE_ROLES, PURPOSE_SAY, PURPOSES, Purpose, refusal
from node.base.peers.rights import must_ask_text
from node.base.peers.serving import serve
from node.coordination.handoffs import remote as handoffs
from node.coordination.roles import orders as roles
from node.limits.hold.remote import count_waiting
from node.limits.report import remote as report
from node.sessions import remote as sessions
from node.sessions.record import remote as record
from node.sessions.say.handlers import SayHandlers
from tests.support.fakes.channels import ALL_MINE, FakeNetwork


def machine(number: int, state: Any = "live", *, linked: bool = True) -> Member:
    node, owner = NodeId(number.to_bytes(16)), OwnerId(bytes(16))
    return Member(node, bytes(32), f"m{number}", owner, "ana", True, frozenset(), state, None, linked, (), None)


ME, OTHER = machine(0), machine(1)
NOTHING: Any = None
ASKERS: dict[Purpose, Callable[[Channels, Member], Awaitable[object]]] = {
    PURPOSE_ROLES: lambda channels, member: roles.ask_machine(channels, member, AskBindings()),
    PURPOSE_HOLD: lambda channels, member: ask(
        channels, member.node, PURPOSE_HOLD, HOLD_MESSAGES, AskWaiting((), ""), Waiting
    ),
    purposes.PURPOSE_SESSION: lambda channels, member: sessions.ask_machine(
        channels, member, AskTurns("claude", "s-1", "", 1), TurnPart
    ),
    purposes.PURPOSE_RECORD: lambda channels, member: record.ask(channels, member, AnswerEnd(), NOTHING),
    purposes.PURPOSE_REPORT: lambda channels, member: report.ask_machine(channels, ReportRequest(None), member),
    purposes.PURPOSE_HANDOFFS: lambda channels, member: handoffs.fetch(channels, member, Fetch("context", "s-1"), 100),
}


@pytest.mark.parametrize("why", ["away", "silent", "refused", "busy", "failed"])
@pytest.mark.parametrize("purpose", ASKERS, ids=lambda purpose: purpose.name)
async def test_a_machine_without_an_answer_is_missing_with_its_reason(
    purpose: Purpose, why: str, nursery: trio.Nursery, autojump_clock: MockClock
):
    network = FakeNetwork()
    here, there = network.join(ME.node), network.join(OTHER.node)

    async def handler(incoming: Incoming) -> None:
        if why == "refused":
            incoming.channel.close_nowait(refusal(PURPOSES, purpose.number, None))
        elif why == "failed":
            await incoming.channel.send(b"\xff garbage")
        await trio.sleep_forever()

    await nursery.start(serve, there, ALL_MINE, replace(purpose, at_once=why != "busy"), handler)
    member = machine(1, "stale", linked=False) if why == "away" else OTHER
    answers = await ask_all([member], lambda one: ASKERS[purpose](here, one), wait_s=2)
    assert (answers.got, [(one.member, one.why) for one in answers.missing]) == ([], [(member, why)])
    assert answers.unheard == [member]
    assert trio.current_time() == (2 if why == "silent" else 0)


@pytest.mark.parametrize(
    "purpose", [PURPOSE_ROLES, purposes.PURPOSE_SESSION, purposes.PURPOSE_RECORD], ids=lambda purpose: purpose.name
)
async def test_the_error_of_a_request_to_one_machine_names_it(purpose: Purpose, autojump_clock: MockClock):
    network = FakeNetwork()
    here, there = network.join(ME.node), network.join(OTHER.node)
    with pytest.raises(Unreachable, match="m1 is away"):
        await ASKERS[purpose](here, machine(1, "stale", linked=False))
    there.incoming(purpose.numbers)
    with pytest.raises(Unreachable, match="m1 did not answer in time"):
        await ASKERS[purpose](here, OTHER)


async def test_a_live_machine_whose_link_takes_longer_than_the_wait_is_counted(
    nursery: trio.Nursery, autojump_clock: MockClock
):
    network = FakeNetwork()
    directory: Any = SimpleNamespace(me=ME, member=lambda node: machine(1, linked=network.linked(ME.node, node)))
    store = SimpleNamespace(live=lambda _: [SimpleNamespace(worker=OTHER.node)])
    holds: Any = SimpleNamespace(
        context=SimpleNamespace(channels=OnDemandChannels(network.join(ME.node), directory), store=store),
        waiting=lambda _: Waiting(1, 0, False, ""),
        others=lambda: [machine(1, linked=False)],
    )

    async def handler(incoming: Incoming) -> None:
        await incoming.channel.send(HOLD_MESSAGES.encode(Waiting(2, 0, False, "")))

    async def link_late() -> None:
        await trio.sleep(LINK_S - 1)
        network.mend(ME.node, OTHER.node)

    await nursery.start(serve, network.join(OTHER.node), ALL_MINE, PURPOSE_HOLD, handler)
    network.cut(ME.node, OTHER.node)
    nursery.start_soon(link_late)
    assert (await count_waiting(holds)).tasks == 3


async def test_a_large_fleet_is_asked_in_part_and_one_answer_can_be_enough(autojump_clock: MockClock):
    members = [machine(number, linked=False) for number in range(DIALLED_MAX + 1)]

    async def ask_one(member: Member) -> str:
        await trio.sleep(1 if member == members[-1] else 5)
        return member.name

    answers = await ask_all(members, ask_one, first={members[-1].node}, is_enough=bool)
    assert (answers.got, trio.current_time()) == ([(members[-1], members[-1].name)], 1)
    assert [one.why for one in answers.missing] == ["silent"] * (DIALLED_MAX - 1) + ["not_asked"]


@pytest.mark.parametrize(("reason", "family"), [("usage", Usage), ("limit", Refused)])
@pytest.mark.parametrize("purpose", [PURPOSE_ROLES, PURPOSE_SAY], ids=lambda purpose: purpose.name)
async def test_an_error_of_another_machine_keeps_its_family(
    purpose: Purpose, reason: str, family: type[MeshError], nursery: trio.Nursery
):
    network = FakeNetwork()
    here, is_say = network.join(ME.node), purpose == PURPOSE_SAY

    async def handler(incoming: Incoming) -> None:
        await incoming.channel.send(
            SAY_MESSAGES.encode(SayRefused(reason, "a mistake"))
            if is_say
            else ROLE_MESSAGES.encode(RoleRefusal(reason, "a mistake"))
        )

    await nursery.start(serve, network.join(OTHER.node), ALL_MINE, purpose, handler)
    say = SayHandlers(NOTHING, NOTHING, here)
    with pytest.raises(family, match="a mistake"):
        await (say._ask_other(OTHER, ListQueued("")) if is_say else ASKERS[purpose](here, OTHER))


async def test_a_machine_that_does_not_trust_this_one_has_refused_and_is_not_away(nursery: trio.Nursery):
    network = FakeNetwork()

    async def handler(incoming: Incoming) -> None:
        incoming.channel.close_nowait(must_ask_text(ME))

    await nursery.start(serve, network.join(OTHER.node), ALL_MINE, purposes.PURPOSE_SESSION, handler)
    with pytest.raises(Refused, match="is not trusted there") as refused:
        await ASKERS[purposes.PURPOSE_SESSION](network.join(ME.node), OTHER)
    assert refused.value.reason == "withheld"


async def test_a_reply_of_another_kind_is_a_fault_of_that_machine(nursery: trio.Nursery):
    network = FakeNetwork()

    async def handler(incoming: Incoming) -> None:
        await incoming.channel.send(HOLD_MESSAGES.encode(AskWaiting((), "")))

    await nursery.start(serve, network.join(OTHER.node), ALL_MINE, PURPOSE_HOLD, handler)
    with pytest.raises(PeerFault, match="its answer is invalid"):
        await ASKERS[PURPOSE_HOLD](network.join(ME.node), OTHER)
