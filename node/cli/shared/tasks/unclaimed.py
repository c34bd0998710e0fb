"""Describes the work whose requester is gone, for ``task list``, ``machine remove`` and ``machine leave``."""

from __future__ import annotations

from node.base import replies
from node.cli.console import shown


def unclaimed_lines(found: replies.Unclaimed, count_max: int | None = None) -> list[str]:
    """Name each piece of work with the command that fetches it."""
    lines = []
    for row in (rows := found["tasks"][:count_max]):
        task = row["task"][:12]
        where = "" if row["here"] else "there: "
        lines += [f"on {row['name']}: {row['what']}", f"  {where}hivemesh apply {task} --into {task}"]
    if more := found["total"] - len(rows):
        lines.append(f"and {more} more: hivemesh task list {'--unclaimed' if count_max else '--all'}")
    if found["unheard"]:
        lines.append(f"{', '.join(found['unheard'])} did not list its work; later: hivemesh task list --unclaimed")
    return list(map(shown, lines))
