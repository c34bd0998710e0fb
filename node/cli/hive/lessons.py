"""``hive``: shows and deletes lessons, which come from what users allow and deny in agent sessions."""

from __future__ import annotations

import argparse
from typing import Any

from node.cli.client import call
from node.cli.console import Console
from node.cli.table import Column, print_fields, print_table

HEADS = (
    Column("LESSON"), Column("STATE", 4), Column("VERDICT", 1), Column("YES/NO", 2), Column("WEIGHT", 6), Column("SEEN BY", 5), Column("SCOPE", 3),
    Column("PATTERN", 0, 24),
)  # fmt: skip


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare the subcommands of this module."""
    inner.add_parser("status", help="count the decisions and lessons on this machine").set_defaults(act=_fields, verb="hive.status")
    lessons = inner.add_parser("lessons", aliases=["knowledge"], help="list all lessons, strongest first")
    lessons.set_defaults(act=_lessons)
    inner.add_parser("learn", help="read this machine's sessions now").set_defaults(act=_fields, verb="hive.learn")
    for verb, text in (("show", "show one lesson, and the machines it comes from"), ("forget", "delete a lesson and its examples on this machine for good")):
        one = inner.add_parser(verb, help=text)
        one.add_argument("lesson", metavar="LESSON", help="id of the lesson, or the start of the id")
        one.set_defaults(act=_fields, verb=f"hive.{verb}")


def _lessons(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(console.home, "hive.lessons")
    if console.as_json:
        console.json(found)
        return 0
    rows = [
        (
            str(row["lesson"])[:12],
            row["state"],
            row["stance"],
            f"{row['positive']}/{row['negative']}",
            None if row["score"] is None else f"{row['score']:.2f}",
            row["owners"],
            row["scope"],
            f"{row['tool']}({row['pattern']})",
        )
        for row in found
    ]
    print_table(console, HEADS, rows, empty="no lessons yet; they come from what you allow and deny in agent sessions")
    return 0


def _fields(arguments: argparse.Namespace, console: Console) -> int:
    args = {"lesson": arguments.lesson} if "lesson" in arguments else {}
    found: Any = call(console.home, arguments.verb, args, timeout_s=600.0)
    if console.as_json:
        console.json(found)
    else:
        print_fields(console, found)
    return 0
