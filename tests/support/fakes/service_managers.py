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

ROOT = Path(__file__).parents[3]
STOP_S = 20.0
"""A program that does not end within this is killed, as systemd does it."""
SCRIPT = r"""#!/bin/sh
folder=${0%/*} line="${0##*/} $*"
printf '%s\n' "$line" >>"$folder/calls"
[ -e "$folder/works" ] || { echo "Failed to connect to bus: No medium found" >&2; exit 1; }
pid=0 stat=
{ read -r pid <"$folder/pid"; read -r stat <"/proc/$pid/stat"; } 2>/dev/null
case ${stat##*) } in "" | Z*) pid=0 ;; esac
case $line in
"loginctl show-user"*)
    read -r linger <"$folder/linger"
    echo "${linger:+Linger=$linger}" ;;
"loginctl enable-linger") printf yes >"$folder/linger" ;;
"systemctl --user enable "*)
    [ ! -e "$folder/refuses" ] || { echo "Failed to enable unit: Read-only file system" >&2; exit 1; }
    : >"$folder/enabled" ;;
"systemctl --user show "*)
    [ -e "$folder/enabled" ] && state=enabled || state=disabled
    printf 'MainPID=%s\nUnitFileState=%s\n' "$pid" "$state" ;;
"systemctl --user start "*) [ "$pid" != 0 ] || exec PYTHON "$folder" start "$3" ;;
"systemctl --user stop "*) [ "$pid" = 0 ] || exec PYTHON "$folder" stop ;;
"systemctl --user disable --now "*) exec PYTHON "$folder" disable ;;
esac
"""
"""All three programs. Commands ask them ten times a second, so only starting and stopping pay for an interpreter."""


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
            (folder / name).write_text(SCRIPT.replace("PYTHON", f"'{sys.executable}' -S '{__file__}'"))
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

    config = Path(os.environ.get("XDG_CONFIG_HOME") or Path(os.environ["HOME"], ".config"))
    command, environ = parse_unit((config / "systemd/user" / unit).read_bytes())
    poor = {"HOME": os.environ["HOME"], "PATH": "/usr/bin:/bin"}
    null = subprocess.DEVNULL
    process = subprocess.Popen(
        command, env=poor | environ, cwd="/", stdin=null, stdout=null, stderr=null, start_new_session=True
    )
    (folder / "pid").write_text(str(process.pid))


if __name__ == "__main__":
    sys.path.insert(0, str(ROOT))
    _folder, _action = Path(sys.argv[1]), sys.argv[2]
    if _action == "start":
        _start(_folder, sys.argv[3])
    else:
        if _action == "disable":
            (_folder / "enabled").unlink(missing_ok=True)
        _stop(_folder)
