"""``share index eval``: measures how well an index answers questions whose right answers are known."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any

from mesh.base.errors import Usage
from node.base.config.project_names import present_name
from node.cli.console import Console, counted, shown
from node.cli.table import print_table

MISSES_SHOWN = 20
"""Misses that are printed for people; ``--json`` has all."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share index eval`` and its arguments."""
    parser = inner.add_parser("eval")
    parser.add_argument(
        "file", metavar="FILE", help='JSON: [{"question": TEXT, "gold": [REGEX]}], where REGEX matches "path > heading"'
    )
    parser.add_argument(
        "--project",
        metavar="NAME",
        help="ask this project only; default: the corpus of each question, or the only index",
    )
    parser.set_defaults(act=_evaluate)


def _evaluate(arguments: argparse.Namespace, console: Console) -> int:
    from query.indexing.ask_local import judge_local
    from query.indexing.project_files import indexed_projects
    from query.search.evaluation import FILE_BYTES_MAX, cases_untrusted, summary
    from query.semantic.extra import load_reranker

    try:
        with Path(arguments.file).open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise Usage(f"{shown(arguments.file)} cannot be read: {error.strerror}") from None
    index_dir, cases = console.home.index_dir, cases_untrusted(data)
    reranker = load_reranker(index_dir, lambda text: console.warn(f"warning: {shown(text)}"), is_timed=False)
    project = arguments.project and present_name(arguments.project, indexed_projects(index_dir))
    judged = judge_local(index_dir, cases, project, on_stale=lambda note: console.note(shown(note)), reranker=reranker)
    return console.show(summary(judged), _print_report)


def _print_report(console: Console, report: Any) -> None:
    _print_misses(console, report["misses"])
    _print_figures(console, report)


def _print_misses(console: Console, misses: list[dict[str, Any]]) -> None:
    worst = sorted(
        misses, key=lambda miss: (miss["findable"] is not False, miss["rank"] is not None, -(miss["rank"] or 0))
    )
    for miss in worst[:MISSES_SHOWN]:
        verdict = {True: "not found", False: "no such gold", None: "answered"}[miss["findable"]]
        verdict = f"rank {miss['rank']}" if miss["rank"] else verdict
        console.text(f"{verdict:<14}{shown(miss['project'])}: {shown(miss['question'])}", indent=14)
        console.text(f"{'':<14}got {shown(miss['first'] or 'no answer')}", indent=18)
    if len(misses) > MISSES_SHOWN:
        console.line(f"and {len(misses) - MISSES_SHOWN} more; --json lists all")
    if misses:
        console.line()


def _print_figures(console: Console, report: Mapping[str, Any]) -> None:
    rankers = report["rankers"]
    if rankers:
        rows = [
            [ranker["name"], *(_figure(ranker[key]) for key in ("hit_at_1", "hit_at_5", "mrr"))] for ranker in rankers
        ]
        print_table(console, ["ranker", "hit@1", "hit@5", "mrr"], rows)
        console.line()
        console.text("In brackets: 95 % confidence intervals.")
    for before, ranker in pairwise(rankers):
        gain = ranker["mrr_gain"]
        verdict = "better" if gain["low"] > 0 else "worse" if gain["high"] < 0 else "no proven difference"
        console.text(f"MRR of {ranker['name']} against {before['name']}: {_figure(gain, '+')}, {verdict}")
    for group in ("answerable", "unanswerable"):
        if report[group]["questions"]:
            console.text(
                f"{counted(report[group]['questions'], f'{group} question')}, of which {report[group]['no_answer']} "
                "got no answer"
            )


def _figure(estimate: Mapping[str, float], sign: str = "") -> str:
    return f"{estimate['value']:{sign}.3f} [{estimate['low']:{sign}.2f}, {estimate['high']:{sign}.2f}]"
