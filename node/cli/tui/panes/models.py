"""Main pane with the table of models, for all repositories or for that of the current folder."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from mesh.base.errors import Usage, explained
from node.base.agents.roles import check_field
from node.cli.folder import current_folder
from node.cli.table import Column
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.line_view import DIM, YELLOW, Line
from node.cli.tui.panes.pane import ListPane

SCOPES = ("everywhere", "this repository")
_FIELDS = ("model", "effort", "fallback")
_HEADS = ("ROLE", Column("MODEL", least=12), "EFFORT", Column("FALLBACK", least=12), Column("FROM", 1))
_NONE, _CUSTOM = "(none)", "custom…"
_ABOUT = {
    "lead": "Plans a goal, and helps steps that are stuck.",
    "writer.small": "Writes steps of one file.",
    "writer.medium": "Writes steps of up to three files.",
    "writer.hard": "Writes steps on central files.",
    "reviewer": "Reviews each step.",
    "helper": "Looks for a repository's profile.",
    "brainstorm": "Drafts a design.",
}

Row = dict[str, Any]


class ModelsPane(ListPane):
    """The rows by role; changes are collected, and saved together."""

    DEFAULT_CSS = "ModelsPane > .list { height: 1fr; max-height: 100%; } ModelsPane > .detail { height: 4; }"

    READ_S = 5.0
    """Time between two readings."""

    def __init__(self, client: NodeClient) -> None:
        super().__init__(client)
        self._scope = 0
        self._rows: list[Row] = []
        self._changes: dict[tuple[int, str], Row | None] = {}
        """New rows by scope and role; None resets one."""
        self._picking: tuple[Row, str] | None = None

    async def follow(self) -> None:
        """Keep the rows of the scope current."""
        await self._read(refresh=False)
        self.set_trouble("")

    async def _read(self, *, refresh: bool) -> None:
        scope = self._scope
        rows = await self.client.call("job.models", {"cwd": current_folder() if scope else None, "refresh": refresh})
        if scope == self._scope:
            self._rows = rows
        self.draw()

    def _shown(self, row: Row) -> Row:
        if (self._scope, row["role"]) not in self._changes:
            return row
        change = self._changes[self._scope, row["role"]]
        return row | (change or dict.fromkeys(_FIELDS)) | {"from": "not saved" if change else "reset"}

    def draw(self) -> None:
        """Show the table, or the choices for one field."""
        self.set_tabs(
            (*SCOPES, f" {len(self._changes)} not saved" if self._changes else " models"), SCOPES[self._scope]
        )
        rows = [self._shown(row) for row in self._rows]
        if self._picking:
            self.entries.show(
                [Line(name, item=name, one_row=True) for name in (_NONE, *rows[0]["choices"], _CUSTOM)] if rows else []
            )
            self.show_detail(None, [Line(f"the {self._picking[1]} of {self._picking[0]['role']}")])
            return
        if not rows:
            self.entries.show([Line("asking the agents for their models…", DIM)])
            return
        cells = [[row[name] for name in ("role", *_FIELDS, "from")] for row in rows]
        styles = [YELLOW if (self._scope, row["role"]) in self._changes else "" for row in rows]
        self.entries.show(self.table(_HEADS, cells, [row["role"] for row in rows], styles))
        self.show_detail(
            None,
            [
                Line(_ABOUT.get(str(self.entries.item), "")),
                Line("A dash leaves it to the agent. Running jobs keep their models.", DIM),
            ],
        )

    @property
    def is_unsaved(self) -> bool:
        """True while there are changes."""
        return bool(self._changes)

    def commands(self) -> Iterator[Command]:
        """Change the chosen row or the scope, or save."""
        row = next((self._shown(row) for row in self._rows if row["role"] == self.entries.item), None)
        if self._picking:
            yield Command("enter", "", partial(self._picked, *self._picking, str(self.entries.item)), "take it")
            yield Command("back", "", partial(self._picked, *self._picking, None))
        elif row:
            yield Command("enter", "Pick the model", partial(self._pick, row, "model"), "model")
            yield Command("", "Pick the fallback", partial(self._pick, row, "fallback"), "fallback")
            for effort in (None, *row["efforts"]):
                change = partial(self._change, row, "effort", effort)
                yield Command("", f"Effort: {effort or 'as the agent likes'}", change, "" if effort else "effort")
            yield Command("kill", "Reset the row", partial(self._reset, row), "reset")
        if not self._picking:
            yield from self.save_commands(len(self._changes), self._save)
            yield from self.tab_commands(SCOPES, SCOPES[self._scope], self._go_to)
        yield Command("", "Ask the agents for their models again", self._ask_agents)

    def _ask_agents(self) -> None:
        self.tell("asking the agents")
        self.start_reading(partial(self._read, refresh=True))

    def _go_to(self, scope: str) -> None:
        self._scope = SCOPES.index(scope)
        self._rows = []
        self.reload()
        self.draw()

    def _pick(self, row: Row, field: str) -> None:
        self._picking = row, field
        self.draw()
        self.entries.go_to(row[field] if row[field] in row["choices"] else _NONE)

    def _reset(self, row: Row) -> None:
        self._changes[self._scope, row["role"]] = None
        self.draw()

    def _picked(self, row: Row, field: str, name: str | None) -> None:
        self._picking = None
        if name == _CUSTOM:
            self._ask(row, field, row[field] or "")
        elif name is not None:
            self._change(row, field, None if name == _NONE else name)
        self.draw()
        self.entries.go_to(row["role"])
        self.draw()

    def _ask(self, row: Row, field: str, text: str, problem: str = "") -> None:
        def typed(text: str) -> None:
            try:
                self._change(row, field, check_field(field, text.strip()) or None)
            except Usage as error:
                self._ask(row, field, text, explained(error))
            self.draw()

        self.ask_text(problem or "AGENT:MODEL", typed, text)

    def _change(self, row: Row, field: str, value: str | None) -> None:
        self._changes[self._scope, row["role"]] = {name: row[name] for name in _FIELDS} | {field: value}
        self.draw()

    async def _save(self) -> None:
        self.tell("saving" if self._changes else "nothing to save")
        for (scope, role), change in list(self._changes.items()):
            fields = {"reset": True} if change is None else {name: value or "" for name, value in change.items()}
            await self.client.call(
                "job.models.set", {"cwd": current_folder(), "role": role, "repo": bool(scope), **fields}
            )
            if self._changes.get((scope, role), change) == change:
                self._changes.pop((scope, role), None)
            self.tell("saved")
        await self._read(refresh=False)
