"""Checks an installed HiveMesh: ``PYTHON -P tests/installed.py`` runs the ``--help`` of every command and sub-command,
and ``demo``.

It needs nothing but that installation, so that ``.ci/run`` can use it with any Python.
"""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
import sys
import sysconfig


def check_help() -> int:
    """Ask for every help, in this process because there are hundreds; returns their number."""
    from node.cli.commands.help.texts import all_texts
    from node.cli.entry import main

    lines = [(), *map(str.split, all_texts())]
    for words in lines:
        sys.argv, out = ["hivemesh", *words, "--help"], io.TextIOWrapper(io.BytesIO())
        with contextlib.redirect_stdout(out):
            code = main()
        out.seek(0)
        text = out.read()
        assert (code, " ".join(["\nUsage: hivemesh", *words]) in text) == (0, True), (
            f"{' '.join(sys.argv)}: exit {code}\n{text}"
        )
    return len(lines)


if __name__ == "__main__":
    sys.path.insert(0, os.path.join(sysconfig.get_path("purelib"), "hivemesh", "packages"))
    print(f"Python {sys.version}: {check_help()} commands have their help", flush=True)
    sys.exit(
        subprocess.call([os.path.join(sysconfig.get_path("scripts"), "hivemesh"), "demo"], stdin=subprocess.DEVNULL)
    )
