"""A project's proposed lessons in the TUI's inbox."""

from __future__ import annotations

import trio

from node.base.home.paths import find_home
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.inbox import InboxPane
from node.inbox.items.choices import Asked, Choice, as_lines
from node.inbox.items.offers import with_offers
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.pane_host import hosting, in_asyncio


@in_asyncio
async def test_one_key_ticks_all_and_enter_sends_the_ticked_with_their_new_words(tmp_path):
    choices = tuple(Choice(text, "said in 3 sessions") for text in ("Sign commits.", "Use tabs.", "Lint first."))
    text, spans = as_lines([Asked("Tick those that hold.", choices, several=True)], numbered=True)
    row = {"id": "a" * 26, "node": "n", "name": "mini", "kind": "proposal", "mode": "decision", "session": None}
    row |= {"task": None, "what": "these lessons?", "command": text, "form": "text", "options": ["all", "reject"]}
    row |= {"digest": "1", "since": "2027-01-01T00:00:00Z", "complete": True, "can_answer": True}
    sent = []

    async def inbox(call):
        await call.event({"kind": "inbox", "inbox": [with_offers(row, spans, quotes=[["please sign it"]])]})
        await trio.sleep_forever()

    async def answer(call):
        sent.append((call.args["choices"], call.args["words"]))
        return {"note": "accepted 2 of 3"}

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"inbox": inbox, "inbox.answer": answer}):
        async with hosting(InboxPane(NodeClient(home))) as host:
            await host.sees("you: please sign it", "y tick all")
            await host.press("y", late_s=60)
            await host.sees("accept 1,2,3", "[2]\u2713Use tabs.")
            await host.press("2", "i", late_s=60)
            await host.press("3", "enter", "!", "enter")
            await host.sees("[3]\u2713Lint first.!")
            await host.press("enter", late_s=60)
            await host.until("it is sent", lambda: sent)
    assert sent == [(["1,3"], ["3: Lint first.!"])]
