"""``job idle``: sets the task file that runs as a job while the user is away."""

from __future__ import annotations

import argparse
import os
from typing import Any

from mesh.base.errors import Usage
from node.cli.console import Console, age, counted, shown
from node.cli.folder import current_folder

_READ_BYTES_MAX = (256 << 10) + 1


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``idle``."""
    parser.add_argument(
        "word",
        nargs="?",
        metavar="on|off|run|FILE",
        help="switch it on or off, start it now, or set its task file; without one, show it",
    )
    parser.set_defaults(act=_idle)


def _check(console: Console, data: bytes, path: str) -> None:
    """Print a file's problems as ``job file check`` does; the node could return them only as one line."""
    from node.cli.commands.job.command import print_problems
    from node.jobs.plan.errors import PlanError
    from node.jobs.plan.grammar import parse_plan_untrusted

    try:
        parse_plan_untrusted(data, path)
    except PlanError as error:
        print_problems(error, console)
        raise SystemExit(2) from None


def _set_file(console: Console, path: str) -> object:
    try:
        with open(path, "rb") as file:
            data = file.read(_READ_BYTES_MAX)
    except OSError as error:
        raise Usage(
            f"{shown(path)} cannot be read: {error.strerror}", hint="write on, off, run or the name of a task file"
        ) from None
    _check(console, data, path)
    return console.call(
        "job.idle.set",
        {"on": True, "cwd": current_folder(), "file": os.path.abspath(path), "yes": console.yes},
        data=data,
    )


def _idle(arguments: argparse.Namespace, console: Console) -> int:
    word = arguments.word
    found: Any
    if word in (None, "status", "run"):
        found = console.call("job.idle.run" if word == "run" else "job.idle")
    else:
        found = (
            console.call("job.idle.set", {"on": word == "on"}) if word in ("on", "off") else _set_file(console, word)
        )
    return console.show(found, _print_idle_work)


def _print_idle_work(console: Console, found: Any) -> None:
    if not found["file"]:
        console.text("no idle work is set on this machine")
        console.flush()
        console.note("to set it, in its repository: hivemesh job idle FILE")
    else:
        terms = (
            f"after {age(found['after_s'])} away, up to ${found['usd']:.2f}, {counted(found['slots'], 'step')} at a "
            "time"
        )
        console.text(f"{'on' if found['on'] else 'off'}: {shown(found['file'])}")
        console.text(
            terms
            + ", on mains power" * (found["power"] == "mains")
            + f", with {found['quota_left']} % of the quota left" * bool(found["quota_left"])
        )
        for line in (
            found["on"] and found["why"],
            found["job_state"] and f"last job: {found['job'][:12]}, {found['job_state']}",
            found["trouble"] and f"it did not start: {found['trouble']}",
        ):
            if line:
                console.text(shown(line))
