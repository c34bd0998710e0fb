"""``delegate`` and ``say``: run a coding agent on another machine, and speak to it or to any session."""

from __future__ import annotations

import argparse
import sys

from mesh.base.errors import Usage
from node.base.agents.registry import names_with, one_of
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.cli.commands.run.command import add_options, add_workspace_options, begin, start, variables_of
from node.cli.commands.say.session import drop_message, list_messages, say_to_session
from node.cli.console import Console, shown
from node.cli.names.resolve import NAME_HELP, check_known_here, misfit, resolve, run_instead
from node.cli.names.targets import Target
from node.cli.tree_questions import add_auto_option, ask_until_started

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.cli.parser import ArgumentParser


def register(name: str, parser: ArgumentParser) -> None:
    """Declare the arguments of these commands."""
    parser.advice = "a text that begins with - needs -- before it, and quotes"
    if name == "say":
        parser.add_argument("id", metavar="NAME", help=NAME_HELP)
        text = parser.add_argument(
            "prompt",
            metavar="TEXT",
            help="the next prompt, in quotes; - reads it from stdin; one that begins with - needs -- before it",
        )
        text.required = False  # For `say list`. With nargs="?", no option could stand between NAME and TEXT.
        parser.add_argument("more", nargs="*", default=[], help=argparse.SUPPRESS)
        _add_allow(parser)
        add_workspace_options(parser)
        parser.add_argument("-d", "--detach", action="store_true", help="print the id of the new task and return")
        parser.set_defaults(act=_say)
        return
    parser.advice = f"the machine or `any` comes before the prompt; {parser.advice}"
    parser.add_argument("node", metavar="MACHINE", help="name or fingerprint of a machine, or `any`")
    parser.add_argument(
        "prompt",
        metavar="PROMPT",
        help="what the agent should do, in quotes; - reads it from stdin; one that begins with - needs -- before it",
    )
    parser.add_argument("more", nargs="*", default=[], help=argparse.SUPPRESS)
    parser.add_argument(
        "--agent",
        metavar="NAME",
        help=f"{one_of(names_with('task'))}; default: whichever of the first two you last used",
    )
    parser.add_argument("--model", metavar="M", help="model, as the agent names it")
    parser.add_argument("--effort", metavar="E", help="reasoning effort, as the agent names it")
    parser.add_argument("--login", metavar="NAME", help="login on MACHINE, such as work for its ~/.claude-work")
    parser.add_argument("--budget-usd", metavar="5", help="end the agent at this cost (claude)")
    add_auto_option(parser)
    _add_allow(parser)
    add_options(parser)
    parser.set_defaults(act=_delegate)


def _add_allow(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--allow",
        metavar="RULE",
        action="append",
        default=[],
        help="allow a tool, such as Bash or 'Bash(make *)', without asking; repeatable (claude)",
    )


def _delegate(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.login == "":
        raise Usage("delegate: --login is empty", hint="hivemesh delegate --help")
    given = {
        "agent": arguments.agent,
        "model": arguments.model,
        "effort": arguments.effort,
        "login": arguments.login,
        "budget_usd": arguments.budget_usd,
    }
    work: dict[str, object] = {name: value for name, value in given.items() if value is not None}
    return start(
        "delegate", {**work, "prompt": _prompt(arguments, console), "allow": arguments.allow}, arguments, console
    )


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
    text = _prompt(arguments, console)
    target = resolve(console, arguments.id, tasks_first=True)
    if target is None:
        raise Usage(
            f"no task {arguments.id[:40]!r} on this machine, and no such session",
            hint="list them: `hivemesh task list --all`, `hivemesh fleet`",
        )
    if target.kind != "task":
        return _say_to_other(arguments, console, target, text)
    wants_task = _task_options(arguments) or arguments.detach
    if target.facts.get("step") and target.facts["state"] == "running" and not wants_task:
        return _say_to_other(arguments, console, Target("job", target.facts["job"], step=target.facts["step"]), text)
    if _reads_mail(target) and not wants_task:
        return run_instead(arguments, console, ("send",), target.id, text)
    if target.facts.get("kind") == "terminal":
        raise Usage("that terminal was removed", hint="hivemesh fleet")
    check_known_here(target, "say")
    args = {"task": target.id, "text": text, "detach": arguments.detach} | _task_options(arguments)
    args |= variables_of(target.id, console)
    if console.yes:
        args["send_anyway"] = True
    elif console.may_ask() and console.is_typed():
        args["may_ask"] = True
    return ask_until_started(lambda: begin(console, "say", args), args, console)


def _task_options(arguments: argparse.Namespace) -> dict[str, object]:
    """Return the given options of ``say`` that only a new task can have."""
    return {name: value for name in ("allow", "warm", "fresh") if (value := getattr(arguments, name))}


def _reads_mail(task: Target) -> bool:
    """Return whether a task is a delegated agent at work, which gets a message at its next tool call."""
    if not task.facts:
        return bool(task.row["status"] != "ended")
    return (task.facts["kind"], task.facts["state"]) == ("agent", "running") and not task.facts.get("job")


def _say_to_other(arguments: argparse.Namespace, console: Console, target: Target, text: str) -> int:
    for name in _task_options(arguments):
        hint = "see hivemesh rule --help" if name == "allow" else f"leave out --{name}"
        raise Usage(f"--{name} is for tasks, and this is a {target.kind}", hint=hint)
    if target.kind == "job":
        return run_instead(arguments, console, ("job", "say"), target.whole_name, text)
    if target.kind == "item":
        raise misfit(target, "waits for an answer", f'hivemesh inbox answer {target.short_name} "TEXT"')
    return say_to_session(console, target, text)


def _prompt(arguments: argparse.Namespace, console: Console) -> str:
    """Return the prompt; one that is too long for a request to the node is refused here."""
    if arguments.more:
        command = f"delegate {shown(arguments.node)}" if "node" in arguments else f"say {shown(arguments.id)}"
        raise Usage(
            "the prompt must be one argument",
            hint=f'put it in quotes: hivemesh {command} "{shown(arguments.prompt)} ..."',
        )
    prompt = _read(console) if arguments.prompt == "-" and arguments.tail is None else str(arguments.prompt)
    if len(prompt.encode(errors="surrogateescape")) > PROMPT_BYTES_MAX:
        hint = "write it to a file in this tree, and ask the agent to read the file"
        raise Usage(f"the prompt is longer than {PROMPT_BYTES_MAX} bytes", hint=hint)
    return prompt


def _read(console: Console) -> str:
    """Read the prompt from stdin; of one that is too long, the rest is not read."""
    if sys.stdin.isatty():
        console.note("type the prompt; Ctrl-D on an empty line ends it")
    data = sys.stdin.buffer.read(PROMPT_BYTES_MAX + 1)
    try:
        return data.decode().rstrip("\n")
    except UnicodeDecodeError as error:
        if len(data) > PROMPT_BYTES_MAX:
            return "." * len(data)
        raise Usage(f"the prompt is not valid UTF-8, at byte {error.start}") from None
