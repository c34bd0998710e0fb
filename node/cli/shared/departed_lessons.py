"""The question whether to keep the lessons of a machine that is gone, for ``machine remove`` and ``lesson import``."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

from mesh.base.errors import NOT_FOUND, Refused, Usage
from node.base import replies
from node.cli.console import Console, counted, shown


def offer_to_keep(console: Console, machines: Sequence[str], *, may_ask: bool) -> None:
    """Ask about the lessons that went with some machines, and say how to bring back the rest."""
    rows = console.call(replies.LESSON_IMPORT_DEPARTED, {"machines": machines})
    kept = _keep(console, rows) if rows and may_ask else 0
    if kept:
        console.note(f"kept {counted(kept, 'lesson')}")
    if len(rows) > kept:
        name = shown(quote(machines[0])) if len(machines) == 1 else "all"
        console.note(f"saved, but not in use: {counted(len(rows) - kept, 'lesson')}; to bring that back:")
        console.note(f"  hivemesh lesson import --from {name}")


def import_departed(console: Console, machine: str) -> int:
    """Run ``lesson import --from``."""
    rows = console.call(replies.LESSON_IMPORT_DEPARTED, {"machines": [machine]})
    if not rows:
        hint = "" if machine == "all" else "for every machine that is gone: hivemesh lesson import --from all"
        raise Usage("this machine has no such lesson to bring back", reason=NOT_FOUND, hint=hint)
    kept = _keep(console, rows)
    if not kept:
        raise Refused("no lesson was kept", reason="declined")
    return console.show_line({"imported": kept}, f"kept {counted(kept, 'lesson')}")


def _keep(console: Console, rows: list[replies.SavedLesson]) -> int:
    if not console.as_json:
        console.warn(
            "\n  ".join(["lessons that no other machine has:", *(shown(row["line"]) for row in rows)]), quotes=True
        )
    question = f"A thief could have added lessons, which agents follow. Keep {counted(len(rows), 'lesson')} as shown?"
    each = {row["content"]: f"Keep {shown(row['line'])}?" for row in rows}
    chosen = console.ask_which(question, each, default=all(row["is_known"] for row in rows))
    if len(chosen) < len(rows):
        console.note("to delete a saved lesson permanently: hivemesh lesson remove ID")
    return console.call(replies.LESSON_IMPORT_KEEP, {"contents": chosen}, timeout_s=None)["imported"]
