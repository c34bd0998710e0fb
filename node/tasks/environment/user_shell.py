"""The worker's own shell: its variables after the start files, and the real programs behind its version managers.

A node that a service started lacks what ``~/.bashrc`` adds, and nvm, pyenv and their like exist only there. Only the
user's own programs are run, in the user's home and never in a task's tree. Their answers are remembered, since a shell
takes up to a second to start.
"""

from __future__ import annotations

import math
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import takewhile

from node.base.system.login_shell import login_shell, start_options
from node.tasks.environment.installers import NODE, PYTHON
from node.tasks.launcher.bwrap import is_system

ANSWER_S = 15.0
"""Longest wait for the login shell or a program that is asked for its version; then the node's own variables are used,
or the program is left out.
"""
RETRY_S = 60.0
"""Time after which one that failed is asked again."""
ANSWER_BYTES_MAX = 1 << 20
"""Bytes read of such an answer; the rest is ignored."""
ANSWERS_MAX = 256
"""Answers that are remembered; with more, all are asked again."""
PROGRAMS = {PYTHON: "python3", NODE: "node"}
_MARK = "=hivemesh="
_PRINT_VARIABLES = f"exec /bin/sh -c 'printf {_MARK}; exec /usr/bin/env -0'"
_QUESTIONS = {
    PYTHON: (
        "-I",
        "-S",
        "-c",
        "import os, sys; print('%d.%d.%d' % sys.version_info[:3], '-', os.path.realpath(sys.executable))",
    ),
    NODE: ("-p", "[process.versions.node, process.release.lts || '-', process.execPath].join(' ')"),
}
_START_FILES = (
    ".profile",
    ".bash_profile",
    ".bash_login",
    ".bashrc",
    ".zshenv",
    ".zprofile",
    ".zshrc",
    ".config/fish/config.fish",
    ".config/fish/conf.d",
    ".config/fish/fish_variables",
    ".nvm/alias/default",
    ".nvm/versions/node",
    ".pyenv/version",
    ".nodenv/version",
    ".rbenv/version",
    ".tool-versions",
    ".config/mise/config.toml",
    ".local/share/fnm/aliases",
    ".volta/tools/user/platform.json",
    ".rustup/settings.toml",
    ".local/bin",
    ".python-version",
)
"""Files in the home whose change may give the shell other programs."""


@dataclass(frozen=True, slots=True)
class Runtime:
    """An installed Python or Node.

    Attributes:
        path: The real program, behind shims and links.
        version: Three numbers.
        lts: Code name of a Node release with long-term support, or empty.
    """

    path: str
    version: str
    lts: str = ""


class UserShell:
    """Answers of the user's shell and programs. Its methods block, so they run in threads.

    Args:
        own: The node's environment.
    """

    def __init__(self, own: Mapping[str, str]) -> None:
        self._own = own
        self.home = own.get("HOME", "/")
        self._lock = threading.Lock()
        self._answers: dict[tuple[object, ...], tuple[str, float]] = {}
        self._variables: tuple[str, dict[str, str]] | None = None

    def variables(self) -> dict[str, str]:
        """Return the environment after the start files.

        ``/etc/profile`` may reset PATH, so what precedes the system's folders in the node's own PATH still does.
        """
        listed = self._listed()
        if self._variables is None or self._variables[0] != listed:
            self._variables = (listed, self._parse_variables(listed))
        return dict(self._variables[1])

    def _parse_variables(self, listed: str) -> dict[str, str]:
        found = {**self._own, **dict(entry.split("=", 1) for entry in listed.split("\0") if "=" in entry)}
        of_shell, of_node = (
            [os.path.normpath(one) for one in env.get("PATH", "").split(":") if one.startswith("/")]
            for env in (found, self._own)
        )
        added = [
            one for folders in (of_shell, of_node) for one in takewhile(lambda folder: not is_system(folder), folders)
        ]
        return {**found, "PATH": ":".join(dict.fromkeys((*added, *of_shell, *of_node)))}

    def fresh_names(self) -> set[str]:
        """Name the variables of a login shell that inherits none from the shell that started the node."""
        shell = login_shell(self._own)
        env = {name: self._own[name] for name in ("HOME", "USER", "LOGNAME", "SHELL", "PATH") if name in self._own}
        # The answer is remembered by the command, which the space tells from the usual one.
        listed = self._ask([shell, *start_options(shell), "-c", f"{_PRINT_VARIABLES} "], env).partition(_MARK)[2]
        return {entry.partition("=")[0] for entry in listed.split("\0")}

    def forget_variables(self) -> None:
        """Have the shell read its start files again when it is next asked."""
        with self._lock:
            self._answers = {key: answer for key, answer in self._answers.items() if _PRINT_VARIABLES not in key}

    def answers(self) -> bool:
        """Check whether the shell got through its start files."""
        return bool(self._listed())

    def _listed(self) -> str:
        shell = login_shell(self._own)
        return self._ask([shell, *start_options(shell), "-c", _PRINT_VARIABLES], self._own).partition(_MARK)[2]

    def ask(self, words: Sequence[str]) -> str:
        """Run a program of the user as the shell would, and return its output; empty if it is missing or fails."""
        env = self.variables()
        program = shutil.which(words[0], path=env["PATH"])
        return self._ask([program, *words[1:]], env).strip() if program else ""

    def version_text(self, program: str) -> str:
        """Return what a program prints as its version, without starting the shell."""
        return self._ask([program, "version" if program.endswith("/go") else "--version"], self._own)

    def runtime(self, language: str, program: str = "") -> Runtime | None:
        """Ask Python or Node for its version and real path; None if it does not run.

        Args:
            language: ``python`` or ``node``.
            program: Its path; empty for the one that the shell starts.
        """
        words = self.ask([program or PROGRAMS[language], *_QUESTIONS[language]]).rpartition("\n")[2].split(" ", 2)
        if len(words) != 3 or not words[0].replace(".", "").isdecimal() or not os.path.isfile(words[2]):
            return None
        return Runtime(words[2], words[0], words[1].strip("-"))

    def _ask(self, argv: list[str], env: Mapping[str, str]) -> str:
        key = (*argv, *map(_changed_ns, (argv[0], *(f"{self.home}/{name}" for name in _START_FILES))))
        with self._lock:
            if time.monotonic() >= self._answers.get(key, ("", -math.inf))[1]:
                if len(self._answers) >= ANSWERS_MAX:
                    self._answers.clear()
                answer = _output_of(argv, env, self.home)
                self._answers[key] = answer, math.inf if answer else time.monotonic() + RETRY_S
            return self._answers[key][0]


def _changed_ns(path: str) -> int:
    try:
        return os.stat(path).st_ctime_ns
    except OSError:
        return 0


def _output_of(argv: list[str], env: Mapping[str, str], home: str) -> str:
    """Run a program without a terminal. Its output goes to a file, because a start file may leave an ssh-agent that
    holds a pipe open.
    """
    with suppress(OSError), tempfile.TemporaryFile() as output:
        cwd = home if os.path.isdir(home) else "/"
        with subprocess.Popen(
            argv,
            env=env,
            cwd=cwd,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ) as process:
            try:
                process.wait(ANSWER_S)
            except subprocess.TimeoutExpired:
                with suppress(ProcessLookupError, PermissionError):  # It may be ending already.
                    os.killpg(process.pid, signal.SIGKILL)
        if process.returncode == 0:
            return os.fsdecode(os.pread(output.fileno(), ANSWER_BYTES_MAX, 0))
    return ""
