"""Checks of the node for ``doctor``: its settings, databases and ports, whether it answers, and why it does not run."""

from __future__ import annotations

import shutil
import socket
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from mesh.base.errors import Damaged, MeshError
from node import VERSION
from node.base import replies
from node.base.agents.catalog import JOB_AGENTS
from node.base.agents.registry import title_of
from node.base.config.addresses import Endpoint
from node.base.config.settings import Settings, load_settings
from node.base.home.last_run import STACKS_FILE, read_last_run
from node.base.home.lock import lock_holder
from node.base.home.paths import Home
from node.base.operations.checks import Check
from node.base.system.build import BUILD, compare, label
from node.base.system.port_owner import port_holder
from node.base.system.processes import stat_fields
from node.cli.client import NodeError, call
from node.cli.commands.doctor.machine_checks import check_sandbox
from node.cli.commands.status import STATUS_S
from node.cli.console import counted

CHECKS_S = 45.0
"""Longest wait for the checks of a node that has answered ``status``."""
CRASH_SHOWN_S = 86_400
"""Time for which a running node's row names the crash of the run before it."""
START = "hivemesh up -d"
RESTART = f"hivemesh down && {START}"


def check_settings(home: Home, environ: Mapping[str, str], on_loaded: Callable[[Settings], None]) -> Check:
    """Check the settings file, and pass on the settings if a node could start with them."""
    try:
        settings = load_settings(home, environ)
    except MeshError as error:
        if error.reason == "rules":
            return Check(
                "config", "fail", error.message, f"this names the line, and how to remove it: {error.hint}", "rules"
            )
        return Check("config", "fail", error.message, error.hint, "setting")
    on_loaded(settings)
    if settings.warnings:
        return Check(
            "config",
            "warn",
            "; ".join(settings.warnings),
            "edit the file; all settings: hivemesh config list",
            "setting",
        )
    return Check("config", "ok", f"{counted(len(settings.stated), 'setting')} in the file")


def check_databases(home: Home) -> list[Check]:
    """Check every database and state file; a task store that cannot be read counts as a hold. A running node names
    earlier losses itself.
    """
    from node.base.home.damaged import loss_warnings
    from node.base.home.preflight import database_faults, repair
    from node.machines.diagnosis import judge_warning
    from node.machines.state_files import damaged_state_files

    checks = []
    for path, fault in database_faults(home).items():
        name, effect = (
            ("tasks", "no task starts, because the holds cannot be read: ")
            if path == home.tasks_db
            else ("databases", "")
        )
        checks.append(
            Check(name, "fail", effect + fault.message, fault.hint, "database" if isinstance(fault, Damaged) else None)
        )
    checks += [
        Check("databases", "warn", f"{path} is damaged", repair(file), "database")
        for file, paths in damaged_state_files(home).items()
        for path in paths
    ]
    if lock_holder(home) is None:
        checks += map(judge_warning, loss_warnings(Path(home.data_dir)))
    return checks or [Check("databases", "ok", "none is damaged")]


def check_ports(home: Home, settings: Settings) -> list[Check]:
    """Check whether the ports of the mesh and of the HTTP interface are free, unless the node runs."""
    if lock_holder(home) is not None:
        return []
    checks = [Check("port", "ok", ", ".join(map(str, settings.listen)))]
    if taken := next(filter(None, map(_why_taken, settings.listen)), ""):
        checks = [
            Check(
                "port",
                "fail",
                taken,
                "stop that program, or use another port: hivemesh config set listen :PORT",
                "port",
            )
        ]
    if settings.api_listen and (taken := _why_taken(settings.api_listen)):
        checks.append(
            Check(
                "http",
                "warn",
                taken,
                "stop that program, or use another port: hivemesh config set api.listen 127.0.0.1:PORT",
                "http",
            )
        )
    return checks


def _why_taken(endpoint: Endpoint) -> str:
    if not endpoint.port:
        return ""
    try:
        with socket.socket(socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((endpoint.host, endpoint.port))
    except OSError as error:
        holder = port_holder(endpoint.port)
        return (
            f"{endpoint}: in use by {holder.program} (pid {holder.pid})" if holder else f"{endpoint}: {error.strerror}"
        )
    return ""


def check_node(home: Home, environ: Mapping[str, str], settings: Settings | None) -> list[Check]:
    """Get the checks of the running node; if none runs, say why, and check whether one could start."""
    pid = lock_holder(home)
    if pid is None:
        from node.base.home.preflight import faults_of

        faults = [Check("start", "fail", fault.message, fault.hint) for fault in faults_of(home)]
        return [_stopped(home), *faults, check_sandbox(environ, settings)]
    try:
        status = call(home, replies.STATUS, timeout_s=STATUS_S)
        found: Any = call(home, "doctor", timeout_s=CHECKS_S)
    except NodeError as error:
        return [Check("node", "fail", f"pid {pid}: {error.message}", error.hint or f"its log is {home.log_file}")]
    except MeshError as error:
        return [_silent(home, pid, error) if lock_holder(home) == pid else _stopped(home)]
    running = f"running, pid {pid}, log {home.log_file}"
    last = read_last_run(home, is_running=True)
    if last is not None and last.how == "crashed" and status["node"]["uptime_s"] < CRASH_SHOWN_S:
        running += f"; the run before it {last.why}"
    checks = [
        Check(str(one["check"]), str(one["state"]), str(one["found"]), str(one["mend"]), one.get("trouble"))
        for one in found
    ]
    return [Check("node", "ok", running), *_check_version(status["node"]), *_check_path(status, environ), *checks]


def _stopped(home: Home) -> Check:
    last = read_last_run(home)
    if last is None:
        return Check("node", "warn", "not running", START, "stopped")
    mend = {
        "failed": f"{last.hint}; then: {START}" if last.hint else START,
        "crashed": f"{START}; please report this, with the file of: hivemesh self debug",
        "killed": f"{START}; to start it at every login: hivemesh self service install",
    }
    return Check("node", "warn", f"not running; {last}", mend[last.how], "start" if last.how == "failed" else last.how)


def _silent(home: Home, pid: int, error: MeshError) -> Check:
    """Report a node that has locked its home and does not answer; its process id may be unknown, and 0 would mean the
    user's own shell.
    """
    found = f"pid {pid or 'unknown'}: {error.message}. Its log is {home.log_file}"
    if not pid:
        return Check("node", "fail", found, f"end the process that has {home.data_dir}/run/lock open", "hung")
    if stat_fields(pid)[:1] == [b"T"]:
        return Check(
            "node",
            "fail",
            f"pid {pid} is suspended, as by Ctrl-Z. Its log is {home.log_file}",
            f"kill -CONT {pid}",
            "hung",
        )
    mend = (
        f"if it is not just starting, end it: kill -USR1 {pid}; then: {START}; "
        f"{STACKS_FILE} beside the log shows where it hung"
    )
    return Check("node", "fail", found, mend, "hung")


def _check_version(node: Mapping[str, Any]) -> list[Check]:
    """Compare this command with the running node."""
    theirs, ours = label(str(node["version"]), node.get("build") or ""), label(VERSION, BUILD)
    relation = compare(theirs, ours)
    if relation in ("same", "unknown"):
        return []
    mend = (
        "this command is of an older installation; remove that, or put the newer one first on PATH"
        if relation == "newer"
        else RESTART
    )
    return [Check("version", "warn", f"the node runs {theirs}, this command is {ours}", mend, "outdated")]


def _check_path(status: Mapping[str, Any], environ: Mapping[str, str]) -> list[Check]:
    """Name the agents that this terminal finds and the node does not."""
    known = status.get("agents", JOB_AGENTS)
    hidden = [
        (title_of(name), path)
        for name in JOB_AGENTS
        if name not in known and (path := shutil.which(name, path=environ.get("PATH")))
    ]
    mend = f"restart it from this terminal: {RESTART}; with a service: hivemesh self service install"
    return [
        Check("agent", "warn", f"the node cannot start {title}, which this terminal finds at {path}", mend, "agent")
        for title, path in hidden
    ]
