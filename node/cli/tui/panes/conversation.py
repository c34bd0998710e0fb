"""Main pane with the conversation of a session on any machine, which is read again whenever the session changes."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any, ClassVar

from textual import events

from mesh.base.errors import OurFault
from node.cli.table import cut, local_time
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.line_view import BOLD, CYAN, DIM, RED, YELLOW, Line, LineView, diff_style
from node.cli.tui.panes.pane import CLOSE_KEYS, MOVE_KEYS, SEARCH_KEYS, Pane

READ_S_MIN = 1.0
"""Shortest time between two readings of the conversation."""
DIFF_LINES = 6
"""Lines of the diff that a folded call shows."""
_CHANGING = ("session", "status", "since", "last_active", "doing", "last_words", "tokens", "subagents", "stale")

Part = dict[str, Any]
Key = tuple[object, ...]


def keyed_parts(turns: Sequence[Mapping[str, Any]]) -> dict[Key, Part]:
    """Give each part its role, and a key that stays while older parts leave the conversation."""
    found: dict[Key, Part] = {}
    seen = Counter[Key]()
    for turn in turns:
        for part in turn["parts"]:
            key = part["at"], part["tool"], hash(part["text"])
            seen[key] += 1
            found[*key, seen[key]] = part | {"role": turn["role"]}
    return found


def conversation_lines(parts: Mapping[Key, Part], unfolded: Container[Key]) -> Iterator[Line]:
    """Format a conversation. Every line of it is behind a margin, so that none can pass for a heading."""
    for at, (key, part) in enumerate(parts.items()):
        if part["role"] == "user":
            yield from [Line(item=key)] * bool(at)
            yield Line(f"prompt  {local_time(part['at'])}", CYAN, item=key)
        if part["tool"] is not None:
            yield from _call_lines(key, part, unfolded=key in unfolded)
            continue
        head, style = (
            ("> ", BOLD) if part["role"] == "user" else ("  ", "") if part["kind"] == "text" else ("! ", YELLOW)
        )
        yield from (Line(text, style, head, head, item=key) for text in part["text"].strip("\r\n").splitlines())


def _call_lines(key: Key, part: Part, *, unfolded: bool) -> Iterator[Line]:
    state = {True: "", False: "failed: ", None: "… "}[part["ok"]]
    first, *further = f"{state}{part['tool']}: {part['text']}".splitlines()
    mark = "→ " if part["agent"] else "▾ " if unfolded else "▸ "
    yield Line(
        first + " …" * bool(further and not unfolded),
        RED if part["ok"] is False else DIM,
        mark,
        head_style=CYAN,
        item=key,
        one_row=not unfolded,
    )
    diff = (part["diff"] or "").splitlines()
    if not unfolded:
        changed = [text for text in diff if text[:1] in "+-" and not text.startswith(("--- ", "+++ "))]
        yield from (Line(text, diff_style(text), "    ", item=key, one_row=True) for text in changed[:DIFF_LINES])
        yield from [Line(f"… {len(changed) - DIFF_LINES} more", DIM, "    ", item=key)] * (len(changed) > DIFF_LINES)
        return
    yield from (Line(text, DIM, "    ", item=key) for text in further)
    for name, value in ({} if diff else part["input"] or {}).items():
        if value != part["text"]:
            yield from (Line(text, DIM, "    ", item=key) for text in f"{name}: {value}".splitlines())
    yield from (Line(text, diff_style(text), "    ", item=key) for text in diff)
    yield from (Line(text, "", "  | ", "  | ", item=key) for text in (part["result"] or "").strip("\r\n").splitlines())


class ConversationPane(Pane):
    """The conversation of a row of ``fleet``, or of the sub-agent whose id is its ``subagent``."""

    HELP: ClassVar[Any] = (
        *MOVE_KEYS,
        ("Enter", "unfold a call, or open a sub-agent"),
        ("Space", "fold or unfold a call"),
        *SEARCH_KEYS,
        ("Esc", "back from a sub-agent"),
        *CLOSE_KEYS,
    )

    def __init__(self, client: NodeClient, subject: dict[str, Any]) -> None:
        self.view = LineView(cursor=True, tail=True)
        super().__init__(client, self.view)
        self.subject = subject
        named = subject.get("subagent")
        self._subagent: str | None = named["id"] if isinstance(named, dict) else named
        self._callers: list[tuple[str | None, dict[Key, Part] | None, Key]] = []
        self._parts: dict[Key, Part] | None = None
        self._unfolded: set[Key] = set()

    async def follow(self) -> None:
        """Read the conversation now and after each change of its row."""
        await self._read()
        changed, state = asyncio.Event(), [self.subject.get(name) for name in _CHANGING]

        async def watch() -> None:
            nonlocal state
            async with self.client.open(
                "fleet", {"watch": True, "all": True, "node": self.subject["node"]}
            ) as exchange:
                async for event, _ in exchange.events():
                    row = next(filter(self._is_subject, event.get("fleet", ())), None)
                    # A sub-agent writes without a change of the row.
                    if row and (state != (now := [row.get(name) for name in _CHANGING]) or row["status"] == "working"):
                        self.subject, state = row, now
                        changed.set()
            raise OurFault("the node stopped")

        watching = asyncio.ensure_future(watch())
        watching.add_done_callback(lambda _: changed.set())
        try:
            while await changed.wait() and not watching.done():
                changed.clear()
                await self._read()
                await asyncio.sleep(READ_S_MIN)
            await watching
        finally:
            watching.cancel()
            await asyncio.gather(watching, return_exceptions=True)

    def _is_subject(self, row: Mapping[str, Any]) -> bool:
        name = "terminal" if self.subject.get("terminal") else "session"
        return bool(row.get(name) == self.subject[name])

    async def _read(self) -> None:
        session = self.subject["session"]
        self._parts = keyed_parts(
            await self.client.call("session.turns", {"session": session, "subagent": self._subagent}) if session else []
        )
        self._unfolded.intersection_update(self._parts)
        self.set_trouble("")
        self.draw()

    def draw(self) -> None:
        """Show the conversation."""
        row = self.subject
        name = row.get("terminal_name") or row.get("title") or (row["session"] or "")[:8]
        where = f"{row['agent']} on {row['name']}, {row['status']}"
        self.set_title(
            f"sub-agent {self._subagent[:8]}"
            if self._subagent
            else cut(name, max(12, self.size.width - len(where) - 4)),
            where,
        )
        empty = (
            "reading…"
            if self._parts is None
            else "nothing was said yet, or its transcript is gone"
            if row["session"]
            else "no agent's session runs in this terminal"
        )
        self.view.show(list(conversation_lines(self._parts or {}, self._unfolded)) or [Line(empty, DIM)])
        self.set_keys(f"Enter unfold  / search  G end  Esc {'back' if self._callers else 'close'}")

    def press(self, key: str, event: events.Key) -> bool:
        """Fold, unfold, and go to sub-agents and back."""
        at = self.view.item
        if key == "escape" and self._callers:
            subagent, parts, at = self._callers.pop()
            self._go_to(subagent, parts)
            self.view.go_to(at)
        elif key not in ("enter", " "):
            return False
        elif isinstance(at, tuple) and self._parts and (part := self._parts[at])["tool"] is not None:
            if key == "enter" and part["agent"]:
                self._callers.append((self._subagent, self._parts, at))
                self._go_to(part["agent"], None)
            else:
                self._unfolded ^= {at}
                self.draw()
                self.view.go_to(at)
        return True

    def _go_to(self, subagent: str | None, parts: dict[Key, Part] | None) -> None:
        self._subagent, self._parts = subagent, parts
        self.view.rewind()
        self.draw()
        self.reload()

    def search(self, words: str, step: int) -> None:
        """Unfold the calls that contain a text, and go to it."""
        if words:
            calls = ((key, part) for key, part in (self._parts or {}).items() if part["tool"] is not None)
            texts = {
                key: (part["text"], part["diff"] or "", part["result"] or "", *(part["input"] or {}).values())
                for key, part in calls
            }
            self._unfolded |= {
                key for key, found in texts.items() if any(words.lower() in text.lower() for text in found)
            }
            self.draw()
        super().search(words, step)
