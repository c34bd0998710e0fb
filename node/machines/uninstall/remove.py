"""Ends HiveMesh's processes and deletes its files, after its node has stopped."""

from __future__ import annotations

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

import trio

from node.base.home.paths import EXPORTS_FOLDER, Home, read_note
from node.base.system.process_table import ProcessTable, process_table
from node.base.system.processes import DARWIN, send_signal
from node.base.system.remove import remove_entry
from node.learning.sync.export import Exports
from node.machines.uninstall.inventory import Inventory
from node.machines.uninstall.repositories import remove_traces
from node.machines.upkeep.purge import END_S, end_running_tasks, own_paths, purge_home
from node.tasks.launcher.kill import ROUND_S
from node.tasks.launcher.temporary import LINKS, drop_unused_links
from node.tasks.state.clusters import ClusterTable
from node.tasks.state.result import REFS


def end_processes(home: Home) -> None:
    """End tasks, terminals, the tmux server, the outsiders' server, and the hooks and MCP servers of running agents.

    Raises:
        Refused: A node runs, or a task goes on.
    """
    if own_paths(home) and home.run_dir.is_dir():
        end_running_tasks(home)
    table = process_table()
    left = [pid for pid in table.pids() if _serves(home, table, pid)]
    for number in (signal.SIGTERM, signal.SIGKILL):
        for pid in left:
            send_signal(pid, number)
        deadline = time.monotonic() + END_S
        while (left := [pid for pid in left if table.facts(pid)]) and time.monotonic() < deadline:
            time.sleep(ROUND_S)


def _serves(home: Home, table: ProcessTable, pid: int) -> bool:
    """Tell whether a process is a hook, an MCP server or an outsiders' server of this home."""
    words = table.command(pid)[0]
    if any(word.endswith(("/node/hooks/start.py", "/node/mcp/start.py")) for word in words[3:4]):
        return home.data_dir in words
    return "serve" in words and os.path.realpath(home.grants_db) in table.open_files(pid)


def exports_of(home: Home) -> Exports:
    """Return the lessons that were exported to Claude Code's files."""
    return Exports(Path(home.data_dir, EXPORTS_FOLDER))


def remove_files(home: Home, inventory: Inventory) -> list[Path]:
    """Delete all of an inventory whose work is saved; returns what stays.

    The home goes last: it has the records by which a repeated run finds the rest.

    Raises:
        OurFault, Refused, OSError: Something cannot be deleted.
    """
    exports = exports_of(home)
    exports.remove([copy for _, copy in exports.copies()])
    for traces in inventory.repositories:
        remove_traces(traces)
    for folder in inventory.folders:
        trio.run(remove_entry, folder)
    clusters = ClusterTable(Path(home.data_dir, "clusters")).named.values()
    parents = [*inventory.parents, *_remove_sockets(home), *(Path(one.folder) for one in clusters)]
    kept = [*inventory.kept, *inventory.folders, *exports.receipts, *purge_home(home)]
    kept += [traces.git_dir / REFS for traces in inventory.repositories]
    if DARWIN:
        drop_unused_links()
        parents += [LINKS, LINKS.parent]
    for folder in parents:
        with suppress(OSError):
            folder.rmdir()
    return [path for path in kept if os.path.lexists(path)]


def _remove_sockets(home: Home) -> list[Path]:
    """Delete the sockets that a home with a long path has in a runtime folder; returns those folders."""
    noted = [Path(text) for name in ("control.at", "tmux.at") if (text := read_note(str(home.run_dir / name)))]
    outside = [address for address in noted if address.name != "tmux.sock"]
    for address in outside:
        # The other sockets have the name of the control socket after one letter.
        for path in address.parent.glob(f"*{address.name[1:]}"):
            if path.is_socket():
                path.unlink(missing_ok=True)
    return [address.parent for address in outside]
