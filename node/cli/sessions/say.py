"""``say`` to an agent's session, ``say list`` and ``say drop``."""

from __future__ import annotations

import time
from typing import Any

from mesh.base.clock import parse_rfc3339_ms
from mesh.base.errors import Refused, Usage
from node.cli.client import call
from node.cli.console import Console, age, shown
from node.cli.table import Column, print_table
from node.cli.unheard import warn_unheard
from node.control.terminal_names import terminal_row

WAIT_S = 60.0
"""Seconds that the node has to reply; it may have to ask other machines twice."""
HEADS = (Column("ID"), Column("MACHINE"), Column("SESSION"), Column("PROJECT", 1, 8), Column("FROM", 2), Column("AGE"), Column("TEXT", 0, 16))


def find_session(console: Console, prefix: str) -> dict[str, Any] | None:
    """Find a session's row of ``fleet`` by its terminal's name or the start of its id; one that runs goes before a copy that has ended.

    Raises:
        Usage: Several sessions match, or the session is that of a task.
        Refused: The session is another person's.
    """
    fleet: Any = call(console.home, "fleet", {"all": True})
    rows = _in_terminal(fleet, prefix) or [row for row in fleet if prefix and (row["session"] or "").startswith(prefix)]
    if rows and all("shared_by" in row for row in rows):
        raise Refused(f"this session is {rows[0]['shared_by']}'s, and a share gives no right to send it messages", reason="shared")
    rows = [row for row in rows if "shared_by" not in row]
    rows = [row for row in rows if row["session"] == prefix] or rows
    if len({row["session"] for row in rows}) > 1:
        names = ", ".join(f"{row['session']} on {row['name']}" for row in rows[:5])
        raise Usage(f"{prefix[:40]!r} matches several sessions: {names}", hint="type more characters of the id")
    found: dict[str, Any] | None = min(rows, key=lambda row: (row["status"] == "ended", row["stale"]), default=None)
    if found and found.get("task"):
        raise Usage("this session belongs to a delegated task", hint=f'when it has ended: hivemesh say {found["task"][:12]} "TEXT"')
    return found


def _in_terminal(fleet: list[dict[str, Any]], text: str) -> list[dict[str, Any]]:
    """Return the row of the session in the terminal that a text names, if it names one."""
    row = terminal_row(fleet, text)
    if row and row["session"] is None:
        raise Usage(f"no agent runs in the terminal {row['terminal_name']}", hint=f"to type into it: hivemesh type {row['terminal'][:8]} TEXT")
    return [row] if row else []


def say_to_session(console: Console, session: dict[str, Any], text: str) -> int:
    """Send a message, and print how far it has come; exits with 1 if it was dropped at once."""
    args = {key: session[key] for key in ("node", "agent", "session")}
    found: Any = call(console.home, "session.say", {**args, "text": text}, timeout_s=WAIT_S)
    if console.as_json:
        console.json(found)
    else:
        where = f"{'to' if found['state'] in ('handed', 'delivered') else 'for'} {found['agent']} in {found['project']} on {found['name']}"
        console.text(shown(f"{found['state']} {where}" + (f": {found['reason']}" if found["reason"] else "")))
        console.flush()
        if found["state"] == "queued":
            console.note(f"to take it back: hivemesh say drop {shown(found['message'])}")
    return 1 if found["state"] == "dropped" else 0


def list_messages(console: Console, session: str | None) -> int:
    """Print the messages that wait, for all sessions or for those whose id has a start."""
    found: Any = call(console.home, "session.say.list", {"session": session}, timeout_s=WAIT_S)
    warn_unheard(console, found["unheard"], "messages that wait")
    if console.as_json:
        console.json(found["messages"])
        return 0
    rows = [(one["message"], one["name"], one["session"][:13], one["project"], one["by"], _age(one["at"]), one["text"]) for one in found["messages"]]
    print_table(console, HEADS, rows, empty="" if found["unheard"] else "no message waits")
    return 0


def drop_message(console: Console, message: str | None) -> int:
    """Delete a message that waits."""
    if not message:
        raise Usage("say drop: the id of a message is missing", hint="hivemesh say list")
    found: Any = call(console.home, "session.say.drop", {"message": message}, timeout_s=WAIT_S)
    if console.as_json:
        console.json(found)
    else:
        console.text(shown(f"dropped {found['message']}: {found['text']}"))
    return 0


def _age(at: str) -> str:
    at_ms = parse_rfc3339_ms(at)
    return age(None if at_ms is None else time.time() - at_ms / 1000)
