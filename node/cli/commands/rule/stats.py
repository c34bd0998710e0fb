"""``rule stats impact|learning|accuracy|times``: prints the statistics of the gate's decisions."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from typing import Any

from mesh.base.printable import duration
from node.cli.commands.rule.log import chosen, declare_filter
from node.cli.console import Console, counted
from node.cli.table import Column, print_table

_GROUPS = ("tool", "source", "project", "severity", "confidence")
_PROGRESS_DECISIONS = 100_000
_WIDTH, _BAR = 56, 28
_ASCII = str.maketrans("╔╗╚╝╠╣═║█░↓↑→", "++++++=|#.v^=")
_COLUMNS = (
    Column("DECISIONS", 1),
    Column("AUTO", 2),
    Column("JUDGED"),
    Column("WRONG YES", 3),
    Column("WRONG NO", 3),
    Column("ACCURACY"),
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``stats``."""
    inner = parser.add_subparsers(required=True)
    for view in ("impact", "learning", "accuracy", "times"):
        declare_filter(command := inner.add_parser(view))
        command.set_defaults(act=_stats, view=view, by=None)
        if view == "accuracy":
            command.add_argument(
                "--by", metavar="FIELD", choices=_GROUPS, action="append", help=f"{', '.join(_GROUPS)}; repeatable"
            )


def _stats(arguments: argparse.Namespace, console: Console) -> int:
    from node.learning.review.stats import JUDGED_MIN, accuracy, impact, learning, plural, times

    fields = list(dict.fromkeys(arguments.by or _GROUPS[:2]))
    decisions = _with_progress(
        chosen(arguments, console, brief=arguments.view != "times" and "confidence" not in fields), console
    )
    found = (
        accuracy(decisions, fields)
        if arguments.view == "accuracy"
        else {"impact": impact, "learning": learning, "times": times}[arguments.view](decisions)
    )
    if console.as_json:
        console.json(found)
        return 0
    if arguments.view == "times":
        _print_times(console, found)
        return 0
    if arguments.view == "impact":
        for line in scorecard(found, boxed=(console.columns or 80) >= _WIDTH + 6):
            console.text(line if "utf" in (sys.stdout.encoding or "utf-8").lower() else line.translate(_ASCII))
    elif arguments.view == "learning":
        _print_groups(console, found, "week", found["weeks"])
    else:
        for at, field in enumerate(fields if found["decisions"] else fields[:1]):
            if at:
                console.line()
            _print_groups(console, found, field, found[plural(field)])
    console.flush()
    if found["decisions"] and found["judged"] < JUDGED_MIN:
        console.note(f"a dash needs {JUDGED_MIN} judged decisions; to judge more: hivemesh rule review")
    return 0


def _with_progress(decisions: Iterator[dict[str, Any]], console: Console) -> Iterator[dict[str, Any]]:
    for count, one in enumerate(decisions, 1):
        if count % _PROGRESS_DECISIONS == 0 and console.on_terminal:
            console.note(f"counted {count:,} decisions, up to {one['at'][:10]}; --since 7d is faster")
        yield one


def _print_times(console: Console, found: Any) -> None:
    rows = [
        (who, count, *(f"{ms:.0f} ms" if ms < 1000 else f"{ms / 1000:.1f} s" for ms in ranks))
        for who, (count, *ranks) in (("the gate", found["took_ms"].values()), ("you", found["answer_ms"].values()))
        if count
    ]
    print_table(
        console, ("WHO", "ANSWERS", "P50", "P95", "P99", "MAX"), rows, empty="no decisions on this machine match"
    )


def _print_groups(console: Console, found: Any, field: str, groups: list[Any]) -> None:
    groups = [*groups, found | {field: "all"}] if found["decisions"] else []
    rows = [
        (
            one[field],
            one["decisions"],
            _pct(one["auto_pct"]),
            one["judged"],
            one["wrong_allows"],
            one["wrong_denies"],
            _pct(one["accuracy_pct"]),
        )
        for one in groups
    ]
    print_table(console, (Column(field.upper(), 0, 10), *_COLUMNS), rows, empty="no decisions on this machine match")


def scorecard(found: Any, *, boxed: bool = True) -> list[str]:
    """Draw the result of ``rule stats impact``."""
    coverage, stopped, answer_ms = found["coverage"], found["stopped"], found["median_answer_ms"]

    def figure(name: str, value: object) -> str:
        return f"{name}{value:>{_WIDTH - len(name)}}" if boxed else f"{name}: {value}"

    head = ["IMPACT SCORECARD", f"{counted(found['decisions'], 'decision')} tracked"]
    body = [
        figure("Auto-handled", _pct(found["auto_pct"])),
        f"{_bar(found['auto_pct'])}  {found['auto']}/{found['decisions']}",
        "",
        figure("Accuracy", _pct(found["accuracy_pct"])),
        f"{_bar(found['accuracy_pct'])}  {found['right']}/{found['judged']} judged",
        "",
        figure(
            "Coverage vs static rules",
            f"{coverage['all_pct'] / coverage['rules_pct']:.1f}x" if coverage["rules_pct"] else "-",
        ),
        f"gate  {_bar(coverage['all_pct'])}  {_pct(coverage['all_pct'])}",
        f"rules {_bar(coverage['rules_pct'])}  {_pct(coverage['rules_pct'])}",
        "",
        figure("Dangerous calls stopped", sum(stopped.values())),
        f"{stopped['critical']} critical | {stopped['high']} high-risk",
        "",
        figure("Time saved", "-" if found["saved_s"] is None else duration(found["saved_s"])),
        f"{counted(found['prompts_answered'], 'prompt')} answered for you"
        + ("" if answer_ms is None else f" x {answer_ms / 1000:.1f}s"),
        "",
        figure("Learning: correction rate", _trend(**found["corrections"])),
    ]
    if not boxed:
        return [*head, "", *body]
    rule = "═" * (_WIDTH + 4)
    return [
        f"╔{rule}╗",
        *(f"║  {line:^{_WIDTH}}  ║" for line in head),
        f"╠{rule}╣",
        *(f"║  {line:<{_WIDTH}}  ║" for line in body),
        f"╚{rule}╝",
    ]


def _pct(value: float | None) -> str:
    return "-" if value is None else f"{value:g}%"


def _bar(pct: float | None) -> str:
    return ("█" * round(_BAR * (pct or 0) / 100)).ljust(_BAR, "░")


def _trend(now_pct: float | None, before_pct: float | None) -> str:
    if now_pct is None or before_pct is None:
        return "-"
    arrow = "↓" if now_pct < before_pct else "↑" if now_pct > before_pct else "→"
    return f"{_pct(before_pct)} {arrow} {_pct(now_pct)} ({now_pct - before_pct:+.1f}pp)"
