"""Typing into an agent's terminal: who may, and when Enter is held back."""

from __future__ import annotations

from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import PeerFault, Refused
from node.base.messages.attach import ATTACH_MESSAGES, Enter, Keys, Submit, Text
from node.base.messages.say import DIRECT_PHONE, RELAYED_PHONE
from node.base.messages.tasks import Access
from node.base.messages.terminals import TerminalSpec
from node.base.system.late_keys import PASTE_END, PASTE_START
from node.sessions.say.typed import NO_RIGHT, NOT_STARTABLE, TYPED
from node.terminals.attach import server, text, viewer
from node.terminals.attach.server import AttachServer, _Rights
from node.terminals.attach.typist import TerminalTypist, send_command, send_message
from node.terminals.attach.viewer import Viewer
from node.terminals.attach.wire import Wire
from node.terminals.host import drafts_and_background
from node.terminals.host.drafts_and_background import find_unfinished
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.terminals import (
    BOX,
    LAPTOP,
    NOW_MS,
    SESSION,
    Screen,
    Site,
    arriving,
    cause_of,
    nothing,
    returning,
)

SUBMIT = Submit(NOW_MS, NOW_MS, 0, enter=True)


def typist_of(screen: Screen) -> TerminalTypist:
    terminals = SimpleNamespace(running=lambda _: SimpleNamespace(id="t"))
    return TerminalTypist(terminals, SimpleNamespace(pane=returning(screen)), screen.guard)


async def type_text(screen: Screen, words: bytes) -> None:
    incoming, channel = arriving(LAPTOP, b"")
    for message in (Text(words), SUBMIT):
        await channel.send(ATTACH_MESSAGES.encode(message))
    with screen.guard.open_keyboard(screen.tty, viewer=False) as keyboard:
        await text.serve_text(Wire(incoming.channel), screen, keyboard, new_agent=False)


async def test_a_message_is_typed_only_with_the_right_and_for_a_phone_only_where_it_could_start(site: Site):
    typist = TerminalTypist(site.terminals, None, None)
    await site.add("claude", session="plain")
    await site.add("claude", session="copy", sandboxed=True, spec={"access": Access(isolated=True)})
    await site.add("claude", session="options", spec={"terminal": TerminalSpec("claude", options=("--x",))})
    await site.add("claude", session="login", spec={"terminal": TerminalSpec("claude", login="work")})
    await site.terminals.set_session(await site.add(), "shell", running=True, working=False)
    for session, sender, phone, way in (
        ("plain", LAPTOP, "", TYPED),
        ("plain", BOX, "", NO_RIGHT),
        ("plain", LAPTOP, DIRECT_PHONE, TYPED),
        ("plain", LAPTOP, RELAYED_PHONE, NOT_STARTABLE),
        ("copy", LAPTOP, RELAYED_PHONE, TYPED),
        *((session, LAPTOP, DIRECT_PHONE, NOT_STARTABLE) for session in ("options", "login", "shell")),
    ):
        assert typist.way(("claude", session), sender.node, phone) == way


async def test_a_message_is_not_typed_into_a_draft_a_dialog_or_a_turn(screen: Screen, autojump_clock):
    for screen.box, screen.dialog, is_idle in (("draft", "", True), ("", "Run it?", True), ("", "", False)):
        typing = await typist_of(screen).type(("claude", "s"), "go", lambda idle=is_idle: idle, may_attach=True)
        assert typing.state == "untouched"
        if is_idle:
            assert await cause_of(send_message(screen.guard, screen, "go")) == "changed"
    assert screen.typed == b""


async def test_a_message_has_no_keys_and_a_phones_attaches_no_file(screen: Screen, autojump_clock):
    boxes = []
    screen.on_typed = lambda: boxes.append(screen.box)
    await typist_of(screen).type(("claude", "s"), "/key.png\x03", lambda: True, may_attach=False)
    await send_message(screen.guard, screen, "a\x1b")
    assert (boxes[0], screen.sent) == ("/key.", ["/key.png\ufffd", "a\ufffd"])


async def test_enter_is_not_pressed_after_a_person_has_begun_to_type(screen: Screen, autojump_clock):
    def person_types() -> None:
        screen.box += "mine"

    screen.on_typed = person_types
    assert (await typist_of(screen).type(("claude", "s"), "go", lambda: True, may_attach=True)).state == "unsent"
    for send in (send_message, send_command):
        screen.box = ""
        assert await cause_of(send(screen.guard, screen, "/compact")) == "changed"
    assert screen.sent == []


async def test_a_line_of_words_answers_no_question_of_trust(screen: Screen, autojump_clock):
    def ask() -> None:
        screen.dialog = "Do you trust this folder?"

    await type_text(screen, b"go " + PASTE_END + b"on")
    assert screen.sent == ["go on"]
    screen.typed, screen.on_typed = b"", ask
    for refusal in ("Enter was not typed", "nothing was typed"):
        with pytest.RaisesGroup(pytest.RaisesExc(Refused, match=refusal)):
            await type_text(screen, b"go on")
    assert screen.typed == b"go on"


async def test_a_text_beyond_the_limit_or_behind_a_new_prompt_is_not_typed(screen: Screen, autojump_clock, monkeypatch):
    with screen.guard.open_keyboard(screen.tty) as keyboard:
        screen.guard.prompt_appears(screen.tty)
        with pytest.raises(Refused, match="nothing was typed"):
            await text._type(screen, keyboard, b"y", replace(SUBMIT, seen_ms=NOW_MS - 1))
    monkeypatch.setattr(text, "TEXT_BYTES_MAX", 1)
    with pytest.raises(PeerFault):
        await type_text(screen, b"go")
    assert screen.typed == b""


async def test_a_viewer_needs_the_right_to_see_and_types_and_copies_only_with_the_right_to_type(
    site: Site, monkeypatch
):
    served = []

    @asynccontextmanager
    async def open_client(*_: object, types: bool):
        yield None

    def note_viewer(wire, request, options, client, keyboard, may_type, has_agent):
        served.append((may_type(), request.clipboard))
        raise Refused("enough", reason="served")

    monkeypatch.setattr(server, "open_tmux_client", open_client)
    monkeypatch.setattr(server, "Viewer", note_viewer)
    monkeypatch.setattr(server, "serve_text", nothing)
    attach = AttachServer(site.panes, site.screen.guard, site.home)
    agent, others, copy = await site.add("claude"), await site.add(opener=LAPTOP), await site.add(sandboxed=True)
    for id_, sender, mode, cause, rights in (
        (others, BOX, "watch", "not_named", None),
        (agent, BOX, "type", "not_named", None),
        (agent, BOX, "attach", "served", (False, False)),
        (agent, LAPTOP, "watch", "served", (False, False)),
        (agent, LAPTOP, "attach", "served", (True, True)),
        (copy, LAPTOP, "attach", "served", (True, False)),
    ):
        served.clear()
        incoming, channel = arriving(sender, ATTACH_MESSAGES.encode(Enter(id_, mode, 80, 24, False, clipboard=True)))
        await attach.serve_channel(incoming)
        while not hasattr(last := await Wire(channel).receive(), "reason"):
            pass
        assert (last.reason, next(iter(served), None)) == (cause, rights)


async def test_a_viewer_leaves_when_it_loses_its_right_or_another_program_starts(site: Site, mock_clock):
    id_ = await site.add(session=SESSION)
    restarted, revoked = (_Rights(site.panes, Enter(id_, "attach", 80, 24, False), BOX.node) for _ in range(2))
    await site.terminals.update(id_, lambda state: replace(state, attempt=2))
    mock_clock.autojump_threshold = 0
    with trio.fail_after(60):
        assert await cause_of(restarted.run(None, restarted.entered())) == "ended"
        site.access = replace(site.access, allow="off")
        assert await cause_of(revoked.run(None, revoked.entered())) == "policy"


@pytest.mark.parametrize(("may_type", "age_ms"), [(True, 0), (False, 0), (True, 5_000)])
async def test_only_timely_keys_of_a_viewer_with_the_right_are_written(
    screen: Screen, autojump_clock, monkeypatch, may_type: bool, age_ms: int
):
    written = bytearray()

    async def write(keys: bytes) -> None:
        written.extend(keys)

    monkeypatch.setattr(viewer, "steady_ms", lambda: NOW_MS)
    post, frames = trio.open_memory_channel(3)
    with post:
        post.send_nowait(Keys(NOW_MS - age_ms, NOW_MS, 0, b"y", True))
        post.send_nowait(Text(b"a" + PASTE_END + b"b"))
        post.send_nowait(SUBMIT)
    with screen.guard.open_keyboard(screen.tty) as keyboard:
        client = SimpleNamespace(device="", version=(3, 5), write=write)
        request, options = Enter("t", "attach", 80, 24, False), SimpleNamespace(pane=screen)
        wire = SimpleNamespace(send=nothing)
        await Viewer(wire, request, options, client, keyboard, lambda: may_type, bool)._run_keys(frames)
    assert written == (b"y" + PASTE_START + b"ab" + PASTE_END if may_type and not age_ms else b"")


async def test_a_draft_a_menu_a_command_and_a_wake_up_count_as_unfinished(site: Site, monkeypatch):
    terminal, commands, hooks = site.terminals.get(await site.add("claude")), [], SimpleNamespace(wake_ups=[])
    watcher = SimpleNamespace(process_of=lambda *_: SimpleNamespace(pid=7), hook_state=lambda *_: hooks)
    monkeypatch.setattr(drafts_and_background, "find_commands", lambda *_: commands)
    assert await find_unfinished(watcher, site.host, terminal) == []
    site.screen.box, commands, hooks.wake_ups = "half a thought", [f"psql --password {CANARY}"], ["at noon"]
    draft, command, wake_up = await find_unfinished(watcher, site.host, terminal)
    assert ("half a" in draft, "psql" in command, CANARY in command, "noon" in wake_up) == (True, True, False, True)
    site.screen.dialog = "Which model?"
    assert "may hide a draft" in (await find_unfinished(watcher, site.host, terminal))[-1]


@pytest.mark.parametrize("reason", ["late", "ended"])
async def test_enter_does_not_follow_a_text_that_tmux_has_left_out(screen: Screen, autojump_clock, reason: str):
    async def leave_out_once(commands: str) -> str:
        del screen.write
        return reason

    screen.write = leave_out_once
    with pytest.RaisesGroup(pytest.RaisesExc(Refused, match="typing stopped")):
        await type_text(screen, b"go on")
    assert screen.typed == b""
