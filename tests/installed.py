"""Checks an installed HiveMesh: ``PYTHON -P tests/installed.py`` runs the ``--help`` of every command and sub-command,
and ``demo``.

It needs nothing but that installation, so that ``.ci/run`` can use it with any Python.
"""

from __future__ import annotations

import argparse
import contextlib
import io
import os
import subprocess
import sys
import sysconfig
from collections.abc import Iterator


def command_lines(parser: argparse.ArgumentParser, *words: str) -> Iterator[tuple[str, ...]]:
    """Yield a command, and all sub-commands below it."""
    yield words
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, inner in action.choices.items():
                yield from command_lines(inner, *words, name)


def check_help() -> int:
    """Ask for every help, in this process because there are hundreds; returns their number."""
    from node.cli.commands import COMMANDS, command_parser
    from node.cli.entry import main

    lines = [(), *(words for name in COMMANDS for words in command_lines(command_parser(name), name))]
    for words in lines:
        sys.argv, out = ["hivemesh", *words, "--help"], io.TextIOWrapper(io.BytesIO())
        with contextlib.redirect_stdout(out):
            try:
                code = main()
            except SystemExit as leaving:
                code = leaving.code
        out.seek(0)
        text = out.read()
        assert (code, text[:15]) == (0, "usage: hivemesh"), f"{' '.join(sys.argv)}: exit {code}\n{text}"
    return len(lines)


if __name__ == "__main__":
    sys.path.insert(0, os.path.join(sysconfig.get_path("purelib"), "hivemesh", "packages"))
    print(f"Python {sys.version}: {check_help()} commands have their help", flush=True)
    sys.exit(
        subprocess.call([os.path.join(sysconfig.get_path("scripts"), "hivemesh"), "demo"], stdin=subprocess.DEVNULL)
    )
