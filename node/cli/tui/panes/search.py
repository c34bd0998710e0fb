"""Main pane that searches the conversations of all own machines."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any

from mesh.base.ids import short_session
from node.base.agents.registry import title_of
from node.cli.console import counted
from node.cli.table import local_time
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.line_view import BOLD, DIM, Line, LineView
from node.cli.tui.panes.pane import Pane

HITS_MAX = 50
"""Hits that are asked for; the title says when there may be more."""
SEARCH_S = 60.0
"""Time in which the node must answer."""


def hit_lines(at: int, hit: Mapping[str, Any]) -> Iterator[Line]:
    """Format a hit; the cursor stands on its first line."""
    facts = (
        local_time(hit["at"]),
        hit["name"],
        hit["project"],
        "you" if hit["role"] == "user" else title_of(hit["agent"]),
        "rewound" if "rewound" in hit else None,
    )
    yield Line(hit["title"] or short_session(hit["session"]), BOLD, item=at, one_row=True)
    yield Line(" · ".join(filter(None, facts)), DIM, "  ", one_row=True)
    yield Line(" ".join(hit["snippet"].split()), "", "  ")
    yield Line()


class SearchPane(Pane):
    """Asks for words and lists their places. A subject is the state in which the pane was left for a conversation."""

    def __init__(self, client: NodeClient, subject: dict[str, Any] | None = None) -> None:
        self.view = LineView(cursor=True, blanks=False)
        super().__init__(client, self.view)
        self._state = subject or {"text": "", "found": None, "chosen": 0}

    def on_mount(self) -> None:
        """Ask for the words, or return to the hit."""
        if self._state["text"]:
            self.call_after_refresh(self.view.go_to, self._state["chosen"])
        else:
            self._ask()

    def _ask(self) -> None:
        self.ask_text("find in conversations:", self._begin, self._state["text"])

    def _begin(self, text: str) -> None:
        if text.strip():
            self._state = state = {"text": text.strip(), "found": None, "chosen": 0}
            self.view.rewind()
            self.draw()
            self.start_reading(partial(self._search, state))

    async def _search(self, state: dict[str, Any]) -> None:
        try:
            args = {"text": state["text"], "limit": HITS_MAX}
            state["found"] = await self.client.call("session.search", args, timeout_s=SEARCH_S)
        finally:
            state["failed"] = state["found"] is None
            self.draw()

    def draw(self) -> None:
        """Show the hits."""
        text, found = self._state["text"], self._state["found"]
        ranked = found["ranked"] if found else []
        exact = found["hits"] if found else []
        hits = exact + ranked
        count = f"{'the first ' * (len(exact) >= HITS_MAX)}{counted(len(exact), 'hit')} for " * bool(found)
        self.set_title("Find", ("not all words matched; best for " if ranked and not exact else count) + text)
        gaps = [gap["text"] for gap in found["partial"]] if found else []
        self.set_trouble(self.unheard_note(found["unheard"], "conversations") or ". ".join(gaps) if found else "")
        if found:
            empty = "no conversation has these words"
        elif text:
            empty = "the search has failed" if self._state.get("failed") else "searching…"
        else:
            empty = "Each of your machines searches its own conversations, also those that have ended."
        shown = [self.with_usual_project(hit) | {"name": self.machine_name(hit)} for hit in hits]
        lines = []
        for at, hit in enumerate(shown):
            if exact and at == len(exact):
                lines += [Line("Not all words matched. These sessions match best.", DIM), Line()]
            lines += hit_lines(at, hit)
        self.view.show(lines or [Line(empty, DIM)])
        self.view.mark(text if hits else "")

    def moved(self) -> None:
        """Bring the whole hit into view."""
        self.view.centre()

    def commands(self) -> Iterator[Command]:
        """Open a hit, or ask again."""
        if isinstance(at := self.view.item, int) and self._state["found"]:
            hit = (self._state["found"]["hits"] + self._state["found"]["ranked"])[at]
            session = {name: hit[name] for name in ("node", "name", "agent", "session", "title", "at")}
            show = ShowPane("conversation", session | {"search": self._state | {"chosen": at}})
            yield Command("enter", "", partial(self.post_message, show), "open")
        yield Command("search", "Find other words", self._ask, "other words")
