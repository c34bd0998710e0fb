"""Main pane with the skills and commands that other own machines have. It installs none: that needs all of a skill's
files to be read.
"""

from __future__ import annotations

import shlex
from typing import Any

from node.cli.console import counted
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.line_view import DIM, Line
from node.cli.tui.panes.pane import ListPane, field_lines


class SkillsPane(ListPane):
    """The result of ``lesson skills list``."""

    READ_S = 10.0
    """Time between two readings; each asks all own machines."""

    def __init__(self, client: NodeClient) -> None:
        super().__init__(client)
        self._rows: list[dict[str, Any]] | None = None

    async def follow(self) -> None:
        """Ask the machines."""
        found = await self.client.call("lesson.skills.list", timeout_s=None)
        self._rows = found["skills"]
        unheard = [f"no answer from {one['name']}: {one['reason']}" for one in found["unheard"]]
        self.set_trouble("; ".join([*unheard, *(one["reason"] for one in found["cut"])]))
        self.draw()

    def draw(self) -> None:
        """Show the list, and how to get the chosen one."""
        rows = self._rows or []
        self.set_title("Skills", counted(len(rows), "offer") if rows else "")
        self.entries.show(
            [
                Line(
                    f"{row['name']}  " + (f"typed {row['typed']} times" if row["typed"] else f"on {row['from']}"),
                    item=at,
                    one_row=True,
                )
                for at, row in enumerate(rows)
            ]
        )
        if not isinstance(at := self.entries.item, int):
            self.show_detail(
                None,
                [
                    Line(
                        "asking your machines…"
                        if self._rows is None
                        else "No machine that answered has a skill or command that this one lacks.",
                        DIM,
                    )
                ],
            )
            return
        row = rows[at]
        command = shlex.join(
            ["hivemesh", "lesson", "skills", "install", row["name"], *([] if row["typed"] else ["--from", row["from"]])]
        )
        self.show_detail(
            at,
            field_lines(
                [
                    ("about", row["about"]),
                    ("withheld", row["withheld"]),
                    ("to get it", None if row["withheld"] else command),
                ]
            ),
        )
