"""Main pane of this machine's gate: its decisions, their review, the insights and the mode."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

from mesh.base.printable import escaped_exactly
from node.base.journal.store import DecisionFilter
from node.cli.commands.rule.log import decision_cells, subject_of
from node.cli.commands.rule.mode import MODES
from node.cli.commands.rule.review import STILL_HOLDS, decision_facts, decision_head, verdict_keys
from node.cli.console import counted
from node.cli.table import Column
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.line_view import BOLD, DIM, YELLOW, Line
from node.cli.tui.panes.pane import ListPane, field_lines
from node.learning.review.decisions import decisions_in, needs_review

DECISIONS_MAX = 200
SEARCHED_MAX = 5_000
"""Decisions that are listed, and the newest ones among which they are chosen; ``rule log`` and ``rule review``
have all.
"""
READ_S = 2.0
"""Time between two looks at the journal's files."""
TABS = ("decisions", "review", "insights")
_EMPTY = {"decisions": "no decisions on this machine yet", "review": "nothing to review", "insights": "no insights"}
_HEADS = (
    Column("TIME", 2),
    Column("PROJECT", 3),
    Column("GATE"),
    Column("SOURCE", 4),
    Column("YOU", 1),
    Column("CALL", 0, 16),
)


def _decisions(journal: Path, project: str | None, *, to_review: bool) -> dict[str, dict[str, Any]]:
    newest = islice(decisions_in(journal, DecisionFilter(0, project, None, None), newest_first=True), SEARCHED_MAX)
    wanted = (
        one for one in newest if one["decision"] and not (to_review and (one["forgotten"] or not needs_review(one)))
    )
    return {one["decision"]: one for one in islice(wanted, DECISIONS_MAX)}


def _written(journal: Path) -> list[tuple[int, int]]:
    """Return a value that changes when the journal is written."""
    try:
        return [(found.st_mtime_ns, found.st_size) for found in map(Path.stat, (journal, Path(f"{journal}-wal")))]
    except OSError:
        return []


class GatePane(ListPane):
    """Decisions, review and insights as three tabs."""

    DEFAULT_CSS = "GatePane > .list { max-height: 45%; }"

    def __init__(self, client: NodeClient, tab: str = "decisions") -> None:
        super().__init__(client)
        self._tab = tab
        self._status: dict[str, Any] = {}
        self._found: dict[str, dict[str, Any]] | None = None

    async def follow(self) -> None:
        """Read the mode and the tab's list, and the decisions again when the journal changes."""
        journal, written = self.client.home.journal_db, None
        while True:
            self._status = await self.client.call("rule.mode.show")
            if self._tab == "insights":
                if self._found is None:
                    await self._read_insights()
            elif (now := await asyncio.to_thread(_written, journal)) != written or not now:
                project = (await self.client.call("rule.log"))["project"]
                written, self._found = (
                    now,
                    await asyncio.to_thread(_decisions, journal, project, to_review=self._tab == "review"),
                )
            self.set_trouble("")
            self.draw()
            await asyncio.sleep(READ_S)

    async def _read_insights(self) -> None:
        found = await self.client.call("rule.suggest", timeout_s=None)
        self._found = {one["insight"]: one for one in found}
        if new := [one["insight"] for one in found if one["new"]]:
            await self.client.call("rule.suggest.shown", {"insights": new})

    def draw(self) -> None:
        """Show the tab."""
        found, mode = self._found or {}, self._status.get("mode", "unknown")
        self.set_tabs((*TABS, f" mode: {mode}"), self._tab)
        if self._tab == "insights":
            lines = [
                Line(one["text"], head="new " if one["new"] else "    ", head_style=YELLOW, item=key, one_row=True)
                for key, one in found.items()
            ]
        else:
            lines = self.table(_HEADS, [decision_cells(one)[1:] for one in found.values()], found)
        self.entries.display = bool(found)
        self.entries.show(lines)
        one = found.get(str(self.entries.item))
        self.show_detail(self.entries.item, self._details(one))

    def _details(self, one: dict[str, Any] | None) -> list[Line]:
        if one is None:
            status = self._status
            about = (
                [
                    f"{status['mode']}: {MODES[status['mode']]}",
                    f"{counted(status['lines'] or 0, 'line')} accepted, {status['proposed']} proposed",
                ]
                if status
                else []
            )
            return [Line("reading…" if self._found is None else _EMPTY[self._tab], DIM), Line(), *map(Line, about)]
        if self._tab == "insights":
            return [
                Line(one["kind"].replace("_", " "), BOLD),
                Line(one["text"]),
                Line(),
                Line(one["command"], head="$ ", hang="> "),
            ]
        subject = [
            Line(escaped_exactly(text), head="> ", hang="> ", head_style=YELLOW) for text in subject_of(one).split("\n")
        ]
        return [
            Line(decision_head(one), BOLD),
            *subject,
            *field_lines([*decision_facts(one), ("reviewed", "yes" * one["reviewed"])]),
        ]

    def commands(self) -> Iterator[Command]:
        """Review the chosen decision, or change the tab or the mode."""
        chosen = None if self._tab == "insights" else (self._found or {}).get(str(self.entries.item))
        if chosen is not None:
            verdicts = verdict_keys(chosen)[1]
            right = verdicts.get("y") or verdicts["a"]
            other = verdicts.get("c") or verdicts["d"]
            no = "it was wrong" if "c" in verdicts else f"{other} was right"
            for name, verdict, words in (("allow", right, f"{right} was right"), ("deny", other, no)):
                review = partial(self.start, partial(self._review, chosen["decision"], verdict))
                yield Command(
                    name, words.capitalize(), partial(self.confirm, f"{words.capitalize()}?", review, "enter"), words
                )
        yield from self.tab_commands(TABS, self._tab, self._go_to)
        yield Command("mode", "Change the mode: whether lessons answer prompts", self.ask_mode, "mode")

    def _go_to(self, tab: str) -> None:
        self._tab = tab
        self._found = None
        self.entries.rewind()
        self.draw()
        self.reload()

    def ask_mode(self) -> None:
        """Ask for the mode by its number."""
        modes = {str(number): mode for number, mode in enumerate(MODES, 1)}
        question = "mode of this machine:  " + "  ".join(f"[{number}] {mode}" for number, mode in modes.items())
        self.ask_key(
            question, {number: partial(self.start, partial(self._set_mode, mode)) for number, mode in modes.items()}
        )

    async def _set_mode(self, mode: str) -> None:
        self._status = await self.client.call("rule.mode", {"mode": mode})
        self.tell(f"{mode}: {MODES[mode]}")
        self.draw()

    async def _review(self, decision: str, verdict: str) -> None:
        found = await self.client.call("rule.review", {"decision": decision, "verdict": verdict})
        said = [
            f"{'corrected' if found['corrected'] else 'confirmed'}: the right answer is {verdict}",
            *(f"ended: {line}" for line in found["ended"]),
        ]
        self.tell(
            "; ".join(
                said + [STILL_HOLDS.get(found["source"], "")] * (found["corrected"] and found["source"] in STILL_HOLDS)
            )
        )
        self.reload()
