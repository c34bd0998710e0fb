"""Every command line that a released version took still reaches its handler.

``tests/released/lines.json`` has the shortest line of each command of 0.1.0 to 0.8.0, and all their parsers took after
it. Lines are never removed; ``handler`` changes only when that function is renamed.
"""

from __future__ import annotations

import inspect
import json
from functools import cache
from pathlib import Path

import pytest

from node.cli import commands
from node.cli.parser import GlobalOptions

LINES = json.loads((Path(__file__).parents[3] / "released/lines.json").read_text())


def handler_of(line: str) -> str:
    arguments = commands.parse_line(GlobalOptions(line.split()))
    act = arguments.act
    if act.__name__ == "_on_machines":  # Without --machine and --all, it only calls that handler.
        act = arguments.here
    if "<" not in act.__qualname__:
        return f"{act.__module__}.{act.__qualname__}".removeprefix("node.cli.")
    # A function that loads its handler at the call holds the name of that.
    held = [value for value in inspect.getclosurevars(act).nonlocals.values() if isinstance(value, str)]
    return " ".join([act.__module__.removeprefix("node.cli."), *sorted(held)])


def test_every_released_line_reaches_its_handler(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commands, "command_parser", cache(commands.command_parser))
    wanted = {f"{line} {more}": one["handler"] for line, one in LINES.items() for more in ("", *one["more"])}
    wanted["attach "] = wanted["tui "]  # The released versions did that before they parsed.
    assert {line: handler_of(line) for line in wanted} == wanted
