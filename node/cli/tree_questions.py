"""Options for a tree's setup, and the questions that ``run``, ``delegate`` and ``terminal new`` ask before they send a
tree.
"""

from __future__ import annotations

import argparse
import os
import shlex
from contextlib import suppress

from mesh.base.errors import MeshError, Usage
from node.base.operations.protocol import TREE_QUESTIONS
from node.cli.client import NodeError, call
from node.cli.console import Console, counted, shown, size
from node.cli.shared.tasks.sent_paths import sent_lines

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    from node.base import replies

    _Result = TypeVar("_Result")

_AUTO = (
    ". Let this clone's agents run commands, hooks and MCP servers without prompts and with the internet from now on, "
    "on machines that have a sandbox (--auto)? Your rules still hold."
)
_AS_ME = (
    "Commands of this clone can run as ssh would (--as-me): with your home and services there, and no sandbox. "
    "Run this one again that way, and all from now on?"
)
_FROM_NOW_ON = ". Do that from now on?"
_BUILDS = ". Send them when you delegate to your own machines from now on?"
_OR_CHOOSE = "[Y/n, or c to choose]"
_FILES = {
    "dependency": "The project needs {}, which git does not send. Send {} to your own machines from now on?",
    "secret": (
        "Git ignores {}, which may hold secrets or private data that tasks could read. "
        "Send {} to your own machines from now on?"
    ),
}
"""The question for each kind of offered path."""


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
    may_ask = console.may_ask() and not console.yes
    if arguments.ask_setup and not may_ask:
        raise Usage(
            "--ask-setup asks a question, so it needs a terminal, and does not go with --yes or --json",
            hint="for this task alone: --auto-setup or --no-setup",
        )
    for name in ("auto_setup", "ask_setup", "no_setup"):
        if getattr(arguments, name):
            args[name] = True
    if may_ask and (arguments.ask_setup or console.is_typed()):
        args["may_ask"] = True
        args["may_offer"] = True
        args["may_ask_as_me"] = True
    return ask_until_started(start, args, console)


def ask_until_started(start: Callable[[], _Result], args: replies.TaskArgs, console: Console) -> _Result:
    """Start a task, and again after each refusal that the user answers; the answers are added to ``args``."""
    umask = os.umask(0o077)  # It can be read only by setting it.
    os.umask(umask)
    if umask & 0o055:  # With such a umask, a file that others cannot read is not meant to be private.
        args["umask"] = umask
    may_ask = console.may_ask() and not console.yes
    declined = ""
    while True:
        try:
            return start()
        except NodeError as refusal:
            args.pop("must_not_send", None)  # It was for the files of one question.
            if refusal.reason == "auto_setup" and args.pop("may_ask", False):
                args.pop("ask_setup", None)  # The old answers are forgotten by now.
                args |= _ask_for_clone(refusal.message, _file_arguments(args), console)
                continue
            if refusal.reason == "ignored" and args.pop("may_offer", False):
                where = _file_arguments(args)
                offers: Any = call(console.home, "run.offers", where | {"later": True})
                if offers.get("folder"):
                    _ask_for_folder(offers["folder"], _FROM_NOW_ON, where, console)
                call(console.home, "run.answer", where | {"send": _ask_for_files(offers["paths"], console)})
                continue
            if refusal.reason in ("builds", "denied_builds") and may_ask:
                if console.ask(shown(refusal.message) + _BUILDS, default=refusal.reason == "builds"):
                    args.setdefault("builds_yes", []).append(refusal.message)
                else:
                    args.setdefault("builds_no", []).append(refusal.message)
                continue
            if refusal.reason == "auto" and args.pop("may_offer", False):
                args["auto_answer"] = console.ask(shown(refusal.message) + _AUTO)
                continue
            agreed, question = TREE_QUESTIONS.get(str(refusal.reason), ("", ""))
            if not agreed or agreed in args or not may_ask or refusal.message == declined:
                raise
            if console.ask(f"{shown(refusal.message).rstrip('.')}. {question}"):
                args[agreed] = True  # type: ignore[literal-required]
            elif refusal.reason == "untracked" and args.get("typed"):  # The node may be able to leave them out.
                args["must_not_send"], declined = True, refusal.message
            else:
                raise


def agrees_to_folder(task: replies.Task, args: replies.TaskArgs, console: Console) -> bool:
    """Offer the folder as it is after a failure, in a clone that has answered the list of earlier versions."""
    where = _file_arguments(args)
    if not (where["typed"] and args.get("may_ask_as_me") and args["tree"]):
        return False
    with suppress(MeshError):  # The run's exit code must stand, also where the offer is refused, as to an agent.
        offers: Any = call(console.home, "run.offers", where | {"later": True, "failed": True})
        if offers.get("folder") and task["node"] in offers["folder"]["machines"]:
            return _ask_for_folder(offers["folder"], ". Run this again that way, and all from now on?", where, console)
    return False


def agrees_to_as_me(args: replies.TaskArgs, console: Console) -> bool:
    """Offer ``--as-me`` after a failure that shows the need; a yes is added to ``args``."""
    args["as_me_answer"] = console.ask(_AS_ME)
    return bool(args["as_me_answer"])


def agrees_to_empty_folder(task: replies.Task, args: replies.TaskArgs, console: Console) -> bool:
    """Ask whether a command starts in an empty folder, where tests may pass because there are none."""
    console.warn(f"{shown(task['detail'])}; {shown(task['hint'])}")
    args["empty_folder"] = console.read_answer("Start in an empty folder? [y/N]").strip().lower() in ("y", "yes")
    return bool(args["empty_folder"])


def _file_arguments(args: replies.TaskArgs) -> dict[str, object]:
    """Return the arguments that decide which files are offered. An agent's ``--with`` may lie outside the project."""
    typed = args.get("with", []) if "argv" in args else []
    may_get_folder = args.get("typed") and not (args.get("ref") or args.get("isolated"))
    return {"cwd": args["cwd"], "with": typed, "typed": bool(may_get_folder)}


def _folder_words(folder: Any) -> str:
    largest = ", ".join(map(_named, folder["largest"]))
    files = f"{counted(folder['files'], 'ignored file')} ({size(folder['bytes'])}B)"
    machines = shown(", ".join(folder["machines"].values()))
    among = f", such as {largest}," if largest else ""
    return f"Typed runs on {machines} can get the folder as it is, with its {files}{among} and later ones"


def _ask_for_folder(folder: Any, ending: str, where: dict[str, object], console: Console) -> bool:
    word = console.ask_word(f"{_folder_words(folder)}{ending} {_OR_CHOOSE}", "choose", default=True)
    _answer_for_folder(folder, word, where, console)
    return word != "no"


def _answer_for_folder(folder: Any, word: str, where: dict[str, object], console: Console) -> None:
    """Store a yes or a no, or let the person type the paths that stay here."""
    where = where | {"folder": [] if word == "no" else list(folder["machines"])}
    if word != "choose" or "paths" not in folder:  # A node of version 0.8.0 would ignore the choice.
        _store_answer(where, console)
        return
    for line in sent_lines(folder["paths"]):
        console.warn(f"  {shown(line)}", quotes=True)
    if kept := folder["kept"]:
        console.warn(f"Kept here; type one to send it again: {shown(', '.join(kept))}", quotes=True)
    while path := console.read_answer("File or folder to keep here, or Enter to continue:").strip():
        try:
            _store_answer(where | {"toggle": [path]}, console)
        except NodeError as error:
            console.warn(shown(error.message))
    _store_answer(where, console)


def _store_answer(answer: dict[str, object], console: Console) -> None:
    notes: Any = call(console.home, "run.answer", answer, timeout_s=None)
    for note in notes or ():
        console.warn(shown(note))


def _ask_for_clone(message: str, where: dict[str, object], console: Console) -> replies.TaskArgs:
    """Ask the first questions of a clone, and return the arguments that store the answers."""
    offers: Any = call(console.home, "run.offers", where)
    text = shown(message)
    sentence = text[:1].upper() + text[1:]
    if folder := offers.get("folder"):
        question = f"{sentence}. {_folder_words(folder)}{_FROM_NOW_ON} {_OR_CHOOSE}"
        word = console.ask_word(question, "choose", default=True)
        may_install = word == "yes"
        if word == "choose":
            may_install = console.ask(sentence + _FROM_NOW_ON, default=True)
            if not console.ask(_folder_words(folder) + _FROM_NOW_ON, default=True):
                word = "no"
        _answer_for_folder(folder, word, where, console)
    else:
        word = "no"
        may_install = console.ask(sentence + _FROM_NOW_ON, default=True)
    if may_install:
        answer: replies.TaskArgs = {
            "may_install": True,
            "always_with": _ask_for_files(offers["paths"], console),
            "always_reach": _ask_for_ports(offers["ports"], console),
        }
    else:
        console.note("to be asked again, add --ask-setup")
        answer = {"must_not_install": True}
    if may_install or word == "no":  # Else the run asks about the secrets next.
        call(console.home, "run.answer", where)
    return answer


def _ask_for_ports(ports: list[int], console: Console) -> list[str]:
    named = [str(port) for port in ports]
    what = (
        f"port {named[0]}. Let tasks reach it" if len(named) == 1 else f"ports {', '.join(named)}. Let tasks reach them"
    )
    return named if named and console.ask(f"The project uses {what} on your own machines from now on?") else []


def _ask_for_files(offers: list[Any], console: Console) -> list[str]:
    """Ask once about each kind of offered path, and return those that got a yes."""
    agreed = []
    for kind, question in _FILES.items():
        named = {offer["path"]: _named(offer) for offer in offers if offer["kind"] == kind}
        each = {path: question.format(name, "it") for path, name in named.items()}
        if named:
            agreed += console.ask_which(
                question.format(", ".join(named.values()), "them" if len(named) > 1 else "it"), each
            )
    return agreed


def _named(offer: Any) -> str:
    return f"{shown(shlex.quote(offer['path']))} ({size(offer['bytes'])}B)"
