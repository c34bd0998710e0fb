"""``self debug``: writes what a bug report needs to one file, without secrets."""

from __future__ import annotations

import argparse
import gc
import json
import os
import subprocess
import time
from functools import partial

from mesh.base.errors import OurFault, Refused, write_fault
from node.base.system.program import command_line
from node.cli.commands.self.backup_restore import NODE_S, refuse_agents
from node.cli.console import Console, shown, size

DOCTOR_S = 60.0
"""Longest wait for ``doctor``; then the bundle is written without its rows."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``debug``."""
    parser.add_argument(
        "file", metavar="FILE", nargs="?", help="new file to write, or - for stdout; default: one in this folder"
    )
    parser.set_defaults(act=_debug)


def _debug(arguments: argparse.Namespace, console: Console) -> int:
    from node.machines.debug.collect import collect

    gc.disable()  # Reading the source makes a million objects without cycles; searching them takes a third of the time.
    refuse_agents(console, "debug.bundle")
    target = os.path.abspath(os.path.expanduser(arguments.file or "."))
    if os.path.isdir(target):
        target = os.path.join(target, f"hivemesh-debug-{time.strftime('%Y%m%d-%H%M%S')}.json")
    if arguments.file != "-" and os.path.lexists(target):
        raise Refused(f"{target} exists", reason="exists", hint="name another file")
    bundle = collect(console.home, console.environ, partial(console.call, timeout_s=NODE_S), partial(_doctor, console))
    if arguments.file == "-":
        return console.show_line(bundle, _text(bundle))
    data = f"{_text(bundle)}\n".encode()
    try:
        with open(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(data)
    except OSError as error:
        raise write_fault(target, error, hint="name another file, or print it: hivemesh self debug -") from None
    if console.as_json:
        console.json({"file": target, "bytes": len(data)})
        return 0
    console.line(f"wrote {shown(target)} ({size(len(data))}B)")
    console.text(
        "  in it     versions, doctor's rows, states of machines and tasks, settings that are numbers or choices, "
        "the log's fixed words",
        indent=12,
    )
    console.text("  left out  names, paths, addresses, keys, tokens, commands, prompts, output", indent=12)
    return 0


def _text(bundle: dict[str, object]) -> str:
    """Format the bundle as JSON with one row a line, so that a person can read it before sending it."""
    plain, parts = partial(json.dumps, ensure_ascii=False), []
    for name, part in bundle.items():
        if isinstance(part, dict) and part:
            text = "{\n" + ",\n".join(f"    {plain(key)}: {plain(value)}" for key, value in part.items()) + "\n  }"
        else:
            text = (
                "[\n" + ",\n".join(f"    {plain(row)}" for row in part) + "\n  ]"
                if isinstance(part, list) and part
                else plain(part)
            )
        parts.append(f"  {plain(name)}: {text}")
    return "{\n" + ",\n".join(parts) + "\n}"


def _doctor(console: Console) -> object:
    """Run ``doctor`` in a process of its own, since whatever broke the node may break it too."""
    # By the variable, since `--home` would be added to the commands in its texts, which then fit no template.
    environ = {**console.environ, **({"HIVEMESH_HOME": console.home.data_dir} if console.home.one_folder else {})}
    try:
        done = subprocess.run(
            [*command_line(), "--json", "doctor"],
            env=environ,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=DOCTOR_S,
            check=False,
        )
        rows = json.loads(done.stdout)
    except subprocess.TimeoutExpired:
        raise OurFault("doctor did not end in time") from None
    except ValueError:
        rows = None
    if not isinstance(rows, list):
        raise OurFault(
            f"doctor failed: {(done.stderr or done.stdout).decode(errors='replace').strip().rpartition(chr(10))[2]}"
        )
    return rows
