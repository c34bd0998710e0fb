"""``run``: runs a command on another machine, follows its output, and exits with its exit code."""

from __future__ import annotations

import argparse
import os
import shlex

from mesh.base.errors import Usage
from node.base import replies
from node.base.operations.protocol import NOTE
from node.cli.client import stream
from node.cli.commands.run.follow import end, follow, note_arguments
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.parser import ArgumentParser
from node.cli.questions import add_setup_options, agrees_to_empty_folder, ask, ask_until_started, with_questions
from node.cli.shared.tasks.status_line import NO_FILES, LiveLine

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

UNCHECKED_CHARS_MAX = 10_000
"""Characters of a command, and of its variables, up to which only the node checks them; more may not fit into a request
to it.
"""
_NAMES_MAX = 1_000
_OF_PLACE = ("PATH", "PWD", "TZ", "TERM", "JAVA_HOME", "VIRTUAL_ENV", "CONDA_DEFAULT_ENV")
_OF_GIT = ("GIT_INDEX_FILE", "GIT_DIR", "GIT_WORK_TREE")


def register(parser: ArgumentParser) -> None:
    """Declare the arguments of ``run``."""
    parser.needs = "a machine and a command"
    parser.if_missing = "for example: hivemesh run any -- make test; to list your machines: hivemesh machine list"
    parser.add_argument(
        "node", metavar="MACHINE", help="name or fingerprint of a machine, several with commas, or `any`"
    )
    parser.add_argument("bare", nargs="*", default=[], help=argparse.SUPPRESS)
    parser.add_argument("-i", "--stdin", action="store_true", help="send standard input to the command")
    parser.add_argument("-t", "--tty", action="store_true", help="give the command a terminal, and send it your keys")
    parser.add_argument("-it", "-ti", action="store_true", dest="tty", help=argparse.SUPPRESS)
    parser.add_argument(
        "--as-me", action="store_true", help="run as ssh would: with your home, variables and services, and no sandbox"
    )
    parser.add_argument("--all", action="store_true", help="with `any`, run on every machine of yours that fits")
    parser.add_argument(
        "--split",
        action="store_true",
        help="tell each machine its part in HIVEMESH_SHARD, as 1/2, for your test runner",
    )
    parser.add_argument(
        "--parts", metavar="N", type=_parts, help="with --split, make N parts; each machine takes the next when free"
    )
    parser.add_argument("--fail-fast", action="store_true", help="cancel the other parts when one fails")
    parser.add_argument("--watch", action="store_true", help="run again after each saved change; includes --warm")
    parser.add_argument(
        "--port", metavar="N", type=_port, help="with --watch, keep the command's server on this port at localhost here"
    )
    add_options(parser)
    ignored = parser.add_mutually_exclusive_group()
    ignored.add_argument(
        "--send-ignored",
        action="store_const",
        const=True,
        dest="ignored",
        help="send ignored files to MACHINE from now on, unless you have already decided",
    )
    ignored.add_argument(
        "--no-ignored",
        action="store_const",
        const=False,
        dest="ignored",
        help="send no ignored files but those of --with",
    )
    parser.add_argument(
        "--apply",
        action="store_true",
        help="if the command succeeds, put its changes and artifacts into your work tree",
    )
    parser.set_defaults(act=_run)


def _port(text: str) -> int:
    from node.cli.commands.open import port_number

    return port_number(text)


def _parts(text: str) -> int:
    from node.base.operations.task_command import PARTS_MAX

    if not (text.isdecimal() and len(text) < 10 and 1 <= int(text) <= PARTS_MAX):
        raise argparse.ArgumentTypeError(f"a run has from 1 to {PARTS_MAX} parts")
    return int(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    """Declare the options that ``run`` and ``delegate`` share."""
    parser.add_argument(
        "--isolated", action="store_true", help="run only in a sandbox, and without this clone's usual files and ports"
    )
    parser.add_argument(
        "--reach",
        metavar="PORT",
        action="append",
        default=[],
        help="open this local port of MACHINE to the sandbox; repeatable",
    )
    parser.add_argument("--gpu", action="store_true", help="give the task a GPU of MACHINE; it waits for a free one")
    parser.add_argument(
        "--with",
        metavar="PATH",
        action="append",
        default=[],
        help="also send these ignored files, this sibling repository, or this folder without git; repeatable",
    )
    parser.add_argument("--timeout", metavar="2h", help="end the task after this time")
    parser.add_argument(
        "--where",
        metavar="WISH",
        action="append",
        default=[],
        help="with `any`, choose a machine with os=linux, os=macos, gpu or agent=NAME; repeatable",
    )
    tree = parser.add_mutually_exclusive_group()
    tree.add_argument("--ref", metavar="REV", help="send this commit instead of the work tree")
    tree.add_argument(
        "--committed-only",
        action="store_const",
        const="HEAD",
        dest="ref",
        help="send HEAD, without uncommitted changes",
    )
    tree.add_argument("--no-tree", action="store_true", help="send no files; the task runs in an empty directory")
    tree.add_argument(
        "--keep-dirty", action="store_true", help="let git there show your branch, index and uncommitted changes"
    )
    parser.add_argument(
        "--history", metavar="N", help="commits to send: none, a number or all; default: all, or none if too large"
    )
    add_setup_options(parser)
    add_workspace_options(parser)
    parser.add_argument(
        "--env",
        metavar="NAME",
        action="append",
        default=[],
        help="pass on the value of this variable, if the worker's tasks.env lists it; repeatable",
    )
    parser.add_argument(
        "--artifact",
        metavar="GLOB",
        action="append",
        default=[],
        help="also return these files, even ignored ones; repeatable",
    )
    parser.add_argument(
        "-d",
        "--detach",
        action="store_true",
        help="print the id of the task and return; the task waits if its machine is away",
    )


def add_workspace_options(parser: argparse.ArgumentParser) -> None:
    """Declare the options that ``say`` has too."""
    parser.add_argument(
        "--warm", action="store_true", help="keep ignored files, such as build output, from one run to the next"
    )
    parser.add_argument(
        "--fresh", action="store_true", help="start from nothing: replace kept build output and cached dependencies"
    )


def _run(arguments: argparse.Namespace, console: Console) -> int:
    words = arguments.tail or []
    if arguments.bare or not words:
        typed = arguments.command_line[arguments.command_line.index(arguments.node) + 1 :]
        command = (
            shlex.join(typed[typed.index(arguments.bare[0]) :])
            if arguments.bare and arguments.tail is None
            else "CMD ARG..."
        )
        raise Usage(
            "the command must follow a bare --", hint=f"hivemesh run {shown(arguments.node)} -- {shown(command)}"
        )
    if sum(map(len, words)) > UNCHECKED_CHARS_MAX:
        from node.tasks.requester.validate import checked_command

        checked_command(words)
    if arguments.apply and (arguments.detach or arguments.no_tree):
        raise Usage("--apply goes with neither --detach nor --no-tree", hint="leave out one of them")
    is_several = _names_several(arguments, console)
    _check_combination(arguments, is_several=is_several)
    if is_several or arguments.watch or arguments.parts:
        return _run_several(words, arguments, console, is_several=is_several)
    return _run_one(words, arguments, console)


def _names_several(arguments: argparse.Namespace, console: Console) -> bool:
    if arguments.all:
        if arguments.node.strip().lower() != "any":
            raise Usage("--all needs `any` as the machine", hint="hivemesh run any --all -- CMD")
        return True
    if "," not in arguments.node:
        return False
    names: Any = console.call("run.names", {"node": arguments.node})
    if len(names) == 1:
        arguments.node = names[0]
    return len(names) > 1


def _check_combination(arguments: argparse.Namespace, *, is_several: bool) -> None:
    if arguments.port and not arguments.watch:
        raise Usage("--port needs --watch", hint=f"for a single run: hivemesh open TASK --port {arguments.port}")
    if arguments.split and not arguments.all and arguments.node.strip().lower() == "any":
        raise Usage("`any` is one machine, so --split has nothing to split", hint="add --all")
    single = {"-i": arguments.stdin, "-t": arguments.tty, "--apply": arguments.apply}
    for option, is_given in (single | {"--port": arguments.port}).items():
        if is_given and is_several:
            raise Usage(f"{option} does not go with several machines", hint="name one machine")
    if arguments.parts and not arguments.split:
        raise Usage("--parts needs --split", hint="add --split")
    if arguments.fail_fast and not (is_several or arguments.parts):
        raise Usage(
            "--fail-fast needs several machines or --parts", hint="for a test runner's own, put it after the --"
        )
    if arguments.fail_fast and arguments.detach:
        raise Usage("--fail-fast does not go with --detach", hint="leave out one of them")
    for option, is_given in (single | {"--detach": arguments.detach, "--watch": arguments.watch}).items():
        if is_given and arguments.parts:
            raise Usage(f"{option} does not go with --parts", hint="leave out one of them")
    once = {
        "--detach": arguments.detach,
        "--no-tree": arguments.no_tree,
        "--artifact": arguments.artifact,
        "--committed-only" if arguments.ref == "HEAD" else "--ref": arguments.ref,
    }
    for option, is_given in (single | once).items():
        if is_given and arguments.watch:
            raise Usage(f"{option} does not go with --watch", hint="leave out one of them")


def _run_several(words: list[str], arguments: argparse.Namespace, console: Console, *, is_several: bool) -> int:
    from node.cli.commands.run.several import run_parts, run_several, watch

    args = _task_arguments({"argv": words, "all": arguments.all}, arguments, console)
    if arguments.split and not any("HIVEMESH_SHARD" in word for word in words):
        if arguments.parts:
            console.note("each part runs the whole command, which must choose its share by $HIVEMESH_SHARD")
        else:
            console.note("each machine runs the whole command, which must choose its part by $HIVEMESH_SHARD")
    if arguments.fail_fast:
        args["fail_fast"] = True
    if arguments.parts:
        args["parts"] = arguments.parts
        return with_questions(lambda: run_parts(console, args), args, arguments, console)
    if not arguments.watch:
        return with_questions(lambda: run_several(console, args), args, arguments, console)
    args |= {"warm": True, "port": arguments.port}
    return with_questions(lambda: watch(console, args, is_several=is_several), args, arguments, console)


def _run_one(words: list[str], arguments: argparse.Namespace, console: Console) -> int:
    if arguments.tty:
        from node.cli.commands.run.remote_tty import check_terminal

        if arguments.detach:
            raise Usage(
                "-t does not go with --detach",
                hint=f"for a terminal that stays: hivemesh terminal new {shown(arguments.node)}",
            )
        return start(replies.RUN_WITH_TTY, {"argv": words, **check_terminal(console)}, arguments, console)
    if arguments.stdin:
        if arguments.detach:
            raise Usage(
                "-i does not go with --detach, because this command sends the input while the task runs",
                hint="leave out one of them",
            )
        return start(replies.RUN_WITH_INPUT, {"argv": words}, arguments, console)
    if not console.quiet:
        from node.cli.commands.run.unsent_input import note_unsent_input

        note_unsent_input(console)
    return start(replies.RUN, {"argv": words}, arguments, console)


def start(
    operation: replies.Contract[replies.Task], work: replies.TaskArgs, arguments: argparse.Namespace, console: Console
) -> int:
    """Start a task, and follow it unless ``--detach`` is given.

    Args:
        operation: Name of the operation, ``run`` or ``delegate``.
        work: The operation's arguments for the command or prompt.
        arguments: Has the options of :func:`add_options`.
        console: The console.

    Returns:
        The exit code.
    """
    args = _task_arguments(work, arguments, console)

    def submit() -> replies.Task:
        return _submit(console, operation, args)

    def finish(task: replies.Task) -> int:
        if getattr(arguments, "apply", False):
            return _end_and_apply(task, console, arguments.artifact)
        return _end_or_detach(task, console, args)

    task = with_questions(submit, args, arguments, console)
    args.pop("ask_setup", None)
    # The input of -i is used up by now.
    if task.get("reason") == "no_folder" and operation != replies.RUN_WITH_INPUT and console.may_ask():
        if not agrees_to_empty_folder(task, args, console):
            return finish({**task, "hint": None})
        task = ask_until_started(submit, args, console)
    code = finish(task)
    if operation != replies.RUN_WITH_INPUT and _agrees_to_no_setup(task, console):
        args.pop("auto_setup", None)
        args["no_setup"] = True
        return finish(ask_until_started(submit, args, console))
    if "question" in task and ask(task["question"], args, console):
        return finish(ask_until_started(submit, args, console))
    return code


def _agrees_to_no_setup(task: replies.Task, console: Console) -> bool:
    """Ask after a failed setup. ``--yes`` is no answer, since tests may pass by skipping what needs the install."""
    has_failed = task["state"] == "failed" and task.get("reason") == "setup"
    return has_failed and console.offer("Start it without the setup? Tests that need the setup may be skipped.")


def _task_arguments(work: replies.TaskArgs, arguments: argparse.Namespace, console: Console) -> replies.TaskArgs:
    args: replies.TaskArgs = {
        **work,
        "node": arguments.node,
        "cwd": current_folder(),
        "tree": not arguments.no_tree,
        "detach": arguments.detach,
        "yes": console.yes,
        **note_arguments(console),
    }
    if getattr(arguments, "ignored", None) is not None:
        args["ignored"] = arguments.ignored
    if "argv" in work:
        args["shell"] = [f"{name}={console.environ[name]}" for name in _OF_PLACE if name in console.environ]
        args["git_variables"] = [f"{name}={console.environ[name]}" for name in _OF_GIT if name in console.environ]
        args["variables"] = [name for name in console.environ if len(name) < 64 and name.isidentifier()][:_NAMES_MAX]
    if arguments.ref == "":
        raise Usage("--ref needs the name of a commit", hint="--ref main, or --committed-only for HEAD")
    if arguments.history is not None:
        if arguments.no_tree:
            raise Usage("--no-tree sends no history", hint="leave out --history or --no-tree")
        args["history"] = arguments.history
    if arguments.artifact:
        args["artifacts"] = arguments.artifact
        if getattr(arguments, "apply", False) and not console.as_json:  # The JSON names a folder that has them all.
            args["apply"] = True
    for name in ("ref", "where", "warm", "fresh"):
        if value := getattr(arguments, name):
            args[name] = value
    args |= _access_arguments(arguments)
    if arguments.env:
        values = {name: value_here(name, console) for name in arguments.env}
        if sum(map(len, values.values())) > UNCHECKED_CHARS_MAX:
            from node.tasks.requester.validate import check_variables

            check_variables({name: os.fsencode(value) for name, value in values.items()}, as_me=True)
        args["env"] = [f"{name}={value}" for name, value in values.items()]
    if arguments.timeout:
        from mesh.base.quantities import parse_duration_s

        parse_duration_s(arguments.timeout)
        args["timeout"] = arguments.timeout
    return args


def _end_and_apply(task: replies.Task, console: Console, patterns: list[str]) -> int:
    from node.cli.commands.apply import apply_after_run

    if task["state"] != "done" or not (task["tree"] or patterns) or task.get("missing_output_bytes"):
        if task["result"] and any(task["result"].values()):
            console.note("nothing was applied")
        return end({**task, "applied": None}, console, tree=True)
    if console.as_json:
        return end({**task, "applied": apply_after_run(console, task, patterns)}, console)
    # Without the advice to apply it.
    code = end({**task, "result": None, "detail": _without_cause(task)}, console)
    apply_after_run(console, task, patterns)
    return code


def _without_cause(task: replies.Task) -> str:
    """Return a task's detail without the part that the error of ``apply`` will repeat."""
    detail = task.get("detail") or ""
    if task["result"] is None:
        _, mark, remarks = detail.partition(NOTE)
        return mark + remarks
    return detail.replace(task.get("artifact_note", ""), "").removesuffix(NOTE).rstrip("; ")


def _access_arguments(arguments: argparse.Namespace) -> replies.TaskArgs:
    """Return the given options that say what a task gets of both machines."""
    given: replies.TaskArgs = {}
    for name in ("as_me", "isolated", "reach", "gpu", "with", "keep_dirty", "auto", "split"):
        if value := getattr(arguments, name, None):
            given[name] = value
    if "as_me" in given and "isolated" in given:
        raise Usage("--as-me and --isolated are opposites", hint="leave out one of them")
    return given


def value_here(name: str, console: Console) -> str:
    """Return the value of a variable that ``--env`` names."""
    if "=" in name:
        raise Usage(
            "--env takes only a name; the value comes from the environment, so that no command line shows it",
            hint=f"--env {shown(name.partition('=')[0])}",
        )
    if name not in console.environ:
        raise Usage(
            f"the variable {shown(name)} is not set here", hint=f"export {shown(name)} first, or leave out --env"
        )
    return console.environ[name]


def variables_of(task: str, console: Console) -> replies.TaskArgs:
    """Return the present values of the variables that a task was started with; the earlier values are not stored."""
    names = console.call(replies.TASK, {"task": task}).get("env")
    return {"env": [f"{name}={value_here(name, console)}" for name in names]} if names else {}


def begin(console: Console, operation: replies.Contract[replies.Task], args: replies.TaskArgs) -> int:
    """Call an operation that starts a task, and follow the task unless ``args`` has ``detach``.

    Returns:
        The exit code.
    """
    return _end_or_detach(_submit(console, operation, args), console, args)


def _end_or_detach(task: replies.Task, console: Console, args: replies.TaskArgs) -> int:
    if not args["detach"]:
        return end(task, console, tree=args.get("tree"))
    if args.get("tree") and not task["tree"]:
        console.note(NO_FILES)
    return console.show_line(task, shown(task["task"]))


def _submit(console: Console, operation: replies.Contract[replies.Task], args: replies.TaskArgs) -> replies.Task:
    if operation == replies.RUN_WITH_TTY:
        from node.cli.commands.run.remote_tty import follow_tty

        return follow_tty(console, args | live_argument(console))
    with stream(console.home, operation, args | live_argument(console)) as conversation:
        return follow(conversation, console, cancels=True, sends_input=operation == replies.RUN_WITH_INPUT)


def live_argument(console: Console) -> replies.TaskArgs:
    """Return the argument that requests progress events, if a terminal shows them."""
    return {"live": True} if LiveLine(console).wanted else {}
