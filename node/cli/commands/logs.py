"""``logs``: prints the output of a task, the log of a job, the screen of a terminal or a session's conversation."""

from __future__ import annotations

import argparse

from mesh.base.errors import Usage
from node.base import replies
from node.cli.client import stream
from node.cli.commands.run.command import live_argument
from node.cli.commands.run.follow import end, follow, note_arguments
from node.cli.console import Console
from node.cli.names.resolve import check_known_here, misfit, resolve, run_instead
from node.cli.names.targets import Target
from node.cli.shared.tasks.task_id import add_task_id, task_id

SCREEN_LINES = 1000
"""Lines of a terminal that ``logs`` prints, the last; ``terminal screen --lines`` gives more."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``logs``."""
    declare_for_job(parser)
    parser.add_argument("--since", metavar="OFFSET", type=int, default=0, help="start at this byte of a task's output")


def declare_for_job(parser: argparse.ArgumentParser) -> None:
    """Declare ``job logs``."""
    add_task_id(parser)
    parser.add_argument(
        "-f", "--follow", action="store_true", help="continue until the task or job ends, and exit with its exit code"
    )
    parser.set_defaults(act=_logs, since=0)


def _logs(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.since < 0:
        raise Usage("--since must be 0 or more bytes")
    task_named = task_id(arguments, console)
    if target := resolve(console, task_named, tasks_first=True):
        if target.kind != "task":
            return _logs_of_other(arguments, console, target)
        check_known_here(target, "logs")
        task_named = target.id
    args = {"task": task_named, "since": arguments.since, "follow": arguments.follow} | (
        live_argument(console) | note_arguments(console) if arguments.follow else {}
    )
    with stream(console.home, replies.LOGS, args) as conversation:
        task = follow(conversation, console, task=task_named, since=arguments.since)
    if arguments.follow:
        return end(task, console, tree=args.get("tree"))
    if console.as_json:
        console.json(task)
    return 0


def _logs_of_other(arguments: argparse.Namespace, console: Console, target: Target) -> int:
    """Print the log of a job, the screen of a terminal or the conversation of a session."""
    if target.kind == "item":
        raise misfit(target, "has no log", f"hivemesh show {target.short_name}")
    if arguments.since:
        raise misfit(target, "has no output that --since could count", f"hivemesh logs {target.short_name}")
    if target.kind == "job" and arguments.follow:
        from node.cli.commands.job.follow import wait_job

        return wait_job(console, target.id)
    if target.kind == "job":
        return run_instead(arguments, console, ("job", "show", "--log"), target.whole_name)
    if arguments.follow:
        raise misfit(target, "cannot be followed with -f", f"to watch it: hivemesh open {target.short_name}")
    if target.kind == "terminal":
        return run_instead(arguments, console, ("terminal", "screen", f"--lines={SCREEN_LINES}"), target.id)
    return run_instead(arguments, console, ("session", "show", "--turns"), target.id)
