"""The node's own questions: who answers them, with what, and how often."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.db import Database
from mesh.base.errors import OurFault, Refused
from mesh.base.names import base32
from node.base.journal import store
from node.base.messages.tasks import AnswerBody
from node.base.peers.rights import RightSettings
from node.inbox.check_answer import ALLOW, DENY
from node.inbox.items.how_to_answer import how_to_answer
from node.inbox.sources.questions import DECISIONS_MAX, PROPOSALS_MAX, Proposal, Question, chosen
from tests.unit.node.inbox.test_session_inbox import Desk

OTHER = b"o" * 16
OPTIONS = ("accept", "retry", "cancel")


@pytest.fixture
def desk(tmp_path: Path) -> Iterator[Desk]:
    with closing(Database(tmp_path / "journal.db", store.SCHEMA, durable=False)) as database:
        found = Desk(tmp_path, database)
        found.settings.task_answerers = tuple
        found.settings.rights = RightSettings
        yield found


async def ask(
    desk: Desk, key: str = "a", text: str = "the check is red", kind: str = "problem", **more: Any
) -> list[tuple[str, str]]:
    got: list[tuple[str, str]] = []

    async def settle(option: str, words: str) -> str:
        await trio.lowlevel.checkpoint()
        got.append((option, words))
        return "noted"

    await desk.inbox.questions.ask_person(replace(Question(key, kind, "job x", text, settle, OPTIONS), **more))
    return got


@pytest.mark.parametrize(
    ("allowed", "words", "meant"),
    [
        (True, "", ("accept", "")),
        (False, "", ("cancel", "")),
        (False, "no time", ("cancel", "no time")),
        (True, " Retry ", ("retry", "")),
        (True, "retry: use port 81", ("retry", "use port 81")),
        (True, "accept that it is red and mend it", ("", "accept that it is red and mend it")),
    ],
)
def test_words_are_an_option_only_alone_or_before_a_colon(allowed: bool, words: str, meant: tuple[str, str]) -> None:
    assert chosen(OPTIONS, allowed, words) == meant


async def test_a_decision_is_answered_once_and_from_another_own_machine(desk: Desk) -> None:
    got, body = await ask(desk), desk.inbox.waiting()[0]
    me = desk.directory.me
    answer = AnswerBody(me.node, body.request, body.digest, ALLOW, desk.now_ms, False, "use port 81")
    inbox, replies = desk.whole_inbox(), []

    async def send() -> None:
        try:
            replies.append((await inbox.take(answer, replace(me, node=OTHER))).note)  # type: ignore[arg-type]
        except Refused as refused:
            replies.append(refused.reason)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        nursery.start_soon(send)
    assert (got, replies, desk.inbox.waiting()) == ([("", "use port 81")], ["noted", "answered"], [])
    assert [row.fields["command"] for row in desk.journal.latest("inbox.answered")] == [""]


@pytest.mark.parametrize("decision", [ALLOW, DENY])
async def test_a_machine_without_the_right_can_neither_allow_nor_deny(desk: Desk, decision: int) -> None:
    got = await ask(desk, barred=b"b" * 16)
    for answerer in (
        {"node": OTHER, "mine": False},
        {"node": OTHER, "roles": frozenset({"worker"})},
        {"node": OTHER, "state": "expelled"},
        {"node": b"b" * 16},
    ):
        with pytest.raises(Refused):
            await desk.answer(decision, **answerer)
    desk.settings.task_answerers = lambda: (b"n" * 16,)
    with pytest.raises(Refused, match="answer_from"):
        await desk.answer(decision, node=OTHER)
    assert not got
    assert await desk.answer(decision, node=b"n" * 16)


async def test_a_long_text_is_allowed_only_by_the_digest_of_the_whole(desk: Desk) -> None:
    got = await ask(desk, text="step\n" * 2000, kind="gate")
    cut = desk.inbox.waiting()[0]
    assert "read all of it" in how_to_answer(cut, desk.directory.me, desk.directory.me)[1]
    with pytest.raises(Refused, match="not shown in full"):
        await desk.answer()
    item = desk.inbox.item(cut.request)
    assert item is not None
    assert await desk.inbox.answer(
        AnswerBody(desk.directory.me.node, cut.request, item.body.digest, ALLOW, desk.now_ms), desk.directory.me
    )
    assert got == [("accept", "")]


async def test_id_and_digest_follow_the_text(desk: Desk) -> None:
    seen = []
    for text in ("one", "two", "one"):
        await ask(desk, text=text)
        (body,) = desk.inbox.waiting()
        seen.append((body.request, body.digest))
    assert seen[0] == seen[2] != seen[1]


async def test_an_answer_that_was_not_stored_leaves_the_item_open(desk: Desk) -> None:
    async def full(option: str, words: str) -> str:
        raise OurFault("the disk is full")

    await ask(desk, settle=full)
    with pytest.raises(OurFault):
        await desk.answer()
    assert len(desk.inbox.waiting()) == 1


async def test_many_problems_wait_for_room_and_leave_some_to_gates(desk: Desk) -> None:
    for number in range(DECISIONS_MAX + 2):
        await ask(desk, str(number))
    await ask(desk, "plan", kind="gate")
    decisions = desk.inbox.questions
    assert (len(desk.inbox.waiting()), decisions.id_of(str(DECISIONS_MAX))) == (DECISIONS_MAX + 1, None)
    decisions.withdraw(str(DECISIONS_MAX))
    decisions.withdraw("plan")
    assert await desk.answer()
    assert (len(desk.inbox.waiting()), bool(decisions.id_of(str(DECISIONS_MAX + 1)))) == (DECISIONS_MAX, True)


async def test_a_proposal_waits_for_room_in_a_full_inbox(desk: Desk) -> None:
    async def settle(accepted: bool) -> str:
        return ""

    ids = [
        await desk.inbox.questions.ask_person(Proposal(str(number), "a change", "its text", settle))
        for number in range(PROPOSALS_MAX + 2)
    ]
    assert [base32(body.request) for body in desk.inbox.waiting()] == ids[:PROPOSALS_MAX]
    desk.inbox.questions.withdraw(str(PROPOSALS_MAX))
    assert await desk.answer(DENY)
    assert [base32(body.request) for body in desk.inbox.waiting()] == [*ids[1:PROPOSALS_MAX], ids[-1]]


@pytest.mark.parametrize(
    ("kind", "options", "offered"),
    [
        ("proposal", ("accept", "edit", "reject"), "accept or reject or the new text"),
        ("proposal", ("accept", "reject"), "accept or reject"),
        ("question", ("edit", "keep"), "edit, keep or your own words"),
    ],
)
async def test_the_hint_offers_only_what_is_taken(desk: Desk, kind: str, options: object, offered: str) -> None:
    await ask(desk, kind=kind, options=options)
    assert how_to_answer(desk.inbox.waiting()[0], desk.directory.me, desk.directory.me)[1].endswith(f"with {offered}")


async def test_a_question_without_options_is_not_settled_by_a_bare_yes(desk: Desk) -> None:
    got, body, me = await ask(desk, kind="question", options=()), desk.inbox.waiting()[0], desk.directory.me
    yes = AnswerBody(me.node, body.request, body.digest, ALLOW, desk.now_ms, False, " ")
    with pytest.raises(Refused, match="this needs words"):
        await desk.inbox.answer(yes, me)
    await desk.inbox.answer(replace(yes, reason="use port 81"), me)
    assert got == [("", "use port 81")]
