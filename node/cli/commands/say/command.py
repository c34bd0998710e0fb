"""``say``: speaks to a delegated agent, a job or any session."""

from __future__ import annotations

import argparse

from mesh.base.errors import Usage
from node.base import replies
from node.cli.commands.delegate import add_allow, given_prompt
from node.cli.commands.run.command import add_workspace_options, begin, variables_of
from node.cli.commands.say.session import drop_message, list_messages, say_to_session
from node.cli.console import Console
from node.cli.names.resolve import NAME_HELP, check_known_here, misfit, resolve, run_instead
from node.cli.names.targets import Target
from node.cli.tree_questions import ask_until_started

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from node.cli.parser import ArgumentParser


def register(parser: ArgumentParser) -> None:
    """Declare the arguments of ``say``."""
    parser.advice = "a text that begins with - needs -- before it, and quotes"
    parser.add_argument("id", metavar="NAME", help=NAME_HELP)
    text = parser.add_argument(
        "prompt",
        metavar="TEXT",
        help="the next prompt, in quotes; - reads it from stdin; one that begins with - needs -- before it",
    )
    text.required = False  # For `say list`. With nargs="?", no option could stand between NAME and TEXT.
    parser.add_argument("more", nargs="*", default=[], help=argparse.SUPPRESS)
    add_allow(parser)
    add_workspace_options(parser)
    parser.add_argument(
        "-d",
        "--detach",
        action="store_true",
        help="do not wait for the message's arrival, or the answer of a task or job",
    )
    parser.add_argument(
        "--as-prompt", action="store_true", help="in a script: a session gets the text as your prompt, not as a note"
    )
    parser.add_argument(
        "--after-turn", action="store_true", help="a working session gets the text when its turn ends, not at once"
    )
    parser.set_defaults(act=_say)


def _say(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.id in ("list", "drop"):
        if arguments.more or _task_options(arguments) or arguments.detach:
            raise Usage(f"say {arguments.id} takes one id and no options", hint="hivemesh say --help")
        return (list_messages if arguments.id == "list" else drop_message)(console, arguments.prompt)
    if arguments.prompt is None:
        raise Usage(
            "say: the following arguments are required: TEXT",
            hint="hivemesh say --help; a text that begins with - needs -- before it",
        )
    text = given_prompt(arguments, console)
    target = resolve(console, arguments.id, tasks_first=True)
    if target is None:
        raise Usage(
            f"no task {arguments.id[:40]!r} on this machine, and no such session",
            hint="list them: `hivemesh task list --all`, `hivemesh fleet`",
        )
    if arguments.after_turn and target.kind in ("task", "job"):
        raise Usage(f"--after-turn is for sessions, and this is a {target.kind}", hint="leave out --after-turn")
    if target.kind != "task":
        return _say_to_other(arguments, console, target, text)
    wants_task = _task_options(arguments) or arguments.detach
    if target.facts.get("step") and target.facts.get("state") == "running" and not wants_task:
        step = Target("job", target.task["job"] or "", step=target.task["step"] or "")
        return _say_to_other(arguments, console, step, text)
    if _reads_mail(target) and not wants_task:
        return run_instead(arguments, console, ("mail", "send"), target.id, text)
    if target.facts.get("kind") == "terminal":
        raise Usage("that terminal was removed", hint="hivemesh fleet")
    check_known_here(target, "say")
    args: Any = {"task": target.id, "text": text, "detach": arguments.detach} | _task_options(arguments)
    args |= variables_of(target.id, console)
    if console.yes:
        args["send_anyway"] = True
    return ask_until_started(lambda: begin(console, replies.SAY, args), args, console)


def _task_options(arguments: argparse.Namespace) -> dict[str, object]:
    """Return the given options of ``say`` that only a new task can have."""
    return {name: value for name in ("allow", "warm", "fresh") if (value := getattr(arguments, name))}


def _reads_mail(task: Target) -> bool:
    """Return whether a task is a delegated agent at work, which gets a message at its next tool call."""
    if not task.facts:
        return bool(task.row["status"] != "ended")
    return (task.task["kind"], task.task["state"]) == ("agent", "running") and not task.facts.get("job")


def _say_to_other(arguments: argparse.Namespace, console: Console, target: Target, text: str) -> int:
    for name in _task_options(arguments):
        hint = "see hivemesh rule --help" if name == "allow" else f"leave out --{name}"
        raise Usage(f"--{name} is for tasks, and this is a {target.kind}", hint=hint)
    if target.kind == "job":
        return run_instead(
            arguments, console, ("job", "say", *["--detach"] * arguments.detach), target.whole_name, text
        )
    if target.kind == "item":
        raise misfit(target, "waits for an answer", f'hivemesh inbox answer {target.short_name} "TEXT"')
    return say_to_session(
        console, target, text, as_prompt=arguments.as_prompt, after_turn=arguments.after_turn, detach=arguments.detach
    )
