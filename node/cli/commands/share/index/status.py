"""``share index status``: shows the indexes, and what was left out of one and why."""

from __future__ import annotations

import argparse
import os
from typing import Any

from mesh.base.errors import Damaged, OurFault
from mesh.base.names import typed_project
from node.base.config.project_names import present_name
from node.cli.commands.share.index.build import branch_name, build_command, remedy
from node.cli.commands.share.index.local_grants import publication_of, publications
from node.cli.console import Console, counted, shown

FILES_SHOWN = 5
"""Files that are named for each reason without ``--all``."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share index status`` and its arguments."""
    status = inner.add_parser("status")
    status.add_argument(
        "project", metavar="PROJECT", nargs="?", help="name the files that were left out of this project"
    )
    status.add_argument(
        "--all", action="store_true", help=f"name every file that was left out, not {FILES_SHOWN} for each reason"
    )
    status.set_defaults(act=_status)


def _status(arguments: argparse.Namespace, console: Console) -> int:
    from query.indexing.project_files import indexed_projects
    from query.indexing.status import index_status

    folder = console.home.index_dir
    awaited = {
        name: {"project": name, "problem": f"accepted from {one.name}, which has not published it yet"}
        for name, one in publications(console).items()
        if one.state == "hosted" and name not in indexed_projects(folder)
    }
    if arguments.project is not None:
        project = present_name(typed_project(arguments.project), [*awaited, *indexed_projects(folder)])
        rows = [awaited.get(project) or index_status(folder, project, with_files=True)]
    else:
        rows = list(awaited.values())
        for project in indexed_projects(folder):
            try:
                rows.append(index_status(folder, project, with_files=arguments.all))
            except (Damaged, OurFault) as error:
                rows.append({"project": project, "problem": error.message})
    _add_publications(console, rows)
    if console.as_json:
        console.json(rows[0] if arguments.project else rows)
        return 0
    for place, row in enumerate(rows):
        if place:
            console.line()
        _show(console, row, None if arguments.all else FILES_SHOWN)
    console.flush()
    if not rows:
        console.note("no project has an index; create one: hivemesh share index build PATH")
    elif not arguments.project and not arguments.all and len(rows) > len(awaited):
        console.note("name the files that were left out: hivemesh share index status PROJECT")
    return 0


def _add_publications(console: Console, rows: list[dict[str, Any]]) -> None:
    from query.indexing.project_files import ProjectFiles, read_json

    for row in rows:
        if one := publication_of(console, row["project"]):
            row["published_by" if one.state == "hosted" else "published_to"] = one.name
            if one.state != "hosted":
                files = ProjectFiles(console.home.index_dir, one.project)
                row["host_is_current"] = read_json(files.on_host) == [one.node.hex(), files.published_state()]


def _show(console: Console, row: dict[str, Any], files_max: int | None) -> None:
    from node.cli.table import local_time

    project, exists = shown(row["project"]), os.path.isdir(row.get("repository", ""))
    again = console.advice(build_command(row["repository"] if exists else "PATH", row["project"]))
    if "problem" in row:
        console.text(f"{project}: {shown(row['problem'])}")
        if "published_by" in row:
            console.line(f"  on {shown(row['published_by'])}: hivemesh share index publish {project} --to MACHINE")
        else:
            console.line(f"  repair:     {again}")
        return
    of_files = (
        "" if row["files_total"] is None else f" from {row['files_indexed']} of {counted(row['files_total'], 'file')}"
    )
    head = branch_name(row["follows"] or "HEAD")
    states = {
        False: "current",
        True: f"stale: {head} is another commit",
        None: "unknown: git cannot read the repository",
    }
    if row.get("host_is_current") is False:
        states[False] = f"out of date on {shown(row['published_to'])}, which has not confirmed this index"
    state = (states[row["stale"]] if exists else "stale: the repository is gone") + (
        "; built by another version" if row["outdated"] else ""
    )
    console.line(f"{project}: {counted(row['spans'], 'quote')}{of_files} at {shown(row['commit'])[:12]}")
    if "published_by" in row:
        console.line(f"  published:  by {shown(row['published_by'])}, {local_time(row['indexed_at'])}")
        hosted = {False: "current", True: "stale", None: "unknown: its source has not been heard of lately"}
        console.text(f"  state:      {hosted[row['stale']]}", indent=14)
        return
    if "published_to" in row:
        console.line(f"  published:  to {shown(row['published_to'])}")
    console.line(f"  repository: {shown(row['repository'])}")
    console.line(f"  indexed:    {local_time(row['indexed_at'])}")
    console.text(f"  state:      {state}", indent=14)
    if row["follows"]:
        console.text(f"  follows:    {head}, while the node runs", indent=14)
    if row["quotes_with_terms"]:
        console.line(f"  terms:      for {counted(row['quotes_with_terms'], 'quote')} of the documentation")
    if row["stale"] or row["outdated"]:
        console.line(f"  update:     {again}")
    for warning in row["warnings"]:
        console.text(f"  warning:    {shown(warning)}", indent=14)
    for path in row["allowed"]:
        console.text(f"  allowed:    quotes of {shown(path)}, despite the secret scan", indent=14)
    for path in row["added_files"]:
        console.text(f"  added:      {shown(path)}", indent=14)
    if row["not_indexed"]:
        console.text(f"  not indexed: {', '.join(row['not_indexed'])}", indent=6)
    _show_left_out(console, row, files_max, again)


def _show_left_out(console: Console, row: dict[str, Any], files_max: int | None, again: str) -> None:
    from query.indexing.ledger import REASONS

    for counts, noun in ((row["skipped"], "file"), (row["spans_dropped"], "quote")):
        for reason, count in (counts or {}).items():
            console.text(f"  {counted(count, noun)} left out: {REASONS.get(reason, shown(reason))}", indent=6)
            files = [
                one
                for one in row.get("left_out", ())
                if one["reason"] == reason and ("spans" in one) == (noun == "quote")
            ]
            for one in files[:files_max]:
                lines = ",".join(map(str, one.get("lines", ())))
                cause = f", {shown(one['cause'])}" if "cause" in one else ""
                console.line(f"    {shown(one['path'])}{':' if lines else ''}{lines}{cause}")
            if files_max and len(files) > files_max:
                console.line(f"    and {len(files) - files_max} more (--all)")
            for line in remedy(noun, reason, again):
                console.line(line)
