"""``undo``: lists the work that was set aside on this machine, and puts it back. It needs no running node."""

from __future__ import annotations

import argparse
import os
import shlex
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress

from mesh.base.clock import rfc3339
from mesh.base.errors import NOT_FOUND, MeshError, OurFault, Refused, Usage
from mesh.base.ids import find_by_id
from node.base.operations.caller import CallerGuard, read_makers, refuse_agents_here
from node.base.operations.operation import Operation
from node.base.projects.work_tree import is_within, resolved, working_folder
from node.base.system.file_writers import DeletedFile, find_deleted
from node.cli.console import Console, age, counted, shown
from node.cli.table import Column, print_table, table_lines
from node.hooks.undo.undone_calls import note_undone
from node.undo.databases import INDEX_SUFFIX, main_file_of
from node.undo.history import Entry, list_entries
from node.undo.in_use import IN_USE, PARTLY_SAVED
from node.undo.loss import CHANGES_OFTEN, OUTPUT, REASONS
from node.undo.own_writes import look_at, own_writes
from node.undo.repository import tree_around
from node.undo.restore import preview, restore
from node.undo.revert import DAMAGED, WHY_LEFT, Reversal
from node.undo.snapshots.prune import expire
from node.undo.snapshots.recorder import WHILE_WAITING
from node.undo.store import NAMES_MAX, make_room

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
LINES_SHOWN = 20
"""Names in one list of a result, unless ``-v`` is given."""
ID_CHARS_MIN = 4


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``undo``."""
    parser.add_argument(
        "id", nargs="?", metavar="ID", help="put this copy back; what it would overwrite is saved first"
    )
    parser.add_argument("paths", nargs="*", metavar="PATH", help="restore only these files or folders")
    parser.add_argument(
        "--destroyed", action="store_true", help="restore only what the call destroyed, and keep all other work"
    )
    parser.add_argument(
        "--changed", action="store_true", help="restore all that changed during the call, and keep later work"
    )
    parser.add_argument(
        "--overwrite", action="store_true", help="also replace files that have changed since; a whole copy always does"
    )
    parser.add_argument(
        "--all", action="store_true", help="also list the calls that are not known to have destroyed work"
    )
    parser.add_argument("--diff", action="store_true", help="only show how the copy would change your files")
    parser.set_defaults(act=_undo)


def _undo(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.id is None:
        for option in ("diff", "destroyed", "changed", "overwrite"):
            if getattr(arguments, option):
                raise Usage(f"--{option} needs the id of a copy", hint="hivemesh undo --all lists them")
        return _list(console, with_routine=arguments.all)
    if arguments.destroyed and arguments.changed:
        raise Usage("give either --destroyed or --changed", hint="--changed also takes back edits during the call")
    entry = _find(arguments.id, console)
    only_destroyed = arguments.destroyed
    is_whole = not (only_destroyed or arguments.changed or arguments.paths)
    if arguments.overwrite and is_whole:
        raise Usage(
            "--overwrite needs --destroyed, --changed or a path",
            hint=f"hivemesh undo {entry.about.id} {_option_for(entry)} --overwrite",
        )
    with tempfile.TemporaryDirectory(prefix="hivemesh-undo-") as scratch:
        reversal, later = Reversal(console.home.undo_dir, entry, scratch), []
        paths = [_path_of(typed, entry, reversal) for typed in arguments.paths]
        try:
            if is_whole:
                reversal.plan_whole()
                later = [entry.name_of(path) for path in reversal.later_work()]
                if later and not arguments.diff:
                    is_whole = not _prefers_part(entry, later, console)
                    # A program may have opened a file while the question waited.
                    reversal = Reversal(console.home.undo_dir, entry, scratch)
                    if is_whole:
                        reversal.plan_whole()
                    else:
                        later = []
                        only_destroyed = entry.has_destroyed
            if not is_whole:
                reversal.plan_changed(paths, overwrites=arguments.overwrite, only_destroyed=only_destroyed)
        except OSError as error:
            raise OurFault(f"nothing was restored: {error.filename}: {error.strerror}") from None
        alone = entry.left_alone if only_destroyed else []
        alone = [name for name in alone if os.path.join(entry.about.path, name) not in reversal.plan.files]
        if paths:
            alone = [name for name in alone if any(is_within(os.path.join(entry.about.path, name), at) for at in paths)]
        if arguments.diff:
            return _preview(entry, reversal, console)
        lost = {} if paths else {name: reason for name, reason in entry.lost.items() if name not in alone}
        for name, reason in entry.left_out.items():
            if any(is_within(os.path.join(entry.about.path, name), path) for path in paths):
                lost[name] = reason
        return _put_back(entry, reversal, console, later, lost, alone, is_whole=is_whole)


def _option_for(entry: Entry) -> str:
    return "--destroyed" if entry.has_destroyed else "--changed"


def _here() -> str:
    return resolved(working_folder() or "/")


def _path_of(typed: str, entry: Entry, reversal: Reversal) -> str:
    """Find a path of an entry, which is given from the present folder or as the list shows it."""
    about, saved, paths = entry.about, reversal.saved_paths(), []
    for start in filter(None, (working_folder(), about.path) if typed else ()):
        folder, last = os.path.split(os.path.normpath(os.path.join(start, typed)))
        paths.append(path := os.path.join(resolved(folder), last))
        if any(is_within(one, path) for one in saved):
            return path
    for name, reason in entry.left_out.items():
        if any(is_within(path, os.path.normpath(os.path.join(about.path, name))) for path in paths):
            raise OurFault(f"{shown(typed)} was left out of {about.id}: {REASONS[reason]}")
    raise Usage(f"{about.id} has no file {typed!r}", reason=NOT_FOUND, hint="hivemesh undo --all -v lists the files")


def _prefers_part(entry: Entry, later: Sequence[str], console: Console) -> bool:
    """Name the later work that a whole copy replaces, and offer to restore less; raises Refused without a terminal."""
    _warn_of(
        f"the whole copy {'replaces' if entry.changed is not None else 'may replace'} later work in:", later, console
    )
    if console.yes:
        return False
    option = _option_for(entry)
    if not console.may_ask():
        hint = f"to keep it, add {option}; to replace it, add --yes"
        raise Refused("nothing was restored, because of later work", reason="needs_yes", hint=hint)
    return console.ask(f"Restore only what the call {option.removeprefix('--')}, as {option} does?", default=True)


def _lines(names: Sequence[str], console: Console, unnamed: int = 0) -> list[str]:
    lines = [f"  {shown(name)}" for name in (names if console.verbose else names[:LINES_SHOWN])]
    if more := len(names) + unnamed - len(lines):
        lines.append(f"  and {more} more")
    return lines


def _warn_of(heading: str, names: Sequence[str], console: Console) -> None:
    for line in (heading, *_lines(names, console)):
        console.warn(line)


def _reasons_json(reasons: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"path": name, "reason": reason} for name, reason in sorted(reasons.items())]


def _count(entry: Entry) -> int:
    return max(len(entry.files), entry.about.files_count)


def _as_json(entry: Entry) -> dict[str, object]:
    copy = entry.about
    return {
        "id": copy.id,
        "what": copy.what,
        "project": copy.project,
        "path": copy.path,
        "files": entry.files[:NAMES_MAX],
        "by": copy.by,
        "at": rfc3339(copy.at_ms),
        "expires_at": rfc3339(copy.expires_at_ms),
        "files_count": _count(entry),
        "routine": copy.is_routine,
        "changed": entry.changed,
        "destroyed": entry.destroyed,
        "left_out": _reasons_json(entry.left_out),
    }


def _visible(console: Console) -> list[Entry]:
    """List all copies for a person, and for an agent those of the repository in which its own process runs."""
    entries = list_entries(console.home.undo_dir, here=_here())
    agent = CallerGuard(read_makers(console.home)).admit(
        Operation("undo", "", agents="allowed"), {}, os.getpid(), lambda: ()
    )
    if agent is None:
        return entries
    # Codex's server runs the commands of all its sessions, so there only the command's folder tells the project.
    folder = os.getcwd() if agent.server else agent.folder
    if not folder:
        return []
    tree = tree_around(resolved(folder))

    def is_own(repository: str, path: str) -> bool:
        return repository == tree.common_dir if repository else is_within(path, tree.top)

    for entry in entries:
        entry.records = [record for record in entry.records if is_own(record.fields["repository"], record.top)]
    return [entry for entry in entries if is_own(entry.about.repository, entry.about.path)]


def _list(console: Console, *, with_routine: bool) -> int:
    now_ms = time.time_ns() // 1_000_000
    make_room(console.home.undo_dir, now_ms)
    expire(console.home.undo_dir, now_ms)
    look_at(console.home.undo_dir, tree_around(_here()).top)
    visible = [entry for entry in _visible(console) if entry.copy or entry.changed or entry.files or entry.left_out]
    if console.as_json:
        console.json([_as_json(entry) for entry in visible if with_routine or not entry.about.is_routine])
        return 0
    newest = {entry.about.path: entry for entry in reversed(visible)}
    if with_routine:
        entries = [
            one for one in visible if one.changed != [] or one.copy or newest[one.about.path] is one or console.verbose
        ]
    else:
        entries = [entry for entry in visible if entry.has_destroyed]
    rows = [
        (
            copy.id,
            age((now_ms - copy.at_ms) / 1000),
            copy.project,
            copy.what,
            _names(entry, console, entry.changed if with_routine else entry.destroyed or entry.changed),
            copy.by,
            copy.path,
        )
        for entry in entries
        for copy in [entry.about]
    ]
    below = [_details(entry, console, is_newest=newest[entry.about.path] is entry) for entry in entries]
    empty = "no call is known to have discarded work" if visible else "nothing was saved for undo on this machine"
    if console.verbose or not rows:
        print_table(console, HEADS, rows, empty=empty, below=below)
    else:  # ``print_table`` fits no table to the terminal that has lines below its rows.
        lines = table_lines(HEADS, rows, columns=console.columns, colour=console.coloured)
        for line, details in zip(lines, [[], *below], strict=True):
            console.line(line)
            for detail in details:
                console.text(f"    {shown(detail)}")
    console.flush()
    if any(entry.changed is None and entry.records for entry in entries):
        console.note('"?" marks the saved files of a call that was refused, interrupted or still runs')
    offered = [
        one for one in entries if one.changed != [] and one.about.by != "you" and one.about.what != WHILE_WAITING
    ]
    if first := next(iter(offered), None):
        # A copy of HiveMesh's own commands has only the files that these replaced.
        option = "" if first.about.by in ("hivemesh", "you") else f" {_option_for(first)}"
        console.note(f"to put one back: hivemesh undo {first.about.id}{option}")
    if len(visible) > len(entries) and not with_routine:
        console.note("for the changes of all other calls: hivemesh undo --all")
    return 0


def _names(entry: Entry, console: Console, changed: list[str] | None) -> str:
    """Name the first files that a call changed, as far as a column has room, and count the others."""
    if changed == []:
        return "none changed"
    files, total = (changed, len(changed)) if changed else (entry.files, _count(entry))
    count, doubt = 1 if console.columns else NAMES_SHOWN, "? " if entry.changed is None and entry.records else ""
    names = [name if len(name) <= 22 or not console.columns else f"…{name[-21:]}" for name in files[:count]]
    return doubt + ", ".join(names) + (f" +{total - count}" if total > count else "")


def _details(entry: Entry, console: Console, *, is_newest: bool) -> list[str]:
    """Return the lines below a row. What every snapshot of a project leaves out is named only below the newest."""
    reasons = entry.left_out if console.verbose or is_newest else entry.lost
    lost = entry.lost if entry.changed else {}
    lines = [f"lost: {name} ({REASONS[reason]})" for name, reason in sorted(lost.items())]
    lines += [f"left out: {name} ({REASONS[reason]})" for name, reason in sorted(reasons.items()) if name not in lost]
    if console.verbose:
        return [os.path.join(entry.about.path, name) for name in entry.changed or entry.files] + lines
    if len(lines) > NAMES_SHOWN:
        lines[NAMES_SHOWN:] = [f"and {len(lines) - NAMES_SHOWN} more, which -v lists"]
    return lines


def _find(typed: str, console: Console) -> Entry:
    refuse_agents_here("undo ID", console.home, creates=False)
    start = typed.strip().lower()
    if len(start) < ID_CHARS_MIN:
        raise Usage(f"give at least {ID_CHARS_MIN} characters of a copy's id", hint="to list them: hivemesh undo")
    entries = list_entries(console.home.undo_dir, start, here=_here())
    found = find_by_id("copies", start, entries, lambda entry: entry.about.id)
    if not found:
        raise Usage(
            f"no copy on this machine begins with {typed[:40]!r}", reason=NOT_FOUND, hint="to list them: hivemesh undo"
        )
    return found[0]


def _preview(entry: Entry, reversal: Reversal, console: Console) -> int:
    lines = list(preview(reversal.plan, entry.about.path))
    if console.as_json:
        console.json(_as_json(entry) | {"diff": "".join(f"{line}\n" for line in lines)})
        return 0
    for line in lines:
        console.line("\t".join(map(shown, line.split("\t"))))
    console.flush()
    console.note(
        f"to take single files: hivemesh undo {entry.about.id} PATH..." if lines else "it would change no file"
    )
    _warn_left(entry, reversal, console)
    return 0


def _warn_left(entry: Entry, reversal: Reversal, console: Console) -> None:
    for reason, words in WHY_LEFT.items():
        names = sorted(entry.name_of(path) for path, why in reversal.left.items() if why == reason)
        if names and reason != IN_USE:
            _warn_of(f"left as it is, because {words}:", names, console)
    if paths := sorted(path for path, why in reversal.left.items() if why not in (DAMAGED, IN_USE, PARTLY_SAVED)):
        console.note(f"to take the saved version: {_command_for(entry, entry.name_of(paths[0]))} --overwrite")
    if PARTLY_SAVED in reversal.left.values():
        console.note("to get the saved part of a database, move all that is left of it away, then repeat this command")
    for name in sorted(map(entry.name_of, reversal.incomplete)):
        console.warn(f"warning: the copy of the database {shown(name)} is incomplete; it may not open, or lack data")
    for writer in sorted(set(reversal.writers.values())):
        names = sorted(entry.name_of(path) for path, other in reversal.writers.items() if other == writer)
        _warn_of(f"left as it is, because {shown(str(writer))} has it open for writing:", names, console)
        console.warn("to restore it, stop that program, then repeat this command")


def _find_deleted(paths: set[str], console: Console) -> list[DeletedFile]:
    try:
        return find_deleted(paths)
    except TimeoutError:
        console.warn("warning: there was no time to see whether a program still writes to a deleted file")
        return []


def _warn_deleted(entry: Entry, deleted: Sequence[DeletedFile], console: Console) -> None:
    """Name the programs that write to deleted files, and say how to keep what they have written."""
    for writer in sorted({file.writer for file in deleted}):
        files = [file for file in deleted if file.writer == writer]
        _warn_of(
            f"warning: {shown(str(writer))} still writes to the deleted version of:",
            [entry.name_of(file.path) for file in files],
            console,
        )
        console.warn("what it has written since the deletion is not restored, and is lost when it ends")
        readable = [file for file in files if file.link and not file.path.endswith(INDEX_SUFFIX)]
        if not readable:
            console.warn("to keep that, export it through that program; then restart the program")
            continue
        console.warn("to keep that, leave the program running, and copy it while nothing is written:")
        for file in readable:
            main = main_file_of(file.path)  # With these names, the copies open as one database.
            target = shlex.quote(f"{main}.rescued{file.path.removeprefix(main)}")
            console.warn(f"  cp -i {file.link} {shown(target)}", quotes=True)
        console.warn("then stop the program, rename the copies to the original names, and start it again")


def _command_for(entry: Entry, name: str) -> str:
    """Return the command that restores one file."""
    word = shlex.quote(f"./{name}" if name.startswith("-") else name)
    return f"hivemesh undo {entry.about.id} {shown(word)}"


def _note_earlier_copy(entry: Entry, name: str, console: Console) -> None:
    """Name the latest copy of a file that is not saved at every call, with all files of its database."""
    main = main_file_of(name)
    for earlier in list_entries(console.home.undo_dir, here=_here()):
        is_before = earlier.about.path == entry.about.path and earlier.about.at_ms < entry.about.at_ms
        if is_before and main in earlier.files and main not in map(main_file_of, earlier.left_out):
            older = age((entry.about.at_ms - earlier.about.at_ms) / 1000)
            console.note(f"to take a version that is {older} older: {_command_for(earlier, main)} --overwrite")
            return


def _count_against_call(entry: Entry, console: Console) -> None:
    """Let the hive count an undo against its call; a node that does not answer now finds the note later."""
    if undone := next((record.fields["call"] for record in entry.records if record.fields.get("call")), None):
        note_undone(console.home.gate_dir, undone)
        with suppress(MeshError):
            console.call("hive.learn", timeout_s=1)


def _put_back(
    entry: Entry,
    reversal: Reversal,
    console: Console,
    later: list[str],
    lost: Mapping[str, str],
    alone: list[str],
    *,
    is_whole: bool,
) -> int:
    copy = entry.about
    plan = reversal.plan
    with own_writes(console.home.undo_dir, copy.path, [*plan.files, *plan.absent, *plan.folders]):
        done = restore(console.home.undo_dir, copy, plan)
    reversal.remember()
    if done.written and entry.changed != []:
        _count_against_call(entry, console)
    for note in done.notes:
        console.warn(shown(note))
    if done.replaced:
        console.warn(
            f"what was there is saved ({counted(done.replaced.files_count, 'file')}); to get it back: "
            f"hivemesh undo {done.replaced.id}"
        )
    if done.problems:
        raise OurFault(
            f"{copy.id} is back only in part: {'; '.join(done.problems)}", hint="fix that, then repeat this command"
        )
    written = sorted({entry.name_of("".join(path.partition("/.git/")[:2])) for path in done.written})
    merged = sorted(entry.name_of(path) for path in reversal.merged if path in reversal.plan.files)
    alone = sorted(set(alone).difference(written))  # A database comes back with its companions.
    deleted = _find_deleted(reversal.chosen_paths() | {os.path.join(copy.path, name) for name in lost}, console)
    incomplete = sorted(map(entry.name_of, reversal.incomplete))
    code = 1 if reversal.left or deleted or incomplete or (not is_whole and set(lost.values()) - {OUTPUT}) else 0
    if console.as_json:
        left = _reasons_json({entry.name_of(path): reason for path, reason in reversal.left.items()} | dict(lost))
        result = {"restored": written, "merged": merged, "not_restored": left, "later_work": later}
        in_use = [
            {"path": entry.name_of(path), "pid": writer.pid or None, "program": writer.name or None}
            for path, writer in sorted(reversal.writers.items())
        ]
        more = {"replaced": done.replaced and done.replaced.id, "left_alone": alone, "in_use": in_use}
        more["incomplete_databases"] = incomplete
        more["deleted_in_use"] = [
            {"path": entry.name_of(path), "pid": writer.pid, "program": writer.name or None, "link": link or None}
            for path, writer, link in deleted
        ]
        console.json(_as_json(entry) | more | result)
        return code
    if is_whole:
        names = [name for name in entry.files if os.path.join(copy.path, name) not in reversal.left]
    else:
        names = [f"{name} (merged with later changes)" if name in merged else name for name in written]
    if names:
        console.text(f"put back in {shown(copy.path)}:")
        for line in _lines(names, console, _count(entry) - len(entry.files) if is_whole else 0):
            console.line(line)
    elif not code:
        why = "no destroyed file is missing" if alone else "it is all there"
        console.text("nothing to restore: " + ("the call changed no file" if entry.changed == [] else why))
    console.flush()
    if alone:
        _warn_of("left alone, since you, a server or another agent may have changed it:", alone, console)
        console.note(f"to take back one of these too: hivemesh undo {copy.id} PATH")
    if lost:
        _warn_of(
            "not restored, because it was left out of the copy:",
            [f"{name} ({REASONS[reason]})" for name, reason in sorted(lost.items())],
            console,
        )
    if changing := sorted(name for name, reason in lost.items() if reason == CHANGES_OFTEN):
        _note_earlier_copy(entry, changing[0], console)
    _warn_left(entry, reversal, console)
    _warn_deleted(entry, deleted, console)
    return code
