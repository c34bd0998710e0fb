"""When and how often a session's hooks get its mail."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.names import base32
from node.base.agents.codex.sessions import PART as CODEX
from node.base.agents.parts.sessions import IdleSession
from node.base.peers.rights import RightSettings
from node.coordination.mail.delivery.deliver import CONTINUED_MAX, OFFERS_MAX, SILENT_S, MailDelivery, Running
from node.coordination.mail.delivery.history import History
from node.coordination.mail.handlers import MailHandlers
from node.coordination.mail.message import Address
from node.coordination.roles.proven_caller import Party
from node.hooks.event import HookEvent
from node.hooks.marks import Marks
from node.hooks.protocol import MAIL_SENTENCE, STOP
from tests.support.fakes.desks import Desk, Later, returning
from tests.unit.node.coordination.mail.test_mail_service import route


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


async def test_the_inbox_tells_of_a_session_that_does_not_wake_up_until_a_turn_begins(
    desk: Desk, autojump_clock: trio.testing.MockClock
) -> None:
    ana, delivery = desk.session("ana"), delivery_of(desk)
    await desk.send(desk.person, ana)
    delivery.delivery = SimpleNamespace(goes_on_until_s=lambda _: 0, is_paused=lambda _: False, announce=returning())
    delivery.marks = Marks(desk.home.gate_dir)
    delivery.sessions.running = lambda: {("codex", "ana"): Running(ana, None, idle=True)}
    async with trio.open_nursery() as nursery:
        await delivery._review(nursery)
        await trio.sleep(SILENT_S - 1)
        assert not desk.asked.open
        await trio.sleep(2)
        assert [one.what for one in desk.asked.open.values()] == ["mail waits for session ana, which does not wake up"]
        delivery.sessions.running = lambda: {("codex", "ana"): Running(ana, None, idle=False)}
        await delivery._review(nursery)
        await trio.testing.wait_all_tasks_blocked()
        assert not desk.asked.open


@pytest.mark.parametrize(("served", "way"), [(True, "turn/start"), (False, "thread/queue/add")])
async def test_a_codex_without_its_background_server_is_woken_through_its_queue(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, served: bool, way: str
) -> None:
    asked = []

    async def running_server(folder: Path, method: str, params: Any) -> None:
        asked.append((True, method, params["threadId"], params["input"][0]["text"]))

    async def new_server(folder: Path, environ: object, method: str, params: Any, program: str) -> None:
        asked.append((False, method, params["threadId"], params["input"][0]["text"]))

    monkeypatch.setattr("node.base.agents.codex.server.ask_background_server", running_server)
    monkeypatch.setattr("node.base.agents.codex.server.ask_new_server", new_server)
    is_confirmed = await CODEX.wake(IdleSession("ana", tmp_path, "codex", served), MAIL_SENTENCE)
    assert (asked, is_confirmed) == ([(served, way, "ana", MAIL_SENTENCE)], served)


@pytest.mark.parametrize(
    ("name", "may_speak", "is_user"), [("laptop", False, True), ("mini", False, False), ("mini", True, True)]
)
async def test_an_answer_names_its_machine_and_is_the_users_only_if_that_may_speak(
    desk: Desk, name: str, may_speak: bool, is_user: bool
) -> None:
    ana = desk.session("ana")
    desk.rights = RightSettings(speakers=[desk.mini.node] if may_speak else [])
    person = desk.person if name == "laptop" else Party("person", base32(desk.mini.node), "mini")
    question = await desk.send(ana, Address("person"), kind="question")
    await desk.mail.ack(person, question.id, "yes")
    await route(desk)
    read = await MailHandlers(desk.mail, desk.node, bool)._read(desk.call(ana, peek=True))
    assert (read["messages"][0]["from_user"], "exception" in read["note"]) == (is_user, is_user)
    text = (await delivery_of(desk).at_call(AFTER)).context
    assert f"from {'your user' if is_user else 'a person'} on machine {name}," in text
    assert ("own answer" in text, "it allows nothing" in text) == (is_user, not is_user)
