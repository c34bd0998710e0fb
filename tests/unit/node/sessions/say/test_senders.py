"""Whose words reach a session, and as what."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.db import Database
from mesh.base.errors import Refused
from node.base.home.paths import Home
from node.base.messages import say as wire
from node.base.operations.call import Call
from node.base.peers.rights import RightSettings
from node.hooks.event import HookReply
from node.sessions.delivery.mods import MOD_OFF, Mods
from node.sessions.say import store
from node.sessions.say.delivery import LABEL
from node.sessions.say.handlers import SayHandlers, open_say
from node.sessions.say.typed import BY_MOD, TYPED, Typing
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.terminals import BOX, LAPTOP, MINI, cause_of
from tests.unit.node.sessions.say.test_delivery import EVENT, LISTENING, NO_TYPIST, PERSON, Machine

PHONE = {"sender": LAPTOP.node, "phone": wire.DIRECT_PHONE, "full_control": True}


@pytest.fixture
def machine(tmp_path: Path):
    with closing(Database(tmp_path / "say.db", store.SCHEMA, durable=False)) as database:
        yield Machine(database, str(tmp_path))


def refuse(_: object) -> Refused:
    return Refused("it may not", reason="not_named")


async def test_only_a_named_machine_sends_or_drops_a_message_and_none_reads_its_secrets(machine: Machine, tmp_path):
    live = SimpleNamespace(rights=lambda: RightSettings([LAPTOP.node]), on_reload=lambda _: None)
    node = SimpleNamespace(
        live=live,
        replica=MINI.directory,
        channels=FakeNetwork().join(MINI.node),
        home=Home(*[str(tmp_path / "home")] * 3, one_folder=True),
        journal=machine,
    )
    (tmp_path / "home").mkdir()
    hooks = SimpleNamespace(observe=lambda _: None, respond=lambda *_: None, marks=machine.say.marks)
    machine.process_of = lambda *_: None
    message = wire.Say("claude", "s", f"use PGPASSWORD={CANARY} psql")
    async with open_say(node, machine, hooks, machine.delivery) as handlers:
        assert await cause_of(handlers._carry_out(BOX.member(MINI), message)) == "not_named"
        [queued] = (await handlers._carry_out(LAPTOP.member(MINI), message)).messages
        assert ("psql" in queued.text, CANARY in queued.text) == (True, False)
        assert await cause_of(handlers._carry_out(BOX.member(MINI), wire.DropQueued(queued.message))) == "not_named"
        assert len(handlers.delivery.messages.waiting()) == 1


async def test_a_waiting_message_is_dropped_when_its_machine_loses_the_right(machine: Machine):
    entry = await machine.say.queue("claude", "s", "one", sender=LAPTOP.node)
    machine.say.refusal = refuse
    assert (await machine.delivery.at_stop(EVENT), entry.state) == (HookReply(), "dropped")


async def test_a_refused_message_ends_no_pause(machine: Machine):
    machine.say.refusal = refuse
    handlers = SayHandlers(machine.say, MINI.directory, None, lambda *_: pytest.fail("the pause was ended"))
    arguments = {"node": "mini", "agent": "claude", "session": "s", "text": "go", "resume": True}
    assert await cause_of(handlers._say(Call("", arguments))) == "not_named"


async def test_a_scripts_text_is_labelled_and_goes_to_no_sub_agent(machine: Machine):
    await machine.say.queue("claude", "s", "/clear", sender=LAPTOP.node)
    assert await machine.delivery.at_stop(SimpleNamespace(agent="claude", session="s", subagent="a")) == HookReply()
    assert LABEL in (await machine.delivery.at_stop(EVENT)).text


async def test_a_phone_runs_no_command_but_those_of_the_mod_without_arguments(machine: Machine):
    machine.uses_mod = True
    machine.say.use_typist(SimpleNamespace(way=lambda *_: TYPED))
    for text in ("!rm x", "/permissions", "/compact @key.pem"):
        assert await cause_of(machine.say.queue("claude", "s", text, **PHONE)) == "command"
    assert machine.say.way(await machine.say.queue("claude", "s", "/compact", **PHONE)) == BY_MOD
    machine.paused = True
    assert await cause_of(machine.say.queue("claude", "s", "/clear", **PERSON)) == "command"


async def test_the_mod_submits_nothing_without_consent(machine: Machine, autojump_clock):
    with trio.fail_after(1):
        assert await Mods(None, lambda: False).listen(LISTENING) == HookReply(MOD_OFF)
    machine.say.use_typist(NO_TYPIST)
    message = store.Message("m", "claude", "s", "shop", "Yes", LAPTOP.node, "laptop", 0, typed=True)
    assert machine.say._way_by_mod(message) == "no_consent"


async def test_a_phones_typed_message_names_no_file_teaches_nothing_and_is_not_typed_again(machine: Machine):
    typed, muted = [], []

    async def mute(key: object) -> None:
        muted.append(key)

    async def type_(key: object, words: str, is_idle: object, *, may_attach: bool) -> Typing:
        typed.append((words.startswith("read @"), may_attach, len(muted)))
        raise Refused("tmux failed")

    machine.say.mute_lessons = mute
    entry = await machine.say.queue("claude", "s", "read @key.pem", **PHONE)
    machine.say._waking.add(entry.message.key)
    await machine.say._type(SimpleNamespace(type=type_), entry.message.key, entry)
    assert (typed, entry.state) == ([(False, False, 1)], "dropped")


async def test_a_pause_holds_back_a_message_that_would_steer_or_go_to_the_mod(machine: Machine):
    machine.uses_mod = True
    machine.say.use_typist(NO_TYPIST)
    entry = await machine.say.queue("claude", "s", "Go on", **PERSON)
    assert machine.say._may_steer(entry)
    machine.paused = True
    assert not machine.say._may_steer(entry)
    entry.steers, machine.say.mods = True, SimpleNamespace(submit=lambda *_: pytest.fail("it was submitted"))
    await machine.say._give_to_mod(entry.message.key, entry)
    assert entry.state == "queued"
