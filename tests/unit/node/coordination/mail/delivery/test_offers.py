"""When and how often a session's hooks get its mail."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.names import base32
from node.coordination.mail.delivery.deliver import CONTINUED_MAX, OFFERS_MAX, MailDelivery, Running
from node.coordination.mail.delivery.history import History
from node.coordination.roles.proven_caller import Party
from node.hooks.event import HookEvent
from node.hooks.marks import Marks
from node.hooks.protocol import MAIL_SENTENCE, STOP
from tests.fakes.desks import Desk, Later


def delivery_of(desk: Desk) -> MailDelivery:
    sessions = SimpleNamespace(party=desk.roles.party, transcript=lambda _: "", is_alive=bool)
    return MailDelivery(desk.mail, sessions, History(str(desk.folder / "mail.json")), None, None, desk.asked)


AFTER = HookEvent("codex", "consult", "ana", 0, reason="PostToolUse")


async def test_mail_is_offered_once_to_a_process_and_never_to_a_sub_agent(desk: Desk) -> None:
    ana, delivery = desk.session("ana"), delivery_of(desk)
    message = await desk.send(desk.person, ana)
    assert not (await delivery.at_call(replace(AFTER, subagent="helper"))).context
    assert "| hello" in (await delivery.at_call(AFTER)).context
    assert not (await delivery.at_call(AFTER)).context
    for _ in range(OFFERS_MAX):
        await desk.mail.offered(ana, [message.id])
    assert not (await delivery_of(desk).at_call(AFTER)).context


async def test_mail_continues_a_turn_only_so_often_and_never_as_words_of_the_user(desk: Desk) -> None:
    await desk.send(desk.person, desk.session("ana"))
    stop = replace(AFTER, name=STOP)
    assert delivery_of(desk).offer(stop, CONTINUED_MAX) is None
    assert delivery_of(desk).offer(stop, 0).text == MAIL_SENTENCE


async def test_a_machine_that_may_not_speak_is_not_quoted_as_hivemesh(desk: Desk) -> None:
    sender = Party("node", base32(desk.mini.node), "mini")
    await desk.receive(desk.letter(desk.mini, desk.session("ana"), sender=sender))
    assert "from a program on machine mini" in (await delivery_of(desk).at_call(AFTER)).context


@pytest.mark.parametrize("is_paused", [False, True])
async def test_mail_wakes_no_paused_session(desk: Desk, is_paused: bool) -> None:
    ana, delivery, nursery = desk.session("ana"), delivery_of(desk), Later()
    delivery.delivery = SimpleNamespace(goes_on_until_s=lambda _: 0, is_paused=lambda _: is_paused)
    delivery.marks = Marks(desk.home.gate_dir)
    delivery.sessions.running = lambda: {("codex", "ana"): Running(ana, None, idle=True)}
    await desk.send(desk.person, ana)
    await delivery._review(nursery)
    assert len(nursery.work) == (0 if is_paused else 1)
