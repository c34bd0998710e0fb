"""The actions of the screen ask before they end, change or send something."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest
from rich.style import Style
from textual import events
from textual.geometry import Size

from node.cli.tui.actions import Actions
from node.cli.tui.dialogs import Confirmation, QuestionDialog
from node.cli.tui.lines import strip_of
from node.cli.tui.recorder import Recorder, Span
from node.cli.tui.tree import Entry
from tests.support.fakes.command_user import HOSTILE, asking, refusal, session_row

OFFERED = [{"do": do, "refused": None} for do in ("kill", "restart", "compact", "rm", "diff", "stop", "record")]
TERMINAL = session_row("s1", terminal="t1", terminal_name="api", actions=OFFERED)


class Host:
    """The app and its node; the node refuses each call with ``error``."""

    def __init__(self, folder: str = "/") -> None:
        self.client, self.folder, self.inputs, self.home = self, folder, 0, None
        self.state = SimpleNamespace(
            rows=[TERMINAL],
            me={"id": TERMINAL["node"], "name": "mini"},
            holds=[],
            under_way=[],
            machine_name=lambda row: row["name"],
            items_of=lambda _: [],
            all_tasks=dict,
        )
        self.error = refusal("busy")
        self.calls: list[tuple[str, dict[str, Any]]] = []
        self.dialogs: list[Any] = []
        self.work: list[Any] = []
        self.actions = Actions(self)

    async def call(self, operation: str, args: dict[str, Any], **_: object) -> None:
        self.calls.append((operation, args))
        raise self.error

    @asynccontextmanager
    async def open(self, operation: str, args: dict[str, Any]) -> AsyncIterator[None]:
        yield await self.call(operation, args)

    async def ask(self, dialog: object, then: Any = None) -> None:
        self.dialogs.append(then)

    def start(self, work: Any) -> None:
        self.work.append(work)

    def tell(self, *_: object, **__: object) -> None:
        pass

    async def finish(self) -> None:
        while self.work:
            await self.work.pop(0)()

    def begin(self, do: str, row: dict[str, Any] = TERMINAL) -> None:
        is_for_all = do.endswith("_all")
        entry = Entry("k", "session", "api", "working", row)
        asyncio.run(getattr(self.actions, do)() if is_for_all else self.actions.perform(do, entry))
        asyncio.run(self.finish())

    def answer(self, answer: object = True) -> None:
        self.dialogs.pop()(answer)
        asyncio.run(self.finish())


ASKING = {
    "kill": "terminal.kill",
    "restart": "terminal.restart",
    "compact": "say.session",
    "apply": "apply",
    "undo": "apply",
    "close_all": "terminal.close_all",
    "stop_all": "hold.on",
    "resume_all": "say.list",
}


@pytest.mark.parametrize("do", ASKING)
def test_nothing_is_called_before_the_confirmation(do: str):
    host = Host()
    host.begin(do)
    assert not host.calls
    host.answer()
    assert [operation for operation, _ in host.calls] == [ASKING[do]]


def test_an_action_that_the_node_refuses_is_not_begun():
    host = Host()
    host.begin("kill", TERMINAL | {"actions": [{"do": "kill", "refused": "it is shared"}]})
    assert not host.dialogs


def test_a_work_tree_is_removed_and_forced_only_by_choice():
    host = Host()
    for tree in ("keep", "remove", "force"):
        host.begin("rm")
        host.answer({"tree": tree})
    assert [(args["worktree"], "force" in args) for _, args in host.calls] == [
        (False, False),
        (True, False),
        (True, True),
    ]


def test_a_refusal_is_overridden_only_by_an_answer_and_not_asked_while_the_user_types():
    host = Host()
    host.error = asking("runs_later")
    host.begin("apply")
    host.answer()
    assert len(host.calls) == 1
    host.answer({"choice": "yes"})
    assert host.calls[1][1]["answers"] == {"d1": {"choice": "yes"}}
    host.dialogs.clear()
    host.begin("apply")
    host.dialogs.pop()(True)
    host.inputs += 1
    asyncio.run(host.finish())
    assert not host.dialogs


def test_a_recording_asks_before_it_replaces_a_file(tmp_path, monkeypatch):
    def record(_home: object, _session: str, path: str, _period: object) -> None:
        (tmp_path / "out.svg").write_text("recording")
        raise refusal("busy")

    monkeypatch.setattr("node.cli.commands.session.record.command.record_session", record)
    (tmp_path / "out.svg").write_text("mine")
    host = Host(str(tmp_path))
    host.begin("record")
    host.answer({"file": "out.svg", "since": ""})
    assert (tmp_path / "out.svg").read_text() == "mine"
    host.answer()
    assert (tmp_path / "out.svg").read_text() == "recording"


@pytest.mark.parametrize(("key", "result"), [("y", True), ("enter", None), ("n", None)])
def test_only_its_key_confirms_a_question_and_no_paste_does(key: str, result: bool | None, monkeypatch):
    monkeypatch.setattr(Confirmation, "draw", lambda _: None)
    dialog = Confirmation("End", "End it?")
    dialog.take(events.Paste("y"), "y")
    assert not dialog.closed
    dialog.press(key)
    assert (dialog.closed, dialog.result) == (True, result)


@pytest.mark.parametrize("pick", ["send", "keep"])
def test_the_ticks_say_which_files_are_sent(pick: str):
    rows = [{"path": ".env"}, {"path": "build"}]
    dialog = QuestionDialog({"choices": ["yes", "no", "choose"], "default": "no", "pick": pick, "paths": rows})
    for key in ("c", "space", "enter"):
        dialog.press(key)
    assert dialog.result == {"choice": "choose", "paths": [".env"]}


@pytest.mark.parametrize(("count", "title"), [(20, "Question"), (21, "Question · 23 lines, ↑ ↓ scroll")])
def test_a_question_that_is_taller_than_the_screen_says_so(count: int, title: str, monkeypatch):
    monkeypatch.setattr(QuestionDialog, "app", SimpleNamespace(size=Size(80, 24)))
    question = {"text": "Apply it?", "details": ["M a.txt"] * count, "diff": "", "paths": []}
    dialog = QuestionDialog(question | {"choices": ["yes", "no"], "default": "no"})
    monkeypatch.setattr(dialog.view, "show", lambda _: None)
    dialog.draw()
    assert dialog.view.border_title == title


def test_no_text_controls_the_terminal():
    assert strip_of(((HOSTILE, ""),), Style(), "").text.isprintable()


def test_a_recording_of_the_screen_has_no_secret():
    secret = "ghp_" + "a1B2c3D4e5" * 3 + "f6G7h8"
    line = (Span(f"token {secret}"),)
    recorder = Recorder(None)
    recorder._shots, recorder._lines = [(0.0, (line,))], {line: line}
    assert secret not in str(recorder.animation().frames)
