"""Deletes a node's home for ``init --purge``: only files with the node's own names, because ``--home`` can name any folder."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused
from node.home.lock import lock_home
from node.home.paths import Home
from node.system.remove import remove_parts
from node.tasks.launcher.executor_handle import has_executor

_OF_INIT = r"gate|run|plugins\.json"
_OF_NODE = (
    r"identity|tasks|repos|moving|moved|grants\.pepper|notices\.json"
    r"|(mesh|hive|tasks|sessions|journal|grants|say)\.db(-wal|-shm|\.damaged|\.anew|\.version-\d+)?"
)


def own_paths(home: Home) -> list[Path]:
    """List the files and folders that HiveMesh made; none in a folder in which neither ``init`` nor a node has run."""
    has_run = os.path.exists(home.mesh_db) or os.path.exists(home.identity_dir / "node.key")
    if home.one_folder and not has_run and not os.path.exists(f"{home.gate_dir}/rules.json"):
        return []
    paths = [path for path in (home.config_file, home.mark_file) if os.path.lexists(path)]
    paths += _matching(home.log_dir, r"node\.log(\.\d+)?") + _matching(home.data_dir, _OF_INIT)
    if has_run or not home.one_folder:
        paths += _matching(home.index_dir, r".*\.db(-wal|-shm)?") + _matching(home.data_dir, _OF_NODE)
    return sorted(paths)


def refuse_running_tasks(home: Home) -> None:
    """Refuse while a task runs here, which would outlive the node.

    Raises:
        Refused: A task runs.
    """
    if any(map(has_executor, _matching(home.tasks_dir, ".*"))):
        raise Refused("a task still runs on this machine", reason="busy", hint="find it with `hivemesh tasks`, end it with `hivemesh cancel ID`")


def purge_home(home: Home) -> list[Path]:
    """Delete the files of a home whose node has stopped, and its folders if that empties them; returns what else is in them.

    Raises:
        Refused: A node or a task runs.
        OurFault: Something cannot be deleted.
    """
    if not own_paths(home):
        return []
    with suppress(OSError):
        home.run_dir.mkdir(mode=0o700, parents=True)
    with lock_home(home):
        refuse_running_tasks(home)
        # Those that mark the folder as a home go last, so that a purge that failed can be repeated.
        for path in sorted(own_paths(home), key=lambda path: path.name in ("gate", "mesh.db")):
            trio.run(remove_parts, path.parent.resolve(), [path.name])
            if os.path.lexists(path):
                raise OurFault(f"{path} cannot be deleted", hint="check its permissions, then repeat this command")
    folders = (home.index_dir, Path(home.log_dir), Path(home.config_dir), Path(home.data_dir))
    state = home.mark_file.parent
    for folder in (*folders, *([state] if state.name == "hivemesh" else [])):
        with suppress(OSError):
            os.rmdir(folder)
    return sorted({path for folder in folders for path in _matching(folder, ".*")} - set(folders))


def _matching(folder: str | Path, pattern: str) -> list[Path]:
    try:
        return [Path(folder, name) for name in os.listdir(folder) if re.fullmatch(pattern, name)]
    except OSError:
        return []
