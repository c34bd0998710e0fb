"""``job pr list|open|watch|comment``: the pull requests of a job."""

from __future__ import annotations

import argparse
from typing import Any

from node.cli.commands.job.text import short
from node.cli.console import Console, shown
from node.cli.table import print_table


def run(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job pr list|open|watch``, which all end with the list."""
    found: Any = console.call(
        f"job.pr.{arguments.verb}",
        {"job": arguments.id, **({"off": True} if getattr(arguments, "off", False) else {})},
        timeout_s=None,
    )
    console.show(found, _print)
    return 1 if found["trouble"] and arguments.verb != "list" else 0


def comment(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job pr comment``."""
    found: Any = console.call("job.pr.comment", {"job": arguments.id}, timeout_s=None)
    if console.as_json:
        console.json(found)
    for one in () if console.as_json else found["statuses"]:
        console.line(shown(one["url"]))
        console.flush()
        console.note(
            f"status of {shown(one['commit'][:12])}: {one['state']}"
            if one["state"]
            else f"no commit status: {shown(one['text'])}"
        )
    return 0


def _print(console: Console, found: Any) -> None:
    rows = [
        (one["stage"], one["state"], one["ci"] if one["state"] == "open" else None, one["url"] or one["title"])
        for one in found["prs"]
    ]
    print_table(
        console,
        ("STAGE", "STATE", "CI", "PULL REQUEST"),
        rows,
        empty=f"no stage is finished yet; its pull requests go to {shown(found['repository'])}",
        below=[()] * len(rows),
    )
    console.flush()
    for one in found["prs"]:
        lines = (
            one["note"],
            one["inbox"] and f"waits for you: hivemesh inbox show {one['inbox'][:12]}",
            one["fix"] and f"is being fixed: hivemesh job show {one['fix'][:12]}",
            one["state"] == "skipped" and f"to be asked again: hivemesh job pr open {short(found)}",
        )
        for line in filter(None, lines):
            console.note(f"stage {one['stage']}: {shown(line)}")
    if found["trouble"]:
        console.warn(f"the last look failed: {shown(found['trouble'])}")
    if found.get("inbox"):
        console.note(f"it waits for you: hivemesh inbox show {shown(found['inbox'][:12])}")
    elif found.get("stuck") and not found["trouble"]:
        console.warn(f"stuck: {shown(found['stuck'])}")
    if not found["watched"] and found["state"] not in ("accepted", "discarded", "cancelled"):
        console.note(f"not watched, so nothing is pushed or fixed; to resume: hivemesh job pr watch {short(found)}")
