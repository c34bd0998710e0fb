"""``say``: speaks to a delegated agent, a job or any session; also ``say list`` and ``say drop``."""

from __future__ import annotations

import argparse
import time
from typing import Any

from mesh.base.errors import Refused, Usage
from node.base import replies
from node.base.agents.registry import names_with
from node.cli.commands.delegate import add_allow, given_prompt
from node.cli.commands.run.command import add_workspace_options, begin, variables_of
from node.cli.commands.say.typed import is_typed
from node.cli.console import Console, shown
from node.cli.names.resolve import NAME_HELP, check_known_here, misfit, resolve, run_instead, session_named
from node.cli.names.targets import Target
from node.cli.questions import ask_until_started
from node.cli.table import Column, print_table, time_ago
from node.cli.unheard import warn_unheard

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from node.cli.parser import ArgumentParser

WAIT_S = 60.0
"""Seconds that the node has to reply; it may have to ask other machines twice."""
LOOK_S = 1.0
HEADS = (
    Column("ID"),
    Column("MACHINE"),
    Column("SESSION"),
    Column("PROJECT", 1, 8),
    Column("FROM", 2),
    Column("AGE"),
    Column("TEXT", 0, 16),
)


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


def say_to_session(
    console: Console, target: Target, text: str, *, as_prompt: bool, after_turn: bool, detach: bool
) -> int:
    """Send a message to a session, and print how far it has come; exits with 1 if it was dropped at once.

    A script may forward somebody else's text, so its words are a note unless ``as_prompt`` is true.

    Raises:
        Usage: It is a terminal without a session, or a session that ended long ago.
        Refused: The session is another person's.
    """
    if not target.row:
        raise misfit(target, "ended long ago", f"to continue it: hivemesh terminal new --resume {target.short_name}")
    if "shared_by" in target.row:
        raise Refused(
            f"this session is {target.row['shared_by']}'s, and a share gives no right to send it messages",
            reason="shared",
        )
    if target.session is None:
        if target.row["agent"] in names_with("hook") and target.row["status"] != "ended":
            # The Enter of `terminal type` could answer a dialog unseen, such as whether to trust the folder.
            raise Usage(
                f"the agent in the {target.label} has no session yet",
                hint=f"type its first prompt there: hivemesh terminal attach {target.id[:8]}",
            )
        raise Usage(
            f"no agent runs in the {target.label}", hint=f"to type into it: hivemesh terminal type {target.id[:8]} TEXT"
        )
    args: dict[str, object] = {key: target.row[key] for key in ("node", "agent", "session")}
    args["typed"] = as_prompt or is_typed()
    args["after_turn"] = after_turn
    if _agrees_to_resume(console, target):
        args["resume"] = True
    found: Any = console.call("say.session", {**args, "text": text}, timeout_s=WAIT_S)
    console.show(found, _print_said)
    if not args["typed"]:
        console.note("sent as a note, since a script ran this; to send it as your prompt, add --as-prompt")
    elif found["state"] == "handed" and console.asks_person() and not (detach or as_prompt):
        found = _wait_arrival(console, found)
    return 1 if found["state"] == "dropped" else 0


def _wait_arrival(console: Console, sent: Any) -> Any:
    """Follow a message that the agent has, until its model reads it."""
    console.note("waiting until the agent reads it; Ctrl-C ends only the wait")
    args = {"node": sent["node"], "message": sent["message"]}
    while sent["state"] == "handed":
        time.sleep(LOOK_S)
        found: Any = console.call("say.list", args, timeout_s=WAIT_S)
        if not found["messages"]:
            console.note("it is unknown whether the agent has read the message; see hivemesh logs")
            return sent
        sent = found["messages"][0]
    _print_said(console, sent)
    return sent


def _agrees_to_resume(console: Console, target: Target) -> bool:
    """Ask whether the message ends the pause of a Stop; otherwise it stays queued."""
    if {"paused", "stopped"}.isdisjoint(target.row["health"]):
        return False
    if not console.asks_person():
        return False
    if any(action["do"] == "say" and action["refused"] for action in target.row.get("actions", ())):
        return False
    status: Any = console.call("fleet.holds", {"brief": True})
    if not any(hold["session"] == target.session for hold in status["holds"]):
        return False
    return console.ask(shown(f"The {target.label} is paused. Resume it with this message?"), default=True)


def _print_said(console: Console, found: Any) -> None:
    if found.get("resumed"):
        console.text("the session is resumed")
    where = (
        f"{'to' if found['state'] in ('handed', 'delivered') else 'for'} {found['agent']} in {found['project']} "
        f"on {found['name']}"
    )
    console.text(shown(f"{found['state']} {where}" + (f": {found['reason']}" if found["reason"] else "")))
    console.flush()
    if found["state"] == "queued":
        console.note(f"to take it back: hivemesh say drop {shown(found['message'])}")


def list_messages(console: Console, session: str | None) -> int:
    """Print the messages that wait, for all sessions or for one."""
    named = session and session_named(console, session)
    found: Any = console.call("say.list", {"session": named}, timeout_s=WAIT_S)
    warn_unheard(console, found["unheard"], "messages that wait")
    if console.as_json:
        console.json(found["messages"])
        return 0
    rows = [
        (one["message"], one["name"], one["session"][:13], one["project"], one["by"], time_ago(one["at"]), one["text"])
        for one in found["messages"]
    ]
    print_table(console, HEADS, rows, empty="" if found["unheard"] else "no message waits")
    return 0


def drop_message(console: Console, message: str | None) -> int:
    """Delete a message that waits."""
    if not message:
        raise Usage("say drop: the id of a message is missing", hint="hivemesh say list")
    found: Any = console.call("say.drop", {"message": message}, timeout_s=WAIT_S)
    return console.show_text(found, shown(f"dropped {found['message']}: {found['text']}"))
