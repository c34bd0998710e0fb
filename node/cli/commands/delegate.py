"""``delegate``: runs a coding agent on another machine."""

from __future__ import annotations

import argparse
import sys

from mesh.base.errors import Usage
from node.base import replies
from node.base.agents.registry import names_with, one_of
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.cli.commands.run.command import add_options, start
from node.cli.console import Console, shown
from node.cli.questions import add_auto_option

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.cli.parser import ArgumentParser


def register(parser: ArgumentParser) -> None:
    """Declare the arguments of ``delegate``."""
    parser.advice = "a text that begins with - needs -- before it, and quotes"
    parser.advice = f"the machine or `any` comes before the prompt; {parser.advice}"
    parser.needs = "a machine and a prompt"
    parser.if_missing = (
        'name a machine first, or `any`: hivemesh delegate any "PROMPT"; to list your machines: hivemesh machine list'
    )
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
    add_allow(parser)
    add_options(parser)
    parser.set_defaults(act=_delegate)


def add_allow(parser: ArgumentParser) -> None:
    """Declare ``--allow``."""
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
    task: replies.TaskArgs = {"prompt": given_prompt(arguments, console), "allow": arguments.allow}
    for name in ("agent", "model", "effort", "login", "budget_usd"):
        if (value := getattr(arguments, name)) is not None:
            task[name] = value
    return start(replies.DELEGATE, task, arguments, console)


def given_prompt(arguments: argparse.Namespace, console: Console) -> str:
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
