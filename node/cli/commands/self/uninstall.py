"""``self uninstall``: saves the work that exists nowhere else, leaves the fleet, and removes all else of HiveMesh."""

from __future__ import annotations

import argparse
import os
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from mesh.base.readonly_db import read_once
from node.base import replies
from node.base.agents.registry import names_with, title_of
from node.base.config.settings import default_settings
from node.base.home.lock import lock_holder
from node.base.home.paths import Home
from node.base.projects.work_tree import working_folder
from node.base.system.process_table import process_table
from node.base.system.processes import descendants
from node.cli.client import call
from node.cli.commands.self.service import find_service
from node.cli.console import Console, counted, shown
from node.cli.shared.agents.hook_checks import plugins_of, refuse_agents
from node.cli.shared.node.autostart import start_node
from node.cli.shared.node.daemonize import stop_node
from node.hooks.plugins.install import Plugin
from node.machines.uninstall.inventory import Inventory, take_inventory, task_title
from node.machines.uninstall.remove import end_processes, exports_of, remove_files
from node.machines.uninstall.save import PREFIX, SavedFolder
from node.machines.update.installation import Installation
from node.machines.upkeep.purge import own_paths, running_in_clusters, running_tasks
from node.tasks.launcher.executor_handle import read_executor_process
from node.tasks.state.store import live_tasks, terminal_tasks
from node.tasks.state.task import REQUESTED, WORKED, Task, folder_name
from node.tasks.worker.workspace.stable_folder import own_name

LINK_S = 20.0
"""Seconds that ``self uninstall`` waits for a link, to tell another machine that this one leaves."""
_REOPEN_S = 60.0
_LOOK_S = 0.1


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument("--dry-run", action="store_true", help="only list what would be saved, ended and deleted")
    parser.set_defaults(act=_uninstall)


def _uninstall(arguments: argparse.Namespace, console: Console) -> int:
    home = console.home
    try:
        plugins = plugins_of(console, console.read_settings())
    except Usage:  # Invalid settings must not keep anybody from uninstalling.
        plugins = plugins_of(console, default_settings(home, console.environ))
    refuse_agents("self uninstall", home, plugins)
    inventory = take_inventory(home, Path.home(), working_folder())
    answer = _plan(console, plugins, inventory) | {"dry_run": arguments.dry_run}
    is_there = answer["deleted"] or answer["repositories"]
    if not console.as_json:
        _print_plan(console, answer) if is_there else console.line("HiveMesh has no files on this machine.")
    if is_there and not arguments.dry_run:
        _refuse_busy(home)
        console.confirm("Uninstall HiveMesh from this machine?", "nothing was changed")
        try:
            answer |= _carry_out(console, plugins)
        except OSError as error:
            raise OurFault(f"uninstalling stopped: {error}", hint="fix that, then repeat this command") from None
    return console.show(answer, _print_end)


def _plan(console: Console, plugins: list[Plugin], inventory: Inventory) -> dict[str, Any]:
    home = console.home
    deleted = [plugin.root for plugin in plugins if plugin.plan_removal()]
    deleted += [*filter(Path.exists, [find_service(home, console.environ).file]), *own_paths(home), *inventory.folders]
    return {
        "work": [{"name": one.name, "path": str(one.path), "about": one.about} for one in inventory.work],
        "running": [
            *({"name": name, "ends": ends} for name, ends in _tasks(home)),
            *({"name": name, "ends": False} for name in _agents(home)),
        ],
        "elsewhere": inventory.elsewhere,
        "fleet": inventory.fleet,
        "repositories": [
            {"path": str(one.top), "refs": list(one.refs), "work_trees": list(map(str, one.work_trees))}
            for one in inventory.repositories
        ],
        "deleted": list(map(str, deleted)),
        "exported": list(map(str, exports_of(home).receipts)),
        "saved": None,
        "told": None,
        "duplicate": False,
        "in_backup": inventory.is_in_backup,
        "kept": list(map(str, inventory.kept)),
        "remove_package": Installation().removal_command(),
    }


def _tasks(home: Home) -> list[tuple[str, bool]]:
    """Name the unfinished tasks and the terminals, each with whether it runs on this machine."""
    tasks: list[Task] = []
    with suppress(MeshError):
        for side in (REQUESTED, WORKED):
            for read in (live_tasks, terminal_tasks):
                tasks += read_once(home.tasks_db, partial(read, side=side))
    names = {folder_name(task.key): task_title(task) for task in tasks}
    away = [task for task in tasks if task.key.side == REQUESTED and task.worker != task.key.requester]
    return [
        *((names.get(name, f"task {name[:12]}"), True) for name in map(own_name, running_tasks(home))),
        *((f"{task_title(task)} on another machine; its changes stay there", False) for task in away),
    ]


def _task_processes(home: Home) -> set[int]:
    executors = (read_executor_process(folder)[0] for folder in running_tasks(home))
    return {pid for executor in executors if executor for pid in descendants(executor)}


def _agents(home: Home) -> list[str]:
    """Name the agents that the user has started outside HiveMesh."""
    table, of_tasks = process_table(), _task_processes(home)
    return [
        f"{title_of(name)} in {table.command(pid)[1]} (pid {pid}), without your rules"
        for pid in table.pids()
        if (name := table.name(pid)) in names_with("plugin")
        and pid not in of_tasks
        and Path(table.variable(pid, "HOME")) == Path.home()
    ]


def _refuse_busy(home: Home) -> None:
    if os.getpid() in _task_processes(home):
        raise Refused("this would end the terminal that it runs in", reason="busy", hint="run it in another window")
    if folders := running_in_clusters(home):
        hint = f"hivemesh task cancel {folders[0].name[:12]}"
        raise Refused("a task still runs in a cluster", reason="busy", hint=hint)


def _carry_out(console: Console, plugins: list[Plugin]) -> dict[str, object]:
    home, folder = console.home, SavedFolder(Path.home())
    look = partial(take_inventory, home, Path.home(), working_folder())
    # Leaving needs the node and deletes the keys, so all that is at rest is saved before it. The second save, when no
    # process is left, has the final state.
    inventory, running = look(), running_tasks(home)
    folder.save(one for one in inventory.work if one.path not in running)
    left = {}
    if inventory.fleet and not inventory.is_in_backup:  # Leaving would also remove a computer that has restored it.
        left = _leave(console)
    _stop(home)
    end_processes(home)
    inventory = look()
    # After leaving, the root key in the home is that of a new, empty fleet.
    folder.save(one for one in inventory.work if one.path.parent != home.identity_dir)
    if (service := find_service(home, console.environ)).file.exists():
        service.remove()
    for plugin in plugins:
        plugin.remove()
    kept = remove_files(home, inventory)
    if not console.as_json:
        console.line("Uninstalled.")
    return {"saved": str(folder.path) if folder.saved else None, "kept": list(map(str, kept)), **left}


def _leave(console: Console) -> dict[str, object]:
    """Leave the fleet, if the node can start; returns the fields ``told`` and ``duplicate`` of the answer."""
    home = console.home
    console.note(f"Leaving the fleet; this waits up to {LINK_S:.0f} s for another machine.")
    try:
        if not console.has_node():
            start_node(console, ("--runs", "off", "--api", "off"))
        deadline = time.monotonic() + LINK_S
        while not _has_link(home) and time.monotonic() < deadline:
            time.sleep(_LOOK_S)
        left: Any = console.call("leave", {"yes": True}, timeout_s=_REOPEN_S)
    except MeshError as error:
        if getattr(error, "reason", "") == "agent_caller":
            raise
        console.warn(f"warning: this machine cannot leave its fleet: {shown(error.message)}")
        return {"told": 0}
    return {"told": left["told"], "duplicate": bool(left.get("duplicate"))}


def _has_link(home: Home) -> bool:
    return any(peer["link"] == "direct" for peer in call(home, replies.PEERS))


def _stop(home: Home) -> None:
    """Stop the node, which does not answer while it starts again with the key that leaving gave it."""
    deadline = time.monotonic() + _REOPEN_S
    while lock_holder(home) is not None:
        try:
            stop_node(home)
        except MeshError as error:
            if error.kind == Refused.kind or time.monotonic() > deadline:
                raise
            time.sleep(_LOOK_S)


def _print_plan(console: Console, plan: dict[str, Any]) -> None:
    home = console.home
    folders = (home.config_dir, home.data_dir, os.path.dirname(home.log_dir))
    inside = {path: next((one for one in folders if Path(path).is_relative_to(one)), "") for path in plan["deleted"]}
    deleted = list(
        dict.fromkeys(f"HiveMesh's files in {folder}" if folder else path for path, folder in inside.items())
    )
    deleted += [f"the exported lessons in {path}" for path in plan["exported"]]
    for one in plan["repositories"]:
        deleted.append(f"HiveMesh's refs and settings in {one['path']}")
        deleted += [f"the work tree {path}; its branch stays" for path in one["work_trees"]]
    sections = {
        "Saves, because it may exist nowhere else:": [f"{one['path']}: {one['about']}" for one in plan["work"]],
        "Does not save, because it stays on another machine:": plan["elsewhere"],
        "Ends:": [one["name"] for one in plan["running"] if one["ends"]],
        "Does not end:": [one["name"] for one in plan["running"] if not one["ends"]],
        "Leaves the fleet of:": [", ".join(plan["fleet"])] if plan["fleet"] and not plan["in_backup"] else [],
        "Deletes:": deleted,
    }
    for heading, lines in sections.items():
        if lines:
            console.line(heading)
        for line in lines:
            console.text(shown(f"  {line}".replace(f" {Path.home()}/", " ~/")))
    console.flush()
    console.note("To keep settings, rules and lessons, first run: hivemesh self backup FILE")


def _print_end(console: Console, answer: dict[str, Any]) -> None:
    for path in answer["kept"]:
        console.text(f"Not removed: {shown(path)}")
    if answer["dry_run"]:
        console.line("This was a dry run; nothing was changed.")
        return
    if answer["duplicate"]:
        console.text("Another machine runs with this one's key, and stays a member.")
    elif answer["told"]:
        console.line(f"Left the fleet, and told {counted(answer['told'], 'machine')}.")
    elif answer["fleet"] and answer["in_backup"]:
        console.text("A backup has this machine's key, so the machine stays in the fleet.")
        console.text("If no other computer takes its place, run on an admin: hivemesh machine remove NAME")
    elif answer["fleet"]:
        console.text("No other machine could be told. Remove this one there: hivemesh machine remove NAME")
    # Also the folders of earlier runs, which may have been killed before they named theirs.
    for path in sorted(Path.home().glob(f"{PREFIX}*")):
        console.text(f"Your saved work, with a README.txt: {shown(path)}")
    if answer["deleted"]:
        console.line("Restart any agent that still runs; until then it may print hook errors.")
        console.line("Close any HiveMesh screen that is still open.")
    console.line(f"To remove the program: {shown(answer['remove_package'])}")
