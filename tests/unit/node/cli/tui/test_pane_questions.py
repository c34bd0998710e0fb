"""Dialogs and panes act only on the key that confirms, and only on what they have shown."""

from __future__ import annotations

import asyncio
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from textual import events

from node.base.system.late_keys import steady_ms
from node.cli.tui.answers import ListAsker
from node.cli.tui.dialogs import Confirmation
from node.cli.tui.keys import Command
from node.cli.tui.panes.job import APPROVED_KINDS, JobPane
from node.cli.tui.panes.settings import SettingsPane
from node.cli.tui.panes.terminal_stream import TerminalStream
from node.cli.tui.router import Router
from node.cli.tui.screen import FleetScreen
from tests.support.fakes.command_user import Reached, asking

JOB = {"gate": {"digest": "d1"}, "base": {"branch": "main"}, "line": "c1"}
GATE = {"id": "i1", "digest": "d1", "kind": min(APPROVED_KINDS), "complete": True}


def ignore(*_: object, **__: object) -> None:
    pass


class Screen:
    """The part of the screen that keeps its dialog."""

    ask_nowait, give_to_dialog = FleetScreen.ask_nowait, FleetScreen.give_to_dialog
    push_screen = _draw_bottom = staticmethod(ignore)
    dialog = page = None

    def __init__(self) -> None:
        self.asker = ListAsker(self, None, SimpleNamespace(scroll_offset=SimpleNamespace(y=0)))

    async def pop_screen(self) -> None:
        pass

    def press(self, key: str) -> None:
        asyncio.run(self.give_to_dialog(events.Key(key, key), key))


@pytest.fixture
def screen(monkeypatch) -> Screen:
    monkeypatch.setattr(Confirmation, "draw", ignore)
    return Screen()


@pytest.mark.parametrize(("key", "done"), [("y", ["first"]), ("n", []), ("escape", [])])
def test_a_key_confirms_only_the_question_that_was_asked_first(screen: Screen, key: str, done: list[str]):
    confirmed = []
    screen.ask_nowait(Confirmation("End", "End it?"), lambda _: confirmed.append("first"))
    screen.ask_nowait(Confirmation("End", "End all?"), lambda _: confirmed.append("second"))
    screen.press(key)
    assert confirmed == done


def test_a_request_that_came_behind_a_dialog_has_its_first_second_afterwards(screen: Screen, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: now_s)
    monkeypatch.setattr("node.cli.tui.answers.time", clock)
    monkeypatch.setattr("node.cli.tui.screen.time", clock)
    now_s = 10
    screen.ask_nowait(Confirmation("End", "End it?"))
    screen.asker.show(GATE | {"node": "n1"}, is_whole=True)
    now_s = 20
    screen.press("n")
    assert screen.asker.answers._since_s == 20


def test_a_request_that_does_not_fit_beside_the_list_does_not_count_as_shown(screen: Screen):
    for id_, is_whole in (("i1", True), ("i2", False)):
        screen.asker.show(GATE | {"node": "n1", "id": id_}, is_whole=is_whole)
        assert screen.asker.has_shown_all() == is_whole


def test_a_refused_command_is_not_run():
    ran = []
    router = Router(SimpleNamespace(tell=ignore))
    for refused in ("it is shared", None):
        asyncio.run(router.run_command(Command("kill", "End", partial(ran.append, refused), "", refused)))
    assert ran == [None]


class Job(JobPane):
    """The page of a job that is on no screen; lists its calls."""

    is_running = True
    draw = _draw_question = tell = reload = start_reading = staticmethod(ignore)

    def __init__(self) -> None:
        super().__init__(self, {"job": "j1"})
        self.calls: list[tuple[str, Any]] = []
        self.entries, self.detail = SimpleNamespace(go_to=ignore), SimpleNamespace(end_drawn=True)
        self._items, self._detailed = [GATE], ("d1",)

    async def call(self, operation: str, args: Any, **_: object) -> None:
        self.calls.append((operation, args))
        raise Reached

    def start(self, work: Any) -> None:
        with pytest.raises(Reached):
            asyncio.run(work())

    def order(self, do: str, key: str, job: dict[str, Any] = JOB) -> list[tuple[str, Any]]:
        self._begin(job, None, {"do": do, "label": do, "needs": None})
        self._choose(key)
        return self.calls


@pytest.mark.parametrize(("do", "operation"), [("cancel", "job.cancel"), ("accept", "job.accept")])
def test_an_order_to_a_job_needs_its_yes(do: str, operation: str):
    assert not Job().order(do, "x")
    assert Job().order(do, "y")[0][0] == operation


def test_an_agents_update_is_read_before_the_job_is_accepted():
    assert not Job().order("accept", "y", JOB | {"update": {"files": ["a.py"], "step": "update"}})


@pytest.mark.parametrize(("key", "choices"), [("Y", ["yes"]), ("F", ["fix"]), ("y", [])])
def test_a_question_about_a_merge_is_not_answered_by_a_held_key(key: str, choices: list[str]):
    page = Job()
    page._ask(JOB, {}, asking("check_failed", third_choice="fix").question)
    page._choose(key)
    assert [args["answers"]["d1"]["choice"] for _, args in page.calls] == choices


def test_a_plan_is_approved_only_whole_and_read_to_its_end():
    assert Job().order("approve", "enter")[0][1]["digest"] == "d1"
    cut, unread, changed = Job(), Job(), Job()
    cut._items = [GATE | {"complete": False}]
    unread.detail.end_drawn = False
    changed._items = [GATE | {"digest": "d2"}]
    assert [page.order("approve", "enter") for page in (cut, unread, changed)] == [[], [], []]


def test_settings_are_saved_only_over_the_file_that_was_read():
    async def call(_: str, args: dict[str, Any]) -> None:
        raise Reached(args)

    pane = SettingsPane(SimpleNamespace(call=call))
    pane._form, pane._changes = pane._form._replace(file_hash="h1"), {"name": "mini"}
    with pytest.raises(Reached) as sent:
        asyncio.run(pane._save())
    assert sent.value.args[0]["file_hash"] == "h1"


def test_a_terminal_gets_no_keys_of_a_watcher_and_none_after_a_gap(monkeypatch):
    monkeypatch.setattr("node.cli.tui.panes.terminal_stream.steady_ms", lambda now_ms=steady_ms(): now_ms)
    stream = TerminalStream(None, "t1")
    stream.state, stream._live, stream._outbox = SimpleNamespace(ended=False), True, asyncio.Queue()
    stream._keys.heard(1, 0)
    stream.type(b"cd /tmp/")
    stream.read_only = "you only watch"
    stream.type(b"build")
    stream.read_only = ""
    stream.type(b"; rm -r *\r")
    assert stream._outbox.qsize() == 1
