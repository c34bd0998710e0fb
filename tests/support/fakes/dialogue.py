"""Commands in this process, with prepared replies of the node, and a person who types prepared lines."""

from __future__ import annotations

import copy
import io
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.home.paths import find_home
from node.base.operations import caller
from node.cli.console import Console
from node.cli.shared.agents import hook_checks
from tests.support.fakes.commands import Ran, call_here


class Dialogue:
    """Runs commands on one home.

    Attributes:
        replies: By operation: its result, an error, or a function of its arguments. Any other result is empty.
        calls: The operations that reached the node, with their arguments.
        is_agent: The check of the caller finds an agent.
    """

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self.home = find_home(str(folder / "home"), {})
        self.home.identity_dir.mkdir(mode=0o700, parents=True)
        self.replies: dict[str, Any] = {"peers": []}
        self.calls: list[tuple[str, Any]] = []
        self.is_agent = self.has_node = False
        self.is_terminal = True
        patch.setattr(Console, "call", self._call)
        patch.setattr(Console, "may_ask", lambda console: self.is_terminal and not console.as_json)
        patch.setattr(Console, "has_node", lambda _: self.has_node)
        for module in (caller, hook_checks):
            patch.setattr(module, "judge", self._judge)
            patch.setattr(module, "read_chain", lambda *_: ())
        self._patch = patch

    def _call(self, operation: str, args: Any = None, **_: object) -> Any:
        self.calls.append((operation, copy.deepcopy(args)))
        reply = self.replies.get(operation, {})
        if isinstance(reply, Exception):
            raise reply
        return reply(args) if callable(reply) else copy.deepcopy(reply)

    def _judge(self, command: str, *_: object, **__: object) -> None:
        if self.is_agent:
            raise Refused(f"an agent may not run {command}", reason="agent_caller")

    def run(self, *words: object, typed: str = "", **environ: str) -> Ran:
        return call_here(self.home.data_dir, *map(str, words), stdin=typed, environ=environ)

    def console(self, typed: str = "", *, yes: bool = False) -> Console:
        """Make the console for a part of a command."""
        self._patch.setattr("sys.stdin", io.StringIO(typed))
        return Console(self.home.data_dir, {}, yes=yes)

    def sent(self, operation: str) -> list[Any]:
        """List the arguments of an operation's calls."""
        return [args for name, args in self.calls if name == operation]


@pytest.fixture
def cli(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Dialogue:
    return Dialogue(tmp_path, monkeypatch)
