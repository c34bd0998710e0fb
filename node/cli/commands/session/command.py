"""``session show``, ``context``, ``export`` and ``search``: one agent session with its last turns, what it is told,
all of it as a document, and the way to it from its words.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from shlex import quote
from typing import Any, cast

from mesh.base.errors import MeshError
from node.base import replies
from node.cli.client import NodeError
from node.cli.commands.fleet.command import answer_hint
from node.cli.console import Console, counted, shown
from node.cli.names.any_name import with_any_name
from node.cli.names.labels import labelled
from node.cli.names.resolve import session_named
from node.cli.shared.sessions.fleet_table import (
    git_branch,
    git_words,
    health_fields,
    on_screen,
    status_of,
    subagent_line,
    tokens_used,
)
from node.cli.table import cut, local_time, machine, painted
from node.cli.text_width import wrapped

BRIEF_PARTS = 20
"""Prompts, texts and tool calls that are shown without ``--turns``."""

PROSE_LINES, DIFF_LINES, RESULT_LINES = 4, 12, 3
"""Lines of a folded text, diff and result."""
_MARGIN = " " * len("14:02  prompt  ")
_DIFF_COLOURS = {"+": "32", "-": "31"}
_DIM, _BOLD, _RED = "2", "1", "31"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``session``."""
    inner = parser.add_subparsers(required=True)
    show = inner.add_parser("show")
    show.add_argument("id", metavar="ID", help="id of the session, the start of the id, or the name of its terminal")
    show.add_argument(
        "--turns",
        action="store_true",
        help="show the conversation, with diffs and results of tool calls; -v unfolds them",
    )
    show.add_argument("--subagent", metavar="ID", help="show the conversation of this sub-agent of the session")
    show.set_defaults(act=_show)
    context = inner.add_parser("context")
    context.add_argument("id", metavar="ID", help="id of the session, the start of the id, or its role")
    context.set_defaults(act=_context)
    export = inner.add_parser("export")
    export.add_argument("id", metavar="ID", help="id of the session, the start of the id, or the name of its terminal")
    export.add_argument(
        "out", metavar="OUT", nargs="?", help="file to write, ending in .md or .html; default: Markdown on stdout"
    )
    export.add_argument("--format", choices=("md", "html"), help="the format, whatever the file is called")
    export.add_argument("--since", metavar="AGE|TIME", help="begin there, such as 1h or 2027-01-31T08:00")
    export.add_argument("--until", metavar="AGE|TIME", help="end there")
    export.add_argument("--tool-output", action="store_true", help="also include what tools printed, read and wrote")
    export.set_defaults(act=_export)
    search = inner.add_parser("search")
    search.add_argument("text", metavar="TEXT", nargs="+", help="words from a prompt or reply, or a question")
    search.add_argument("--project", metavar="NAME", help="only sessions of this project")
    search.add_argument("--machine", metavar="MACHINE", help="only sessions of this machine")
    search.add_argument("--since", metavar="AGE|TIME", help="only what was said since, such as 7d or yesterday")
    search.add_argument("--until", metavar="AGE|TIME", help="only what was said until then")
    search.add_argument("--limit", metavar="N", type=int, help="number of sessions; default: 20")
    search.set_defaults(act=_search)


def _search(arguments: argparse.Namespace, console: Console) -> int:
    from node.cli.commands.session.search import search

    return search(arguments, console)


def _export(arguments: argparse.Namespace, console: Console) -> int:
    from node.cli.commands.session.record.command import export

    return export(arguments, console)


def _context(arguments: argparse.Namespace, console: Console) -> int:
    named = session_named(console, arguments.id)
    found = with_any_name(
        console, "session context", named, lambda id_: console.call("session.context", {"session": id_})
    )
    return console.show(found, _print_context)


def _print_context(console: Console, found: Any) -> None:
    fields = [
        ("session", f"{found['session']} on {found['name']}"),
        ("project", found["project"]),
        ("role", found["role"]),
    ]
    fields += [("stopped" if one["stop"] else "paused", one["reason"]) for one in found["pauses"]]
    fields += [("claim", f"{', '.join(one.get('paths', ()))} ({one.get('mode')})") for one in found["claims"]]
    fields += [("unread", f"{one.get('kind')} {one.get('message')}") for one in found["mail"]]
    for head, text in fields:
        if text:
            console.text(f"{head:<9}  {shown(text)}", indent=11)
    console.line(
        "\n" + "\n".join(map(shown, found["text"].split("\n")))
        if found["text"]
        else "\nit starts with no lessons and no hand-over"
    )


def _show(arguments: argparse.Namespace, console: Console) -> int:
    named = session_named(console, arguments.id)
    return int(with_any_name(console, "session show", named, lambda id_: _show_session(arguments, console, id_)))


def _show_session(arguments: argparse.Namespace, console: Console, named: str) -> int:
    if arguments.turns or arguments.subagent:
        _print_turns(console, {"session": named, "subagent": arguments.subagent})
        return 0
    found = console.call(replies.SESSION_SHOW, {"session": named})
    if console.as_json:
        if "recent" not in found:
            found["recent"] = None
            with suppress(MeshError):
                found["recent"] = console.call("session.recent", {"session": found["session"]})
        console.json(found)
        return 0
    (found,) = labelled(console, [found])
    if found["state"]:
        (found["state"],) = labelled(console, [found["state"]])
    state = found["state"] or {}
    if state and console.on_terminal:
        found = {**found, "state": on_screen(state)}
    for head, text in [*_fields(found), *_pause_fields(console, state), ("to do", answer_hint(console, state))]:
        if text:
            console.text(f"{head:<9}  {shown(text)}", indent=11)
    if "shared_by" in state or found["session"] is None:
        return 0
    console.line()
    console.flush()
    try:
        _print_turns(console, {"session": found["session"], "count": BRIEF_PARTS})
    except NodeError as fault:
        if state.get("last_words"):
            console.text(f"last said  {shown(state['last_words'])}", indent=11)
        console.note(
            f"its prompts and replies are not shown: {shown(fault.message)}"
            + (f"; {shown(fault.hint)}" if fault.hint else "")
        )
        if "recent" not in found and not state.get("task"):
            console.note(
                f"to see them on {shown((state or found)['name'])}, type there: "
                f"hivemesh session show {shown(found['session'])}"
            )
    return 0


def _pause_fields(console: Console, state: replies.Session) -> Iterator[tuple[str, str]]:
    """Yield who or what has paused a session; nothing if its machine does not tell."""
    if {"paused", "stopped"}.isdisjoint(state.get("health") or ()):
        return
    if "at_limit" in state["health"]:
        yield "paused", console.advice("by a spending limit; to allow more: hivemesh inbox")
    with suppress(MeshError):
        held: Any = console.call("fleet.holds", {"brief": True})
        for hold in held["holds"]:
            if hold["session"] == state["session"]:
                yield "paused", f"by {hold['by']}" + (f": {hold['reason']}" if hold["reason"] else "")
                yield "to go on", console.advice(f"hivemesh session resume {quote(str(state['session'])[:13])}")
        context: Any = console.call("session.context", {"session": state["session"]})
        for pause in context["pauses"]:
            if pause["source"] != "hold":
                yield "stopped" if pause["stop"] else "paused", pause["reason"]


def _print_turns(console: Console, args: Mapping[str, object]) -> None:
    turns: Any = console.call("session.turns", args)
    for part in (part for turn in turns for part in turn["parts"] if console.verbose and "output" in part):
        whole: Any = console.call("session.turns", {**args, "output": part.pop("output")})
        part["result" if part["tool"] else "text"] = whole[0]["parts"][0]["result"]
    if console.as_json:
        console.json(turns)
    elif turns:
        lines = turn_lines(
            turns, brief="count" in args, unfolded=console.verbose, columns=console.columns, colour=console.coloured
        )
        console.line("\n".join(lines))
    else:
        console.note("no turns: nothing was said yet, or its transcript is gone")


def _fields(found: Mapping[str, Any]) -> Iterator[tuple[str, str | None]]:
    """Yield the heading and the text of each line; lines without a text are left out."""
    state = cast("replies.Session", found["state"] or {})
    git = state.get("git")
    yield "session", found["session"]
    if state.get("terminal"):
        yield (
            "terminal",
            f"{state['terminal_name']} [{state['terminal']}]"
            + (f", {state['attached']} attached" if state.get("attached") else ""),
        )
    named = state or found  # A session that is no longer listed has no state.
    yield "title", named.get("title")
    yield "role", state.get("role")
    if named.get("node"):
        yield "machine", machine(named)
    if "shared_by" in state:
        yield "shared by", f"{state['shared_by']}, at the level {state['see']}; the conversation is never shared"
    yield "agent", ", ".join(str(part) for part in (found["agent"], state.get("model")) if part)
    yield (
        "project",
        ", branch ".join(str(part) for part in (named.get("project"), None if git else state.get("branch")) if part),
    )
    yield "directory", state.get("cwd")
    yield "git", f"{git_branch(git)}: {git_words(git)}" if git else None
    if state:
        yield (
            "status",
            f"{status_of(state)} since {local_time(state['since'])}"
            + (f": {state['waiting_for']}" if state["waiting_for"] else ""),
        )
        yield "doing", state.get("doing")
        for at, subagent in enumerate(state.get("subagents") or ()):
            yield "" if at else "subagents", f"{subagent_line(subagent)} [{subagent['id']}]"
        yield from health_fields(state)
        used = "" if state["context_pct"] is None else f", {state['context_pct']}% of the context"
        cost = "" if state["cost_usd"] is None else f", ${state['cost_usd']:.2f}"
        yield "tokens", found["session"] and f"{tokens_used(state['tokens'])}{used}{cost}"
    else:
        yield "active", local_time(found.get("last_active"))
    if found.get("files"):
        yield (
            "file",
            str(found["files"][0]["path"])
            + (f" and {counted(len(found['files']) - 1, 'more file')}" if len(found["files"]) > 1 else ""),
        )


def turn_lines(
    turns: Sequence[Mapping[str, Any]], *, brief: bool, unfolded: bool, columns: int | None, colour: bool
) -> Iterator[str]:
    """Yield the lines of a conversation.

    Args:
        turns: The turns, as the node returns them.
        brief: Leave out diffs and results, and fold all texts but the last.
        unfolded: Fold and cut nothing.
        columns: Width of the terminal, or None.
        colour: Use colours.
    """
    width, day = columns and max(20, columns - len(_MARGIN)), ""
    parts = [(turn["role"], part) for turn in turns for part in turn["parts"]]
    for at, (role, part) in enumerate(parts):
        date, clock, zone = (*local_time(part["at"]).split(" "), "", "")[:3]
        if at and role == "user":
            yield ""
        if clock and date != day:
            day = date
            yield painted(f"{date} {zone}", _DIM, colour)
        if part["tool"] is None:
            label = "prompt" if role == "user" else "reply" if part["kind"] == "text" else shown(part["kind"])
            prose = [
                piece
                for line in _lines(part["text"])
                for piece in (wrapped(line, width, _indent(line)) if width else [line])
            ]
            whole = unfolded or not brief or at == len(parts) - 1
            body = [(line, _BOLD if role == "user" else "") for line in _folded(prose, PROSE_LINES, whole=whole)]
        else:
            label = part.get("outcome", "failed") if part["ok"] is False else shown(part["kind"])
            body = [
                (cut(line, width) if width and not unfolded else line, code)
                for line, code in _call(part, brief=brief, whole=unfolded)
            ]
        if part.get("rewound"):
            label, body = "rewound", [(line, _DIM) for line, _ in body]
        head = f"{clock:<5}  " + painted(f"{label:<8}", _RED if label == "failed" else _DIM, colour)
        for number, (line, code) in enumerate(body):
            yield ((_MARGIN if number else head) + painted(line, code, colour)).rstrip()


def _call(part: Mapping[str, Any], *, brief: bool, whole: bool) -> Iterator[tuple[str, str]]:
    """Yield the lines of a tool call with their colours."""
    subject = _lines(f"{part['tool']}: {part['text']}")
    yield from ((line, "") for line in (subject if whole else [subject[0] + " …" * (len(subject) > 1)]))
    if part["agent"]:
        yield f"  its turns: --subagent {shown(part['agent'])}", _DIM
    if brief and not whole:
        return
    for line in _folded(_lines(part["diff"] or ""), DIFF_LINES, whole=whole):
        yield f"  {line}", _DIFF_COLOURS.get(line[:1], _DIM)
    result = _lines(part["result"] or "")
    if not whole and len(result) > RESULT_LINES + 1:  # A failure stands at the end.
        result = [result[0], f"… {counted(len(result) - RESULT_LINES, 'more line')}", *result[1 - RESULT_LINES :]]
    for line in result:
        yield f"  > {line}", _DIM


def _lines(text: str) -> list[str]:
    return [shown(line.expandtabs(4)) for line in text.strip("\r\n").splitlines()]


def _indent(line: str) -> int:
    return min(8, len(line) - len(line.lstrip(" ")))


def _folded(lines: list[str], count: int, *, whole: bool) -> list[str]:
    return (
        lines if whole or len(lines) <= count + 1 else [*lines[:count], f"… {counted(len(lines) - count, 'more line')}"]
    )
