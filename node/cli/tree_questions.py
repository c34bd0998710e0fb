"""Options for a tree's setup, and the questions that ``run``, ``delegate`` and ``new`` ask before they send a tree."""

from __future__ import annotations

import argparse

from mesh.base.errors import Usage
from node.cli.client import NodeError
from node.cli.console import Console, shown

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    _Result = TypeVar("_Result")

QUESTIONS = {
    "untracked": ("may_send", "Send it?"),
    "needs_yes": ("may_share", "Send it?"),
    "setup": ("may_set_up", "Run it?"),
}
"""By the reason of a refusal: the argument that confirms it, and the question to the user."""


def add_setup_options(parser: argparse.ArgumentParser) -> None:
    """Declare the options that decide on a tree's setup."""
    setup = parser.add_mutually_exclusive_group()
    setup.add_argument(
        "--auto-setup",
        action="store_true",
        help="first install the project's dependencies, with that machine's toolchains",
    )
    setup.add_argument(
        "--ask-setup", action="store_true", help="ask again whether all tasks of this clone get that and --warm"
    )
    setup.add_argument("--no-setup", action="store_true", help="install nothing, and do not run .hivemesh/setup")


def with_questions(
    start: Callable[[], _Result], args: dict[str, object], arguments: argparse.Namespace, console: Console
) -> _Result:
    """Start a task, and try again after each refusal that the user at a terminal answers.

    Args:
        start: Calls the node with ``args``.
        args: Arguments of the call; the options of :func:`add_setup_options` and the answers are added.
        arguments: The command line.
        console: The console.
    """
    may_ask = console.may_ask() and not console.yes
    if arguments.ask_setup and not may_ask:
        raise Usage(
            "--ask-setup asks a question, so it needs a terminal, and does not go with --yes or --json",
            hint="for this task alone: --auto-setup or --no-setup",
        )
    args |= {name: True for name in ("auto_setup", "ask_setup", "no_setup") if getattr(arguments, name)}
    args |= {"may_ask": True} if may_ask else {}
    while True:
        try:
            return start()
        except NodeError as refusal:
            if refusal.reason == "auto_setup" and args.pop("may_ask", False):
                args["may_install" if _agrees_to_install(refusal.message, console) else "must_not_install"] = True
                continue
            agreed, question = QUESTIONS.get(str(refusal.reason), ("", ""))
            if (
                not agreed
                or agreed in args
                or not may_ask
                or not console.ask(f"{shown(refusal.message).rstrip('.')}. {question}")
            ):
                raise
            args[agreed] = True


def _agrees_to_install(message: str, console: Console) -> bool:
    text = shown(message)
    is_agreed = console.ask(f"{text[:1].upper()}{text[1:]}. Do that from now on?")
    console.note("the answer is kept for this clone; to change it: --ask-setup")
    return is_agreed
