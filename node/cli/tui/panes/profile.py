"""Main pane with the profile of the current folder's repository, as a form."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from node.cli.client import NodeError
from node.cli.commands.job.profile import proof_text, status_text
from node.cli.commands.lesson.list_add_remove import needs_review
from node.cli.folder import current_folder
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.line_view import BOLD, DIM, RED, YELLOW, Line
from node.cli.tui.panes.pane import ListPane, field_lines
from node.jobs.plan.profile_keys import value_text

_ADVANCED = "Advanced"
_GROUPS = {
    "How work is checked": {"check": "Full check", "test_one": "One test", "setup": "Setup"},
    "Your repository": {"source": "Source code", "protected": "Protected"},
    "Delivery": {"deliver": "Accepted work", "remote": "Remote"},
    _ADVANCED: {
        "test_passed": "Sign of a pass",
        "affected": "Affected tests",
        "hub": "Central files",
        "generated": "Generated",
        "env": "Variables",
    },
}

Row = dict[str, Any]


class ProfilePane(ListPane):
    """The keys of a profile. An edit is run once and stored if it passes; while there is a proposal it changes only
    that.
    """

    DEFAULT_CSS = "ProfilePane > .list { max-height: 65%; }"

    READ_S = 2.0
    """Time between two readings of the profile."""

    def __init__(self, client: NodeClient) -> None:
        super().__init__(client)
        self._found: Row | None = None
        self._edits: dict[str, tuple[str, Row | None]] = {}
        """Values that are not stored, by key, each with the result of its run; None while it runs."""
        self._is_unfolded = self._shows_output = False
        self._to_review = 0

    async def follow(self) -> None:
        """Keep the profile current."""
        await self._call("show")
        with suppress(NodeError):
            lessons = await self.client.call("hive.lessons", {"project": (self._found or {})["project"]})
            self._to_review = sum(row["category"] in ("lesson", "failure") and needs_review(row) for row in lessons)
            self.draw()
        self.set_trouble("")

    async def _call(self, word: str, **args: object) -> None:
        self._found = await self.client.call(f"job.profile.{word}", {"cwd": current_folder(), **args})
        self.draw()

    def _row(self, key: object) -> Row | None:
        return next((row for row in (self._found or {}).get("keys", ()) if row["key"] == key), None)

    def _lines(self, found: Row) -> Iterator[Line]:
        yield Line(status_text(found), YELLOW if found["state"] != "ready" else "")
        yield from (Line(command, head="would run  ") for command in found["unproved"])
        yield from (Line(command, head="installs   ") for command in found.get("installs", ()))
        yield from (Line(f"{one['command']}: {one['why']}", head="left out   ") for one in found.get("left_out", ()))
        for group, labels in _GROUPS.items():
            rows = [
                row
                for key in labels
                if (row := self._row(key))
                and (group != _ADVANCED or self._is_unfolded or row["changed"] or key in self._edits)
            ]
            yield Line(group + " ▸" * (len(rows) < len(labels)), BOLD)
            for row in rows:
                key, checked = row["key"], row["checked"]
                text, mark, style = (
                    value_text(row["value"]) or "-",
                    "✓" if checked and checked["ok"] else " ",
                    YELLOW if row["changed"] else "",
                )
                if key in self._edits:
                    text, mark, style = (
                        (self._edits[key][0], "✗", RED) if self._edits[key][1] else (self._edits[key][0], "…", DIM)
                    )
                yield Line(text, style, f"{mark} {labels[key]:<15}", head_style="", item=key, one_row=True)

    def draw(self) -> None:
        """Show the form, and the chosen row in full."""
        found = self._found
        self.set_title("Profile", found["repository"] if found else "")
        self.entries.show(list(self._lines(found)) if found else [])
        if found and (row := self._row(self.entries.item)):
            typed, failed = self._edits.get(row["key"], (None, None))
            checked = failed or (None if typed is not None else row["checked"])
            fields = [
                ("value", value_text(row["value"]) if typed is None else typed),
                ("in use", value_text(row["used"]) if row["changed"] or typed is not None else ""),
            ]
            lines = [
                Line(row["about"], head=f"{row['key']}  "),
                *field_lines([*fields, ("result", checked and proof_text(checked))]),
            ]
            tried = [(f"$ {one['command']}", one["checked"]) for one in found["tried"]] if row["key"] == "check" else []
            for head, one in [("output", checked), *tried] if self._shows_output else ():
                lines += [Line(head, BOLD), *map(Line, one["tail"].splitlines())] if one else []
            self.show_detail(row["key"], lines)

    def commands(self) -> Iterator[Command]:
        """Edit the chosen row, or act on the whole profile."""
        found, row = self._found, self._row(self.entries.item)
        if found is None or row is None:
            return
        key = row["key"]
        typed, failed = self._edits.get(key, (value_text(row["value"]), None))
        if failed:
            yield Command(
                "save",
                "Save it anyway",
                partial(self.start, partial(self._edit, key, typed, anyway=True)),
                "save anyway",
            )
            yield Command("undo", "Undo the edit", partial(self._revert, key), "undo")
        is_proposed = found["state"] == "proposed" and not failed
        use = partial(self.start, partial(self._call, "use", detach=True, digest=found["digest"]))
        yield Command(
            "allow", "Use the proposal", partial(self.confirm, "use it?", use, "enter"), "use this" * is_proposed
        )
        question = "reject it, and end the jobs that wait for it?"
        reject = partial(self.confirm, question, partial(self.start, partial(self._call, "reject")), "enter")
        yield Command("deny", "Reject the proposal", reject, "reject" * is_proposed)
        edit = partial(self.ask_text, f"{key}:", lambda text: self.start(partial(self._edit, key, text)), typed)
        yield Command("enter", "Edit", edit, "edit")
        detect = partial(self.start, partial(self._call, "detect", detach=True, digest=found["digest"]))
        yield Command("", "Detect how this repository is tested", detect, "" if failed else "detect")
        yield Command("", "Show or hide the output", self._toggle_output, "output" if failed else "")
        yield Command("", "Fold or unfold Advanced", self._toggle_advanced, "" if failed else "advanced")
        lessons = "lessons" + f" ({self._to_review} to review)" * bool(self._to_review)
        show = self.opener("lessons", {"from_profile": True})
        yield Command("tab", "Go to the lessons", show, lessons)

    def _revert(self, key: str) -> None:
        self._edits.pop(key, None)
        self.draw()

    def _toggle_output(self) -> None:
        self._shows_output = not self._shows_output
        self.draw()

    def _toggle_advanced(self) -> None:
        self._is_unfolded = not self._is_unfolded
        self.draw()

    async def _edit(self, key: str, text: str, *, anyway: bool = False) -> None:
        of_proposal = any(row["changed"] for row in (self._found or {}).get("keys", ()))
        self._edits[key] = text, None
        self.draw()
        try:
            args = {"cwd": current_folder(), "key": key, "value": text, "anyway": anyway, "proposal": of_proposal}
            found = await self.client.call("job.profile.edit", args, timeout_s=None)
            self._found = found
        finally:
            self._edits.pop(key, None)
        if found["stored"]:
            self.tell("changed in the proposal; y uses it" if of_proposal else "saved")
        else:
            self._edits[key] = text, found["checked"]
            if not self.is_running:
                self.tell(f"the profile's {key} was not changed: {proof_text(found['checked'])}", error=True)
        self.draw()
