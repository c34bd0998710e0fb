"""An inbox that has no room for further prompts."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from mesh.base.clock import read_clock
from mesh.base.db import Database
from node.base.journal import store
from node.base.journal.journal import Journal
from node.base.messages.inbox import PASS, PERMISSION, PROBLEM, SessionRequest
from node.hooks.event import HookEvent
from node.inbox.items.call_text import ASKING_TOOL, CallText
from node.inbox.items.open_items import OPEN_MAX, OpenItem, OpenItems
from node.inbox.items.upkeep import SETTLE_MS, Upkeep
from node.inbox.sources.side_questions import SESSION_MAX, SideQuestions
from tests.unit.node.sessions.status.test_summary import body


async def test_the_sessions_that_find_no_room_are_counted_in_one_item(tmp_path: Path):
    now, waiting = [read_clock()], [f"session-{number}" for number in range(OPEN_MAX + 2)]
    watcher: Any = SimpleNamespace(
        listed=lambda: [SimpleNamespace(body=body(session=one, status="needs_you")) for one in waiting],
        process_of=lambda *key: None,
    )
    with closing(Database(tmp_path / "journal.db", store.SCHEMA, durable=False)) as database:
        items = OpenItems(watcher, Journal(database, read_clock), {}, lambda: now[0])
        upkeep = Upkeep(items, watcher, tuple, tuple, bool)

        def counts() -> list[OpenItem]:
            for _ in range(2):
                now[0] = replace(now[0], wall_ms=now[0].wall_ms + SETTLE_MS)
                upkeep._follow_sessions()
            return [one for one in items if one.mode == PROBLEM]

        [count] = counts()
        assert "lacks the prompts of 2 sessions" in count.item.body.what
        assert counts() == [count]
        del waiting[:3]
        assert counts() == []
        assert {one.session[1] for one in items} == set(waiting)

        for session in ("displaced", "later"):
            item = items.make(PERMISSION, session, CallText("runs", "text", "make"), SessionRequest(PASS, "claude"))
            assert items.add(OpenItem(item, ("claude", session)))
        [count] = counts()
        assert "lacks the prompts of 1 session" in count.item.body.what
        assert count.dismiss is not None
        await count.dismiss()
        assert counts() == []


async def test_a_session_keeps_its_newest_questions_that_it_does_not_wait_for(tmp_path: Path):
    watcher: Any = SimpleNamespace(listed=list, process_of=lambda *key: None)
    unused: Any = None
    with closing(Database(tmp_path / "journal.db", store.SCHEMA, durable=False)) as database:
        items = OpenItems(watcher, Journal(database, read_clock), {}, read_clock)
        questions = SideQuestions(items, unused, unused)
        for number in range(SESSION_MAX + 1):
            asked = {"questions": [{"question": f"{number}?", "options": [{"label": "yes"}, {"label": "no"}]}]}
            await questions._open(HookEvent("codex", "PostToolUse", "s", 0, "/", tool=ASKING_TOOL, tool_input=asked))
        assert [one.item.body.command[0] for one in items] == [str(number + 1) for number in range(SESSION_MAX)]
