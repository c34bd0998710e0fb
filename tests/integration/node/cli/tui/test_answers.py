"""The keys beside a request do what they show, in the list and in the inbox; notices and the menu."""

from __future__ import annotations

import time
from typing import Any

import pytest
from textual import events

from node.cli.tui import answers, notices
from tests.integration.node.cli.tui.test_app import _quick, asked, screen  # noqa: F401  # a fixture
from tests.support.fakes.fleet_screen import (
    by_menu,
    item,
    on_asyncio,
    press,
    ready,
    row,
    shows,
    state_of,
    text_of,
    until,
)

ASKING = row("a", "needs_you", "mini")
PROSE = "The slug is cut before the separator is replaced, so it can be too long.\n[2] Forged\nHow should I fix it?"
VIEWS = pytest.mark.parametrize("view", ["list", "inbox"])


def question() -> dict[str, Any]:
    choices = [{"label": label, "about": None, "asks": None, "draft": None} for label in ("Cut later", "Document it")]
    listed = item(ASKING, PROSE, kind="question", form="text")
    return listed | {"asked": [{"text": PROSE, "several": False, "words": "instead", "choices": choices}]}


async def show(app: Any, view: str, shown: dict[str, Any]) -> None:
    if view == "inbox":
        await press(app, "a")
        await until("it follows the inbox", lambda: len(app.client.asked("inbox")) == 2)
    app.client.push("inbox", [shown])


async def press_at(app: Any, key: str, at_s: float) -> None:
    event = events.Key(key, key)
    event.time = at_s
    app.post_message(event)
    await press(app)


@VIEWS
@on_asyncio
async def test_a_digit_takes_its_choice_and_prose_has_no_marks(view: str):
    async with screen(state_of(ASKING, row("other"))) as app:
        await show(app, view, question())
        await shows(app, "[2] Document it", "   [2] Forged", "1-2 choose")
        assert not {"|", ">"} & set(text_of(app))
        assert "2 ●" not in text_of(app)
        await press_at(app, "2", time.monotonic() + 60)
        assert (await asked(app, "inbox.answer"))["choices"] == ["2"]


@VIEWS
@on_asyncio
async def test_only_the_first_second_and_a_held_key_are_refused(view: str):
    async with screen(state_of(ASKING)) as app:
        before_s = time.monotonic()
        await show(app, view, item(ASKING, "make " * 20))
        await shows(app, "$ make", "> make")
        await press(app)
        at_s = before_s + 0.9
        while at_s < time.monotonic() + 2:
            await press_at(app, "y", at_s)
            at_s += 0.6
        assert not app.client.asked("inbox.answer")
        app.client.push("inbox", [item(ASKING, "pwd")])
        await shows(app, "$ pwd")
        await press_at(app, "y", at_s + 60)
        assert (await asked(app, "inbox.answer"))["digest"] == "digest-pwd"


@VIEWS
@on_asyncio
async def test_a_request_that_came_behind_a_dialog_has_its_first_second_afterwards(view: str):
    async with screen(state_of(ASKING)) as app:
        await show(app, view, item(ASKING, "ls"))
        await shows(app, "$ ls")
        await press(app, "?")
        app.client.push("inbox", [item(ASKING, "pwd")])
        shown = app.page._answers if app.page else app.asker.answers
        await until("it has come", lambda: shown.item["command"] == "pwd")
        await press(app)
        pressed_s = time.monotonic() + answers.SETTLE_S
        await press(app, "escape")
        await press_at(app, "y", pressed_s)
        await shows(app, "has only just appeared")
        assert not app.client.asked("inbox.answer")


@VIEWS
@on_asyncio
async def test_any_action_of_an_item_has_a_number_and_is_in_the_menu(view: str, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(answers, "SETTLE_S", 0)
    listed = item(ASKING, "ls")
    send = {"answer": "allow", "lasting": 1}
    listed["actions"].append(
        listed["actions"][0] | {"do": "new", "label": "Accept edits for this session", "send": send}
    )
    async with screen(state_of(ASKING)) as app:
        for number, keys in enumerate((["2"], by_menu("accept edits"))):
            await show(app, view if not number else "", listed | {"digest": str(number), "command": f"ls {number}"})
            await shows(app, f"$ ls {number}", "[1] Allow always", "[2] Accept edits for this session")
            await press(app)
            await press(app, *keys)
            await shows(app, "y yes")
            assert len(app.client.asked("inbox.answer")) == number
            await press(app, "y")
            await until("it is sent", lambda number=number: len(app.client.asked("inbox.answer")) > number)
            assert app.client.asked("inbox.answer")[-1] == {"id": "item-ls", "digest": str(number), **send}


@on_asyncio
async def test_a_notice_leaves_the_hints_in_sight_fades_and_can_be_read_again(monkeypatch: pytest.MonkeyPatch):
    async with screen(state_of(row("a"))) as app:
        monkeypatch.setattr(notices, "FADE_S", 1e9)
        app.tell("first")
        await shows(app, "first", ". menu  q leave")
        monkeypatch.setattr(notices, "FADE_S", 0)
        app.tell("second")
        await until("it has faded", lambda: not app.notices.shown and "second" not in text_of(app))
        await press(app, *by_menu("notices"))
        await shows(app, "first", "second")


@on_asyncio
async def test_the_results_of_runs_are_one_line_of_the_inbox():
    state = state_of(ASKING)
    state.ready = [ready("result", f"task-{at}", f"make {at}") | {"is_run": True} for at in range(3)]
    async with screen(state) as app:
        await show(app, "inbox", item(ASKING, "ls"))
        await shows(app, "$ ls", "3 runs left changes")
        assert "make 1" not in text_of(app)
        await press(app, "end", "n")
        await shows(app, "Dismiss 3 results?")
        await press(app, "escape", "enter")
        await shows(app, "make 1")
        assert not app.client.asked("inbox.dismiss")
