"""A session whose calls are saved as the hook does it, but in this process."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path
from typing import Any
from unittest.mock import patch

from node.base.home.paths import find_home
from node.hooks import save_before_call
from node.hooks.gate.call import Call
from node.hooks.undo.markers import call_name, find_marker
from tests.support.fakes.commands import call_here
from tests.support.fakes.destroyed import shell


class Watched:
    """A session in a folder. ``told`` is what its model heard around the last call, and ``asked`` the question."""

    def __init__(self, home: Path, folder: Path) -> None:
        (home / "identity").mkdir(parents=True, exist_ok=True)
        self.home, self.folder = find_home(str(home), {}), folder
        self.settings: dict[str, int] = {}
        self.told = self.asked = ""
        self.seconds = 600.0
        self.open: dict[str, tuple[dict[str, Any], str]] = {}

    def begin(self, given: str | dict[str, Any], tool: str = "Bash") -> str:
        """Announce a call, and return its id in ``undo``."""
        tool_input = {"command": given} if isinstance(given, str) else given
        report = {"agent": "claude", "session": "1a2b3c4d", "subagent": "", "call_id": os.urandom(8).hex()}
        report |= {"tool": tool, "tool_input": tool_input, "cwd": str(self.folder)}
        report["at_ms"], call = time.time_ns() // 1_000_000, Call(str(self.folder), tool, tool_input)
        assert call.may_change_files()
        with patch.multiple(save_before_call, SAVE_S=self.seconds, HUNG_S=600, _guarded=_unguarded):
            self.told, question = save_before_call.BeforeCall(self.home, call, report, self.settings).save()
        self.asked = question.get("text", "")
        marker = find_marker(self.home.undo_dir, report)
        self.open[id_ := call_name(marker)[14:]] = report, marker
        return id_

    def end(self, id_: str, duration_ms: int | None = None) -> str:
        """Report the end of a call."""
        report, marker = self.open.pop(id_)
        report["at_ms"] = time.time_ns() // 1_000_000
        with patch.multiple(save_before_call, SAVE_S=self.seconds, _guarded=_unguarded):
            self.told += save_before_call.after_call(self.home, report, marker, duration_ms)
        return id_

    def run(self, line: str, *, shown_as: str = "") -> str:
        """Run a line between both hooks, which may see another."""
        id_ = self.begin(shown_as or line)
        shell(self.folder, line)
        return self.end(id_)

    def script(self, line: str) -> str:
        """Run a line that the hook cannot read."""
        return self.run(line, shown_as="./tidy.sh")

    def undo(self, *words: str) -> Any:
        """Return the JSON of ``hivemesh undo``."""
        return json.loads(call_here(Path(self.home.data_dir), "undo", *words, "--json").out)


def _unguarded(work: Any) -> Exception | None:
    try:
        work()
    except save_before_call.NotSaved as error:
        return error
    return None
