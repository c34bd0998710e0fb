"""``say`` to an agent's session, ``say list`` and ``say drop``."""

from __future__ import annotations

import time
from typing import Any

from mesh.base.errors import Refused, Usage
from node.base.agents.registry import names_with
from node.cli.commands.say.typed import is_typed
from node.cli.console import Console, shown
from node.cli.names.resolve import misfit, session_named
from node.cli.names.targets import Target
from node.cli.table import Column, print_table, time_ago
from node.cli.unheard import warn_unheard

WAIT_S = 60.0
"""Seconds that the node has to reply; it may have to ask other machines twice."""
LOOK_S = 1.0
HEADS = (
    Column("ID"),
    Column("MACHINE"),
    Column("SESSION"),
    Column("PROJECT", 1, 8),
    Column("FROM", 2),
    Column("AGE"),
    Column("TEXT", 0, 16),
)


def say_to_session(
    console: Console, target: Target, text: str, *, as_prompt: bool, after_turn: bool, detach: bool
) -> int:
    """Send a message to a session, and print how far it has come; exits with 1 if it was dropped at once.

    A script may forward somebody else's text, so its words are a note unless ``as_prompt`` is true.

    Raises:
        Usage: It is a terminal without a session, or a session that ended long ago.
        Refused: The session is another person's.
    """
    if not target.row:
        raise misfit(target, "ended long ago", f"to continue it: hivemesh terminal new --resume {target.short_name}")
    if "shared_by" in target.row:
        raise Refused(
            f"this session is {target.row['shared_by']}'s, and a share gives no right to send it messages",
            reason="shared",
        )
    if target.session is None:
        if target.row["agent"] in names_with("hook") and target.row["status"] != "ended":
            # The Enter of `terminal type` could answer a dialog unseen, such as whether to trust the folder.
            raise Usage(
                f"the agent in the {target.label} has no session yet",
                hint=f"type its first prompt there: hivemesh terminal attach {target.id[:8]}",
            )
        raise Usage(
            f"no agent runs in the {target.label}", hint=f"to type into it: hivemesh terminal type {target.id[:8]} TEXT"
        )
    args: dict[str, object] = {key: target.row[key] for key in ("node", "agent", "session")}
    args["typed"] = as_prompt or is_typed()
    args["after_turn"] = after_turn
    if _agrees_to_resume(console, target):
        args["resume"] = True
    found: Any = console.call("session.say", {**args, "text": text}, timeout_s=WAIT_S)
    console.show(found, _print_said)
    if not args["typed"]:
        console.note("a script's words go as a note; to make them your prompt, add --as-prompt")
    elif found["state"] == "handed" and console.asks_person() and not (detach or as_prompt or console.as_json):
        found = _wait_arrival(console, found)
    return 1 if found["state"] == "dropped" else 0


def _wait_arrival(console: Console, sent: Any) -> Any:
    """Follow a message that the agent has, until its model reads it."""
    console.note("waiting until the agent reads it; Ctrl-C ends only the wait")
    args = {"node": sent["node"], "message": sent["message"]}
    while sent["state"] == "handed":
        time.sleep(LOOK_S)
        found: Any = console.call("session.say.list", args, timeout_s=WAIT_S)
        if not found["messages"]:
            console.note("its machine no longer follows the message; see hivemesh logs")
            return sent
        sent = found["messages"][0]
    _print_said(console, sent)
    return sent


def _agrees_to_resume(console: Console, target: Target) -> bool:
    """Ask whether the message ends the pause of a Stop; otherwise it stays queued."""
    if {"paused", "stopped"}.isdisjoint(target.row["health"]):
        return False
    if not console.asks_person():
        return False
    if any(action["do"] == "say" and action["refused"] for action in target.row.get("actions", ())):
        return False
    status: Any = console.call("hold.status", {"brief": True})
    if not any(hold["session"] == target.session for hold in status["holds"]):
        return False
    return console.ask(shown(f"The {target.label} is paused. Resume it with this message?"), default=True)


def _print_said(console: Console, found: Any) -> None:
    if found.get("resumed"):
        console.text("the session is resumed")
    where = (
        f"{'to' if found['state'] in ('handed', 'delivered') else 'for'} {found['agent']} in {found['project']} "
        f"on {found['name']}"
    )
    console.text(shown(f"{found['state']} {where}" + (f": {found['reason']}" if found["reason"] else "")))
    console.flush()
    if found["state"] == "queued":
        console.note(f"to take it back: hivemesh say drop {shown(found['message'])}")


def list_messages(console: Console, session: str | None) -> int:
    """Print the messages that wait, for all sessions or for one."""
    named = session and session_named(console, session)
    found: Any = console.call("session.say.list", {"session": named}, timeout_s=WAIT_S)
    warn_unheard(console, found["unheard"], "messages that wait")
    if console.as_json:
        console.json(found["messages"])
        return 0
    rows = [
        (one["message"], one["name"], one["session"][:13], one["project"], one["by"], time_ago(one["at"]), one["text"])
        for one in found["messages"]
    ]
    print_table(console, HEADS, rows, empty="" if found["unheard"] else "no message waits")
    return 0


def drop_message(console: Console, message: str | None) -> int:
    """Delete a message that waits."""
    if not message:
        raise Usage("say drop: the id of a message is missing", hint="hivemesh say list")
    found: Any = console.call("session.say.drop", {"message": message}, timeout_s=WAIT_S)
    return console.show_text(found, shown(f"dropped {found['message']}: {found['text']}"))
