"""Calls an operation for an action in the background, and asks the questions that its refusals raise."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Protocol

from mesh.base.errors import MeshError
from node.base import replies
from node.cli.client import NodeError
from node.cli.console import counted, shown
from node.cli.tui.client import NodeClient, error_text
from node.cli.tui.dialogs import Dialog, Field, QuestionDialog
from node.cli.tui.options import Options
from node.cli.tui.state import FleetState, Row
from node.cli.tui.tree import Entry

NAMED_MAX = 8
"""Files that a question or notice names; further ones are counted."""
_LONG = {"session.move": "moving a session", "terminal.new": "opening a session"} | dict.fromkeys(
    ("run", "delegate", "say"), "sending a task"
)
"""Operations that may wait for a turn, a person or a large tree; the first word stands in the bottom line."""


class Host(Protocol):
    """The parts of the app that actions use; they are described there."""

    client: NodeClient
    state: FleetState
    options: Options
    folder: str
    inputs: int

    @property
    def pane_size(self) -> tuple[int, int]:
        """Columns and rows of the main pane."""

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a notice."""

    async def ask(self, dialog: Dialog, then: Callable[[Any], object] | None = None) -> None:
        """Show a dialog."""

    async def open_pane(self, kind: str, entry: Entry | None = None) -> None:
        """Fill the main pane."""

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run something in the background."""

    def expect(self, key: str, inputs: int) -> None:
        """Enter a terminal or session, unless the user has gone on."""

    def show_task(self, task: replies.Task, inputs: int) -> None:
        """Show the output of a new task, unless the user has gone on."""

    def draw(self) -> None:
        """Draw the list."""

    def leave(self, entry: Entry) -> None:
        """Close the pane if it shows an entry."""

    def show_job(self, job: str, step: str = "") -> None:
        """Open the page of a job."""


def some(names: list[str], more: int = 0) -> str:
    """Name the first files, and count the others."""
    more += len(names[NAMED_MAX:])
    return ", ".join(map(shown, names[:NAMED_MAX])) + f" and {more} more" * bool(more)


class Calls:
    """Base of the actions."""

    def __init__(self, app: Host) -> None:
        self._app, self._state = app, app.state
        self._failed: dict[str, Mapping[str, str]] = {}
        """The values of each form whose call has failed, until it is opened again."""

    def _refilled(self, form: str, fields: Sequence[Field]) -> list[Field]:
        """Give the fields of a form the values with which it has failed, if it has."""
        values = self._failed.pop(form, {})
        return [replace(field, value=values.get(field.name, field.value)) for field in fields]

    def _named(self, entry: Entry) -> str:
        return f"{entry.name} on {self._state.machine_name(entry.row)}"

    def _machines(self) -> dict[str, replies.Peer | Any]:
        """Return this machine and the user's live workers by their shown names."""
        state = self._state
        live = sorted(
            (peer for peer in state.peers if peer["mine"] and peer["state"] == "live" and "worker" in peer["roles"]),
            key=lambda peer: peer["name"],
        )
        return {state.machine_name(row): row for row in ({"node": state.me["id"], "name": state.me["name"]}, *live)}

    def _folder(self, *entries: Entry | None) -> str:
        """Return the first folder of some sessions that this machine has, else the current one. A session in a sandbox
        names a folder that exists only there.
        """
        named = (one.row.get("cwd") for one in entries if one and one.row.get("node") == self._state.me["id"])
        return next((folder for folder in named if folder and os.path.isdir(self._path(folder))), self._app.folder)

    def _path(self, typed: str) -> str:
        return os.path.normpath(os.path.join(self._app.folder, os.path.expanduser(typed)))

    def _call(
        self,
        operation: replies.Name[replies.Reply],
        args: Mapping[str, object],
        then: str | Callable[[replies.Reply, int], object],
        form: tuple[str, Mapping[str, str]] | None = None,
    ) -> None:
        """Call an operation in the background; ``then`` is told at its end, or is called with its result and the app's
        ``inputs`` at its start. ``form`` has the name and values of a form, which are kept if the call fails.
        """
        app, inputs = self._app, self._app.inputs

        async def work() -> None:
            try:
                result = await self._exchange(str(operation), args)
            except (MeshError, OSError) as error:
                if form:
                    self._failed[form[0]] = form[1]
                question = error.question if isinstance(error, NodeError) else None
                # A question must not appear under the fingers of someone who has gone on typing.
                if question and app.inputs == inputs:
                    await app.ask(
                        QuestionDialog(question),
                        lambda answer: self._call(operation, with_answer(args, question, answer), then, form),
                    )
                else:
                    app.tell(error_text(error), error=True)
                return
            if form and self._failed.get(form[0]) is form[1]:
                del self._failed[form[0]]
            app.tell(then) if isinstance(then, str) else then(result, inputs)

        app.start(work)

    async def _exchange(self, operation: str, args: Mapping[str, object]) -> Any:
        under_way = self._state.under_way if operation in _LONG else []
        under_way.append(words := _LONG.get(operation, operation))
        notes: list[str] = []
        try:
            async with self._app.client.open(operation, args) as exchange:
                async for event, _ in exchange.events():
                    if note := _note(event):
                        notes.append(note)
                        self._app.tell("; ".join(notes[-2:]))
            return exchange.result
        finally:
            under_way.remove(words)


def _note(event: Row) -> str:
    if event.get("kind") == "untracked" and event["files"]:
        names = some([one["path"] for one in event["files"]], event["more"])
        return f"sending {counted(event['count'], 'untracked file')}, for the first time: {names}"
    return str(event.get("text")) if event.get("kind") in ("note", "warning") else ""


def with_answer(args: Mapping[str, Any], question: replies.Question, answer: object) -> Row:
    """Add the answer to a question to the arguments of a call."""
    return {**args, "answers": args.get("answers", {}) | {question["digest"]: answer}}
