"""Stand-ins for ``systemctl``, ``loginctl`` and ``launchctl``: they record their calls and never touch the real ones.

Put their folder first on PATH. ``systemctl`` really starts and stops the program of a unit, with the poor environment
that a service has.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).parents[2]
STOP_S = 20.0
"""A program that does not end within this is killed, as systemd does it."""


class ServiceManagers:
    """A folder with the three programs.

    Args:
        folder: Does not exist yet.
        linger: What ``loginctl`` says of the user: ``yes``, ``no``, or empty where it does not know one.
        works: Whether there is a service manager at all.
        refuses: Whether it enables no unit.
    """

    def __init__(self, folder: Path, *, linger: str = "yes", works: bool = True, refuses: bool = False) -> None:
        self.folder = folder
        folder.mkdir()
        (folder / "linger").write_text(linger)
        if works:
            (folder / "works").touch()
        if refuses:
            (folder / "refuses").touch()
        for name in ("systemctl", "loginctl", "launchctl"):
            (folder / name).write_text(f"#!/bin/sh\nexec '{sys.executable}' -S '{__file__}' \"$0\" \"$@\"\n")
            (folder / name).chmod(0o755)

    @property
    def path(self) -> str:
        """PATH with the stand-ins in front."""
        return f"{self.folder}:{os.environ['PATH']}"

    def calls(self) -> list[str]:
        """The command lines since the last look, without those that only ask."""
        record = self.folder / "calls"
        found = record.read_text().splitlines() if record.exists() else []
        record.write_text("")
        return [
            line
            for line in found
            if not any(word in line.split() for word in ("show", "show-environment", "show-user", "print"))
        ]

    def pid(self) -> int:
        """The service's main process, or 0."""
        return _running(self.folder)

    def close(self) -> None:
        """End the service's process."""
        _stop(self.folder)


def _running(folder: Path) -> int:
    from node.base.system.processes import stat_fields

    try:
        pid = int((folder / "pid").read_text())
    except FileNotFoundError:
        return 0
    return pid if stat_fields(pid)[:1] not in ([], [b"Z"]) else 0


def _stop(folder: Path) -> None:
    pid = _running(folder)
    if pid:
        os.kill(pid, signal.SIGTERM)
    end_s = time.monotonic() + STOP_S
    while _running(folder):
        if time.monotonic() > end_s:
            os.kill(pid, signal.SIGKILL)
        time.sleep(0.02)


def _start(folder: Path, unit: str) -> None:
    from node.base.system.systemd import parse_unit

    if _running(folder):
        return
    config = Path(os.environ.get("XDG_CONFIG_HOME") or Path(os.environ["HOME"], ".config"))
    command, environ = parse_unit((config / "systemd/user" / unit).read_bytes())
    poor = {"HOME": os.environ["HOME"], "PATH": "/usr/bin:/bin"}
    null = subprocess.DEVNULL
    process = subprocess.Popen(
        command, env=poor | environ, cwd="/", stdin=null, stdout=null, stderr=null, start_new_session=True
    )
    (folder / "pid").write_text(str(process.pid))


def _answer(folder: Path, name: str, words: list[str]) -> int:
    """Be one of the programs; returns its exit code."""
    if not (folder / "works").exists():
        print("Failed to connect to bus: No medium found", file=sys.stderr)
        return 1
    match name, *words:
        case "loginctl", "show-user", *_:
            linger = (folder / "linger").read_text()
            print(f"Linger={linger}" if linger else "")
        case "loginctl", "enable-linger":
            (folder / "linger").write_text("yes")
        case "systemctl", "--user", "start", unit:
            _start(folder, unit)
        case "systemctl", "--user", "enable", _ if (folder / "refuses").exists():
            print("Failed to enable unit: Read-only file system", file=sys.stderr)
            return 1
        case "systemctl", "--user", "enable", _:
            (folder / "enabled").touch()
        case "systemctl", "--user", "stop", _:
            _stop(folder)
        case "systemctl", "--user", "disable", "--now", _:
            (folder / "enabled").unlink(missing_ok=True)
            _stop(folder)
        case "systemctl", "--user", "show", *_:
            print(
                f"MainPID={_running(folder)}\nUnitFileState="
                f"{'enabled' if (folder / 'enabled').exists() else 'disabled'}"
            )
    return 0


if __name__ == "__main__":
    sys.path.insert(0, str(ROOT))
    _program = Path(sys.argv[1])
    with (_program.parent / "calls").open("a") as _record:
        _record.write(" ".join([_program.name, *sys.argv[2:]]) + "\n")
    sys.exit(_answer(_program.parent, _program.name, sys.argv[2:]))
