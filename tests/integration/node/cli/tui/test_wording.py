"""Rules for all views of the TUI: words in place of identifiers, and the use of room."""

from __future__ import annotations

import re

from node.cli.shared.sessions.fleet_table import STATUSES
from node.cli.tui import keys
from node.cli.tui.inspector import inspector_lines, overview_lines
from node.cli.tui.sidebar import entry_lines
from node.cli.tui.tree import GROUPS, View, entries
from node.tasks.state.task import STATES
from tests.support.fakes.fleet_screen import (
    NOW_S,
    app_of,
    by_menu,
    item,
    on_asyncio,
    part,
    press,
    row,
    shows,
    state_of,
    task,
    turns,
    until,
)


def test_no_status_of_a_session_or_task_is_shown_as_an_identifier():
    rows = [row(f"s{at}", status, health=["api_error"]) for at, status in enumerate(STATUSES)]
    state = state_of(*rows, tasks=tuple(task(f"t{at}", one, reason="not_found") for at, one in enumerate(STATES)))
    lines = keys.help_lines("Ctrl-b", 120)
    for view in (*(View(group=one) for one in GROUPS), *(View(status=one) for one in STATUSES)):
        lines.append(((view.described(), ""),))
        for entry in (listed := entries(state, view, NOW_S, 600)):
            lines += entry_lines(entry, 60, NOW_S)
            if entry.kind == "group":
                lines += overview_lines(entry, listed, view, 120, state)
            else:
                lines += inspector_lines(entry, state, None, (120, 48), NOW_S)
    text = " ".join(part for line in lines for part, _ in line)
    assert all(words in text for words in ("your turn", "timed out", "api error"))
    assert re.findall(r"\w+_\w+", text) == []


def test_the_failed_checks_of_a_profile_are_listed_only_by_a_search():
    state = state_of(tasks=(task("make check", "failed", job="profile-1"),))
    assert [len(entries(state, View(search=words), NOW_S, 600)) for words in ("", "check")] == [0, 2]


@on_asyncio
async def test_a_large_window_shows_a_long_request_and_title_whole():
    asking, title = row("a", "needs_you"), "Round the prices of all invoices"
    edit = "\n".join(f"+line {at}" for at in range(30))
    app = app_of(state_of(asking, row(title, terminal=False), inbox=(item(asking, edit, form="diff"),)))
    async with app.run_test(size=(160, 48)):
        await shows(app, title, *edit.split("\n"), "y allows")


@on_asyncio
async def test_a_delegated_agents_task_leads_to_its_conversation_and_back():
    delegated = task("fix", agent="codex", prompt="Fix the login.")
    app = app_of(state_of(tasks=(delegated,)))
    app.client.answers["session.turns"] = turns("Fix the login.", part("The cookie had expired."))
    async with app.run_test(size=(100, 30)):
        app.show_task(delegated, app.inputs)
        await shows(app, "m conversation")
        await press(app, "m")
        await shows(app, "The cookie had expired.", "Esc back")
        assert app.client.asked("session.turns")[-1]["session"] == delegated["task"]
        await press(app, "escape")
        await shows(app, "m conversation")


@on_asyncio
async def test_an_open_diff_follows_its_session_and_mail_takes_the_name_of_a_terminal():
    api = row("api", actions=[{"do": "show", "label": "Show", "refused": None}])
    app, changes = app_of(state_of(api)), {"diff": "+before", "notes": [], "cut": False}
    app.client.answers |= {name: {"messages": [], "unheard": []} for name in ("mail.list.sent", "mail.read")}
    sent = {"state": "arrived", "to": "x", "to_session": True, "reason": None}
    app.client.answers |= {"session.changes": changes, "fleet": [api], "mail.send": sent}
    async with app.run_test(size=(80, 24)):
        await press(app, "d")
        await shows(app, "+before")
        changes["diff"] = "+after"
        app.client.push("fleet", [api | {"status": "your_turn"}])
        await shows(app, "+after")
        await press(app, "q")
        await press(app, *by_menu("mail"), "i", *"laptop:API", "enter", *"hi", "enter")
        await until("it is sent", lambda: app.client.asked("mail.send") == [{"to": "session-api", "text": "hi"}])
