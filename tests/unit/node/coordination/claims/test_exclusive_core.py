"""The keeper, the holder and the voter of exclusive claims, one event at a time."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.clock import Now
from mesh.base.codec import Malformed
from mesh.base.errors import Refused
from mesh.base.names import NodeId, base32
from node.base.messages.keeper import (
    CLOSED,
    FULL,
    GONE,
    GRANTED,
    HELD,
    KEEPER_MESSAGES,
    REVOKED,
    TAKEN,
    Answer,
    Appoint,
    Ask,
    Ballot,
    Canvass,
    Changes,
    Entry,
    Register,
    Vote,
)
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.coordination.claims.exclusive.core import (
    Core,
    Learned,
    Machine,
    Received,
    Standing,
    Start,
    Stored,
    Take,
    Tick,
)
from node.coordination.claims.exclusive.election import Election
from node.coordination.claims.exclusive.handlers import ExclusiveHandlers
from node.coordination.claims.exclusive.held_periods import HeldPeriods
from node.coordination.claims.exclusive.holder import Holder
from node.coordination.claims.exclusive.keeper import Keeper, Office
from node.coordination.claims.exclusive.turn import EARLY_MS, LATE_MS, Action, Save, Send, Turn
from node.coordination.claims.exclusive.view import ExclusiveClaim
from node.coordination.claims.exclusive.wire import read_message_untrusted, wish_of
from node.coordination.roles.proven_caller import Party
from node.tasks.state.start_conditions import ResultCheck
from tests.support.fakes.desk import answer_to
from tests.support.fakes.desks import returning

A, B, C = (NodeId(bytes([number]) * 16) for number in (1, 2, 3))
REPOSITORY, STORE = bytes(16), bytes(8)
REGISTER = Register(1, A, STORE, 0, 600)
LIFE_MS = 600_000


def at(now_ms: int = 0) -> Turn:
    return Turn(REPOSITORY, A, frozenset({A, B, C}), REGISTER, now_ms, now_ms)


def wanted(id_: str = "one", key: str = "first", path: str = "db") -> ExclusiveClaim:
    holder = Party("session", base32(A), "laptop", "claude", key)
    return ExclusiveClaim(id_, "exclusive", REPOSITORY.hex(), "shop", (path,), holder, 0, 0, key=key)


def asking(claim: ExclusiveClaim, token: int = 0, wait_ms: int = 0) -> Ask:
    return Ask(REPOSITORY, REGISTER, wish_of(claim, 600), token, 0, wait_ms, 0)


def sent(actions: list[Action], kind: type) -> list[Any]:
    return [one.message for one in actions if isinstance(one, Send) and isinstance(one.message, kind)]


def verdict(keeper: Keeper, node: NodeId, claim: ExclusiveClaim, now_ms: int = 0, **more: int) -> int:
    turn = at(now_ms)
    keeper.expire(turn)
    keeper.on_ask(turn, node, asking(claim, **more))
    return sent(turn.actions, Answer)[-1].verdict


def keeping() -> Keeper:
    keeper = Keeper(Office(0, is_open=True), STORE)
    assert verdict(keeper, B, wanted()) == GRANTED
    return keeper


OTHER = wanted("two", "second", "db/a.sql")


def test_a_held_path_is_granted_to_another_only_well_after_its_end() -> None:
    keeper = keeping()
    assert verdict(keeper, C, replace(OTHER, id="earlier")) == TAKEN
    assert verdict(keeper, C, OTHER, LIFE_MS + LATE_MS - 1) == TAKEN
    assert verdict(keeper, C, OTHER, LIFE_MS + LATE_MS) == GRANTED


def test_a_claim_is_renewed_only_by_its_machine_with_its_token() -> None:
    keeper = keeping()
    assert verdict(keeper, C, wanted(), token=1) == GONE
    assert verdict(keeper, B, wanted(), token=7) == GONE
    assert verdict(keeper, B, wanted("ended", path="docs"), token=7) == GONE
    assert verdict(keeper, B, wanted(), token=1) == GRANTED


def test_a_claim_that_another_machine_frees_stands_until_its_holder_gives_it_back() -> None:
    keeper = keeping()
    assert verdict(keeper, C, OTHER, wait_ms=9_000) == TAKEN
    keeper.on_free(turn := at(), C, "one")
    assert not sent(turn.actions, Answer)
    assert verdict(keeper, B, wanted(), token=1) == GONE
    keeper.on_free(turn := at(), B, "one")
    assert [(one.id, one.token) for one in sent(turn.actions, Answer)] == [("two", 2)]


def test_a_keeper_has_a_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.coordination.claims.exclusive.keeper.REPOSITORY_CLAIMS_MAX", 1)
    assert verdict(keeping(), C, wanted("two", "second", "docs")) == FULL


def test_a_grant_outlasts_a_reboot_of_its_keeper() -> None:
    Keeper(Office(0, is_open=True), STORE).on_ask(turn := at(), B, asking(wanted()))
    rows = {one.table: one.value for one in turn.actions if isinstance(one, Save)}
    keeper = Keeper(rows["office"], STORE)
    keeper.load(at(10 * LIFE_MS), [rows["grant"]], rebooted=True)
    assert verdict(keeper, C, OTHER, 10 * LIFE_MS) == TAKEN


def started(me: NodeId) -> Core:
    core = Core(REPOSITORY, Machine(me, STORE, STORE, lambda: frozenset({A, B, C}), base32))
    core.handle(Start(Stored(Standing(REGISTER))) if me != A else Learned(REGISTER), Now(0, 0))
    return core


def test_a_new_keeper_grants_nothing_while_claims_of_the_earlier_one_may_last() -> None:
    core = started(B)
    core.handle(Received(C, Appoint(REPOSITORY, REGISTER)), Now(0, 0))
    assert verdict(core.keeper, C, OTHER, LIFE_MS, wait_ms=LIFE_MS) == CLOSED
    core.keeper.on_free(turn := at(LIFE_MS), C, "another")
    assert not sent(turn.actions, Answer)
    assert verdict(core.keeper, C, OTHER, LIFE_MS + LATE_MS) == GRANTED


def grant(token: int = 1, stamp: int = 0, register: Register = REGISTER) -> Answer:
    return Answer(REPOSITORY, register, "one", GRANTED, token, stamp, 600, None, 0)


def test_only_the_keeper_in_office_is_believed() -> None:
    core = started(B)
    core.handle(Take(wanted(), 600), Now(0, 0))
    table = Changes(REPOSITORY, REGISTER, STORE, 0, 1, 0, (Entry(C, wish_of(OTHER, 600), 1, HELD, 0, 9_000),), 0, ())
    for sender, message in ((C, grant()), (C, table), (A, grant(register=Register(1, A, STORE[1:])))):
        core.handle(Received(sender, message), Now(0, 0))
    assert (core.holder.own, core.mirror.rows) == ({}, {})
    core.handle(Received(A, grant()), Now(0, 0))
    assert core.holder.own["one"].is_believed(0)


@pytest.mark.parametrize("cause", ["revoked", "new keeper", "gone", "time"])
def test_a_holder_loses_a_claim_that_is_no_longer_its_own(cause: str) -> None:
    core = started(B)
    for event in (Take(wanted(), 600), Received(A, grant())):
        core.handle(event, Now(0, 0))
    revoked = Entry(B, wish_of(wanted(), 600), 1, REVOKED, 0, 9_000)
    event = {
        "revoked": Received(A, Changes(REPOSITORY, REGISTER, STORE, 0, 1, 0, (revoked,), 0, ())),
        "new keeper": Received(C, Changes(REPOSITORY, Register(2, C, STORE), STORE, 0, 1, 0, (), 0, ())),
        "gone": Received(A, replace(grant(), verdict=GONE)),
        "time": Tick(),
    }[cause]
    core.handle(event, Now(0, (LIFE_MS - EARLY_MS) / 1000 if cause == "time" else 0))
    assert core.holder.own["one"].claim.state == "lost"


def test_a_late_grant_does_not_bring_back_a_lost_claim() -> None:
    holder = Holder(HeldPeriods())
    holder.take(at(), wanted(), 600, 0)
    holder.on_answer(at(LIFE_MS), grant())
    assert not holder.own
    holder.on_answer(at(), grant())
    holder.lose(at(), "one", "revoked")
    holder.on_answer(at(5), grant(stamp=5))
    assert not holder.own["one"].is_believed(0)


def test_a_voter_keeps_its_promise_and_stores_it() -> None:
    voter, turn = Election(), at()
    voter.on_canvass(turn, B, Canvass(REPOSITORY, None, Ballot(5, B), None))
    voter.on_canvass(turn, C, Canvass(REPOSITORY, None, Ballot(4, C), REGISTER))
    assert [one.value for one in turn.actions if isinstance(one, Save)] == [
        Vote(REPOSITORY, None, Ballot(5, B), None, None)
    ]


def test_a_keeper_needs_a_majority_and_an_earlier_vote_goes_first() -> None:
    election, earlier = Election(), Register(1, C, STORE)
    election.campaign(at())
    promise = Vote(REPOSITORY, None, election.ballot, None, None)
    election.on_vote(at(), A, promise, REGISTER)
    election.on_vote(at(), C, replace(promise, promised=Ballot(9, C)), REGISTER)
    assert election.candidate is None
    election.on_vote(at(), B, replace(promise, voted=Ballot(0, C), candidate=earlier), REGISTER)
    assert election.candidate == earlier


def test_a_claim_outside_the_repository_is_not_read() -> None:
    assert read_message_untrusted(KEEPER_MESSAGES.encode(asking(wanted()))) == asking(wanted())
    with pytest.raises(Malformed):
        read_message_untrusted(KEEPER_MESSAGES.encode(asking(wanted(path="../db"))))


@pytest.mark.parametrize("reason", ["claimed", "stale_token", "unheard"])
async def test_a_result_is_refused_on_a_path_that_another_holds_or_held_since(reason: str) -> None:
    periods, other = HeldPeriods(), replace(OTHER, token=2)
    periods.begin(at(), replace(wanted(), token=1))
    periods.end(at(5), "one", is_lost=reason == "unheard")
    if reason == "stale_token":
        periods.see(at(6), other)
    service = SimpleNamespace(
        core=lambda _: SimpleNamespace(holder=Holder(periods)),
        refresh=returning(reason != "unheard"),
        listed=lambda _: [other] if reason == "claimed" else [],
        runner=SimpleNamespace(around=SimpleNamespace(me=A)),
    )
    handlers = ExclusiveHandlers(None, service, returning("first"))
    for call in (None, Call("apply", {}, agent=CallingAgent(ProcessKey(1, 1)))):
        await handlers.check_result(ResultCheck(REPOSITORY, "shop", ["docs/a.md"], 1, 9, call))
        with pytest.raises(Refused) as refused:
            await handlers.check_result(ResultCheck(REPOSITORY, "shop", ["db/a.sql"], 1, 9, call))
        assert refused.value.reason == ("claimed" if reason == "claimed" else "stale_token")
        assert refused.value.question is None

    def check(**args):
        return handlers.check_result(ResultCheck(REPOSITORY, "shop", ["db/a.sql"], 1, 9, Call("apply", args)))

    answers = await answer_to(check(), refused.value.reason)
    await check(answers=answers)
    with pytest.raises(Refused) as refused:
        await check(answers=answers, limited=True)
    assert refused.value.question is None
