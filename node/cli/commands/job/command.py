"""``job``: the arguments of all its subcommands."""

from __future__ import annotations

import argparse
from importlib import import_module

from mesh.base.errors import Usage, outside
from mesh.base.quantities import read_minutes
from node.base.agents.registry import all_agents
from node.cli.amounts import typed_usd
from node.cli.commands.job.text import shown_state
from node.cli.console import Console, shown
from node.cli.lists import Listing, fields
from node.cli.questions import add_auto_option

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from node.jobs.plan.errors import PlanError

STATES = ("planning", "waiting", "running", "held", "ready", "accepted", "discarded", "failed", "cancelled")
JOBS = Listing(
    "jobs",
    (*STATES, "paused"),
    fields("job", "name", "project", "title", "text"),
    states_of=lambda job: (job["state"], shown_state(job)),
    hidden="finished jobs beyond the newest 50",
    has_labels=True,
)
_AT_GATE = {
    "approve": "",
    "reject": "the reason",
    "changes": "what should be different",
    "back": "what should be different",
    "rethink": "what was wrong with it",
}
_GATE = "only if this kind of approval is asked for, such as spec or plan"
_REASONS = {"retry": "words for the next attempt", "pause": "why; a step gets these words at its next turn"}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of these commands."""
    from node.cli.commands.job import diff_accept_apply, stats

    commands = parser.add_subparsers(required=True)
    _add_starts(commands)
    show = _command(commands, "show", "list_show.show")
    _add_id(show)
    show.add_argument("--log", action="store_true", help="print every transition and verdict")
    show.add_argument(
        "--document",
        metavar="plan|spec|brainstorm|report",
        choices=("plan", "spec", "brainstorm", "report"),
        help="print this document instead",
    )
    show.add_argument(
        "--diff",
        action="store_true",
        help="print the change instead; with --document, its change since the version before",
    )
    show.add_argument("--version", metavar="N", type=int, help="the document as it was offered for the Nth time")
    show.add_argument("--findings", action="store_true", help="also print what another agent found in the document")
    _add_orders(commands)
    diff_accept_apply.register_diff(commands.add_parser("diff"))
    diff_accept_apply.register_accept(commands.add_parser("accept"))
    diff_accept_apply.register_apply(commands.add_parser("apply"))
    discard = _command(commands, "discard", "orders.discard")
    _add_id(discard)
    discard.add_argument("--reason", metavar="TEXT", default="", help="why; later jobs learn from it")
    _add_pull_requests(commands.add_parser("pr").add_subparsers(required=True))
    stats.register_stats(commands.add_parser("stats"))


def _command(commands: Any, name: str, act: str, verb: str = "") -> argparse.ArgumentParser:
    """Add a sub-command; ``verb`` is the node's word for it, if that differs."""
    parser: argparse.ArgumentParser = commands.add_parser(name)
    parser.set_defaults(act=_lazy(act), verb=verb or name)
    return parser


def _lazy(act: str) -> Callable[[argparse.Namespace, Console], int]:
    """Return a function of this package, such as ``list_show.show``, whose module is imported at the call."""
    module, _, function = act.partition(".")

    def run(arguments: argparse.Namespace, console: Console) -> int:
        try:
            return int(getattr(import_module(f"node.cli.commands.job.{module}"), function)(arguments, console))
        except Usage as error:
            from node.jobs.plan.errors import PlanError

            if not isinstance(error, PlanError):
                raise
            print_problems(error, console)
            return outside(error).exit_code

    return run


def print_problems(error: PlanError, console: Console) -> None:
    """Print a plan's problems one a line, as a compiler does, so that editors can jump to them."""
    if console.as_json:
        console.json(
            {
                "error": {
                    "kind": error.kind,
                    "message": error.message,
                    "hint": console.advice(error.hint),
                    "problems": error.problems,
                }
            }
        )
        return
    for problem in error.problems:
        console.warn(shown(problem), quotes=True)
    if error.hint:
        console.warn(f"  {shown(error.hint)}")


def _add_id(parser: argparse.ArgumentParser, metavar: str = "JOB") -> None:
    more = {
        "JOB": "",
        "JOB[/STEP]": ", and the name of a step",
        "JOB[/APPROVAL]": "; if several approvals are asked for, also the name of one",
    }
    parser.add_argument("id", metavar=metavar, help=f"id of the job, or the start of the id{more[metavar]}")


def declare_list(parser: argparse.ArgumentParser) -> None:
    """Declare ``job list``."""
    JOBS.add_options(parser)
    parser.add_argument("--here", action="store_true", help="only the jobs of this machine")
    parser.set_defaults(act=_lazy("list_show.list_jobs"))


def _add_starts(commands: Any) -> None:
    start = _command(commands, "start", "start.start")
    start.add_argument("text", metavar="TEXT", nargs="*", help="the goal, in quotes; - reads it from stdin")
    start.add_argument("--plan", metavar="FILE", help="take this plan instead of a goal")
    start.add_argument(
        "--design",
        metavar="auto|large|full|off",
        choices=("auto", "large", "full", "off"),
        help=(
            "full: approaches and a specification before the plan; large: the same unless the goal is small; off: "
            "no planner"
        ),
    )
    start.add_argument("--lead", metavar="AGENT[:MODEL]", help="the agent that plans and leads")
    start.add_argument("--plan-only", action="store_true", help="print the plan as a file, and run none of its steps")
    _add_start_options(start)
    files = commands.add_parser("file").add_subparsers(required=True)
    check = _command(files, "check", "file.check")
    check.add_argument("file", metavar="FILE", help="TOML or JSON; - reads it from stdin")
    init = _command(files, "init", "file.init")
    init.add_argument("file", metavar="FILE", nargs="?", default="tasks.toml", help="default: tasks.toml")
    init.add_argument("--force", action="store_true", help="overwrite the file")


def declare_file(parser: argparse.ArgumentParser) -> None:
    """Declare ``job start --file``."""
    parser.add_argument("--file", metavar="FILE", required=True, help="TOML or JSON; - reads it from stdin")
    _add_start_options(parser)
    parser.set_defaults(act=_lazy("start.run"))


def declare_single(add: argparse.ArgumentParser) -> None:
    """Declare ``job start --single``."""
    add.add_argument(
        "text", metavar="PROMPT", nargs="*", help="what the agent should do, in quotes; - reads it from stdin"
    )
    add.add_argument("--prompt", metavar="TEXT", help="the same as PROMPT")
    add.add_argument(
        "--verify", metavar="CMD", action="append", help="a command that must pass on the result; repeatable"
    )
    for option, metavar, about in (
        ("--name", "NAME", "name of the step"),
        ("--cwd", "DIR", "its folder, which also chooses the repository"),
        ("--agent", "|".join(agent.name for agent in all_agents() if agent.works_in_jobs), "the agent"),
        ("--model", "M", "model, as the agent names it"),
        ("--role", "ROLE", "offer it to the session with this role first"),
    ):
        add.add_argument(option, metavar=metavar, help=about)
    add.add_argument("--max-retries", metavar="2", type=int, help="attempts after the first")
    add.add_argument("--timeout-min", metavar="45", type=_minutes, help="minutes of one attempt")
    _add_start_options(add)
    add.set_defaults(act=_lazy("start.add"))


def _add_start_options(parser: argparse.ArgumentParser) -> None:
    add_auto_option(parser)
    parser.add_argument("--on", metavar="MACHINE", help="let this machine keep the job, so that this one may sleep")
    parser.add_argument(
        "--where", metavar="WISH", action="append", help="only machines that meet this, as for run; repeatable"
    )
    parser.add_argument("--after", metavar="JOB", help="follow up this job, which must be accepted")
    parser.add_argument(
        "--deliver",
        metavar="local|pr",
        choices=("local", "pr"),
        help="pr: a pull request for each stage; default: as the profile says",
    )
    parser.add_argument("--parallel", metavar="N", type=int, help="steps at one time")
    parser.add_argument("--budget-usd", metavar="5", type=_usd, help="money for the whole job")
    parser.add_argument("--dry-run", action="store_true", help="show what would run, and start nothing")
    parser.add_argument("-d", "--detach", action="store_true", help="print the id of the job and return")


def _minutes(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        if minutes := read_minutes(text):
            return minutes
    raise argparse.ArgumentTypeError(f"{text[:40]!r} is neither minutes nor a duration such as 1.5h")


def _usd(text: str) -> float:
    try:
        return float(typed_usd(text))
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text[:40]!r} is not an amount of dollars such as 5 or 2.50") from None


def _add_pull_requests(commands: Any) -> None:
    _add_id(_command(commands, "list", "pr.run"))
    _add_id(_command(commands, "open", "pr.run"))
    watch = _command(commands, "watch", "pr.run")
    _add_id(watch)
    watch.add_argument("--off", action="store_true", help="stop: push, poll and fix nothing")
    _add_id(_command(commands, "comment", "pr.comment"))


def declare_finish(parser: argparse.ArgumentParser) -> None:
    """Declare ``job cancel --finish``."""
    _add_id(parser)
    parser.set_defaults(act=_lazy("orders.on_step"), verb="finish", step="", reason="")


def _add_orders(commands: Any) -> None:
    revise = commands.add_parser("revise").add_subparsers(required=True)
    for verb, text in _AT_GATE.items():
        is_verdict = verb in ("approve", "reject")
        parser = _command(
            commands if is_verdict else revise, "plan" if verb == "changes" else verb, "orders.at_gate", verb
        )
        _add_id(parser, "JOB[/APPROVAL]")
        parser.set_defaults(text=[], hold=None, gate=None)
        if text:
            parser.add_argument("text", metavar="TEXT", nargs="*", help=text)
        parser.add_argument("--digest", metavar="D", default="", help="only if this is still the version that waits")
        if is_verdict:
            parser.add_argument("--hold", metavar="NAME", help="the steps that were added later under this name")
        parser.add_argument("--gate", metavar="KIND", help=_GATE)
    edit = _command(revise, "edit", "orders.edit")
    _add_id(edit, "JOB[/APPROVAL]")
    edit.add_argument("file", metavar="FILE", nargs="?", help="take this file instead of opening $EDITOR")
    edit.add_argument("--gate", metavar="KIND", help=_GATE)
    change = _command(revise, "replace", "orders.change")
    _add_id(change)
    change.add_argument(
        "file", metavar="FILE", help="the whole new plan, or a list of [[edit]] tables; - reads it from stdin"
    )
    for group, verb, metavar in ((commands, "say", "JOB[/STEP]"), (revise, "more", "JOB")):
        parser = _command(group, verb, "orders.with_text")
        _add_id(parser, metavar)
        parser.add_argument("text", metavar="TEXT", nargs="+", help="in quotes; - reads it from stdin")
        if verb == "say":
            parser.add_argument("-d", "--detach", action="store_true", help="do not wait for the lead's answer")
    for verb in ("retry", "override", "pause", "resume", "refresh", "cancel"):
        parser = _command(commands, verb, "orders.on_step")
        _add_id(parser, "JOB[/STEP]")
        parser.add_argument("step", metavar="STEP", nargs="?", default="", help=argparse.SUPPRESS)
        parser.add_argument(
            "--reason", metavar="TEXT", default="", help=_REASONS.get(verb, "why; it stands in the job's log")
        )
    promote = _command(revise, "promote", "orders.promote")
    _add_id(promote)
    promote.add_argument(
        "text", metavar="TEXT", nargs="*", help="what is to be planned; default: what the goal still needs"
    )
    promote.add_argument("--lead", metavar="AGENT[:MODEL]", help="the agent that plans and leads")
