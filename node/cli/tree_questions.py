"""Options for a tree's setup, and the questions that ``run``, ``delegate`` and ``new`` ask before they send a tree."""

from __future__ import annotations

import argparse

from mesh.base.errors import Usage
from node.base.operations.protocol import TREE_QUESTIONS
from node.cli.client import NodeError, call
from node.cli.console import Console, shown, size

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    _Result = TypeVar("_Result")

_KEPT = "the answer is kept for this clone; to change it: --ask-setup"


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
        help="in the sandbox, run commands without prompts, and use your permissions and the project's hooks and MCP "
        "servers",
    )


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
    if may_ask and (arguments.ask_setup or console.is_typed()):
        args["may_ask"] = True
        args["offers_files"] = True
        if "argv" in args:
            args["may_offer"] = True
    return ask_until_started(start, args, console)


def ask_until_started(start: Callable[[], _Result], args: dict[str, object], console: Console) -> _Result:
    """Start a task, and again after each refusal that the user answers; the answers are added to ``args``."""
    may_ask = console.may_ask() and not console.yes
    while True:
        try:
            return start()
        except NodeError as refusal:
            if refusal.reason == "auto_setup" and args.pop("may_ask", False):
                args.pop("ask_setup", None)  # The old answers are forgotten by now.
                args |= _ask_for_clone(refusal.message, args["cwd"], console)
                continue
            if refusal.reason == "ignored" and args.pop("may_offer", False):
                _ask_for_files({"cwd": args["cwd"], "with": args.get("with", [])}, console)
                continue
            agreed, question = TREE_QUESTIONS.get(str(refusal.reason), ("", ""))
            if (
                not agreed
                or agreed in args
                or not may_ask
                or not console.ask(f"{shown(refusal.message).rstrip('.')}. {question}")
            ):
                raise
            args[agreed] = True


def _ask_for_clone(message: str, cwd: object, console: Console) -> dict[str, object]:
    """Ask the one question of a clone, and return the arguments that store exactly what it has named."""
    offers: Any = call(console.home, "run.offers", {"cwd": cwd})
    text, ports = shown(message), [str(port) for port in offers["ports"]]
    console.warn(f"{text[:1].upper()}{text[1:]}.")
    listed = [offer for offer in offers["paths"] if offer["kind"] != "secret"]
    if listed or ports:
        console.warn("Commands and agents that you start on your own machines also get:")
    _print_offers(listed, console)
    for port in ports:
        console.warn(f"  port {port} of that machine")
    console.warn("In a sandbox, your agents run commands without prompts, with your permissions")
    console.warn("and the project's hooks and MCP servers (--auto). Your rules still hold.")
    console.warn("")
    console.warn("  y  yes, isolated where that machine has a sandbox")
    console.warn("  m  yes, and run my commands as me, as ssh would: with my home, services and")
    console.warn("     GPU there, and no sandbox. Agents never get that.")
    console.warn("  p  as y, but agents keep their prompts: no --auto")
    console.warn("  n  no")
    answer = console.read_answer("Do that from now on? [y/m/p/N]").strip().lower()
    is_yes = answer in ("y", "yes", "m", "me", "p")
    secrets = _ask_for_secrets(offers["paths"], console) if is_yes else []
    if any(offer["kind"] in ("ignored", "secret") for offer in offers["paths"]):
        call(console.home, "run.answer", {"cwd": cwd})
    console.note(_KEPT)
    if not is_yes:
        return {"must_not_install": True}
    return {
        "may_install": True,
        "always_as_me": answer in ("m", "me"),
        "always_auto": answer != "p",
        "always_with": [*(offer["path"] for offer in listed), *secrets],
        "always_reach": ports,
    }


def _ask_for_files(where: dict[str, object], console: Console) -> None:
    """Ask about the ignored files that are new in a clone, and store the answers."""
    offers: Any = call(console.home, "run.offers", where | {"later": True})
    listed = [offer for offer in offers["paths"] if offer["kind"] != "secret"]
    agreed = []
    if listed:
        console.warn("Git ignores these, so they stay here, and the command may miss them:")
        _print_offers(listed, console)
        if console.ask("Send them to your own machines from now on?"):
            agreed = [offer["path"] for offer in listed]
    agreed += _ask_for_secrets(offers["paths"], console)
    call(console.home, "run.answer", where | {"send": agreed})
    console.note(_KEPT)


def _ask_for_secrets(offers: list[Any], console: Console) -> list[str]:
    """Ask about each offered path that looks secret, and return those that got a yes."""
    agreed = []
    for offer in offers:
        if offer["kind"] != "secret":
            continue
        console.warn("This looks like a secret, which tasks could read:")
        _print_offers([offer], console)
        if console.ask("Send it to your own machines from now on?"):
            agreed.append(offer["path"])
    return agreed


def _print_offers(offers: list[Any], console: Console) -> None:
    for offer in offers:
        console.warn(f"  {_described(offer)}", quotes=True)


def _described(offer: Any) -> str:
    kind = "path dependency" if offer["kind"] == "dependency" else "ignored"
    return f"{shown(offer['path'])} ({kind}, {size(offer['bytes'])}B)"
