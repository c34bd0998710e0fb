"""Checks of this machine for ``doctor``: programs, permissions, disk, clock, limits of the system and the sandbox."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import stat
import subprocess
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.operations.checks import Check
from node.base.system.free_space import DISK_WARN_BYTES
from node.base.system.inotify import FolderWatches
from node.base.system.optional_calls import memory_file
from node.base.system.packages import install_advice
from node.base.system.processes import LINUX
from node.cli.console import size
from node.terminals.tmux import VERSION_MIN, find_tmux, install_hint

DISK_FAIL_BYTES = 100 << 20
GIT_OLDEST = (2, 31)
GIT_S = 5.0
"""Longest wait for ``git --version``; then git counts as broken."""
CLOCK_AHEAD_S = 120.0
"""If a file of the home is further in the future than this, the clock was set back."""
_WATCHES_WANTED = {"fs.inotify.max_user_watches": 1_048_576, "fs.inotify.max_user_instances": 1024}


def check_python() -> Check:
    """Report the version of Python, and try the system call that some of its builds lack and no sandbox
    starts without.
    """
    found = f"{sys.version_info[0]}.{sys.version_info[1]}.{sys.version_info[2]} at {sys.executable}"
    try:
        if LINUX:
            os.close(memory_file(b""))
    except (OSError, ImportError):
        return Check(
            "python",
            "warn",
            f"{found} cannot call memfd_create, which the sandbox needs",
            "install HiveMesh with another Python, such as the system's",
        )
    return Check("python", "ok", found)


def check_tmux(environ: Mapping[str, str]) -> Check:
    """Check tmux, in which terminals run."""
    program = find_tmux(environ)
    if program is None:
        return Check("tmux", "warn", "not found, so this machine can have no terminals", install_hint(), "tmux")
    try:
        version = subprocess.run(
            [program, "-V"], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=GIT_S, check=False
        ).stdout.split()[1]
    except (OSError, IndexError, ValueError, subprocess.TimeoutExpired):
        return Check("tmux", "warn", f"{program} does not tell its version", install_hint(), "tmux")
    numbers = re.match(r"(\d+)\.(\d+)", version)
    if numbers and (int(numbers[1]), int(numbers[2])) < VERSION_MIN:
        return Check("tmux", "warn", f"{version} at {program} is too old for terminals", install_hint(), "tmux")
    return Check("tmux", "ok", f"{version} at {program}")


def check_git() -> Check:
    """Check git, which sends and receives the trees of tasks."""
    from node.tasks.apply.merge import MERGE_SINCE

    program = shutil.which("git")
    if program is None:
        return Check("git", "fail", "not found on PATH", install_advice("git"), "git")
    try:
        done = subprocess.run(
            [program, "--version"], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=GIT_S, check=False
        )
        version = done.stdout.split()[2]
        numbers = tuple(int(part) for part in version.split(".")[:2])
    except (OSError, subprocess.SubprocessError, IndexError, ValueError):
        return Check("git", "fail", f"{program} does not run", "reinstall git", "git")
    mend = f"install git {MERGE_SINCE} or newer"
    if numbers < GIT_OLDEST:
        return Check("git", "fail", f"{version} at {program}", mend, "git")
    if numbers < tuple(map(int, MERGE_SINCE.split("."))):
        return Check(
            "git",
            "warn",
            f"{version} at {program} is too old for jobs, and to merge a result into a changed work tree",
            mend,
            "git",
        )
    return Check("git", "ok", f"{version} at {program}")


def check_home(home: Home) -> Check:
    """Check the owner and the permissions of the home and of the keys in it."""
    if not os.path.lexists(home.data_dir):
        return Check("home", "ok", f"{home.data_dir} does not exist yet; the first start creates it")
    if not os.path.isdir(home.data_dir):
        return Check(
            "home",
            "fail",
            f"{home.data_dir} is no folder",
            "move it away, or choose another home with --home DIR",
            "owner",
        )
    folders = [path for path in dict.fromkeys((home.config_dir, home.data_dir, home.log_dir)) if os.path.isdir(path)]
    keys = _entries(home.identity_dir)
    parts = [
        *map(os.path.realpath, folders),
        *keys,
        str(home.log_file),
        *_entries(Path(home.data_dir, "run")),
        *map(str, Path(home.data_dir).glob("*.db*")),
    ]
    if foreign := [path for path in parts if (found := _status(path)) and found.st_uid != os.getuid()]:
        more = f" and {len(foreign) - 1} more belong" if foreign[1:] else " belongs"
        return Check(
            "home",
            "fail",
            f"{foreign[0]}{more} to another user",
            f"run hivemesh as that user; or, if this home is yours: sudo chown -R {os.getuid()} {shlex.join(folders)}",
            "owner",
        )
    files = [path for path in keys if (found := _status(path)) and stat.S_ISREG(found.st_mode)]
    if open_ones := [path for path in (*folders, *files) if os.stat(path).st_mode & 0o077]:
        return Check(
            "home",
            "fail",
            f"other users can access {', '.join(open_ones)}",
            f"chmod go= {shlex.join(open_ones)}",
            "keys",
        )
    if not os.access(home.data_dir, os.W_OK | os.X_OK):
        if os.statvfs(home.data_dir).f_flag & os.ST_RDONLY:
            return Check(
                "home",
                "fail",
                f"{home.data_dir} is on a disk that is mounted read-only",
                "check that disk, and mount it for writing",
                "disk",
            )
        return Check(
            "home", "fail", f"{home.data_dir} cannot be written", f"chmod u+rwx {shlex.quote(home.data_dir)}", "owner"
        )
    return Check("home", "ok", home.data_dir)


def _entries(folder: Path) -> list[str]:
    with suppress(OSError):
        return sorted(map(str, folder.iterdir()))
    return []


def _status(path: str) -> os.stat_result | None:
    with suppress(OSError):
        return os.lstat(path)
    return None


def check_disk(home: Home) -> Check:
    """Check the free disk space of the home."""
    folder = home.data_dir
    while not os.path.isdir(folder):
        folder = os.path.dirname(folder)
    free_bytes = shutil.disk_usage(folder).free
    if free_bytes >= DISK_WARN_BYTES:
        return Check("disk", "ok", f"{size(free_bytes)}B free")
    mend = f"free some space on the disk of {folder}; for HiveMesh's part of it: hivemesh self disk"
    return Check("disk", "fail" if free_bytes < DISK_FAIL_BYTES else "warn", f"{size(free_bytes)}B free", mend, "disk")


def check_kept(home: Home, settings: Settings) -> Check:
    """Report the size of the cache for tasks."""
    from node.base.system.cache import measure

    kept_bytes = measure(home.repos_dir).size_bytes
    return Check(
        "kept", "ok", f"{size(kept_bytes)}B cached for later tasks, of at most {size(settings.tasks_kept_bytes_max)}B"
    )


def check_clock(home: Home) -> Check:
    """Check whether files of the home are in the future, which means that the clock was set back."""
    try:
        newest_s = max(entry.stat(follow_symlinks=False).st_mtime for entry in os.scandir(home.data_dir))
    except (OSError, ValueError):
        newest_s = 0.0
    ahead_s = newest_s - time.time()
    if ahead_s > CLOCK_AHEAD_S:
        return Check(
            "clock",
            "warn",
            f"files of the home are {ahead_s:.0f} s in the future",
            "if the clock is wrong, set it; if it is right, it was fast before, and this warning ends by itself",
            "clock",
        )
    return Check("clock", "ok", time.strftime("%Y-%m-%d %H:%M:%S %z"))


def check_root(home: Home) -> list[Check]:
    """Warn if the root key is on this machine: an intruder here could use it to expel every other machine."""
    if not os.path.exists(home.identity_dir / "root.key"):
        return []
    return [
        Check(
            "root",
            "warn",
            "the root key of this mesh is on this machine; a thief could expel all others with it",
            "keep it on paper: hivemesh machine key root export",
        )
    ]


def check_watches() -> list[Check]:
    """Try to watch one more folder, as the node does for each folder of transcripts."""
    watches = FolderWatches()
    watches.add("/")
    if not watches.limit:
        return []
    mend = (
        f"sudo sysctl {watches.limit}={_WATCHES_WANTED[watches.limit]}; "
        "put that into /etc/sysctl.conf too, and restart the node"
    )
    return [Check("inotify", "warn", f"the system's limit {watches.limit} is reached", mend, "inotify")]


def check_sandbox(environ: Mapping[str, str], settings: Settings | None) -> Check:
    """Create a sandbox as for a task; used while no node of this home runs. Without valid settings the
    defaults count.
    """
    import tempfile
    from functools import partial

    import trio

    from node.machines.diagnosis import judge_sandbox
    from node.tasks.launcher.probe import probe_sandbox

    setting, runs, shown = (
        (settings.tasks_sandbox, settings.runs, settings.tasks_sandbox_read) if settings else ("auto", "ask", ())
    )
    with tempfile.TemporaryDirectory() as folder:
        found = trio.run(partial(probe_sandbox, environ, Path(folder), os.uname().machine, shown))
    return judge_sandbox(found, setting, runs, f"{found.program} works")
