"""Finds the user's login shell."""

from __future__ import annotations

import os
import pwd
from collections.abc import Mapping
from contextlib import suppress


def login_shell(own: Mapping[str, str]) -> str:
    """Return the user's shell."""
    shells = [own.get("SHELL", "")]
    with suppress(KeyError):
        shells.append(pwd.getpwuid(os.getuid()).pw_shell)
    usable = (
        one
        for one in shells
        if one.startswith("/") and os.access(one, os.X_OK) and os.path.basename(one) not in ("nologin", "false")
    )
    return next(usable, "/bin/sh")


def start_options(shell: str) -> list[str]:
    """Return the options with which a shell reads all its start files before it runs the command of ``-c``."""
    return ["-i"] if shell.endswith("csh") else ["-l", "-i"]
