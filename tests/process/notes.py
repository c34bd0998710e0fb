"""Clones with Claude Code's notes, for the tests of the agents' memory."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Any

from node.learning.memory.folders import memory_folder
from tests.process.coordination import operate
from tests.process.nodes import Node, git, until

ORIGIN = "git@example.com:ann/shop.git"


class Clone:
    """A clone on a machine, with its memory folder."""

    def __init__(self, node: Node, source: Path, name: str, origin: str = ORIGIN, *options: str) -> None:
        self.node, self.top = node, node.user / name
        git(node, node.user, "clone", "-q", *options, source.as_uri(), str(self.top))
        git(node, self.top, "remote", "set-url", "origin", origin)
        self.folder = memory_folder(node.user / ".claude", str(self.top))

    def write(self, **texts: str) -> None:
        """Write notes, named without ``.md``; the node never sees half of one."""
        self.folder.mkdir(parents=True, exist_ok=True)
        for name, text in texts.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / ".new").write_bytes(text.encode())
            (self.folder / ".new").replace(self.folder / f"{name}.md")

    def notes(self) -> dict[str, str]:
        """Read the folder."""
        found = {}
        for parent, _, names in os.walk(self.folder):
            for path in (Path(parent, name) for name in names if name.endswith(".md")):
                with suppress(FileNotFoundError):
                    found[str(path.relative_to(self.folder))[:-3]] = path.read_bytes().decode()
        return found

    def look(self) -> Any:
        """Have the node read the folder and ask the other machines; returns the project's state, or an empty one."""
        projects = operate(self.node, "lesson.memory", cwd=str(self.top))["projects"]
        return next((one for one in projects if str(self.folder) in one["folders"]), {})

    def wait_for(self, **texts: str) -> None:
        """Wait until the folder has exactly these notes."""
        until(f"the notes are {texts}", lambda: self.look() and self.notes() == texts)

    def wait_item(self, name: str) -> str:
        """Wait until a change to a note stands in the inbox, and return its id."""

        def find() -> str | None:
            return next((one["item"] for one in self.look().get("waiting", ()) if name in one["names"]), None)

        return str(until(f"{name} waits", find))


def share_notes(node: Node, *speakers: Node) -> None:
    """Switch the memory on, with the machines whose notes need no yes."""
    operate(node, "config.set", key="sessions.answer_from", value=",".join(one.name for one in speakers))
    operate(node, "config.set", key="hive.memory", value="mine")
