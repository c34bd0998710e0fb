"""Asks the node's questions on the terminal, and declares the options that answer those about a tree's setup."""

from __future__ import annotations

import argparse
import os

from mesh.base.errors import Usage
from node.cli.client import NodeError
from node.cli.console import Console, shown
from node.cli.diff_text import print_diff
from node.cli.shared.tasks.sent_paths import sent_lines

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any, TypeVar

    from node.base import replies

    _Result = TypeVar("_Result")


def add_setup_options(parser: argparse.ArgumentParser) -> None:
    """Declare the options that decide on a tree's setup."""
    setup = parser.add_mutually_exclusive_group()
    setup.add_argument(
        "--auto-setup",
        action="store_true",
        help="first install the project's dependencies, with that machine's toolchains",
    )
    setup.add_argument("--ask-setup", action="store_true", help="ask again how the tasks of this clone run")
    setup.add_argument("--no-setup", action="store_true", help="install nothing, and do not run .hivemesh/setup")


def add_auto_option(parser: argparse.ArgumentParser) -> None:
    """Declare ``--auto`` for a command that starts an agent."""
    parser.add_argument(
        "--auto",
        action="store_true",
        help="in the sandbox, run commands without prompts and with the internet, and use your permissions and the "
        "project's hooks and MCP servers",
    )


def with_questions(
    start: Callable[[], _Result], args: replies.TaskArgs, arguments: argparse.Namespace, console: Console
) -> _Result:
    """Start a task, and try again after each refusal that the user at a terminal answers.

    Args:
        start: Calls the node with ``args``.
        args: Arguments of the call; the options of :func:`add_setup_options` and the answers are added.
        arguments: The command line.
        console: The console.
    """
    may_ask = console.asks_person()
    if arguments.ask_setup and not may_ask:
        raise Usage(
            "--ask-setup asks a question, so it needs a terminal, and does not go with --yes or --json",
            hint="for this task alone: --auto-setup or --no-setup",
        )
    for name in ("auto_setup", "ask_setup", "no_setup"):
        if getattr(arguments, name):
            args[name] = True
    return ask_until_started(start, args, console)


def ask_until_started(start: Callable[[], _Result], args: replies.TaskArgs, console: Console) -> _Result:
    """Start a task, and again after each refusal that the user answers; the answers are added to ``args``."""
    umask = os.umask(0o077)  # It can be read only by setting it.
    os.umask(umask)
    if umask & 0o055:  # With such a umask, a file that others cannot read is not meant to be private.
        args["umask"] = umask
    args["asks"] = console.asks_person()
    while True:
        try:
            return start()
        except NodeError as refusal:
            add_answer(refusal, args, console)


def call_and_ask(
    console: Console, operation: replies.Name[replies.Reply], args: Mapping[str, object], *, despite_yes: bool = False
) -> replies.Reply:
    """Call an operation, and again after each answer. With ``--yes``, it asks only ``despite_yes``."""
    args = dict(args)
    while True:
        try:
            return console.call(operation, args, timeout_s=None, on_event=console.show_event)
        except NodeError as refusal:
            add_answer(refusal, args, console, despite_yes=despite_yes)


def add_answer(refusal: NodeError, args: Any, console: Console, *, despite_yes: bool = True) -> None:
    """Ask the question of a refusal and add the answer to a call's arguments; raises the refusal if that cannot be."""
    if refusal.question is None or console.as_json:
        raise refusal
    for line in refusal.question["details"]:
        console.note(f"  {shown(line)}", quotes=True)
    if refusal.question["diff"]:
        print_diff(console, refusal.question["diff"])
        console.flush()
    if not console.may_ask() or (console.yes and not despite_yes):
        raise refusal
    ask(refusal.question, args, console)


def ask(question: replies.Question, args: Any, console: Console) -> bool:
    """Ask a question of the node on the terminal, and add the answer to a call's arguments; True after a yes."""
    is_yes, others = question["default"] == "yes", question["choices"][2:]
    keys = "Y/n" if is_yes else "y/N"
    for word in others:
        keys += f", or {word[0]} to {word}"
    choice = console.ask_word(f"{shown(question['text'])} [{keys}]", *others, default=is_yes)
    paths = []
    if choice == "choose" and question["pick"] == "send":
        for row in question["paths"]:
            if console.ask_word(f"Send {shown(row['path'])}? [y/N]") == "yes":
                paths.append(row["path"])
    elif choice == "choose" and question["pick"] == "keep":
        for line in sent_lines(question["paths"]):
            console.warn(f"  {shown(line)}", quotes=True)
        while (line := console.read_answer("File or folder to keep here, or Enter to continue:")).strip():
            paths.append(line.strip())
        if not line:  # Ctrl-D is no consent to send the rest.
            choice, paths = "no", []
    args.setdefault("answers", {})[question["digest"]] = {"choice": choice, "paths": paths}
    return choice == "yes"


def agrees_to_empty_folder(task: replies.Task, args: replies.TaskArgs, console: Console) -> bool:
    """Ask whether a command starts in an empty folder, where tests may pass because there are none."""
    console.warn(f"{shown(task['detail'])}; {shown(task['hint'])}")
    args["empty_folder"] = console.read_answer("Start in an empty folder? [y/N]").strip().lower() in ("y", "yes")
    return bool(args["empty_folder"])
