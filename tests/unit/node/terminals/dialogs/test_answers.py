"""Answering the dialog on a terminal's screen by keys."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from node.inbox.check_answer import ALLOW
from node.terminals.dialogs import choose, watch
from node.terminals.dialogs.watch import DialogWatch, _Watched
from node.terminals.host.drafts_and_background import read_dialog
from node.terminals.picture.dialog import Dialog
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.terminals import BOX, LAPTOP, MINI, SESSION, Screen, Site, cause_of, returning

KEY = ("claude", SESSION)


@pytest.fixture
def dialogs(site: Site, monkeypatch) -> DialogWatch:
    monkeypatch.setattr(choose, "LOOK_S", 0)
    site.screen.dialog = "Run it?"
    items = SimpleNamespace(close=lambda one: one.closed.set(), record_answer=returning([]), of=lambda *_: [])
    watcher = SimpleNamespace(announce=lambda: None)
    return DialogWatch(site.terminals, site.host.server, site.screen.guard, watcher, items, None, None)


async def test_a_dialog_is_answered_once_by_a_machine_that_may_type_and_only_with_one_of_its_choices(
    site: Site, dialogs: DialogWatch
):
    id_, seen = await site.add("claude"), await read_dialog(site.screen)
    item = SimpleNamespace(closed=trio.Event(), session=KEY)
    for sender, words, cause, typed in (
        (BOX, "1", "not_named", b""),
        (LAPTOP, "maybe", "answers", b""),
        (LAPTOP, "1", "", b"\r"),
        (LAPTOP, "1", "", b"\r"),
    ):
        site.screen.dialog = "Run it?"
        answer = SimpleNamespace(decision=ALLOW, reason=words)
        assert await cause_of(dialogs._answer(id_, _Watched(), seen, item, answer, sender.member(MINI))) == cause
        assert site.screen.typed == typed


async def test_escape_is_not_pressed_where_it_would_skip_the_hooks_or_deny_a_call(
    site: Site, dialogs: DialogWatch, monkeypatch
):
    id_, seen = await site.add("claude", session=SESSION), await read_dialog(site.screen)
    item, denial = SimpleNamespace(closed=trio.Event(), session=KEY), SimpleNamespace(decision="deny", reason="")
    with monkeypatch.context() as patch:
        patch.setattr(watch, "escape_skips_hooks", lambda *_: True)
        await dialogs._answer(id_, _Watched(), seen, item, denial, LAPTOP.member(MINI))
        await dialogs.leave_dialog(KEY)
    for waiting, typed in (([item], b""), ([], b"\x1b")):
        dialogs.items.of = lambda *_, found=waiting: found
        await dialogs.leave_dialog(KEY)
        assert site.screen.typed == typed


async def test_a_yes_to_a_call_is_pressed_only_for_that_call_and_with_a_choice_that_is_shown(
    site: Site, dialogs: DialogWatch, monkeypatch
):
    monkeypatch.setattr(watch, "keys_for", lambda *_: SimpleNamespace(yes=0, lasting=()))
    id_, seen = await site.add("claude"), await read_dialog(site.screen)
    item, yes = SimpleNamespace(ended_as=""), SimpleNamespace(allowed=True, lasting=None)
    dialogs.items.expire = lambda *_: None
    await dialogs._send(id_, _Watched(dialog=seen, item=SimpleNamespace()), item, yes)
    always = SimpleNamespace(allowed=True, lasting=SimpleNamespace(value=0))
    assert await cause_of(dialogs._send(id_, _Watched(dialog=seen, item=item), item, always)) == "changed"
    assert site.screen.typed == b""
    await dialogs._send(id_, _Watched(dialog=seen, item=item), item, yes)
    assert site.screen.typed == b"\r"


async def test_the_published_question_of_a_dialog_has_no_secret(site: Site, dialogs: DialogWatch):
    terminal, item = site.terminals.get(await site.add("claude")), SimpleNamespace(body=SimpleNamespace(since_ms=0))
    dialogs._note_asking(terminal, Dialog(f"Run PGPASSWORD={CANARY} psql?"), SimpleNamespace(item=item))
    assert "psql" in dialogs.headline(terminal.id)
    assert CANARY not in dialogs.headline(terminal.id)


async def test_a_second_prompt_that_looks_the_same_is_not_answered(screen: Screen, autojump_clock):
    screen.dialog, keyboard = "Run it?", SimpleNamespace(prompt_ms=1)
    seen = await read_dialog(screen)

    async def move_selection(pane, keyboard, keys: bytes) -> None:
        keyboard.prompt_ms = 2

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(choose, "type_keys", move_selection)
        assert await cause_of(choose.choose(screen, keyboard, seen, 1)) == "changed"


def test_a_dialog_belongs_to_a_call_only_without_doubt(monkeypatch):
    def item(keys: object, *, complete: bool = True) -> SimpleNamespace:
        return SimpleNamespace(call=SimpleNamespace(complete=complete, agent="claude", tool="Bash", tool_input=keys))

    prompts = SimpleNamespace(on_screen=lambda text, choices, tool, keys: keys)
    monkeypatch.setattr(choose, "get_agent", lambda _: SimpleNamespace(prompts=prompts))
    whole, cut, other = item(SimpleNamespace(is_whole=True)), item(SimpleNamespace(is_whole=False)), item(None)
    for waiting, found in (
        ([whole, other], whole),
        ([cut], cut),
        ([whole, cut], None),
        ([cut, other], None),
        ([item(whole.call.tool_input, complete=False)], None),
    ):
        assert choose.item_of(Dialog(""), waiting) is found


async def test_the_note_about_a_choice_has_no_secret(site: Site, dialogs: DialogWatch, monkeypatch):
    monkeypatch.setattr(DialogWatch, "_choose", returning(True))
    seen = replace(await read_dialog(site.screen), choices=(f"Always run PGPASSWORD={CANARY} psql", "No"))
    item, answer = SimpleNamespace(closed=trio.Event(), session=KEY), SimpleNamespace(decision=ALLOW, reason="1")
    answered = str(await dialogs._answer(await site.add("claude"), _Watched(), seen, item, answer, LAPTOP.member(MINI)))
    assert ("chosen: Always run" in answered, CANARY in answered) == (True, False)


async def test_a_selection_that_does_not_move_chooses_nothing(screen: Screen, autojump_clock):
    screen.dialog = "Run it?"
    with screen.guard.open_keyboard(screen.tty, viewer=False) as keyboard:
        assert await cause_of(choose.choose(screen, keyboard, await read_dialog(screen), 1)) == "unread"
    assert screen.typed == b"\x1b[B"
