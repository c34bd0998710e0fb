"""Hides the settings of the machine and of the shell that run the tests. ``tests/conftest.py`` gives them an empty home
too.
"""

from __future__ import annotations

import atexit
import os
import shlex
import shutil
import sys
import tempfile
from pathlib import Path

REMOVED = (
    # readline exports these to pytest's workers, where they would override the size of a test's terminal.
    "COLUMNS",
    "LINES",
    # With this one, every command that a test starts would compile its modules again.
    "PYTHONDONTWRITEBYTECODE",
    # The developer's terminal and desktop, which no test may use or open a window on.
    "NO_COLOR",
    "FORCE_COLOR",
    "COLORTERM",
    "TERM_PROGRAM",
    "KITTY_WINDOW_ID",
    "TMUX",
    "TMUX_PANE",
    "SSH_CONNECTION",
    "DISPLAY",
    "WAYLAND_DISPLAY",
    "EDITOR",
    "VISUAL",
    "PAGER",
    "CDPATH",
    "BASH_ENV",
    "ENV",
    # Their node and their agents.
    "HIVEMESH_HOME",
    "HIVEMESH_INVITE",
    "HIVEMESH_PASSPHRASE",
    "HIVEMESH_GIT",
    "HIVEMESH_TERMINAL",
    "XDG_CONFIG_HOME",
    "XDG_DATA_HOME",
    "XDG_STATE_HOME",
    "CLAUDE_CONFIG_DIR",
    "CODEX_HOME",
    "GEMINI_CLI_HOME",
    "ANTHROPIC_API_KEY",
    "OPENAI_API_KEY",
    "CODEX_API_KEY",
)
GIT_FOLDER = "TESTS_GIT_FOLDER"
"""Variable that names the folder of the tests' ``git``; pytest's workers inherit it."""


def hide_settings() -> None:
    """Change this process's environment; call it before a test module copies that."""
    for name in list(os.environ):
        if name in REMOVED or (name.startswith(("GIT_", "ANTHREX_")) and not name.startswith("GIT_SSL")):
            del os.environ[name]
    sys.dont_write_bytecode = False
    os.umask(0o022)
    if GIT_FOLDER not in os.environ and (git := shutil.which("git")):
        # A script and not a variable: the product and many tests give git an environment of their own, with only PATH
        # from here.
        folder = Path(tempfile.mkdtemp(prefix="hivemesh-tests-"))
        atexit.register(shutil.rmtree, folder, ignore_errors=True)
        (folder / "git").write_text(
            f'#!/bin/sh\nGIT_CONFIG_NOSYSTEM=1 GIT_ATTR_NOSYSTEM=1 exec {shlex.quote(git)} "$@"\n'
        )
        for path in (folder, folder / "git"):
            path.chmod(0o755)
        os.environ |= {GIT_FOLDER: str(folder), "PATH": f"{folder}:{os.environ['PATH']}"}
