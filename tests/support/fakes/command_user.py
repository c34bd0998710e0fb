"""A person, script or agent who runs commands in this process, and a node that answers them from a table."""

from __future__ import annotations

import io
import os
import shlex
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import NOT_FOUND, MeshError
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.base.operations import caller
from node.base.operations.questions import Question
from node.cli import client
from node.cli.commands import parse_words
from node.cli.console import Console
from node.cli.parser import GlobalOptions

HOSTILE = "\x1b[2J\x1b]52;c;eA==\x07"
"""Clears the screen and sets the clipboard of a terminal that gets it."""


def refusal(reason: str, question: object = None) -> client.NodeError:
    return client.NodeError("refused", kind="refused", hint="", exit_code=5, reason=reason, question=question)


def asking(reason: str, **more: Any) -> client.NodeError:
    """A refusal with a question, whose digest is ``d1``."""
    return refusal(reason, Question("refused", "Go on?", reason=reason, **more).question | {"digest": "d1"})


def unknown() -> client.NodeError:
    return client.NodeError("unknown", kind="usage", hint="", exit_code=2, reason=NOT_FOUND)


def session_row(id_: str, **more: object) -> dict[str, Any]:
    """A row of ``fleet``."""
    row = {"session": id_, "node": "n" * 26, "name": "mini", "agent": "claude", "status": "working", "stale": False}
    return row | {"health": [], "project": "shop", "task": None} | more


@dataclass
class Once:
    """A reply or error, after some events, for only the first call of an operation."""

    reply: object
    events: tuple[dict[str, Any], ...] = ()


class Reached(Exception):
    """Ends a command at its first call of an operation that has no reply."""


@dataclass
class Ran:
    """How a command ended.

    Attributes:
        operation: The operation without a reply that it called, with ``args``; empty if it called none.
        calls: All its calls.
    """

    operation: str = ""
    args: Mapping[str, Any] = field(default_factory=dict)
    calls: list[tuple[str, dict[str, Any]]] = field(default_factory=list)
    error: MeshError | None = None
    out: str = ""
    err: str = ""

    @property
    def reason(self) -> str | None:
        return self.error and self.error.reason


class Stream(io.TextIOWrapper):
    """A standard stream, which may pass for a terminal."""

    def __init__(self, text: str = "", *, is_terminal: bool) -> None:
        super().__init__(io.BytesIO(text.encode()), encoding="utf-8", write_through=True)
        self._is_terminal = is_terminal

    def isatty(self) -> bool:
        return self._is_terminal

    def text(self) -> str:
        return self.buffer.getvalue().decode()


class User:
    """Has a home and a working folder below ``base``.

    Attributes:
        is_agent: An agent in the working folder has started the commands.
    """

    def __init__(self, base: Path, monkeypatch: pytest.MonkeyPatch, *, has_node: bool = True) -> None:
        self.folder = base.resolve() / "work"
        self.folder.mkdir(exist_ok=True)
        self.environ = {"HIVEMESH_HOME": str(base / "home"), "HOME": str(base)}
        self.home = find_home(None, self.environ)
        make_home(self.home)
        self.home.identity_dir.mkdir(exist_ok=True)
        self.is_agent = False
        monkeypatch.chdir(self.folder)
        monkeypatch.setattr(Console, "has_node", lambda _: has_node)
        monkeypatch.setattr(caller, "read_chain", self._read_chain)

    def _read_chain(self, *_: object) -> list[caller.Process]:
        return [caller.Process(caller.ProcessKey(os.getpid(), 1), marked=False, agent=self.is_agent)]

    def run(self, line: str, replies: Mapping[str, Any] = {}, **how: Any) -> Ran:
        """Run a command line; the further arguments are those of :meth:`console`."""
        given = GlobalOptions(shlex.split(line))
        with self.console(replies, yes=given.yes, as_json=given.as_json, **how) as (console, ran):
            arguments = parse_words(given.head, given.tail)
            arguments.act(arguments, console)
        return ran

    @contextmanager
    def console(
        self,
        replies: Mapping[str, Any] = {},
        *,
        types: str | None = None,
        piped: str = "",
        on_screen: bool = False,
        **options: bool,
    ) -> Iterator[tuple[Console, Ran]]:
        """Lend a console to a block, which ends like a command.

        Args:
            replies: By operation, a reply, an error or a ``Once``.
            types: All that a person types, before Ctrl-D; None for a script, whose stdin is ``piped``.
            on_screen: Stdout is a terminal too.
            options: The global options.
        """
        ran = Ran()
        table = {"task": unknown(), "job.show": unknown(), "session.show": unknown(), "fleet": [], "inbox": []}
        table |= {"peers": [], "mesh.show": unknown(), **replies}

        @contextmanager
        def converse(_home: object, operation: str, args: Mapping[str, Any], *_: object) -> Iterator[object]:
            ran.calls.append((operation, dict(args)))
            if operation not in table:
                ran.operation, ran.args = operation, dict(args)
                raise Reached
            if operation == "fleet" and "node" in args:  # No name in these tests is that of a machine without agents.
                raise unknown()
            first = table.pop(operation) if isinstance(table[operation], Once) else Once(table[operation])
            reply = first.reply

            def events() -> Iterator[tuple[dict[str, Any], bytes]]:
                yield from ((event, b"") for event in first.events)
                if isinstance(reply, Exception):
                    raise reply

            yield SimpleNamespace(events=events, result=reply)

        is_person = types is not None
        out, err = Stream(is_terminal=on_screen), Stream(is_terminal=is_person)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(client, "Conversation", converse)
            patch.setattr(sys, "stdin", Stream(types or piped, is_terminal=is_person))
            patch.setattr(sys, "stdout", out)
            patch.setattr(sys, "stderr", err)
            patch.setattr(os, "isatty", lambda _: False)
            patch.delenv("COLUMNS", raising=False)
            try:
                yield Console(None, self.environ, **options), ran
            except Reached:
                pass
            except MeshError as error:
                ran.error = error
        ran.out, ran.err = out.text(), err.text()
