"""``mail``: messages between sessions and people on all of one's machines."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from shlex import quote
from typing import Any

from mesh.base.errors import Usage
from node.base import replies
from node.base.operations.protocol import REQUEST_BYTES_MAX
from node.cli.console import Console, shown
from node.cli.lists import Listing, filters_of
from node.cli.names.resolve import session_named
from node.cli.since import parse_life_s
from node.cli.table import Column, local_time, print_table
from node.cli.unheard import warn_unheard

ANSWER_S = 120.0
"""Longest wait for the node, which may ask other machines or store a work tree."""
HANDOFF_PARTS = {
    "goal": "what the work is for",
    "done": "what is done",
    "tried": "what did not work",
    "next": "what comes next",
    "files": "the files that matter",
}
_NEED_NO_TEXT = ("pause", "resume", "stop", "compact", "release", "unblocked")
"""Interrupts that act on a session by themselves."""
_EXITS = {"expired": 1, "refused": 5}
LISTED_MAX = 500
"""Messages that the node lists at one time, and so those in which a filter looks."""
MAIL = Listing(
    "mail",
    ("waiting", "arrived", "shown", "taken", "done", "expired", "refused"),
    lambda row: (row["message"], _who(row["from"]), row["to"], row["kind"], row["text"], row["result"]),
    machines_of=lambda row: [party["node"] for party in (row["from"], row["by"]) if party],
    without=("all",),
)

Row = Mapping[str, Any]

_KINDS = {"paused": "pause", "stopped": "stop"}


def declare_list(parser: argparse.ArgumentParser) -> None:
    """Declare ``mail list``."""
    parser.add_argument(
        "--role",
        metavar="ROLE",
        help="read this role's mail; default: that of the calling session or of this folder, else list all",
    )
    parser.add_argument("--all", action="store_true", help="list the open mail of all roles and sessions")
    parser.add_argument(
        "--peek", action="store_true", help="leave it unread, and also show mail that is not yet acknowledged"
    )
    parser.add_argument("--kind", metavar="KIND", help="only this kind; interrupt means all interrupts")
    MAIL.add_options(parser)
    parser.set_defaults(act=_read)


def declare_sent(parser: argparse.ArgumentParser) -> None:
    """Declare ``mail list --sent``."""
    MAIL.add_options(parser)
    parser.add_argument("--all", action="store_true", help=f"the newest {LISTED_MAX}, not only 100")
    parser.set_defaults(act=_sent)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``mail``."""
    declare_list(parser)
    commands = parser.add_subparsers()
    for word, act in (("show", _show), ("take", _take), ("ack", _ack)):
        one = commands.add_parser(word)
        one.add_argument("message", metavar="ID", help="the id of the message, or its start")
        if word == "ack":
            one.add_argument("--result", metavar="TEXT", help="goes back to the sender")
        one.set_defaults(act=act)
    for word in ("subscribe", "unsubscribe"):
        one = commands.add_parser(word)
        one.add_argument(
            "topic", metavar="ROLE", nargs="?" if word == "subscribe" else None, help="a role, held or not"
        )
        one.set_defaults(act=_subscribe, off=word == "unsubscribe")


def declare_send(parser: argparse.ArgumentParser) -> None:
    """Declare ``mail send``."""
    parser.add_argument(
        "to",
        metavar="TO",
        help="a role, role@project, a session's id, MACHINE:TERMINAL, or person; optional with --reply",
    )
    # With nargs="?", argparse would not take it after an option.
    parser.add_argument(
        "text", metavar="TEXT", help="the message; - reads it from standard input; optional for resume"
    ).required = False
    parser.add_argument(
        "--kind",
        metavar="KIND",
        help="mail (the default), task, result, question, handoff, blocker, or an interrupt such as pause",
    )
    parser.add_argument(
        "--when",
        choices=("now", "turn", "idle", "person"),
        help=(
            "at the next tool call (the default), when the turn ends, when the session is idle, or after confirmation"
        ),
    )
    parser.add_argument("--priority", choices=("high", "normal", "low"), help="order among the reader's unread mail")
    parser.add_argument(
        "--any", action="store_true", help="work for the holder or subscriber of the role that takes it first"
    )
    parser.add_argument(
        "--any-project",
        action="store_true",
        help="for a person: if this repository lacks the role, send to the one project that has it",
    )
    parser.add_argument("--reply", metavar="ID", help="answer this message, in its thread")
    parser.add_argument("--dedupe", metavar="KEY", help="send nothing while a message with this key is unread")
    parser.add_argument(
        "--expires", dest="ttl", metavar="DURATION", help="let it expire after this time; default and most: 7d"
    )
    parser.add_argument("--wait", metavar="DURATION", help="wait so long until it is done, and print the result")
    parser.add_argument("--from", dest="from_session", help=argparse.SUPPRESS)  # Never the sender, which is proven.
    for part, text in HANDOFF_PARTS.items():
        parser.add_argument(f"--{part}", metavar="TEXT", help=f"of a handoff: {text}")
    parser.set_defaults(act=_send)


def _arguments(console: Console, **args: object) -> dict[str, object]:
    with suppress(OSError):
        args["cwd"] = os.getcwd()
    if len(json.dumps(args)) > REQUEST_BYTES_MAX - 1024:
        raise Usage("the text is too long", hint="commit it or use hivemesh terminal put, and send its name")
    return {name: value for name, value in args.items() if value is not None} | {"yes": console.yes}


def _call(console: Console, word: str, **args: object) -> Any:
    return console.call(f"mail.{word}", _arguments(console, **args), timeout_s=ANSWER_S, on_event=console.show_event)


def _handoff_lines(arguments: argparse.Namespace) -> list[str]:
    given = [part for part in HANDOFF_PARTS if getattr(arguments, part)]
    if given and arguments.kind != "handoff":
        raise Usage(f"--{given[0]} belongs to a handoff", hint="add --kind handoff")
    return [f"{part}: {getattr(arguments, part)}" for part in given]


def _note_right(console: Console, kind: str, text: str | None) -> None:
    if kind in ("pause", "stop", "resume") and text != kind:
        console.note(
            "on another machine the session gets your text only if sessions.answer_from there names this one; "
            "mail needs no setting"
        )


def _send(arguments: argparse.Namespace, console: Console) -> int:
    parts = _handoff_lines(arguments)
    to, text = (None, arguments.to) if arguments.reply and arguments.text is None else (arguments.to, arguments.text)
    if text is None and arguments.kind in _NEED_NO_TEXT:
        text = arguments.kind
    # A bare name may be a role that a later session takes, and other mail waits for that one.
    if (
        to
        and to.lower() not in ("person", "supervisor")
        and not arguments.any
        and (":" in to or arguments.kind in _NEED_NO_TEXT)
    ):
        to = session_named(console, to)
    if text is None and not parts:
        raise Usage("the text is missing", hint='hivemesh mail send TO "TEXT"')
    if text == "-":
        text = sys.stdin.buffer.read(REQUEST_BYTES_MAX).decode(errors="surrogateescape").rstrip("\n")
    wait_s, ttl_s = (parse_life_s(one) if one is not None else None for one in (arguments.wait, arguments.ttl))
    options = {name: getattr(arguments, name) for name in ("kind", "when", "priority", "any", "dedupe", "from_session")}
    args = _arguments(
        console,
        to=to,
        text="\n".join(filter(None, (text, *parts))),
        reply_to=arguments.reply,
        ttl_s=ttl_s,
        wait_s=wait_s,
        any_project=arguments.any_project or None,
        **options,
    )

    def tell(event: Row) -> None:
        if "state" not in event:
            console.show_event(event)
        elif not console.as_json:
            console.note(_state_line(event), quotes=True)

    row: Any = console.call("mail.send", args, timeout_s=None if wait_s else ANSWER_S, on_event=tell)
    if row.get("redacted"):
        console.warn("something that looks like a secret was removed from the text")
    console.show(row, _print_sent, arguments, text)
    if wait_s and not row["ended_at"]:
        console.warn(f"not done after {arguments.wait}; it stays open: hivemesh mail show {row['message']}")
        return 1
    return _EXITS.get(row["state"], 0)


def _print_sent(console: Console, row: Any, arguments: argparse.Namespace, text: str) -> None:
    console.text(_state_line(row))
    for note in row.get("notes", ()):
        console.note(shown(note))
    _print_text(console, row["result"] or "", "")
    _note_right(console, arguments.kind, text)
    is_for_nobody = row["state"] == "waiting" and not row["to_session"] and not arguments.reply
    if is_for_nobody and (meant := session_named(console, arguments.to)) != arguments.to:
        console.note(
            f"{shown(arguments.to)} was taken as a role; for the session of that name: "
            f"hivemesh mail send {shown(quote(meant[:13]))} TEXT"
        )


def _who(party: Row) -> str:
    name = (
        {"person": "a person", "node": "the node"}.get(party["kind"])
        or party["role"]
        or f"{party['kind']} {(party['session'] or '')[:8]}"
    )
    return shown(f"{name} on {party['name']}")


def _to(row: Row) -> str:
    return shown(row["to"][:8] if row["to_session"] else row["to"])


def _detail(row: Row) -> str:
    if row["reason"]:
        return shown(row["reason"])
    until = f" until {local_time(row['taken_until'])}" if row["taken_until"] else ""
    return (
        f"{'to' if row['state'] == 'shown' else 'by'} {_who(row['by'])}{until}"
        if row["by"] and row["state"] != "arrived"
        else ""
    )


def _state_line(row: Row) -> str:
    detail = _detail(row)
    return f"{row['message']} {row['state']}{': ' if row['reason'] else ' '}{detail}".rstrip()


def _print_text(console: Console, text: str, mark: str) -> None:
    for line in text.split("\n") if text else ():
        console.line(mark + shown(line.expandtabs(4)))


def _print_message(console: Console, row: Row) -> None:
    """Print a message with every line quoted, so that its text can pass neither for a header nor for a command."""
    notes = [
        row["kind"],
        *(["high priority"] if row["priority"] == "high" else []),
        *([f"reply to {row['reply_to']}"] if row["reply_to"] else []),
    ]
    console.text(f"{row['message']}  from {_who(row['from'])} to {_to(row)} ({shown(', '.join(notes))})")
    _print_text(console, row["text"], "> ")
    if row["file"]:
        console.text(f"The whole text is in {shown(row['file'])}")
    elif row["cut"]:
        console.text(f"The whole text is on {shown(row['from']['name'])}: hivemesh mail show {row['message']}")
    if (row["any"] or row["kind"] == "handoff") and row["state"] != "taken" and not row["ended_at"]:
        console.text(f"Before you work on it: hivemesh mail take {row['message']}")


def _print_list(console: Console, found: Row, empty: str) -> None:
    columns = (
        Column("ID"),
        Column("FROM", 2, 10),
        Column("TO", 0, 8),
        Column("KIND", 1),
        Column("STATE"),
        Column("TEXT", 0, 12),
        Column("NOTE", 0, 16),
    )
    rows = [
        (
            row["message"][:8],
            _who(row["from"]).removeprefix("a ").removeprefix("the "),
            _to(row),
            row["kind"],
            row["state"],
            " ".join(row["text"].split())[:60],
            _detail(row),
        )
        for row in found["messages"]
    ]
    print_table(console, columns, rows, empty="" if found.get("unheard") else empty)


def _print_rest(console: Console, found: Row, more: str) -> int:
    if found["more"]:
        console.note(more)
    warn_unheard(console, found.get("unheard", ()), "mail")
    return 0


def _list_filtered(console: Console, arguments: argparse.Namespace, word: str, **args: object) -> int:
    """List messages for a filter or ``--watch``."""

    def fetch() -> tuple[Any, list[str]]:
        found = _call(console, word, limit=LISTED_MAX, **args)
        if found["more"] and not arguments.watch:
            console.note(f"only the first {len(found['messages'])} messages were searched")
        if found.get("note"):
            console.note(found["note"])
        paused = pauses_in_force(console, arguments.kind) if found.get("overview") else []
        return [*found["messages"], *paused], found.get("unheard", [])

    return MAIL.show(console, arguments, fetch, lambda _, rows: _print_list(console, {"messages": rows}, "no mail"))


def _read(arguments: argparse.Namespace, console: Console) -> int:
    if filters_of(arguments) or arguments.watch:
        # Without peek, mail that a filter leaves out would count as read.
        args = {"role": arguments.role, "all": arguments.all, "kind": arguments.kind, "peek": True}
        return _list_filtered(console, arguments, "read", **args)
    found = _call(
        console,
        "read",
        role=arguments.role,
        all=arguments.all,
        peek=arguments.peek,
        kind=arguments.kind,
        limit=arguments.limit,
    )
    if found.get("overview"):
        found["messages"] += pauses_in_force(console, arguments.kind)
    if console.as_json:
        console.json(found["messages"])
    elif found.get("overview"):
        _print_list(console, found, "no open mail")
    elif not found["messages"] and not found.get("unheard"):
        console.note(
            f"no {'open' if arguments.peek else 'new'} "
            f"mail{' for ' if found['role'] else ''}{shown(found['role'] or '')}"
        )
    else:
        if found.get("note"):
            console.text(found["note"])
        for number, row in enumerate(found["messages"]):
            if number:
                console.line()
            _print_message(console, row)
    return _print_rest(
        console,
        found,
        "there is more" if arguments.peek or found.get("overview") else "there is more; run this command again",
    )


def _sent(arguments: argparse.Namespace, console: Console) -> int:
    if filters_of(arguments) or arguments.watch:
        return _list_filtered(console, arguments, "list.sent")
    found = _call(console, "list.sent", limit=arguments.limit or (LISTED_MAX if arguments.all else None))
    console.show(found["messages"], lambda *_: _print_list(console, found, "no mail was sent"))
    return _print_rest(console, found, "there are older ones; see --limit")


def _show(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(_call(console, "show", message=arguments.message), _print_details)


def _print_details(console: Console, row: Any) -> None:
    _print_message(console, row)
    steps = {
        "sent": "created_at",
        "arrived": "arrived_at",
        "shown": "shown_at",
        "taken": "taken_at",
        row["state"] if row["ended_at"] else "expires": "ended_at" if row["ended_at"] else "expires_at",
    }
    for step, name in steps.items():
        if row[name]:
            console.line(f"{step:<9}{local_time(row[name])}")
    console.text(f"{'state':<9}{_state_line(row).partition(' ')[2]}", indent=9)
    _print_text(console, row["result"] or "", "result > ")


def _take(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(_call(console, "take", message=arguments.message), _print_taken)


def _print_taken(console: Console, row: Any) -> None:
    console.text(
        _state_line(row) + (f", attempt {row['attempt']}; take it again to renew" if row["taken_until"] else "")
    )
    for note in row.get("notes", ()):
        console.text(shown(note))


def _ack(arguments: argparse.Namespace, console: Console) -> int:
    row = _call(console, "ack", message=arguments.message, result=arguments.result)
    return console.show_text(row, _state_line(row))


def _subscribe(arguments: argparse.Namespace, console: Console) -> int:
    found = _call(console, "subscribe", role=arguments.topic, off=arguments.off)
    return console.show_text(found, f"subscribed to {', '.join(map(shown, found['subscriptions'])) or 'nothing'}")


def pauses_in_force(console: Console, kind: str | None) -> list[Mapping[str, Any]]:
    """Find the message of each paused session; a session whose message is not on this machine is named in a note.

    Their mail is done as soon as the session is paused, so the list of interrupts would lack them.
    """
    if kind not in ("interrupt", *_KINDS.values()):
        return []
    paused = [
        (row, word)
        for row in console.call(replies.FLEET)
        for word in _KINDS
        if word in (row.get("health") or ()) and kind in ("interrupt", _KINDS[word])
    ]
    sent: Any = console.call("mail.list.sent", {}) if paused else {}
    found = []
    for row, word in paused:
        own = (
            one
            for one in sent["messages"]
            if (one["kind"], one["result"]) == (_KINDS[word], word) and one["to"] in (row["session"], row.get("role"))
        )
        if message := next(own, None):
            found.append(message | {"reason": "in force"})
        console.note(
            shown(
                f"session {str(row['session'])[:13]} on {row['name']} is {word}; to see by whom: "
                f"hivemesh session show {str(row['session'])[:13]}"
            )
        )
    return found
