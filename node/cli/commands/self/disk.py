"""``self disk``: shows what the machines store, and deletes what a person chooses."""

from __future__ import annotations

import argparse
import os
from shlex import quote
from typing import Any

from mesh.base.errors import Usage
from node.base.projects.work_tree import working_folder
from node.base.storage.disk_budget import LARGE_BYTES, REMOVALS
from node.cli.commands.status import usage_line
from node.cli.console import Console, counted, shown, size
from node.cli.names.labels import named_by_label
from node.cli.table import Column, print_table

WAIT_S = 600.0
"""Longest wait for the node, which may have to measure or delete much."""
DELETED_SHOWN = 20
"""Deleted copies that are shown of one machine; ``--verbose`` shows all."""
_ABOUT = {
    "repositories": "sent files, cached",
    "dependencies": "installed packages, cached",
    "workspaces": "trees kept for warm runs",
    "tasks": "ended tasks, their output",
    "results": "not applied yet, kept trees",
    "terminals": "ended; not in the total",
    "worktrees": "unused; not in the total",
    "output": "saved from workspaces, tasks",
    "copies": "saved before rm and the like",
    "replaced": "saved before apply or undo",
    "snapshots": "saved before agents' calls",
    "other": "databases, indexes",
    "refs": "of results and waiting tasks",
}
_REASONS = {"budget": "for space", "limit": "over a limit", "chosen": "by you"}
_HEADS = ("KIND", Column("PROJECT", least=12), "COUNT", "SIZE", Column("WHAT", 1))
_DELETED_HEADS = ("DELETED", Column("ID", 2), "WHY", Column("PROJECT", least=10), "SIZE", Column("FILES", least=16))


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``self disk``."""
    parser.add_argument("machine", nargs="?", metavar="MACHINE", help="only this machine")
    action = parser.add_mutually_exclusive_group()
    action.add_argument(
        "--free", action="append", metavar="KIND", help="delete a kind of the list, all caches, or the copy with an id"
    )
    action.add_argument("--delete-file", metavar="PATH", help="delete the copies of a file; name those that stay")
    action.add_argument("--deleted", action="store_true", help="list the copies that were deleted")
    parser.add_argument("--project", metavar="NAME", help="with --free: only what belongs to this project")
    parser.add_argument("--dry-run", action="store_true", help="only list what would be deleted")
    parser.set_defaults(act=_disk)


def _disk(arguments: argparse.Namespace, console: Console) -> int:
    args = {"machine": arguments.machine, "cwd": working_folder()}
    if arguments.project is not None and not (arguments.free and arguments.project):
        raise Usage(
            "--project needs a name, and goes with --free", hint="hivemesh self disk --free KIND --project NAME"
        )
    if arguments.free:
        chosen = [word.strip().lower() for words in arguments.free for word in words.split(",")]
        return _free(console, args | {"chosen": chosen, "project": arguments.project}, is_dry=arguments.dry_run)
    if arguments.delete_file is not None:
        if not arguments.delete_file:
            raise Usage("--delete-file needs the path of a file")
        path = os.path.join(working_folder() or "", arguments.delete_file)
        return _delete_file(console, args | {"path": path}, is_dry=arguments.dry_run)
    if arguments.deleted:
        return console.show(_call(console, "self.disk.deleted", args), _print_deleted)
    return console.show(_call(console, "self.disk", args), _print_stored)


def _call(console: Console, operation: str, args: dict[str, Any]) -> Any:
    answer: Any = console.call(operation, args, timeout_s=WAIT_S)
    if not console.as_json:
        answer["machines"] = named_by_label(console, answer["machines"])
    return answer


def _print_rows(console: Console, rows: list[Any]) -> None:
    cells = [
        (row["kind"], row["project"], row["count"], f"{size(row['bytes'])}B", _ABOUT.get(row["kind"], ""))
        for row in rows
    ]
    print_table(console, _HEADS, cells)


def _warn_missing(console: Console, answer: Any, consequence: str = "") -> None:
    console.flush()
    for machine in answer["machines"]:
        if machine["more"]:
            console.warn(f"{shown(machine['name'])} has {machine['more']} more rows")
    for machine in answer["unheard"]:
        console.warn(f"warning: {shown(machine['why'])}{consequence}")


def _print_stored(console: Console, answer: Any) -> None:
    for number, machine in enumerate(answer["machines"]):
        if number:
            console.line()
        console.text(f"{shown(machine['name'])}: {usage_line(machine)}")
        _print_rows(console, machine["stored"])
        console.flush()
        for row in machine["stored"]:
            if row["kind"] in REMOVALS and row["names"] and row["bytes"] >= LARGE_BYTES:
                command = REMOVALS[row["kind"]][1].format(shown(quote(row["names"][0])))
                command = command.replace(_command(None), _command(machine["name"]))
                console.note(f"for the largest of the {row['kind']}{_of(row)}: {command}")
    _warn_missing(console, answer)
    console.note("to free some: hivemesh self disk [MACHINE] --free KIND [--project NAME]")


def _print_deleted(console: Console, answer: Any) -> None:
    hidden, machines = 0, [machine for machine in answer["machines"] if machine["deleted"]]
    for number, machine in enumerate(machines):
        entries = machine["deleted"]
        if not console.verbose:  # A copy that was deleted early is news; one that has expired is not.
            entries = sorted(entries, key=lambda entry: entry["reason"] in ("budget", "limit"))[-DELETED_SHOWN:]
            entries.sort(key=lambda entry: entry["at"])
        hidden += len(machine["deleted"]) - len(entries)
        if number:
            console.line()
        console.line(f"{shown(machine['name'])}:")
        print_table(console, _DELETED_HEADS, list(map(_deleted_cells, entries)))
    _warn_missing(console, answer)
    if hidden:
        console.note(f"for {hidden} more: hivemesh self disk --deleted --verbose")
    elif not machines:
        console.note("no copy was deleted in the last 90 days")


def _deleted_cells(entry: Any) -> tuple[object, ...]:
    more = entry["files_count"] - len(entry["files"])
    files = ", ".join(entry["files"]) + (f" +{more}" if more else "") if entry["files"] else entry["what"]
    why = _REASONS.get(entry["reason"], entry["reason"])
    return entry["at"][:10], entry["id"], why, entry["project"], f"{size(entry['bytes'])}B", files


def _going(machine: Any) -> list[Any]:
    return [] if machine["refusal"] else [row for row in machine["stored"] if not row["stays"]]


def _free(console: Console, args: dict[str, Any], *, is_dry: bool) -> int:
    answer = _call(console, "self.disk.free", args)
    [machine] = answer["machines"]
    rows, name = _going(machine), shown(machine["name"])
    if not console.as_json:
        _print_rows(console, rows)
        console.flush()
    if rows and not is_dry:
        only_copies = sum(row["only_copies"] for row in rows)
        loss = f" {only_copies} of them may exist nowhere else." if only_copies else ""
        console.confirm(f"Delete these on {name}?{loss}", "nothing was deleted")
        answer = _call(console, "self.disk.free", args | {"before_ms": machine["listed_ms"]})
    console.show(answer | {"dry_run": is_dry}, _print_freed, args["machine"])
    has_failed = any(row["stays"] in ("in_use", "failed") for row in answer["machines"][0]["stored"])
    return 1 if has_failed and not is_dry else 0


def _print_freed(console: Console, answer: Any, typed: str | None) -> None:
    [machine] = answer["machines"]
    kinds = {row["kind"] for row in _going(machine)}
    if not machine["stored"]:
        console.line(f"{shown(machine['name'])} stores nothing of that")
    elif not answer["dry_run"]:
        console.text(f"{shown(machine['name'])}: freed {size(machine['freed_bytes'])}B, now {usage_line(machine)}")
    for row in machine["stored"]:
        if row["stays"]:
            why = {"recorded": "their tasks or jobs still need them", "in_use": "in use"}.get(row["stays"], "it failed")
            console.text(f"not deleted: {row['count']} of {shown(row['kind'])}{_of(row)}: {why}")
    console.flush()
    if "workspaces" in kinds:
        console.note(f"their output is kept for undo; to delete it: {_command(typed)} --free output")
    if "refs" in kinds:
        console.note("git frees the space of deleted refs in a later `git gc`")


def _of(row: Any) -> str:
    return f" in {shown(row['project'])}" if row["project"] else ""


def _command(machine: str | None) -> str:
    return f"hivemesh self disk {shown(quote(machine))}" if machine else "hivemesh self disk"


def _delete_file(console: Console, args: dict[str, Any], *, is_dry: bool) -> int:
    answer = _call(console, "self.disk.delete_file", args)
    machines = [machine for machine in answer["machines"] if _going(machine)]
    for machine in [] if console.as_json else machines:
        console.line(f"{shown(machine['name'])}:")
        _print_rows(console, _going(machine))
        for folder in sorted({row["place"] for row in _going(machine) if row["place"]}):
            console.line(f"  saved from {shown(folder)}")
    console.flush()
    if machines and not is_dry:
        if console.asks_person():
            _print_staying(console, answer)
        has_caches = any(not row["only_copies"] for machine in machines for row in _going(machine))
        caches = ", and these caches as a whole" if has_caches else ""
        console.confirm(
            f"Delete {shown(answer['file'])} from these copies{caches}? Undo cannot bring it back.",
            "nothing was deleted",
        )
        answer = _call(console, "self.disk.delete_file", args | {"confirmed": True})
    return console.show(answer | {"dry_run": is_dry}, _print_remains)


def _print_remains(console: Console, answer: Any) -> None:
    file = shown(answer["file"])
    names = [shown(machine["name"]) for machine in answer["machines"] if _going(machine)]
    if not names:
        console.text(f"no copy of {file} was found that can be deleted from here")
    elif not answer["dry_run"]:
        console.text(f"deleted the copies of {file} on {', '.join(names)}")
    _print_staying(console, answer)
    console.note(
        "not searched: agents' transcripts, the trees of running tasks and terminals, and copies under other names"
    )


def _print_staying(console: Console, answer: Any) -> None:
    remains = []
    for machine in answer["machines"]:
        name = shown(machine["name"])
        if machine["refusal"] and any(not row["stays"] for row in machine["stored"]):
            remains.append(f"on {name}: {shown(machine['refusal'])}")
        remains += [
            f"on {name}: {_remainder(row, machine['name'], answer['file'])}"
            for row in machine["stored"]
            if row["stays"]
        ]
    if remains:
        console.line("it remains, or may remain:")
    for line in remains:
        console.text(f"  {console.advice(line)}", indent=4)
    _warn_missing(console, answer, ", and may have copies")


def _remainder(row: Any, machine: str, file: str) -> str:
    """Say where a file remains, and how to delete it there."""
    place, names, count = shown(quote(row["place"] or "")), [shown(name) for name in row["names"]], row["count"]
    again = ", then repeat this command" if count > len(names) else ""
    if row["kind"] == "file":
        return f"the file {place} itself, which the next call of an agent there saves again"
    if row["stays"] == "committed" and row["kind"] == "refs":
        deletions = "; ".join(f"git -C {place} update-ref -d {quote(name)}" for name in names)
        refs = "a ref" if count == 1 else f"{count} refs"
        return f"in {refs} of HiveMesh, and after that until git prunes it; to delete: {deletions}{again}"
    if row["stays"] == "committed":
        return f"in your own commits in {place}"
    if row["stays"] == "recorded":
        fix = f"{_command(machine)} --free {shown(row['kind'])} --project {shown(quote(row['project'] or ''))}"
        tasks = counted(count, "unapplied result" if row["kind"] == "results" else "task")
        return f"in {tasks} of the project, if it was sent or printed; to delete: {fix}"
    if row["stays"] == "packed":
        return f"in saved git objects or tasks; to delete them: {_command(machine)} --free {','.join(names)}{again}"
    if row["stays"] == "unidentified" and row["place"]:
        path = shown(quote(f"{row['place']}/{file}"))
        fix = f"if it is this one, type there: {_command(machine)} --delete-file {path}"
        return f"in {shown(row['kind'])} from {place}, which may be another repository; {fix}"
    if row["stays"] == "unidentified":
        listed = ", ".join(names) + (f" and {count - len(names)} more" if again else "")
        look = "hivemesh task show ID" if row["kind"] in ("tasks", "results") else "hivemesh undo -v"
        return f"in {listed}, which may be another repository's only copy; before you use --free, look there: {look}"
    if row["stays"] == "same_content":
        return f"in the snapshots{_of(row)}, where a file of another name has the same content"
    why = "in use" if row["stays"] == "in_use" else "not readable or not writable now"
    return f"in {shown(row['kind'])}{_of(row)}: {why}; try again later"
