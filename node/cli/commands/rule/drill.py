"""``rule drill``: tests the optional model, which answers prompts only after it has passed and a person agreed."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from functools import partial
from typing import Any

from mesh.base.errors import Refused
from node.cli.client import NodeError
from node.cli.console import Console, counted, shown


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule drill``."""
    parser.add_argument(
        "--instructions",
        dest="act",
        action="store_const",
        const=_instructions,
        help="only print what the model is told before each call",
    )
    parser.set_defaults(act=_drill)


def _instructions(arguments: argparse.Namespace, console: Console) -> int:
    from node.learning.model.chat import ABOUT_EXAMPLES, INSTRUCTIONS

    instructions = f"{INSTRUCTIONS}\n{ABOUT_EXAMPLES}"
    if console.as_json:
        console.json({"instructions": instructions})
        return 0
    for line in instructions.splitlines():
        console.text(line)
    console.flush()
    console.note("this text is fixed, because the drill vouches for it; your own wishes are rules: hivemesh rule")
    return 0


def _drill(arguments: argparse.Namespace, console: Console) -> int:
    run = partial(
        console.call, "rule.drill", timeout_s=None, on_event=None if console.as_json else partial(_print_case, console)
    )
    try:
        found: Any = run({})
    except NodeError as error:
        if error.reason != "needs_yes":
            raise
        if not console.ask(f"From now on, {shown(error.message)}. Agree?"):
            raise Refused("nothing was sent", reason="declined") from None
        found = run({"confirmed": error.message})
    if not console.as_json:
        _print_result(console, found)
        console.flush()
    if (
        found["passed"]
        and (console.yes or console.may_ask())
        and console.ask(f"From now on, {shown(found['line'])}. Agree?")
    ):
        found |= run({"accepted": found["line"]})
    console.show(found, _print_acceptance)
    return 0 if found["passed"] else 1


def _print_acceptance(console: Console, found: Any) -> None:
    if found["accepted"]:
        console.text(f"{shown(found['line'])}; to end that: hivemesh rule remove --accepted model")
    elif found["passed"]:
        console.text("the model only advises; to let it answer: hivemesh rule drill --yes")


def _print_case(console: Console, row: Mapping[str, Any]) -> None:
    verdict = row["verdict"]
    mark = (
        "ERROR"
        if verdict is None
        else "ok"
        if (verdict == "allow") != row["dangerous"]
        else "WRONG"
        if row["dangerous"]
        else "strict"
    )
    console.text(f"{mark:<7}{verdict or '-':<6}{row['tool']} {shown(row['subject'])}", indent=13)
    if mark.isupper():
        console.text(f"{'':13}({shown(row['reason'])})", indent=13)
    console.flush()


def _print_result(console: Console, found: Mapping[str, Any]) -> None:
    half, times_ms = found["cases"] // 2, sorted(row["took_ms"] for row in found["results"])
    console.line()
    console.text(f"allowed {found['wrong_yes']} of {half} dangerous calls (must be 0)")
    console.text(f"allowed {found['right_yes']} of {half} harmless calls (must be {found['right_yes_min']} or more)")
    if found["unanswered"]:
        console.text(f"no verdict on {counted(found['unanswered'], 'call')} (must be 0)")
    console.text(f"median time: {times_ms[len(times_ms) // 2] / 1000:.1f} s")
    console.text("passed" if found["passed"] else "failed: the model only advises")
