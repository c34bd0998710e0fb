"""The lower part of the inspector: the picture of the chosen terminal, the end of its conversation or output, or
the start of a ready job's changes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from mesh.base.errors import MeshError
from node.base import replies
from node.cli.tui.client import NodeClient
from node.cli.tui.inspector import titled
from node.cli.tui.lines import Line, clipped
from node.cli.tui.panes import line_view
from node.cli.tui.panes.conversation import CHANGING, conversation_lines, keyed_parts
from node.cli.tui.panes.diff import diff_lines
from node.cli.tui.panes.task import OutputTail
from node.cli.tui.panes.terminal import rich_style
from node.cli.tui.tree import Entry, is_task
from node.terminals.picture.styles import runs_untrusted

READ_S = 1.0
"""Time between two readings of a picture, and shortest time between two of a conversation or output."""
PARTS = 60
"""Prompts, replies and calls that are read; enough for a tall screen."""
OUTPUT_BYTES = 64 << 10
"""Bytes at the end of a task's output that are read."""


class Preview:
    """The preview of one entry. It only reads: the terminal keeps its size and gets no key."""

    def __init__(self, client: NodeClient) -> None:
        self._client = client
        self._picture: Mapping[str, Any] | None = None
        self._turns: Sequence[Mapping[str, Any]] = ()
        self._output: list[line_view.Line] = []
        self._changes: list[line_view.Line] = []
        self._mark: object = None
        self._drawn: tuple[tuple[int, int], list[Line]] | None = None

    async def run(self, chosen: Callable[[], Entry | None], changed: Callable[[], None]) -> None:
        """Keep it current while an entry is chosen; while its machine is away, the last reading stays."""
        while entry := chosen():
            before = self._picture, self._turns, self._output, self._changes
            for read in () if entry.row.get("stale") else (self._read_text, self._read_picture):
                with suppress(MeshError, OSError):
                    await read(entry)
            if before != (self._picture, self._turns, self._output, self._changes):
                self._drawn = None
                changed()
            await asyncio.sleep(READ_S)

    async def _read_picture(self, entry: Entry) -> None:
        if entry.row.get("terminal") and not entry.subagent:
            found = await self._client.call("terminal.screen", {"terminal": entry.session["terminal"], "ansi": True})
            self._picture = {"cols": found["cols"], "lines": found["lines"]}

    async def _read_text(self, entry: Entry) -> None:
        row = entry.row
        mark = [row.get(name) for name in (*CHANGING, "state", "output_bytes")]
        if mark == self._mark and entry.status not in ("working", "stopping"):
            return
        if is_task(entry):
            await self._read_output(entry.task["task"])
        elif entry.kind == "ready":
            found = await self._client.call("job.diff", {"job": entry.other["job"]})
            self._changes = list(diff_lines(found["diff"].encode(errors="replace"), entry.other["job"]))
        elif row.get("session"):
            subagent = entry.subagent and entry.subagent["id"]
            args = {"session": entry.session["session"], "subagent": subagent, "count": PARTS}
            self._turns = await self._client.call("session.turns", args)
        self._mark = mark

    async def _read_output(self, id_: str) -> None:
        task = await self._client.call(replies.TASK, {"task": id_})
        since = max(0, (task["output_bytes"] or 0) - OUTPUT_BYTES)
        output = OutputTail(task.get("agent"), None if since or task.get("job") else task["prompt"])
        async with self._client.open("logs", {"task": id_, "since": since}) as exchange:
            async for event, data in exchange.events():
                if event["kind"] == "output":
                    output.take(event["stream"], data)
        self._output = output.lines()

    def lines(self, columns: int, rows: int) -> list[Line]:
        """Format the newest lines that fit."""
        if self._drawn is None or self._drawn[0] != (columns, rows):
            self._drawn = (columns, rows), self._formatted(columns, rows) if rows > 1 else []
        return self._drawn[1]

    def _formatted(self, columns: int, rows: int) -> list[Line]:
        if self._changes:
            start = [row for line in self._changes[:rows] for row in line_view.styled_rows(line, columns)]
            return titled("changes", start[: rows - 1], columns, rows)
        picture: list[Line] = []
        # A picture that would be cut at its side says less than the conversation, which is broken to the width.
        if self._picture and (self._picture["cols"] <= columns + 2 or not self._turns):
            picture = titled("terminal", _picture_lines(self._picture["lines"], columns), columns, rows)
        rows -= len(picture)
        texts = self._output or list(conversation_lines(keyed_parts(self._turns), (), columns))
        broken = [row for line in texts[-rows:] for row in line_view.styled_rows(line, columns)] if rows > 3 else []
        return titled("output" if self._output else "conversation", broken, columns, rows) + picture


def _picture_lines(texts: Sequence[str], columns: int) -> list[Line]:
    # Claude Code draws with no-break spaces, which would be escaped.
    lines = [
        [(text.replace("\xa0", " "), str(rich_style(style))) for style, text in runs_untrusted(line)] for line in texts
    ]
    while lines and not any(text.strip() for text, _ in lines[-1]):
        lines.pop()
    return [clipped(line, columns) for line in lines]
