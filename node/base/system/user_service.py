"""Shared parts of the services of systemd and launchd: the environment, the definition file, and calls of the manager.

A user service is a program that the system's service manager starts when the user logs in.
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from mesh.base.errors import OurFault, write_fault
from node.base.system.disk import replace_file

MANAGER_S = 30.0
"""Seconds that a call of the service manager may take; a longer one counts as failed."""
FILE_BYTES_MAX = 1 << 20
"""Bytes read from a definition file; a longer one is not ours."""
KEPT_VARIABLES = ("XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "SSL_CERT_FILE", "SSL_CERT_DIR", "LANG", "TZ")
"""Variables copied into the service besides PATH: places of files, language and time zone, which a service manager does
not know.
"""
_UNWRITABLE = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff]")
_CREATED = re.compile(rb"Directories created for this file: (\d+)")


class State(NamedTuple):
    """State of a service, as reported by the service manager.

    Attributes:
        enabled: It is started at login.
        pid: Its main process, or None while it is not running.
    """

    enabled: bool
    pid: int | None


class Definition(NamedTuple):
    """Program that a definition file starts.

    Attributes:
        command: The program with its arguments.
        environ: Variables that are set for it.
    """

    command: list[str]
    environ: dict[str, str]


def service_environment(environ: Mapping[str, str], further: tuple[str, ...] = ()) -> dict[str, str]:
    """Select the variables that a service needs from those of a terminal.

    A service manager has a short PATH of its own, without the directories that a shell's startup files add. Other
    variables are left out, because they may contain secrets.

    Args:
        environ: Environment of a command that the user typed.
        further: Names of more variables to keep.
    """
    found = {"PATH": ":".join(_lasting_folders(environ)) or "/usr/local/bin:/usr/bin:/bin"}
    return found | {
        name: environ[name]
        for name in (*KEPT_VARIABLES, *further)
        if environ.get(name) and not _UNWRITABLE.search(environ[name])
    }


def _lasting_folders(environ: Mapping[str, str]) -> list[str]:
    """List the directories of PATH, without those that belong to one shell only."""
    virtual, shell = environ.get("VIRTUAL_ENV"), environ.get("FNM_MULTISHELL_PATH")
    found: list[str] = []
    for folder in environ.get("PATH", "").split(":"):
        if shell and folder.startswith(shell):
            folder = os.path.realpath(folder)  # fnm makes a link for each shell, which is gone after a restart.
        foreign = virtual and folder == os.path.join(virtual, "bin")
        if os.path.isabs(folder) and not foreign and not _UNWRITABLE.search(folder) and folder not in found:
            found.append(folder)
    return found


def check_words(words: list[str]) -> None:
    """Refuse a command that a definition file cannot contain.

    Raises:
        OurFault: A path has a control character or is not UTF-8.
    """
    for word in words:
        if _UNWRITABLE.search(word):
            raise OurFault(
                f"a service cannot be started from {word!r}: the path has a control character or is not UTF-8",
                hint="use another path",
            )


def read_file(path: Path) -> bytes | None:
    """Read a definition file; None if there is none."""
    try:
        with path.open("rb") as file:
            return file.read(FILE_BYTES_MAX)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise OurFault(f"{path} cannot be read: {error.strerror}", hint="check the file's permissions") from None


def write_file(path: Path, render: Callable[[str], bytes]) -> bool:
    """Write a definition file atomically, and the directories it needs.

    Args:
        path: The file.
        render: Makes the content from a comment that it must contain; the comment tells :func:`remove_file` which
            directories to remove.

    Returns:
        Whether the content changed.

    Raises:
        OurFault: The file cannot be written; an older one stays.
    """
    old = read_file(path)
    missing = sum(not parent.exists() for parent in path.parents) if old is None else _created(old)
    new = render(
        f"Written by HiveMesh; deleted by 'hivemesh service remove'. Directories created for this file: {missing}"
    )
    if new == old:
        return False
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(path, new, durable=False, mode=0o666)
    except OSError as error:
        raise write_fault(path, error, hint="check the permissions of its directory and the disk") from None
    return True


def remove_file(path: Path) -> None:
    """Delete a definition file, and the directories that were created for it if they are empty.

    Raises:
        OurFault: The file cannot be deleted.
    """
    created = _created(read_file(path) or b"")
    try:
        path.unlink(missing_ok=True)
    except OSError as error:
        raise OurFault(
            f"{path} cannot be deleted: {error.strerror}", hint="check the permissions of its directory"
        ) from None
    with suppress(OSError):
        for folder in path.parents[:created]:
            folder.rmdir()


def _created(content: bytes) -> int:
    found = _CREATED.search(content)
    return int(found[1]) if found else 0


class Answer(NamedTuple):
    """Result of a call of the service manager.

    Attributes:
        works: It ended with exit code 0.
        text: Its output, or why it failed.
    """

    works: bool
    text: str


def call_manager(*words: str, text: str = "") -> Answer:
    """Run a program of the service manager, such as ``systemctl``.

    Args:
        words: The command line.
        text: Its standard input.
    """
    try:
        done = subprocess.run(
            words, input=text, capture_output=True, encoding="utf-8", errors="replace", timeout=MANAGER_S, check=False
        )
    except FileNotFoundError:
        return Answer(False, f"{words[0]} is not installed")
    except (OSError, subprocess.TimeoutExpired) as error:
        return Answer(False, f"{words[0]}: {error}")
    works = done.returncode == 0
    return Answer(
        works,
        done.stdout if works else done.stderr.strip().partition("\n")[0] or f"{words[0]} ended with {done.returncode}",
    )
