"""``rule log``: lists and exports the gate's decisions.

The command reads the journal's file itself, so that a long journal costs the node neither time nor memory.
"""

from __future__ import annotations

import argparse
import json
import re
import time
from collections.abc import Iterable, Iterator
from datetime import datetime
from itertools import chain, islice
from typing import Any

from mesh.base.errors import Usage
from mesh.base.names import typed_project
from node.cli.console import Console, counted, shown
from node.cli.names.resolve import session_named
from node.cli.since import parse_since_ms
from node.cli.table import cut
from node.learning.gate.prompt import EXAMPLE

_HEADS = (
    "Time (UTC)",
    "Decision",
    "Project",
    "Tool",
    "Call",
    "Gate",
    "Source",
    "Confidence",
    "Why",
    "Person",
    "Outcome",
)
_ROW = "{:<8.8} {:<12} {:<10} {:<7} {:<8.8} {:<5.5} {}"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule log``."""
    declare_filter(parser)
    parser.add_argument("--tool", metavar="TOOL", help="only those about this tool, such as Bash")
    parser.add_argument(
        "--corrected", action="store_true", help="only those where you went against the automatic answer or the advice"
    )
    parser.add_argument("--export", choices=("md", "json"), help="print them as Markdown or JSON")
    parser.set_defaults(act=_log)


def declare_filter(parser: argparse.ArgumentParser) -> None:
    """Declare the options that choose decisions."""
    parser.add_argument("--since", metavar="WHEN", help="an age such as 7d, or a date or time; default: all")
    parser.add_argument("--project", metavar="P", help="only those of this project")
    parser.add_argument("--session", metavar="ID", help="only those of the session or task whose id starts like this")
    parser.add_argument("--pid", metavar="N", type=int, help="only those of the agent with this process id")


def chosen(
    arguments: argparse.Namespace, console: Console, *, newest_first: bool = False, brief: bool = False
) -> Iterator[dict[str, Any]]:
    """Read the decisions that the options choose; an agent gets those of its project.

    Raises:
        Usage: An option is invalid.
    """
    from node.base.journal.store import DecisionFilter
    from node.learning.review.decisions import decisions_in

    since_ms = 0 if arguments.since is None else parse_since_ms(arguments.since, int(1000 * time.time()))
    if arguments.pid is not None and not 0 < arguments.pid < 1 << 32:
        raise Usage("--pid must be the id of a process")
    if arguments.session == "":
        raise Usage("--session needs the start of an id", hint="list the sessions: hivemesh fleet --all")
    allowed: Any = console.call(
        "rule.log", {"project": None if arguments.project is None else typed_project(arguments.project)}
    )
    session = arguments.session and shown(session_named(console, arguments.session))
    wanted = DecisionFilter(since_ms, allowed["project"], session, arguments.pid)
    return decisions_in(console.home.journal_db, wanted, newest_first=newest_first, brief=brief)


def _log(arguments: argparse.Namespace, console: Console) -> int:
    if console.as_json and arguments.export == "md":
        raise Usage("--json and --export md exclude each other")
    console.as_json |= arguments.export == "json"
    decisions = chosen(arguments, console)
    if arguments.tool is not None:
        decisions = (one for one in decisions if (one["tool"] or "").lower() == arguments.tool.lower())
    if arguments.corrected:
        from node.learning.review.decisions import gate_answer

        decisions = (one for one in decisions if one["person"] and gate_answer(one) not in (None, one["person"]))
    if arguments.export == "md":
        for line in markdown_lines(decisions):
            console.line(line)
    else:
        print_decisions(console, decisions, "no decisions on this machine match")
    return 0


def print_decisions(console: Console, decisions: Iterator[dict[str, Any]], empty: str) -> None:
    """Print decisions as they are read: as one JSON array, or one a line; a terminal adds a model's reason."""
    page, opening = list(islice(decisions, 200)), "["
    if console.as_json:
        while page:
            console.output("stdout", (opening + json.dumps(page, separators=(",", ":"))[1:-1]).encode())
            page, opening = list(islice(decisions, 200)), ","
        console.line("[]" if opening == "[" else "]")
    elif not page:
        console.note(empty)
    else:
        columns = console.columns
        for line in _lines(chain(page, decisions), with_reasons=console.on_terminal):
            console.line(cut(line, columns) if columns and not console.verbose else line)


def _lines(decisions: Iterable[dict[str, Any]], *, with_reasons: bool) -> Iterator[str]:
    yield _ROW.format("ID", "TIME", "PROJECT", "GATE", "SOURCE", "YOU", "CALL")
    for one in decisions:
        yield _ROW.format(*(shown(cell or "-") for cell in decision_cells(one)))
        for cause in one["because"]:
            if with_reasons and cause["id"].startswith(("model", EXAMPLE)) and cause["text"]:
                yield f"  {shown(cause['text'])}"


def decision_cells(one: dict[str, Any]) -> tuple[str | None, ...]:
    """Return a decision's id, time, project, verdict, source, the user's answer and the call, not escaped."""
    at = f"{datetime.fromisoformat(one['at']).astimezone():%b %d %H:%M}"
    what = subject_of(one) if one["tool"] == "Bash" else f"{one['tool']} {subject_of(one)}"
    source = "repo" if one["source"] == "repository" else one["source"]
    return one["decision"], at, cut(shown(one["project"] or ""), 10), _gate(one), source, one["person"], what


def subject_of(one: dict[str, Any]) -> str:
    """Return a decision's command, path or URL, not escaped."""
    return "(forgotten)" if one["forgotten"] else one["subject"] or ""


def _gate(one: dict[str, Any]) -> str:
    """Return the verdict, or else the advice in parentheses."""
    return (
        f"({one['advice']})"
        if one["verdict"] == "none" and one["advice"] not in (None, "none")
        else str(one["verdict"])
    )


def markdown_lines(decisions: Iterable[dict[str, Any]]) -> Iterator[str]:
    """Format decisions as a table of GitHub's Markdown."""
    yield from ("# Decisions of the gate", "", f"| {' | '.join(_HEADS)} |", "|---" * len(_HEADS) + "|")
    count = 0
    for one in decisions:
        count += 1
        why = "; ".join(cause["text"] or cause["id"] for cause in one["because"])
        head = (
            one["decision"],
            one["project"],
            one["tool"],
            subject_of(one),
            _gate(one),
            one["source"],
            one["confidence"],
        )
        yield (
            f"| {one['at'][:10]} {one['at'][11:19]} | "
            f"{' | '.join(map(_code, (*head, why, one['person'], one['outcome'])))} |"
        )
    yield from ("", f"{counted(count, 'decision')}. A verdict in parentheses was only advice.")


def _code(value: object) -> str:
    """Put a value into a code span, the only place where neither markup nor links nor mentions take effect."""
    text = "" if value is None else shown(value)
    if not text or text.isalpha():
        return text
    if "|" in text:  # Renderers disagree on whether a pipe behind two backslashes ends the cell.
        text = text.replace("\\|", "\\\\x7c").replace("|", "\\|")
    if "`" not in text:
        return f"`{text}`"
    fence = "`" * next(length for length in range(1, len(text) + 2) if not re.search(f"(?<!`)`{{{length}}}(?!`)", text))
    return f"{fence} {text} {fence}"
