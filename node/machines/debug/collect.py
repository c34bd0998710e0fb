"""Collects a bundle from a home, whose node may be up, down or broken; a part that cannot be read says why instead."""

from __future__ import annotations

import json
import os
import platform
import re
import shutil
import stat
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from importlib import metadata
from pathlib import Path
from typing import Any

from mesh.base.clock import rfc3339
from mesh.base.db import Connection, check_readable
from mesh.base.errors import MeshError
from mesh.base.names import base32
from mesh.base.readonly_db import read_once
from node import VERSION
from node.base.agents.all_records import FOLDER_VARIABLES, PROGRAMS
from node.base.config.file import read_keys
from node.base.home.files import DATABASES
from node.base.home.last_run import STACKS_FILE, read_last_run
from node.base.home.lock import lock_holder
from node.base.home.paths import Home
from node.base.journal.events import EVENTS
from node.base.storage.restore_mark import read_mark
from node.base.storage.restore_swap import is_unfinished, path_of
from node.base.system.program import PACKAGES
from node.machines.debug.fields import Fields, number, version
from node.machines.debug.log_lines import location, log_lines_untrusted, read_tail, traceback_untrusted
from node.machines.debug.templates import Templates

FORMAT = 1
EVENTS_MAX = 200
"""Newest events of the journal in a bundle."""
TASKS_MAX = 50
"""Newest tasks in a bundle."""
PROGRAM_S = 5.0
"""Longest wait for a program's version."""

_FILES = (
    "config.toml",
    "identity/node.key",
    "identity/next.key",
    "identity/owner.key",
    "identity/root.key",
    "grants.pepper",
    "hivemesh.mark",
    "plugins.json",
    "gate/rules.json",
    "gate/learned.json",
    "gate/pauses.json",
    *DATABASES,
    *(f"{name}-wal" for name in DATABASES),
)
_LIBRARIES = (
    "trio",
    "apsw",
    "pynacl",
    "cryptography",
    "cbor2",
    "zeroconf",
    "hypercorn",
    "quart-trio",
    "textual",
    "msgspec",
)
_PROGRAMS = {"git": "--version", "tmux": "-V", "bwrap": "--version"}
_VARIABLES = (
    "HIVEMESH_HOME",
    "XDG_CONFIG_HOME",
    "XDG_DATA_HOME",
    "XDG_STATE_HOME",
    "XDG_RUNTIME_DIR",
    *FOLDER_VARIABLES,
    "TMUX",
    "SSH_CONNECTION",
    "DISPLAY",
    "WAYLAND_DISPLAY",
    "WSL_DISTRO_NAME",
    "https_proxy",
    "HTTPS_PROXY",
    "all_proxy",
    "ALL_PROXY",
    "PYTHONPATH",
)


def collect(
    home: Home, environ: Mapping[str, str], ask: Callable[[str], Any], doctor: Callable[[], Any]
) -> dict[str, object]:
    """Build a bundle.

    Args:
        home: The node's folders.
        environ: The environment.
        ask: Calls an operation of the running node.
        doctor: Returns the rows of ``doctor --json``.
    """
    templates = Templates(PACKAGES, EVENTS)
    fields, pid = Fields(templates), lock_holder(home)

    def part(read: Callable[[], object]) -> object:
        try:
            return read()
        except MeshError as error:
            return {"unreadable": fields.text(error.message)}
        except OSError as error:
            return {"unreadable": templates.word(error.strerror)}

    node: dict[str, object] = {"running": pid is not None}
    if (last := read_last_run(home, is_running=pid is not None)) is not None:
        node["last_run"] = {"how": templates.word(last.how), "why": fields.text(last.why)}
    if pid is not None:
        node |= {"process": part(partial(_process, pid)), "status": part(lambda: fields.status(ask("status")))}
        if "unreadable" not in json.dumps(node["status"]):
            node |= {
                "peers": part(lambda: fields.peers(ask("peers"))),
                "waiting": part(lambda: _waiting(ask("debug.bundle"), templates)),
            }
    log = read_tail(home.log_file.with_name("node.log.1")) + b"\n" + read_tail(home.log_file)
    return {
        "format": FORMAT,
        "made_at": rfc3339(time.time_ns() // 1_000_000),
        "system": _system(environ),
        "node": node,
        "doctor": part(lambda: fields.checks(doctor())),
        "settings": part(lambda: fields.settings(read_keys(home.config_file))),
        "home": part(partial(_home, home)),
        "files": {name: part(partial(_file, home, name)) for name in _FILES if os.path.lexists(path_of(home, name))},
        "tasks": part(lambda: [fields.task(row) for row in read_once(home.tasks_db, _tasks)])
        if os.path.exists(home.tasks_db)
        else None,
        "events": part(lambda: _events(home, fields)) if os.path.exists(home.journal_db) else None,
        "log": log_lines_untrusted(log, templates),
        **{
            name: traceback_untrusted(read_tail(home.log_file.with_name(file)).decode(errors="replace"), templates)
            for name, file in (("stderr", "stderr.log"), ("stacks", STACKS_FILE))
        },
    }


def _system(environ: Mapping[str, str]) -> dict[str, object]:
    libraries: dict[str, str | None] = dict.fromkeys(_LIBRARIES)
    for name in _LIBRARIES:
        with suppress(metadata.PackageNotFoundError):
            libraries[name] = version(metadata.version(name))
    return {
        "hivemesh": VERSION,
        "python": version(platform.python_version()),
        "platform": sys.platform,
        "kernel": version(platform.release()),
        "processor": platform.machine(),
        "cores": os.cpu_count(),
        "load": round(os.getloadavg()[0], 1),
        "is_root": os.getuid() == 0,
        "libraries": libraries,
        "programs": {name: _program_version(name, option) for name, option in _PROGRAMS.items()},
        "agents_on_path": [name for name in PROGRAMS if shutil.which(name)],
        "variables_set": [name for name in _VARIABLES if environ.get(name)],
    }


def _program_version(name: str, option: str) -> str | None:
    try:
        return version(
            subprocess.run(
                [name, option], stdin=subprocess.DEVNULL, capture_output=True, timeout=PROGRAM_S, check=False
            ).stdout.decode(errors="replace")
        )
    except (OSError, subprocess.TimeoutExpired):
        return None


def _process(pid: int) -> dict[str, object] | None:
    """Read the node's state, memory, threads and open files; None on a platform without ``/proc``."""
    if not os.path.exists(f"/proc/{pid}/status"):
        return None
    with open(f"/proc/{pid}/status", errors="replace") as file:
        status = file.read()
    found = {
        name: re.search(rf"^{key}:\s+(\d+)", status, re.MULTILINE)
        for name, key in (("memory_kib", "VmRSS"), ("threads", "Threads"))
    }
    return {
        "stopped": re.search(r"^State:\s+[Tt]", status, re.MULTILINE) is not None,
        **{name: match and int(match[1]) for name, match in found.items()},
        "open_files": len(os.listdir(f"/proc/{pid}/fd")),
    }


def _waiting(answer: Any, templates: Templates) -> dict[str, object]:
    """Count the node's tasks by the line at which they wait, which shows a leak, or requests that pile up."""
    shared = {
        location(str(path), int(line), templates): number(count)
        for (path, line), count in answer["waiting"]
        if count > 1
    }
    return {**shared, "other lines": sum(count == 1 for _, count in answer["waiting"])}


def _home(home: Home) -> dict[str, object]:
    mark = read_mark(home.mark_file)
    return {
        "one_folder": home.one_folder,
        "path_bytes": len(os.fsencode(home.data_dir)),
        "mode": f"{stat.S_IMODE(os.stat(home.data_dir).st_mode):04o}",
        "free_bytes": shutil.disk_usage(home.data_dir).free,
        "starts": mark and mark.starts,
        "suspended_after_restore": mark and mark.restored,
        "restore_unfinished": is_unfinished(home),
    }


def _file(home: Home, name: str) -> dict[str, object]:
    status = os.stat(path := path_of(home, name))
    found: dict[str, object] = {
        "bytes": status.st_size,
        "mode": f"{stat.S_IMODE(status.st_mode):04o}",
        "age_s": int(time.time() - status.st_mtime),
    }
    if status.st_uid != os.getuid():
        found["of_another_user"] = True
    if name in DATABASES and stat.S_ISREG(status.st_mode):
        try:
            check_readable(Path(path))
            found["schema"] = number(
                read_once(Path(path), lambda connection: connection.execute("PRAGMA user_version").get)
            )
        except MeshError as error:
            found["fault"] = error.kind
    return found


def _tasks(connection: Connection) -> list[dict[str, object]]:
    columns = (
        "task",
        "attempt",
        "side",
        "requester",
        "worker",
        "state",
        "exit_code",
        "reason",
        "detail",
        "output_bytes",
        "age_s",
        "ran_s",
    )
    query = (
        f"SELECT {', '.join(columns[:-2])}, (? - created_ms) / 1000, (ended_ms - started_ms) / 1000 FROM task ORDER "
        "BY created_ms DESC LIMIT ?"
    )
    rows = connection.execute(query, (time.time_ns() // 1_000_000, TASKS_MAX)).fetchall()
    return [
        {name: base32(value) if isinstance(value, bytes) else value for name, value in zip(columns, row, strict=True)}
        for row in reversed(rows)
    ]


def _events(home: Home, fields: Fields) -> list[object]:
    query = "SELECT at_ms, event, fields FROM events WHERE +at_ms BETWEEN 0 AND 1 << 44 ORDER BY id DESC LIMIT ?"
    rows: list[Any] = read_once(home.journal_db, lambda connection: connection.execute(query, (EVENTS_MAX,)).fetchall())
    found: list[object] = []
    for at_ms, event, text in reversed(rows):
        with suppress(ValueError, TypeError, RecursionError):
            allowed = fields.event(json.loads(text))
            found.append(
                {
                    "at": rfc3339(at_ms),
                    "event": event if event in EVENTS else None,
                    **(allowed if isinstance(allowed, dict) else {}),
                }
            )
    return found
