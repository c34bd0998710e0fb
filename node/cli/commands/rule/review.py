"""``rule review``: confirms and corrects decisions, by one key each on a terminal or by id."""

from __future__ import annotations

import argparse
import os
import sys
import termios
import tty
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import chain
from typing import Any

from mesh.base.errors import Usage
from mesh.base.printable import escaped_exactly
from node.cli.client import NodeError
from node.cli.commands.rule.log import chosen, declare_filter, print_decisions
from node.cli.console import Console, shown
from node.cli.table import local_time

_OPPOSITE = {"allow": "deny", "deny": "allow"}
_SKIP, _QUIT = ("s", " "), ("q", "\x04")
STILL_HOLDS = {
    "rule": "your rule still decides such calls; to find and remove it: hivemesh rule",
    "repository": "the repository's rule still decides such calls: hivemesh rule",
    "danger": "the danger table still decides such calls: hivemesh help rules",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule review``."""
    parser.add_argument("decision", metavar="ID", nargs="?", help="start of the id of one decision")
    parser.add_argument("verdict", nargs="?", choices=tuple(_OPPOSITE), help="the right answer to it")
    declare_filter(parser)
    parser.add_argument("--all", action="store_true", help="also your own answers, and what you have reviewed")
    parser.set_defaults(act=_review)


def _review(arguments: argparse.Namespace, console: Console) -> int:
    from node.learning.review.decisions import needs_review

    if arguments.decision is not None:
        if arguments.verdict is None:
            raise Usage("the right answer is missing", hint="hivemesh rule review ID allow|deny")
        _judge(console, arguments.decision, arguments.verdict)
        return 0
    console.call("rule.review")
    found = chosen(arguments, console, newest_first=True)
    waiting = (
        one for one in found if one["decision"] and not one["forgotten"] and (arguments.all or needs_review(one))
    )
    empty = "nothing to review" + "; for your own answers too: hivemesh rule review --all" * (not arguments.all)
    if (first := next(waiting, None)) is None:
        print_decisions(console, waiting, empty)
    elif console.may_ask() and console.on_terminal:
        _go_through(console, chain([first], waiting))
    else:
        print_decisions(console, chain([first], waiting), empty)
        console.flush()
        if not console.as_json:
            console.note("to confirm or correct one: hivemesh rule review ID allow|deny")
    return 0


def _judge(console: Console, decision: str, verdict: str) -> str:
    """Store the user's verdict and print its effects; returns ``corrected`` or ``confirmed``."""
    found: Any = console.call("rule.review", {"decision": decision, "verdict": verdict})
    word = "corrected" if found["corrected"] else "confirmed"
    if console.as_json:
        console.json(found)
        return word
    console.text(f"{word}: the right answer is {verdict}")
    for line in found["ended"]:
        console.text(f"  ended: {shown(line)}")
    if found["corrected"] and found["source"] in STILL_HOLDS:
        console.text(console.advice(f"  {STILL_HOLDS[found['source']]}"))
    return word


def _go_through(console: Console, decisions: Iterator[dict[str, Any]]) -> None:
    done, keys = Counter[str](), _keys()
    with _single_keys():
        for one in decisions:
            verdicts = _show(console, one)
            key = next((key for key in keys if key in (*verdicts, *_SKIP, *_QUIT)), "q")
            if key in _QUIT:
                break
            try:
                done[_judge(console, one["decision"], verdicts[key]) if key in verdicts else "skipped"] += 1
            except NodeError as error:
                if error.kind != Usage.kind:
                    raise
                console.warn(f"warning: {shown(error.message)}")
            console.line()
    console.line(", ".join(f"{done[word]} {word}" for word in ("corrected", "confirmed", "skipped")))


def _show(console: Console, one: dict[str, Any]) -> dict[str, str]:
    """Print a decision and its keys; returns the verdict of each key."""
    console.text(shown(decision_head(one)))
    for line in (one["subject"] or "").split("\n"):
        console.line(f"  > {escaped_exactly(line)}")
    for name, value in decision_facts(one):
        console.text(shown(f"  {name:<12}{value}"), indent=14)
    choices, verdicts = verdict_keys(one)
    console.text(f"{choices}  [s] skip  [q] quit")
    console.flush()
    return verdicts


def decision_head(one: dict[str, Any]) -> str:
    """Return the first line of a decision, not escaped."""
    return f"{(one['decision'] or '')[:8]}  {local_time(one['at'])}  {one['project'] or 'no project'}  {one['tool']}"


def decision_facts(one: dict[str, Any]) -> list[tuple[str, object]]:
    """List the known facts of a decision with their headings, not escaped."""
    said = (
        one["verdict"]
        if one["verdict"] != "none"
        else f"advised {one['advice']}"
        if one["source"]
        else "left it to you"
    )
    by = f", by {one['source']}" if one["source"] else ""
    facts = [
        ("gate", said + by),
        ("confidence", one["confidence"]),
        *(("why", cause["text"]) for cause in one["because"]),
    ]
    return [
        (name, value)
        for name, value in (*facts, ("you", one["person"]), ("outcome", one["outcome"]))
        if value is not None
    ]


def verdict_keys(one: dict[str, Any]) -> tuple[str, dict[str, str]]:
    """Return the keys that review a decision: their description, and the verdict of each."""
    from node.learning.review.decisions import gate_answer

    if answer := one["person"] or gate_answer(one):
        return f"[c] correct to {_OPPOSITE[answer]}  [y] {answer} was right", {"c": _OPPOSITE[answer], "y": answer}
    return "[a] allow  [d] deny", {"a": "allow", "d": "deny"}


@contextmanager
def _single_keys() -> Iterator[None]:
    """Have the terminal pass keys on at once and without echo; what was typed before is dropped."""
    before = termios.tcgetattr(sys.stdin)
    try:
        tty.setcbreak(sys.stdin)
        yield
    finally:
        with suppress(termios.error):
            termios.tcsetattr(sys.stdin, termios.TCSAFLUSH, before)


def _keys() -> Iterator[str]:
    """Read keys until the terminal closes; pasted text and the sequences of special keys are ignored."""
    with suppress(OSError):
        while typed := os.read(sys.stdin.fileno(), 4096):
            if len(typed.strip()) <= 2 and b"\x1b" not in typed:
                yield from typed.decode(errors="ignore")
