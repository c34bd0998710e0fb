"""Approval of a joining machine: only a yes for that very machine in time admits it."""

from __future__ import annotations

import pytest
import trio
import trio.testing

from mesh.join.confirm import ASSENT_S, JoinApprovals, JoinQuestion

INVITE = b"i" * 16


@pytest.mark.parametrize("allow", [True, False])
async def test_the_answer_is_for_the_machine_that_was_shown(allow: bool):
    assent, question = JoinApprovals(), JoinQuestion("mini", "10.0.0.5:1", "aaaa")
    assert not assent.answer(INVITE, "aaaa", allow=True), "nobody waits yet"
    async with trio.open_nursery() as nursery:
        nursery.start_soon(assent.ask, INVITE, question)
        await trio.testing.wait_all_tasks_blocked()
        assert assent.asked(INVITE) is question
        assert not assent.answer(INVITE, "bbbb", allow=True)
        assert not assent.answer(b"j" * 16, "aaaa", allow=True)
        assert assent.answer(INVITE, "aaaa", allow=allow)
        assert not assent.answer(INVITE, "aaaa", allow=not allow), "it was answered"
    assert question.allowed is allow
    assert assent.asked(INVITE) is None


async def test_silence_is_a_no(autojump_clock: trio.testing.MockClock):
    assent, question = JoinApprovals(), JoinQuestion("mini", "", "aaaa")
    began_s = trio.current_time()
    await assent.ask(INVITE, question)
    assert trio.current_time() - began_s == pytest.approx(ASSENT_S)
    assert not question.allowed
    assert assent.asked(INVITE) is None


async def test_a_second_machine_with_the_same_invite_is_not_asked_about(autojump_clock):
    assent, first, second = JoinApprovals(), JoinQuestion("mini", "", "aaaa"), JoinQuestion("rogue", "", "bbbb")
    with trio.CancelScope() as scope:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(assent.ask, INVITE, first)
            await trio.testing.wait_all_tasks_blocked()
            await assent.ask(INVITE, second)
            assert not second.allowed
            assert assent.asked(INVITE) is first
            scope.cancel()
    assert assent.asked(INVITE) is None, "a question whose machine went away is gone"
