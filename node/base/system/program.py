"""The command line of ``hivemesh``, for the processes it starts of itself."""

from __future__ import annotations

import os
import sys
from pathlib import Path

PACKAGES = Path(__file__).resolve().parents[3]
"""Directory of the packages ``mesh``, ``node``, ``hive`` and ``query``."""


def command_line() -> list[str]:
    """Return the start of a command line: the interpreter and the launcher (``node.__main__``), both by absolute path.

    So the new process also imports no module from its current directory or ``PYTHONPATH``.
    """
    return [sys.executable, "-E", "-P", str(find_launcher())]


def call_in_child(module: str, function: str, *args: str) -> list[str]:
    """Return the command of an isolated interpreter with this one's packages, which exits with a function's result."""
    end = len(args) + 1
    start = f"import sys; sys.path[:] = sys.argv[{end}:]; from {module} import {function}"
    code = f"{start}; sys.exit({function}(*sys.argv[1:{end}]))"
    return [sys.executable, "-I", "-S", "-c", code, *args, str(PACKAGES), *filter(None, sys.path)]


def find_launcher() -> Path:
    """Return the file of the launcher: in a checkout it is in the package ``node``, in an installation above the
    packages.
    """
    places = (PACKAGES / "node", PACKAGES.parent)
    return next(path for place in places if (path := place / "__main__.py").exists())


def installed_command() -> list[str]:
    """Return the command that starts this installation, also after an update: the console script, by absolute path.

    The launcher's own path contains the version of Python, which an update can change. A checkout that is not installed
    has no console script; then it is :func:`command_line`.
    """
    from importlib import metadata

    try:
        files = metadata.distribution("hivemesh").files or []
    except metadata.PackageNotFoundError:
        files = []
    for file in files:
        script = os.path.normpath(file.locate())
        if file.name == "hivemesh" and os.path.isfile(script) and os.access(script, os.X_OK):
            return [script]
    return command_line()
