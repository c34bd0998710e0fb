"""The state file of a workspace."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from node.base.git.index import read_index
from node.base.system.files import read_plain
from node.tasks.worker.in_place import find_untouched, read_in_place
from node.tasks.worker.workspace_parts import WORKSPACE

STATE_BYTES_MAX = 64 << 20
"""Size of a workspace's state, which lists the files that its last task changed; a larger one is not used."""


@dataclass(slots=True)
class WorkspaceState:
    """What the node knows about a workspace.

    Attributes:
        name: Name of its tasks' folder.
        boot: The start of the machine during which it was made.
        tools: Hash of the system and the toolchains that built its files.
        key: The environment's key in that hash; empty up to version 0.6.0.
        stamps: The environment's stamps at its last task.
        setup: Cache key of the setup that has finished in it, or is about to run; else empty.
        setup_saw: The paths of ``--with`` that were there when a part of that setup last ran.
        repeats_installs: That setup wrote into the tree, or failed in part; counts only if its record has no outcomes.
        installed: Folders of the tree that hold dependencies.
        carried: Setting ``tasks.carry`` at the task's start.
        clock_ns: Wall clock minus steady clock at the task's start.
        taken_ns: Steady clock at the task's start.
        ended_ns: A time after the last write of its last task.
        changed_ns: Steady clock when it first kept a change to the files of a clone's answer; 0 without such changes.
        altered: Sent files that this task changed.
        is_warm: The present task got it from an earlier one.
        note: Sentences for the user of the present task, or while it is kept, of the next.
        project: Name of the project, for the list of ``undo``.
        last_task: Id of the last task that got it ready.
        start: The folder of the tree in which that task started.
        returned: That task's ``--artifact`` patterns, from the top of the tree.
        caller: The agent's session that it belongs to; empty for a person.
        is_agents: It is that of such a session, or of a delegated agent.
        private: The paths that were private for its last task.
        wrote_ns: The time at which a task last wrote output other than logs.
        built: For each of its builds, the serial of the last run that wrote it; 0 if it was dropped since.
        detached: The builds, and files in them, that a detached run wrote last.
        has_in_place: Its last task left ignored files in the tree. Version 0.8.0, which would show them to any task,
            cannot read a state with this field, and so gives the workspace up.
        owes_cache: Its first setup is to fill the shared cache, and has not finished; so no command has run in it.
        only_adds: Its last task's setup has only installs that were deferred, so the others outlast its failure.
    """

    name: str
    boot: str
    tools: str = ""
    setup: str = ""
    setup_saw: list[str] = field(default_factory=list)
    repeats_installs: bool = True
    installed: list[str] = field(default_factory=list)
    carried: list[str] = field(default_factory=list)
    clock_ns: int = 0
    taken_ns: int = 0
    ended_ns: int = 0
    changed_ns: int = 0
    altered: list[str] = field(default_factory=list)
    is_warm: bool = False
    note: str = ""
    project: str = ""
    last_task: str = ""
    start: str = ""
    returned: list[str] = field(default_factory=list)
    caller: str = ""
    is_agents: bool = False
    private: list[str] = field(default_factory=list)
    wrote_ns: int = 0
    built: dict[str, int] = field(default_factory=dict)
    detached: list[str] = field(default_factory=list)
    stamps: dict[str, str] = field(default_factory=dict)
    key: str = ""
    has_in_place: bool = False
    owes_cache: bool = False
    only_adds: bool = False


def load_state(folder: Path) -> WorkspaceState | None:
    """Read the state of the workspace in a task's folder; None if it has none."""
    return read_state(folder / WORKSPACE)


def read_state(workspace: Path) -> WorkspaceState | None:
    """Read the state of a workspace; None if it is missing or damaged."""
    try:
        fields = dict(json.loads(read_plain(workspace / "state", STATE_BYTES_MAX) or b"{}"))
        # Earlier releases stored no serials, so their builds count as older than any run.
        fields.setdefault("built", dict.fromkeys(fields.pop("makers", ()), 1))
        return WorkspaceState(**fields)
    except (ValueError, TypeError):
        return None


def sent_paths(workspace: Path) -> set[str]:
    """Return the files and whole folders that were put into a workspace's tree, as far as a crash left that known."""
    state = read_state(workspace)
    paths = set(state.carried) if state else set()
    with suppress(OSError, ValueError):
        id_bytes = 32 if b"sha256" in (workspace / "git" / "config").read_bytes() else 20
        paths.update(read_index(workspace / "git" / "index", id_bytes=id_bytes))
    with suppress(OSError, ValueError):
        states = read_in_place(workspace).states
        if states and (workspace / "tree").is_dir():
            paths.update(find_untouched(workspace / "tree", states))
        else:  # A task has the tree.
            paths.update(states)
    return paths


def not_output(workspace: Path) -> set[str]:
    """Return :func:`sent_paths`, and the folders that the setup installed."""
    state = read_state(workspace)
    return sent_paths(workspace).union(state.installed if state else ())
