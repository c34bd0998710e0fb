"""Tests of the full screen on a fixed fleet: keys, mouse, dialogs, bell and bottom line."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from textual import events

from node.base.operations.questions import Question
from node.cli.client import NodeError
from node.cli.commands.terminal.prefix_key import parse_prefix
from node.cli.tui import answers
from node.cli.tui import app as app_module
from node.cli.tui import keys as key_map
from node.cli.tui.state import FleetState
from tests.support.fakes.answers import NOTE
from tests.support.fakes.fleet_screen import (
    app_of,
    by_menu,
    git,
    item,
    on_asyncio,
    press,
    row,
    sample,
    shows,
    state_of,
    subagent,
    task,
    text_of,
    turns,
    until,
)

B = "ctrl+b"
HOSTILE = "[b]x[/b][@click=app.quit]y[/]\x1b]52;c;aGk=\x07\x1b[2J\x9b1m\u202e\r"


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(app_module, "DRAW_S", 0.02)
    monkeypatch.setattr("node.cli.tui.state.RETRY_S", 0.02)


@asynccontextmanager
async def screen(state: FleetState, size: tuple[int, int] = (80, 24), **options: Any) -> AsyncIterator[Any]:
    app = app_of(state, **options)
    async with app.run_test(size=size):
        await until("the streams are open", lambda: len(app.client.streams) >= 2)
        yield app


async def click(app: Any, x: int, y: int, button: int = 1) -> None:
    for kind in (events.MouseDown, events.MouseUp):
        app.post_message(kind(None, x, y, 0, 0, button, False, False, False))
    await press(app)


def opened(app: Any) -> tuple[str, str]:
    return type(app.pane).__name__, app.sidebar.chosen.name


async def asked(app: Any, verb: str) -> dict[str, Any]:
    return dict((await until(verb, lambda: app.client.asked(verb)))[-1])


@on_asyncio
async def test_prefix_keys_switch_send_the_prefix_reconnect_and_leave():
    async with screen(state_of(row("a"), row("b", machine="mini"), row("c", project="web"))) as app:
        for keys, name in (("2", "b"), ("j", "c"), ("n", "a"), ("k", "c"), ("p", "b"), ("1", "a")):
            await press(app, B, keys)
            assert opened(app) == ("TerminalPane", name)
        typed: list[bytes] = []
        app.pane.stream.type = lambda data, **_: typed.append(data)
        await press(app, "q", B, B, "tab", "ctrl+q", B, "escape", "ctrl+c", "x", "x")
        assert typed == [b"q", b"\x02", b"\t", b"\x11", b"\x03", b"x", b"x"]
        before, pane = len(app.client.asked("fleet")), app.pane
        await press(app, B, "r")
        await until("a new stream", lambda: len(app.client.asked("fleet")) > before)
        assert app.pane is not pane
        await press(app, B, "9")
        await shows(app, "no session in the list has that number")
        await press(app, B, "d")
        assert app._exit
        assert not [verb for verb, _ in app.client.calls if verb in ("terminal.kill", "terminal.close_all")]


@on_asyncio
async def test_another_prefix_is_named_and_leaves_ctrl_b_to_the_program():
    async with screen(state_of(row("a")), prefix=parse_prefix("", {"TMUX": "x"})) as app:
        await shows(app, "Ctrl-] ? help")
        await press(app, "enter", B, "t")
        assert app.pane is not None
        await press(app, "ctrl+right_square_bracket", "t")
        assert app.pane is None


@on_asyncio
async def test_orders_ask_first_and_stay_with_their_row():
    rows = [row("a", machine="mini"), row("b", project="web")]
    async with screen(state_of(*rows)) as app:
        app.client.answers["terminal.remove"] = {"kept": None}
        await press(app, B, "x", "enter", B, "R", "n", B, "Q", "escape", B, "X", "escape")
        assert {verb for verb, _ in app.client.calls if verb.startswith("terminal.")} <= {"terminal.screen"}
        await press(app, B, ",", "ctrl+u", *"new", "enter", B, "R", "R", B, "X", "f", "enter", B, "Q", "y", "x")
        await shows(app, "End a on mini with all its processes?")
        app.client.push("fleet", rows[1:])
        await until("the cursor has moved", lambda: app.sidebar.chosen.name == "b")
        await press(app, "x")
        assert await asked(app, "terminal.kill") == {"terminal": "terminal-a"}
        assert await asked(app, "terminal.restart") == {"terminal": "terminal-a", "yes": True}
        assert await asked(app, "terminal.rename") == {"terminal": "terminal-a", "name": "new"}
        assert await asked(app, "terminal.remove") == {"terminal": "terminal-a", "worktree": True, "force": True}
        assert await asked(app, "terminal.close_all") == {}


@on_asyncio
async def test_bell_and_title_once_a_change_also_across_a_restart():
    old = row("old", "needs_you")
    async with screen(state_of(old, row("a"), inbox=(item(old, "ls"),))) as app:
        said: list[str] = []
        app.bell, app.write_title = lambda: said.append("bell"), said.append
        waiting = [row("old", "needs_you"), row("a", "needs_you")]
        app.client.push("fleet", waiting)
        app.client.push("inbox", [item(one, one["session"]) for one in waiting])
        await until("the bell", lambda: "bell" in said)
        app.client.push("fleet", None)
        await shows(app, "no node for 0s; reconnecting")
        await until("a new stream", lambda: len(app.client.asked("fleet")) == 2)
        app.client.push("fleet", [*waiting, row("later")])
        await shows(app, "later", "2 waiting")
        assert said == ["(2) hivemesh", "bell"]


@on_asyncio
async def test_a_click_enters_and_the_list_can_be_hidden_and_sized():
    async with screen(state_of(row("a"), row("b")), (120, 24)) as app:
        await click(app, 8, 2)
        await until("b is entered", lambda: opened(app) == ("TerminalPane", "b"))
        for keys, width in (([B, "<"] * 4, 24), ([B, ">"] * 10, 60), ([B, "s"], 0)):
            await press(app, *keys)
            await until(width, lambda width=width: app.pane.size == (120 - width, 23) == app.pane_size)
        await press(app, B, "t")
        await until("the list is back", lambda: app.sidebar.size.width)
        await click(app, 8, 1, button=3)
        await shows(app, "a on laptop", "rename")
        await click(app, 8, 23)
        await until("the menu is closed", lambda: len(app.screen_stack) == 1)
        assert app.pane is None
        await click(app, 3, 0)
        await shows(app, "▸ shop +2")


@on_asyncio
async def test_escape_leaves_the_lessons_for_the_list_from_which_they_were_opened():
    async with screen(state_of(row("lead"))) as app:
        app.client.answers |= {"hive.lessons": [], "job.profile.show": {"project": "shop"}}
        await press(app, *by_menu("lessons"))
        await shows(app, "No lessons yet")
        await press(app, "escape")
        await shows(app, "q leave")


@on_asyncio
async def test_tree_mode_with_the_inspector():
    lead = row("lead", subagents=[subagent("outer"), subagent("inner", "outer")], git=git("fix", changed=2))
    async with screen(state_of(lead, row("other", parent="session-lead"))) as app:
        app.client.answers["session.turns"] = turns("add a limit")
        await press(app, "enter", B, "t")
        await shows(
            app,
            "Claude Code, claude-opus-4-5",
            "working 5m",
            "branch     fix",
            "2 changed",
            "checkout   /home/ana/shop",
        )
        await press(app, "l", "l")
        await shows(app, "started by outer")
        await press(app, "left", "space")
        assert [entry.name for entry in app.sidebar.entries] == ["shop", "lead", "outer", "other"]
        await press(app, "l", "j", "enter")
        assert (type(app.pane).__name__, app.pane.subject["subagent"]) == ("ConversationPane", "inner")
        await press(app, B, "t", "/", *"OTHx", "backspace", "enter")
        await shows(app, "search OTH", "started by lead", "add a limit")
        assert [entry.name for entry in app.sidebar.entries] == ["shop", "other"]
        await press(app, "escape", "escape")
        assert (app.pane, app.view.filtered) == (None, False), "Esc ends at the list"


@on_asyncio
async def test_the_menu_has_the_actions_of_the_row_and_says_why_one_is_refused():
    one = row("a", refused={"compact": "it is in the middle of a turn"})
    one["actions"].append({"do": "role", "label": "Set the role", "needs": "text", "refused": None})
    one["actions"].append({"do": "of a later version", "label": "unheard of", "needs": None, "refused": None})
    async with screen(state_of(one, tasks=(task("pytest"),))) as app:
        await press(app, ".")
        await shows(app, "not now", "Set the role", "Ctrl-b , ")
        assert "unheard of" not in text_of(app)
        await press(app, "escape", *by_menu("move"), "m", "enter")
        assert await asked(app, "session.move") == {"session": "session-a", "node": "mini~mini"}
        await press(app, *by_menu("compact"))
        await shows(app, "it is in the middle of a turn")
        assert not app.client.asked("terminal.type")
        await press(app, "escape", "end", "x", "x")
        assert await asked(app, "cancel") == {"task": "task-pytest"}
        await shows(app, "moving…")
        await press(app, "q")
        await shows(app, "is still moving a session")


@on_asyncio
async def test_text_for_a_form_that_is_refused_never_becomes_commands():
    early = row("b")
    async with screen(state_of(row("a", refused={"say": "mini is away"}), early, inbox=(item(early, "ls"),))) as app:
        await press(app, "end")
        for key, reason in (("i", "mini is away"), ("n", "a asks for nothing")):
            await press(app, key, *"xxq")
            await shows(app, reason)
            await press(app, "enter")
        assert not app.client.asked("terminal.kill")
        await press(app, "home", "j", "n", *"no", "enter")
        assert await asked(app, "inbox.answer") == {
            "id": "item-ls",
            "digest": "digest-ls",
            "answer": "deny",
            "reason": "no",
        }


@on_asyncio
async def test_an_answer_from_the_list_shows_the_remark_of_the_node_also_for_a_long_command():
    asking = row("a", "needs_you")
    async with screen(state_of(asking, inbox=(item(asking, "ls " * 200),))) as app:
        app.client.answers["inbox.answer"] = {"line": None, "note": "the reason was not passed on"}
        await press(app, "n", *"no", "enter")
        await shows(app, "denied", "the reason was not", "passed on")


@on_asyncio
async def test_denying_a_dialog_of_a_terminal_asks_for_no_reason():
    asking = row("a", "needs_you")
    async with screen(state_of(asking, inbox=(item(asking, "Run it?", kind="question", mode="screen"),))) as app:
        await press(app, "n")
        await shows(app, 'Deny "Run it?" on laptop?')
        assert "reason" not in text_of(app)
        await press(app, "enter")
        assert (await asked(app, "inbox.answer"))["answer"] == "deny"


@on_asyncio
async def test_compact_is_a_persons_message():
    async with screen(state_of(row("a", "your_turn"))) as app:
        app.client.answers["say.session"] = {"state": "delivered", "reason": None}
        await press(app, *by_menu("compact"), "y")
        sent = await asked(app, "say.session")
        assert (sent["text"], sent["typed"]) == ("/compact", True)


@on_asyncio
async def test_a_key_allows_only_a_request_that_has_been_shown_in_full(monkeypatch: pytest.MonkeyPatch):
    asking = row("a", "needs_you", "mini")
    monkeypatch.setattr(answers, "SETTLE_S", 1e9)
    async with screen(state_of(asking, inbox=(item(asking, "ls"),))) as app:
        await press(app, "y")
        await shows(app, "has only just appeared")
        monkeypatch.setattr(answers, "SETTLE_S", 0)
        await until("the key is no longer held", lambda: time.monotonic() > app.asker.answers._held_until_s)
        app.post_message(events.Paste("y"))
        for long in (item(asking, "true\n" * 40 + "rm -r x"), item(asking, "cut", complete=False)):
            app.client.push("inbox", [long])
            await shows(app, long["command"][:3], "y shows all of it")
            await press(app, "y")
            assert type(app.pane).__name__ == "InboxPane"
            await press(app, B, "t")
        assert not app.client.asked("inbox.answer")
        app.client.push("inbox", [item(asking, "pwd")])
        await shows(app, "$ pwd")
        app.state.inbox = [item(asking, "not drawn yet")]
        app.asker.answers.command_for("allow", time.monotonic()).run()
        assert await asked(app, "inbox.answer") == {"id": "item-pwd", "digest": "digest-pwd", "answer": "allow"}


@on_asyncio
async def test_one_key_leads_to_the_inbox_or_to_who_waits():
    outside = row("outside", "needs_you", "mini", terminal=False, since_s=60)
    async with screen(state_of(row("a"), row("first", "needs_you"), outside, inbox=(item(outside, "ls"),))) as app:
        await press(app, B, "3", B, "w")
        assert opened(app) == ("TerminalPane", "first")
        await press(app, B, "w")
        assert (*opened(app), app.pane.subject["id"]) == ("InboxPane", "outside", "item-ls")
        await press(app, B, "1", B, "a")
        assert (type(app.pane).__name__, app.pane.subject) == ("InboxPane", None)
        await press(app, "q")
        await until("the list has the keys", lambda: app.pane is None)


@on_asyncio
async def test_the_form_opens_a_terminal_on_a_machine_in_a_work_tree():
    question = Question("the repository has a set-up script.", "Run it?", reason="setup").question

    def create(args: dict[str, Any]) -> dict[str, str]:
        if not args.get("answers"):
            raise NodeError("a script", kind="refused", hint="", exit_code=5, reason="setup", question=question)
        return {"terminal": "terminal-fix", "node": "mini-id", "name": "mini", "title": "fix"}

    async with screen(state_of()) as app:
        app.client.answers["terminal.new"] = create
        await shows(app, "No sessions yet")
        await press(
            app,
            B,
            "c",
            "c",
            "tab",
            "m",
            "tab",
            "ctrl+w",
            *"shop",
            "tab",
            "tab",
            "y",
            "enter",
            *"fx",
            "left",
            "i",
            "tab",
            "tab",
            "tab",
        )
        app.post_message(events.Paste("one\r\ntwo"))
        await press(app, "enter")
        await shows(app, "has a set-up script. Run it?")
        await press(app, "y")
        await shows(app, "opened fix on mini; connecting")
        assert await asked(app, "terminal.new") == {
            "agent": "claude",
            "node": "mini~mini",
            "cwd": "/home/ana/shop",
            "there": False,
            "worktree": "fix",
            "name": None,
            "model": None,
            "prompt": "one\ntwo",
            "asks": True,
            "cols": 80,
            "rows": 23,
            "answers": {question["digest"]: {"choice": "yes"}},
        }
        app.client.push("fleet", [row("a"), row("fix", machine="mini")])
        await until("it is entered", lambda: app.pane and opened(app) == ("TerminalPane", "fix"))
        await press(app, "x")
        await shows(app, "not sent: the terminal was still connecting")


@on_asyncio
async def test_open_follows_the_way_that_open_finds_to_a_session_outside_our_terminals():
    async with screen(state_of(row("a", machine="mini", terminal=False))) as app:
        app.client.answers["open"] = {
            "pids": [],
            "enter": None,
            "why": "it is in no tmux",
            "words": ["ssh", "mini", "a b"],
        }
        await press(app, *by_menu("open"))
        await shows(app, "it is in no tmux: ssh mini 'a b'")
        app.client.answers["open"]["enter"] = "session/session-a"
        await press(app, *by_menu("open"))
        await until("its pane is shown", lambda: opened(app) == ("TerminalPane", "a"))


@on_asyncio
async def test_a_late_result_never_takes_the_keys():
    async with screen(state_of(row("a")), (120, 24)) as app:
        app.client.answers["terminal.new"] = {
            "terminal": "terminal-b",
            "node": "laptop-id",
            "name": "laptop",
            "title": "b",
        }
        await press(app, "c", "enter")
        await shows(app, "opened b")
        await press(app, B, "1")
        app.client.push("fleet", [row("a"), row("b")])
        await shows(app, "2 ● b")
        await press(app)
        assert opened(app) == ("TerminalPane", "a")


@on_asyncio
async def test_the_help_fits_80_by_24_and_is_the_same_in_every_view():
    async with screen(state_of(row("a"))) as app:
        for keys in (["?"], ["enter", B, "?"], [B, "m", "?"]):
            await press(app, *keys)
            await shows(app, *(key.meaning for key in (*key_map.KEYS, *key_map.AFTER_PREFIX)), "needs you", "ended")
            await press(app, "escape")


@on_asyncio
async def test_the_bottom_line_follows_the_chosen_checkout():
    async with screen(sample()) as app:
        await shows(app, "orders-v2  mini 12 ms", "1 waiting")
        await press(app, B, "5")
        await shows(app, " train   main  gpu unreachable 6m")
        await press(app, B, "2")
        await shows(app, " api   rate-limit 2 changed  laptop here")
        app.client.push("fleet", [row("api", git=git("rate-limit", ahead=1))])
        await shows(app, "rate-limit 1 ahead  laptop here")


@on_asyncio
async def test_twenty_updates_are_gathered_into_one_drawing(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(app_module, "DRAW_S", 1e9)
    async with screen(state_of(row("a"))) as app:
        await shows(app, "● a")
        for number in range(20):
            app.client.push("fleet", [row(f"b{number}")])
            await asyncio.sleep(0)
        await until("all have arrived", lambda: app.state.rows[0]["terminal_name"] == "b19")
        assert app.sidebar.chosen.name == "a"
        await press(app, "k")
        await shows(app, "● b19")


@on_asyncio
async def test_texts_are_neither_markup_nor_escape_sequences():
    texts = dict.fromkeys(("title", "project", "cwd", "branch", "model", "doing", "last_words", "agent"), HOSTILE)
    one = row(
        HOSTILE,
        "needs_you",
        HOSTILE,
        subagents=[subagent(HOSTILE)],
        git=git(HOSTILE),
        refused={"diff": HOSTILE},
        **texts,
    )
    state = state_of(
        one, row("b", **texts), inbox=(item(one, HOSTILE, what=HOSTILE, why=HOSTILE),), tasks=(task(HOSTILE),)
    )
    state.peers[0]["name"] = HOSTILE
    async with screen(state, (200, 40)) as app:
        for keys in ("", "d", ".diff", [B, ","], "x", "n", ["c", "tab", "right"], "j", "jj", ["end"]):
            await press(app, *keys)
            await shows(app, "[b]x[/b][@click=app.quit]y[/]\\x1b]52;c;aGk=\\x07")
            segments = [segment for strip in app.screen._compositor.render_strips() for segment in strip]
            assert all(segment.text.isprintable() for segment in segments)
            assert not [segment for segment in segments if segment.style and "@click" in segment.style.meta]
            await press(app, "escape")


@pytest.mark.parametrize("size", [(1, 1), (20, 5), (500, 200)], ids=str)
@on_asyncio
async def test_no_size_breaks_it(size: tuple[int, int]):
    async with screen(sample(), size) as app:
        await press(
            app, "c", "escape", ".", "escape", "?", "space", "escape", "j", "j", "x", "n", "end", B, "2", B, "<"
        )
        assert text_of(app).count("\n") == size[1] - 1


@on_asyncio
async def test_warnings_stand_in_the_bottom_line():
    state = state_of(row("a"))
    state.warnings = ["no rule applies to Codex"]
    async with screen(state) as app:
        app.client.answers["status"] = lambda _: {"warnings": ["one", "two"]}
        await shows(app, " 2 warnings (.) ")
        await press(app, *by_menu("warnings"))
        await shows(app, "│ one", "│ two")


@on_asyncio
async def test_a_hold_needs_a_yes_and_stands_in_the_bottom_line():
    async with screen(state_of(row("a"))) as app:
        machines = [{"name": "mini", "state": "unheard"}]
        app.client.answers["hold.on"] = lambda _: {"holds": [{"scope": "fleet"}], "machines": machines}
        app.client.answers["fleet.release"] = lambda _: {
            "holds": [{"scope": "project", "project": "shop"}],
            "machines": [],
            "starting": 2,
        }
        await press(app, *by_menu("hold"), "enter", *by_menu("hold"), "h")
        assert not app.client.asked("hold.on")
        assert "HELD" not in text_of(app)
        await press(app, *by_menu("hold"), "y")
        await shows(app, " HELD ", "not heard of: mini")
        await press(app, B, "H", "y")
        await shows(app, " HELD shop ", "tasks that start: 2")
        assert app.client.asked("fleet.release") == [{"wide": True}]


@on_asyncio
async def test_the_graph_has_only_the_listed_lessons_and_evidence_has_its_lines():
    lesson = NOTE | {"category": "lesson", "text": "Use cents", "files": [], "quotes": ["failed: make\nthen: make gen"]}
    failure = lesson | {"lesson": "les-9", "category": "failure", "text": "a count"}
    async with screen(state_of(row("lead"))) as app:
        app.client.answers |= {"hive.lessons": [lesson, failure], "lesson.contents": [lesson]}
        app.client.answers["job.profile.show"] = {"project": "shop"}
        await press(app, *by_menu("lessons"))
        await shows(app, "shop: 1 lesson,")
        await shows(app, "          then: make gen")
        await press(app, "tab")
        await shows(app, "◉ (root)")
        await shows(app, "shop: 1 lesson,")
        assert "a count" not in text_of(app)


@on_asyncio
async def test_a_lesson_that_is_not_in_use_stands_apart_from_that_state():
    lesson = NOTE | {"category": "lesson", "text": "Use cents", "files": [], "state": "mine", "in_use": False}
    async with screen(state_of(row("lead"))) as app:
        app.client.answers |= {
            "hive.lessons": [lesson],
            "lesson.contents": [lesson],
            "job.profile.show": {"project": "shop"},
        }
        await press(app, *by_menu("lessons"))
        await shows(app, "not in use Use cents")


@on_asyncio
async def test_a_narrow_screen_tells_namesakes_apart():
    state = state_of(
        row("lead") | {"node": "axmf-id", "name": "mini"}, tasks=(task("true", node="axmf-id", name="mini"),)
    )
    state.peers.append(state.peers[0] | {"node": "axmf-id", "state": "stale"})
    async with screen(state, size=(80, 24)) as app:
        await shows(app, "Tasks")
        sidebar = [line.partition("│")[0] for line in text_of(app).splitlines() if "│" in line]
        assert sum("mini~axmf (stale)" in line for line in sidebar) == 2
