"""``doctor``: checks everything the node needs and shows how to fix it, even while the node is down."""

from __future__ import annotations

import argparse
import os
import re
import shutil
import socket
import stat
import subprocess
import sys
import time
from collections.abc import Mapping
from typing import Any, NamedTuple

from mesh.base.errors import MeshError
from node.cli.client import call
from node.cli.console import Console, counted, size
from node.cli.node.service import check_service
from node.cli.setup.hook_checks import check_hooks
from node.cli.table import print_table
from node.config.settings import Settings, load_settings
from node.home.last_run import read_failure
from node.home.lock import lock_holder
from node.home.paths import Home
from node.system.port_owner import port_holder
from node.terminals.tmux import INSTALL_HINT, VERSION_MIN, find_tmux

DISK_FAIL_BYTES = 100 << 20
DISK_WARN_BYTES = 1 << 30
GIT_OLDEST = (2, 31)
GIT_S = 5.0
"""Longest wait for ``git --version``; then git counts as broken."""
CLOCK_AHEAD_S = 120.0
"""If a file of the home is further in the future than this, the clock was set back."""


_SHOWN = {"root": "root key", "kept": "cache"}
"""Plainer words for names of checks, whose JSON values stay."""


class Check(NamedTuple):
    """Result of one check; the fields are those of ``doctor --json``.

    Attributes:
        check: Name of the check.
        state: ``ok``, ``warn`` (a part of the product does not work) or ``fail``.
        found: The result in one line.
        mend: How to fix it, or empty; with ``ok``, what to do later.
    """

    check: str
    state: str
    found: str
    mend: str = ""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``doctor``."""
    parser.add_argument("--accept-restore", action="store_true", help="use databases that were restored from a backup")
    parser.set_defaults(act=_doctor)


def _doctor(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.accept_restore:
        return _accept(console)
    checks = [check_python(), check_git(), check_tmux(console.environ), check_home(console.home), check_disk(console.home), check_clock(console.home)]
    checks += [*check_root(console.home), *check_task_store(console.home)]
    try:
        settings = load_settings(console.home, console.environ)
        checks += [check_settings(settings), check_kept(console.home, settings), *check_agents(settings)]
        checks += [Check(*row) for row in check_hooks(console, settings)]
        if settings.brain_url:
            from node.cli.setup.model import check_model

            checks.append(Check("model", *check_model(console.home.gate_dir, settings)))
        of_node = _node_checks(console, settings)
        # The node knows the other machines, so its results for clock and root key replace those above.
        checks = [check for check in checks if check.check not in {one.check for one in of_node}] + of_node
    except MeshError as error:
        checks.append(Check("config", "fail", error.message, error.hint))
    checks.append(Check("service", *check_service(console)))
    checks = [check._replace(found=console.advice(check.found), mend=console.advice(check.mend)) for check in checks]
    if console.as_json:
        console.json([check._asdict() for check in checks])
    else:
        below = [[f"{'later' if check.state == 'ok' else 'to fix'}: {check.mend}"] if check.mend else [] for check in checks]
        rows = [(_SHOWN.get(check.check, check.check), check.state, check.found) for check in checks]
        print_table(console, ("CHECK", "STATE", "FOUND"), rows, empty="", below=below)
    return 1 if any(check.state == "fail" for check in checks) else 0


def _accept(console: Console) -> int:
    found: Any = call(console.home, "doctor.accept_restore")
    if console.as_json:
        console.json(found)
    else:
        console.line("the restored databases are accepted; grants are served again" if found["accepted"] else "no database was restored from a backup; there is nothing to accept")
    return 0


def _node_checks(console: Console, settings: Settings) -> list[Check]:
    """Get the checks of the running node; if none runs, check whether one could start."""
    pid = lock_holder(console.home)
    if pid is None:
        from node.home.preflight import faults_of

        faults = [Check("start", "fail", fault.message, fault.hint) for fault in faults_of(console.home)]
        why = read_failure(console.home.log_file)
        stopped = f"not running; the last run {why}. Its log is {console.home.log_file}" if why else "not running"
        return [Check("node", "warn", stopped, "hivemesh up -d"), *faults, check_port(settings), check_sandbox(console)]
    try:
        found: Any = call(console.home, "doctor", timeout_s=20.0)
    except MeshError as error:
        return [Check("node", "fail", f"pid {pid}: {error.message}", error.hint or f"its log is {console.home.log_file}")]
    log = Check("node", "ok", f"running, pid {pid}, log {console.home.log_file}")
    return [log, *(Check(str(one["check"]), str(one["state"]), str(one["found"]), str(one["mend"])) for one in found)]


def check_python() -> Check:
    """Report the version of Python."""
    found = f"{sys.version_info[0]}.{sys.version_info[1]}.{sys.version_info[2]} at {sys.executable}"
    return Check("python", "ok", found)


def check_tmux(environ: Mapping[str, str]) -> Check:
    """Check tmux, in which terminals run."""
    program = find_tmux(environ)
    if program is None:
        return Check("tmux", "warn", "not found, so this machine can have no terminals", INSTALL_HINT)
    try:
        version = subprocess.run([program, "-V"], capture_output=True, text=True, timeout=GIT_S, check=False).stdout.split()[1]
    except (OSError, IndexError, ValueError, subprocess.TimeoutExpired):
        return Check("tmux", "warn", f"{program} does not tell its version", INSTALL_HINT)
    numbers = re.match(r"(\d+)\.(\d+)", version)
    if numbers and (int(numbers[1]), int(numbers[2])) < VERSION_MIN:
        return Check("tmux", "warn", f"{version} at {program} is too old for terminals", INSTALL_HINT)
    return Check("tmux", "ok", f"{version} at {program}")


def check_git() -> Check:
    """Check git, which sends and receives the trees of tasks."""
    program = shutil.which("git")
    if program is None:
        return Check("git", "fail", "not found on PATH", "install git")
    try:
        done = subprocess.run([program, "--version"], capture_output=True, text=True, timeout=GIT_S, check=False)
        version = done.stdout.split()[2]
        numbers = tuple(int(part) for part in version.split(".")[:2])
    except (OSError, subprocess.SubprocessError, IndexError, ValueError):
        return Check("git", "fail", f"{program} does not run", "reinstall git")
    if numbers < GIT_OLDEST:
        return Check("git", "fail", f"{version} at {program}", f"install git {GIT_OLDEST[0]}.{GIT_OLDEST[1]} or newer")
    return Check("git", "ok", f"{version} at {program}")


def check_home(home: Home) -> Check:
    """Check the permissions of the home and of the keys in it."""
    if not os.path.isdir(home.data_dir):
        return Check("home", "ok", f"{home.data_dir} does not exist yet; the first start creates it")
    open_ones = [path for path in (home.config_dir, home.data_dir, home.log_dir) if os.path.isdir(path) and os.stat(path).st_mode & 0o077]
    if home.identity_dir.is_dir():
        keys = sorted(home.identity_dir.iterdir())
        open_ones += [str(path) for path in keys if stat.S_ISREG(path.lstat().st_mode) and path.lstat().st_mode & 0o077]
    if open_ones:
        return Check("home", "fail", f"other users can access {', '.join(open_ones)}", "chmod go= " + " ".join(open_ones))
    if not os.access(home.data_dir, os.W_OK | os.X_OK):
        return Check("home", "fail", f"{home.data_dir} cannot be written", f"chmod u+rwx {home.data_dir}")
    return Check("home", "ok", home.data_dir)


def check_disk(home: Home) -> Check:
    """Check the free disk space of the home."""
    folder = home.data_dir
    while not os.path.isdir(folder):
        folder = os.path.dirname(folder)
    free_bytes = shutil.disk_usage(folder).free
    state = "fail" if free_bytes < DISK_FAIL_BYTES else "warn" if free_bytes < DISK_WARN_BYTES else "ok"
    return Check("disk", state, f"{size(free_bytes)}B free", "" if state == "ok" else f"free some space on the disk of {folder}")


def check_kept(home: Home, settings: Settings) -> Check:
    """Report the size of the cache for tasks."""
    from node.system.cache import kept_at

    kept_bytes = kept_at(home.repos_dir).size_bytes if home.repos_dir.is_dir() else 0
    return Check("kept", "ok", f"{size(kept_bytes)}B cached for later tasks, of at most {size(settings.tasks_kept_bytes_max)}B")


def check_clock(home: Home) -> Check:
    """Check whether files of the home are in the future, which means that the clock was set back."""
    try:
        newest_s = max(entry.stat(follow_symlinks=False).st_mtime for entry in os.scandir(home.data_dir))
    except (OSError, ValueError):
        newest_s = 0.0
    ahead_s = newest_s - time.time()
    if ahead_s > CLOCK_AHEAD_S:
        return Check("clock", "warn", f"files of the home are {ahead_s:.0f} s in the future", "if the clock is wrong, set it; if it is right, it was fast before, and this warning ends by itself")
    return Check("clock", "ok", time.strftime("%Y-%m-%d %H:%M:%S %z"))


def check_root(home: Home) -> list[Check]:
    """Warn if the root key is on this machine: an intruder here could use it to expel every other machine."""
    if not (home.identity_dir / "root.key").exists():
        return []
    return [Check("root", "warn", "the root key of this mesh is on this machine; a thief could expel all others with it", "keep it on paper: hivemesh mesh root export")]


def check_task_store(home: Home) -> list[Check]:
    """Report a task store that cannot be read, which counts as a hold."""
    from node.home.preflight import task_store_fault

    fault = task_store_fault(home)
    return [] if fault is None else [Check("tasks", "fail", f"no task starts, because the holds cannot be read: {fault.message}", fault.hint)]


def check_settings(settings: Settings) -> Check:
    """Check the settings file."""
    if settings.warnings:
        return Check("config", "warn", "; ".join(settings.warnings), "edit the file; all settings: hivemesh config show")
    return Check("config", "ok", f"{counted(len(settings.stated), 'setting')} in the file")


def check_agents(settings: Settings) -> list[Check]:
    """Check the directories in which the agents store their sessions."""
    folders = [("claude", folder, "sessions.claude_dir") for folder in settings.sessions_claude_dir]
    folders += [("codex", folder, "sessions.codex_dir") for folder in settings.sessions_codex_dir]
    checks: list[Check] = []
    for name, folder, key in folders:
        if not folder.is_dir():
            checks.append(Check(name, "warn", f"{folder} does not exist, so no sessions of {name} are shown", f"if it is elsewhere: hivemesh config set {key} DIR"))
        elif not os.access(folder, os.R_OK | os.X_OK):
            checks.append(Check(name, "fail", f"{folder} cannot be read", f"chmod u+rx {folder}"))
        else:
            checks.append(Check(name, "ok", str(folder)))
    return checks


def check_sandbox(console: Console) -> Check:
    """Create a sandbox as for a task; used while no node of this home runs."""
    import tempfile
    from functools import partial
    from pathlib import Path

    import trio

    from node.tasks.launcher.probe import probe_sandbox

    with tempfile.TemporaryDirectory() as folder:
        found = trio.run(partial(probe_sandbox, console.environ, Path(folder), os.uname().machine))
    return Check("sandbox", "ok" if found.works else "warn", found.reason or f"{found.program} works", found.mend)


def check_port(settings: Settings) -> Check:
    """Check whether the ports of ``listen`` are free; used while no node of this home runs."""
    for endpoint in settings.listen:
        if not endpoint.port:
            continue
        family = socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((endpoint.host, endpoint.port))
            except OSError as error:
                holder = port_holder(endpoint.port)
                by = f"in use by {holder.program} (pid {holder.pid})" if holder else str(error.strerror)
                return Check("port", "fail", f"{endpoint}: {by}", "stop that program, or use another port: hivemesh config set listen :PORT")
    return Check("port", "ok", ", ".join(str(one) for one in settings.listen))
