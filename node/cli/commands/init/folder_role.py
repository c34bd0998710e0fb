"""The role step of ``init``: binds a role to the current folder."""

from __future__ import annotations

import os
from typing import Any

from mesh.base.errors import Usage
from node.cli.client import NodeError
from node.cli.commands.mail.role import address_of
from node.cli.console import Console, shown


def bind_folder(console: Console, role: str) -> str:
    """Bind a role to the current folder; returns a sentence about it."""
    folder = _folder()
    if not folder:
        raise Usage("the current directory no longer exists", hint="change to another directory")
    found: Any = console.call("role.bind", {"role": role, "folder": folder})
    return f"sessions in {shown(folder)} have the role {address_of(found)}"


def ask_role(console: Console) -> str:
    """Ask for a role if the current folder is the top of a repository and has none; returns a sentence, or an empty
    text.
    """
    folder = _folder()
    if not folder or not os.path.lexists(f"{folder}/.git"):
        return ""
    found: Any = console.call("role.show", {"cwd": folder})
    while not found["role"]:
        line = console.read_answer("Optional: a role for the agents here, such as impl, to get mail? [none]")
        if (answer := line.strip()).lower() in ("", "n", "no", "none"):
            break
        try:
            return bind_folder(console, answer)
        except NodeError as error:
            console.warn(shown(error.message))
    return ""


def _folder() -> str:
    try:
        return os.getcwd()
    except OSError:
        return ""
