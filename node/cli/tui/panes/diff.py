"""Main pane with the changes of a task, of a terminal that has a tree of its own, or in a session's work tree."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from mesh.base.errors import OurFault, explained
from node.base import replies
from node.base.system.packages import install_advice
from node.cli.client import NodeError
from node.cli.commands.diff import DIFF_S
from node.cli.console import counted
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.lines import diff_style
from node.cli.tui.panes.line_view import BOLD, DIM, YELLOW, Line, LineView
from node.cli.tui.panes.pane import Pane
from node.cli.tui.tree import name_of, task_name

DIFF_BYTES_MAX = 1 << 20
DIFF_LINES_MAX = 20_000
"""Bytes and lines of a diff that are shown; of a longer one, the start and the command that prints all."""
_FILE = "diff --git "


async def read_diff(found: Mapping[str, Any]) -> bytes:
    """Return the start of the diff that the operation ``diff`` has described, one byte more than is shown.

    Raises:
        OurFault: Git failed.
    """
    words = [
        f"--git-dir={found['repository']}",
        "-c",
        "core.quotePath=false",
        "diff",
        "--no-color",
        "--no-ext-diff",
        "--no-textconv",
    ]
    environ = {"PATH": os.environ.get("PATH", os.defpath), "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
    null = asyncio.subprocess.DEVNULL
    try:
        git = await asyncio.create_subprocess_exec(
            "git",
            *words,
            found["from"],
            found["to"],
            env=environ,
            stdin=null,
            stdout=asyncio.subprocess.PIPE,
            stderr=null,
        )
    except OSError as error:
        raise OurFault(f"git cannot be started: {error.strerror}", hint=install_advice("git")) from None
    assert git.stdout is not None
    try:
        return await git.stdout.readexactly(DIFF_BYTES_MAX + 1)
    except asyncio.IncompleteReadError as short:
        if await git.wait():
            raise OurFault(
                "git cannot show the changes", hint=f"for its message: hivemesh diff {found['task'][:12]}"
            ) from None
        return short.partial
    finally:
        with suppress(ProcessLookupError):
            git.kill()
        await git.communicate()


def diff_lines(data: bytes, task: str, files_before: int = 0) -> Iterator[Line]:
    """Format a diff; the item of a line is the number of its file."""
    texts = (
        data[:DIFF_BYTES_MAX].decode(errors="backslashreplace").removesuffix("\n").split("\n", DIFF_LINES_MAX)
        if data
        else []
    )
    file, in_head = files_before, False
    for text in texts[:DIFF_LINES_MAX]:
        if text.startswith(_FILE):
            yield from [Line(item=file)] * (file > files_before)
            file, in_head, both = file + 1, True, text.removeprefix(_FILE)
            name = both[2 : len(both) // 2]
            yield Line(name if both == f"a/{name} b/{name}" else both, f"{BOLD} underline", item=file)
        elif in_head and not text.startswith("@@"):
            yield from [Line(text, DIM, item=file)] * (not text.startswith(("index ", "--- ", "+++ ")))
        else:
            in_head = False
            yield Line(text, diff_style(text), hang="↪ ", item=file)
    if len(texts) > DIFF_LINES_MAX or len(data) > DIFF_BYTES_MAX:
        yield Line(f"the rest is not shown; for all of it: hivemesh diff {task[:12]}", YELLOW)


class DiffPane(Pane):
    """The changes of a task or of a row of ``fleet``."""

    HINTED = ("apply", "undo", "say")

    def __init__(self, client: NodeClient, subject: dict[str, Any]) -> None:
        self.view = LineView(classes="text")
        super().__init__(client, self.view)
        self.subject: replies.Row = subject
        has_tree = any(one["do"] == "diff" for one in subject.get("actions", ())) or not subject.get("session")
        self._task_id: str = subject.get("task") or (has_tree and subject.get("terminal")) or ""
        self._lines = [Line("reading…", DIM)]
        self._files: int | None = None

    async def follow(self) -> None:
        """Read the changes, and those of a session or terminal again when it has worked on."""
        await self._read()
        kind: Final = "terminal" if self.subject.get("terminal") else "session"
        if self.subject.get("task") or "status" not in self.subject:
            return
        # A terminal's changes are fetched as a result is, which costs too much for every step of its agent.
        names: Final = ("status", "git") if self._task_id else ("status", "git", "last_active")
        args = {"watch": True, "all": True, "node": self.subject["node"]}
        async with self.client.open(replies.FLEET, args) as exchange:
            async for event, _ in exchange.events():
                row = next((one for one in event.get("fleet", ()) if one.get(kind) == self.subject.get(kind)), None)
                if row and any(row.get(name) != self.subject.get(name) for name in names):
                    self.subject = row
                    await self._read()

    async def _read(self) -> None:
        try:
            await (self._read_result() if self._task_id else self._read_work_tree())
        except NodeError as error:
            self._lines, self._files = [Line(explained(error), YELLOW)], None
        self.set_trouble("")
        self.draw()

    async def _read_result(self) -> None:
        found = await self.client.call("diff", {"task": self._task_id}, timeout_s=DIFF_S)
        lines = list(diff_lines(await read_diff(found), self._task_id)) or [Line("no changes", DIM)]
        self._lines = [*(Line(note, DIM) for note in found.get("notes", ())), *lines]
        self._files = len(found["files"])

    async def _read_work_tree(self) -> None:
        session = str(self.subject.get("session"))
        found = await self.client.call("session.changes", {"session": session, "exact": True}, timeout_s=DIFF_S)
        notes = [*found["notes"], *["the diff is cut off"] * found["cut"]]
        self._lines = []
        files = 0
        for commit in found.get("commits", ()):
            self._lines.append(Line(f"commit {commit['commit'][:12]} {commit['subject']}", YELLOW, item=files))
            self._lines += diff_lines(commit["diff"].encode(errors="replace"), session, files)
            files += f"\n{commit['diff']}".count(f"\n{_FILE}")
            self._lines.append(Line("this commit is cut off" if commit["cut"] else "", YELLOW, item=files))
        if files and found["diff"]:
            self._lines.append(Line("not committed", YELLOW, item=files))
        uncommitted = list(diff_lines(found["diff"].encode(errors="replace"), session, files))
        self._lines += uncommitted or [Line("its work tree has no uncommitted changes", DIM)]
        self._lines += [Line(note, YELLOW) for note in notes]

    def draw(self) -> None:
        """Show the changes."""
        row: Any = self.subject
        name = task_name(row) if "argv" in row else name_of(row) if "status" in row else row["title"]
        count = "" if self._files is None else f"{counted(self._files, 'file')} "
        self.set_title("Changes", f"{count}on {self.machine_name(row)}: {name}")
        self.view.show(self._lines)

    @property
    def about(self) -> Mapping[str, Any]:
        """The task or session."""
        return dict(self.subject)

    def commands(self) -> Iterator[Command]:
        """Search, go from file to file while nothing is sought, or read again."""
        yield from self.search_commands()
        if isinstance(file := self.view.item, int):
            yield Command("forward", "Next file", partial(self.view.go_to, file + 1), "file", keys="] [")
            yield Command("backward", "Previous file", partial(self.view.go_to, max(1, file - 1)))
        yield Command("diff", "Read the changes again", self.reload)
