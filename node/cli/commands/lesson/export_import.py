"""``lesson export`` and ``lesson import``: carry lessons in a file."""

from __future__ import annotations

import argparse
import json
import os
import sys
from contextlib import nullcontext
from typing import Any

from mesh.base.errors import OurFault, Usage
from node.cli.commands.lesson import sync
from node.cli.commands.lesson.share import REASONS
from node.cli.console import Console, counted, shown
from node.cli.shared.departed_lessons import import_departed

_REJECTED_SHOWN = 10


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare the subcommands of this module."""
    export = inner.add_parser("export")
    export.add_argument("file", nargs="?", metavar="FILE", help="default: standard output")
    sync.add_export_options(export)
    export.set_defaults(act=_export)
    read = inner.add_parser("import")
    read.add_argument("file", nargs="?", metavar="FILE", help="a file of `lesson export`, or - for standard input")
    read.add_argument("--clear", action="store_true", help="remove all imported lessons instead")
    about = "instead, bring back the lessons of a machine that left or was removed; or all"
    read.add_argument("--from", dest="departed", metavar="MACHINE", help=about)
    read.set_defaults(act=_import)


def _export(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.into_agent is not None or arguments.undo is not None or arguments.form or arguments.dry_run:
        return sync.export(arguments, console)
    found: Any = console.call("lesson.export", timeout_s=600.0)
    content, count = found["content"], len(found["content"]["lessons"])
    if arguments.file in (None, "-"):
        result, text = content, json.dumps(content, indent=2)
    else:
        _write(arguments.file, content)
        result = {"file": arguments.file, "exported": count, "withheld": found["withheld"]}
        text = shown(f"wrote {counted(count, 'lesson')} to {arguments.file}")
    console.show_line(result, text)
    console.flush()
    if arguments.file is None and not console.as_json:
        console.note("this is for `lesson import`; to write lessons into CLAUDE.md: hivemesh lesson export --claude")
    for reason, number in found["withheld"].items():
        console.note(f"{counted(number, 'lesson')} left out: {REASONS[reason]}")
    return 0


def _write(path: str, content: dict[str, Any]) -> None:
    """Write a file that only the user can read; of existing files, only an earlier export is replaced, and
    atomically.
    """
    from pathlib import Path

    from node.learning.sync.files import write

    data = (json.dumps(content, indent=2, ensure_ascii=False) + "\n").encode()
    try:
        if os.path.isfile(path) and os.path.getsize(path):
            with open(path, "rb") as earlier:
                start = b"".join(earlier.read(200).split())
            if not start.startswith(f'{{"format":"{content["format"]}"'.encode()):
                hint = "choose another name; for Claude Code's files: hivemesh lesson export --claude"
                raise Usage(f"{shown(path)} exists, and is no export of lessons", hint=hint)
            write(Path(path).resolve(), data)
        else:
            with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
                file.write(data)
    except OSError as error:
        family = (
            Usage
            if isinstance(error, FileNotFoundError | IsADirectoryError | NotADirectoryError | PermissionError)
            else OurFault
        )
        raise family(f"{shown(path)} cannot be written: {error.strerror}") from None


def _read(path: str) -> bytes:
    from hive.sharing.lesson_file import FILE_BYTES_MAX

    try:
        with nullcontext(sys.stdin.buffer) if path == "-" else open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise Usage(f"{shown(path)} cannot be read: {error.strerror}") from None
    if len(data) > FILE_BYTES_MAX:
        raise Usage(f"{shown(path)} is larger than {FILE_BYTES_MAX >> 20} MiB")
    return data


def _import(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.departed is not None:
        if arguments.clear or arguments.file is not None:
            raise Usage("--from goes with neither FILE nor --clear")
        return import_departed(console, arguments.departed)
    if arguments.clear == (arguments.file is not None):
        raise Usage("lesson import needs either FILE or --clear")
    if arguments.clear:
        console.confirm_deletion("Remove all imported lessons?")
    operation, data = ("lesson.import.clear", None) if arguments.clear else ("lesson.import", _read(arguments.file))
    return console.show(console.call(operation, timeout_s=600.0, data=data), _print_imported, arguments)


def _print_imported(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    if arguments.clear:
        console.line(f"removed {counted(found['removed'], 'imported lesson')}")
    else:
        rest = {
            "imported before": found["unchanged"],
            "forgotten here": found["forgotten"],
            "rejected": len(found["rejected"]),
        }
        console.text(
            "; ".join(
                [f"imported {counted(found['imported'], 'lesson')}", *(f"{n} {what}" for what, n in rest.items() if n)]
            )
        )
        console.flush()
        for one in found["rejected"][:_REJECTED_SHOWN]:
            console.warn(shown(f"warning: entry {one['entry']}: {one['reason']}"))
        if found["imported"]:
            console.note("imported lessons are suggestions; to use one: hivemesh lesson accept LESSON")
