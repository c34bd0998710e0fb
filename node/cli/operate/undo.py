"""``undo``: lists the work that was set aside on this machine, and puts it back. It needs no running node."""

from __future__ import annotations

import argparse
import os
import time

from mesh.base.clock import rfc3339
from mesh.base.errors import NOT_FOUND, OurFault, Usage
from mesh.base.ids import find_by_id
from node.base.operations.caller import CallerGuard, read_makers, refuse_agents_here
from node.base.operations.operation import Operation
from node.cli.console import Console, age, counted, shown
from node.cli.table import Column, print_table
from node.hooks.gate.work_tree import is_within, resolved
from node.hooks.undo.repository import tree_around
from node.hooks.undo.store import Copy, list_copies, make_room

HEADS = (
    Column("ID"),
    Column("AGE"),
    Column("PROJECT", 1, 10),
    Column("WHAT", 0, 18),
    Column("FILES"),
    Column("BY", 2),
    Column("PATH", 3),
)
NAMES_SHOWN = 5
"""Names of one copy in the table, unless ``-v`` is given."""
ID_CHARS_MIN = 4


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``undo``."""
    parser.add_argument(
        "id", nargs="?", metavar="ID", help="put this copy back; what it would overwrite is set aside first"
    )
    parser.add_argument(
        "--all", action="store_true", help="also list the routine copies, made before scripts and unknown programs"
    )
    parser.add_argument("--diff", action="store_true", help="only show how the copy would change your files")
    parser.set_defaults(act=_undo)


def _undo(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.id is None:
        if arguments.diff:
            raise Usage("--diff needs the id of a copy", hint="hivemesh undo --all lists them")
        return _list(console, with_routine=arguments.all)
    copy = _find(arguments.id, console)
    return _preview(copy, console) if arguments.diff else _put_back(copy, console)


def _as_json(copy: Copy) -> dict[str, object]:
    return {
        "id": copy.id,
        "what": copy.what,
        "project": copy.project,
        "path": copy.path,
        "files": list(copy.files),
        "by": copy.by,
        "at": rfc3339(copy.at_ms),
        "expires_at": rfc3339(copy.expires_at_ms),
        "files_count": copy.files_count,
        "routine": copy.is_routine,
    }


def _visible(console: Console) -> list[Copy]:
    """List all copies for a person, and for an agent those of the repository in which its own process runs."""
    copies = list_copies(console.home.undo_dir, with_routine=True)
    agent = CallerGuard(read_makers(console.home)).admit(
        Operation("undo", "", agents="allowed"), {}, os.getpid(), lambda: ()
    )
    if agent is None:
        return copies
    # Codex's server runs the commands of all its sessions, so there only the command's folder tells the project.
    folder = os.getcwd() if agent.server else agent.folder
    if not folder:
        return []
    tree = tree_around(resolved(folder))
    return [
        copy
        for copy in copies
        if (copy.repository == tree.common_dir if copy.repository else is_within(copy.path, tree.top))
    ]


def _list(console: Console, *, with_routine: bool) -> int:
    now_ms = time.time_ns() // 1_000_000
    make_room(console.home.undo_dir, now_ms)
    visible = _visible(console)
    copies = [copy for copy in visible if with_routine or not copy.is_routine]
    if console.as_json:
        console.json([_as_json(copy) for copy in copies])
        return 0
    rows = [
        (copy.id, age((now_ms - copy.at_ms) / 1000), copy.project, copy.what, _names(copy, console), copy.by, copy.path)
        for copy in copies
    ]
    below = [[os.path.join(copy.path, name) for name in copy.files] for copy in copies] if console.verbose else ()
    empty = "no call is known to have discarded work" if visible else "nothing was set aside on this machine"
    print_table(console, HEADS, rows, empty=empty, below=below)
    console.flush()
    if any(copy.is_routine for copy in copies):
        console.note('a copy "before" a call also stands for later calls that found the same files')
        console.note("to look at one: hivemesh undo ID --diff; to put it back: hivemesh undo ID")
    elif copies:
        console.note(f"to put one back: hivemesh undo {copies[0].id}")
    if len(visible) > len(copies):
        console.note("for what a script or another program destroyed: hivemesh undo --all")
    return 0


def _names(copy: Copy, console: Console) -> str:
    """Name a copy's first files, as far as a column has room, and count the others."""
    count = 1 if console.columns else NAMES_SHOWN
    names = [name if len(name) <= 22 or not console.columns else f"…{name[-21:]}" for name in copy.files[:count]]
    return ", ".join(names) + (f" +{copy.files_count - count}" if copy.files_count > count else "")


def _find(typed: str, console: Console) -> Copy:
    refuse_agents_here("undo ID", console.home, creates=False)
    start = typed.strip().lower()
    if len(start) < ID_CHARS_MIN:
        raise Usage(f"give at least {ID_CHARS_MIN} characters of a copy's id", hint="hivemesh undo lists them")
    found = find_by_id("copies", start, list_copies(console.home.undo_dir, with_routine=True), lambda copy: copy.id)
    if not found:
        raise Usage(
            f"no copy on this machine begins with {typed[:40]!r}", reason=NOT_FOUND, hint="hivemesh undo lists them"
        )
    return found[0]


def _preview(copy: Copy, console: Console) -> int:
    from node.hooks.undo.restore import preview

    lines = list(preview(copy))
    if console.as_json:
        console.json(_as_json(copy) | {"diff": "".join(f"{line}\n" for line in lines)})
        return 0
    for line in lines:
        console.line("\t".join(map(shown, line.split("\t"))))
    console.flush()
    console.note(f"to take single files, copy them from {copy.folder}/files" if lines else "it would change no file")
    return 0


def _put_back(copy: Copy, console: Console) -> int:
    from node.hooks.undo.restore import restore

    done = restore(console.home.undo_dir, copy)
    for note in done.notes:
        console.warn(shown(note))
    if done.replaced:
        console.warn(
            f"what was there is set aside ({counted(done.replaced.files_count, 'file')}); to get it back: "
            f"hivemesh undo {done.replaced.id}"
        )
    if done.problems:
        raise OurFault(
            f"{copy.id} is back only in part: {'; '.join(done.problems)}",
            hint=f"mend that, then repeat hivemesh undo {copy.id}",
        )
    if console.as_json:
        console.json(_as_json(copy) | {"replaced": done.replaced and done.replaced.id})
        return 0
    console.text(f"put back in {shown(copy.path)}:")
    shown_names = copy.files if console.verbose else copy.files[:20]
    for name in shown_names:
        console.line(f"  {shown(name)}")
    if copy.files_count > len(shown_names):
        console.line(f"  and {copy.files_count - len(shown_names)} more")
    return 0
