"""Terminals in the rows of ``fleet``, and each row's actions, made by the predicates that the operations obey."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from mesh.base.names import NodeId, base32, unbase32
from mesh.base.ports import Member
from node.base import replies
from node.base.agents.catalog import TERMINAL_AGENTS, terminal_part
from node.base.agents.registry import names_with
from node.base.agents.transcript import one_line
from node.base.peers.rights import naming_command
from node.sessions.share.levels import EMPTY_BODY
from node.sessions.status.summary import NO_PROJECT, fleet_row
from node.terminals.panes import outside_terminal
from node.terminals.rights import END, SEE, TYPE, Access, refusal
from node.terminals.terminal import Terminal


@dataclass(frozen=True, slots=True)
class Fleet:
    """The inputs of the rows besides sessions and terminals.

    Attributes:
        member: Looks up a machine, this one too.
        access: Settings of the machines that have terminals.
        redact: Shortens the home in a path, as for sessions.
        parents: For the terminals and tasks that agents of this machine started, the session or task of that agent.
    """

    me: Member
    member: Callable[[NodeId], Member | None]
    access: Mapping[NodeId, Access]
    redact: Callable[[str], str]
    parents: Mapping[str, str]
    now_ms: int


def with_terminals(
    rows: Sequence[replies.Session], terminals: Sequence[Terminal], fleet: Fleet
) -> list[replies.Session]:
    """Name each session's terminal, add a row for each terminal that shows none, and give all rows their actions."""
    places = {(row["node"], row["session"]): at for at, row in enumerate(rows) if "shared_by" not in row}
    joined: dict[int, Terminal] = {}
    alone: list[tuple[replies.Session, Terminal | None]] = []
    for terminal in sorted(terminals, key=lambda one: not one.alive):
        at = places.get((base32(terminal.node), terminal.session))
        if at is not None and at not in joined and _shows(terminal, rows[at]):
            joined[at] = terminal
        elif (member := fleet.member(terminal.node)) is not None:
            alone.append((_row_of(terminal, member, fleet), terminal))
    found = [*((row, joined.get(at)) for at, row in enumerate(rows)), *alone]
    found.sort(key=lambda pair: ("shared_by" in pair[0], pair[0]["status"] == "ended"))
    return [
        {
            **row,
            **_fields(terminal, fleet),
            "parent": fleet.parents.get(terminal.id if terminal else row["task"] or ""),
            "actions": list(_actions(row, terminal, fleet)),
        }
        for row, terminal in found
    ]


def _shows(terminal: Terminal, row: replies.Session) -> bool:
    if terminal.alive:
        return terminal.has_session and row["status"] != "ended"
    return bool(terminal.agent == row["agent"] and row["status"] == "ended")


def _fields(terminal: Terminal | None, fleet: Fleet) -> replies.Session:
    if terminal is None:
        return {"terminal": None, "terminal_name": None, "terminal_state": None, "attached": None}
    sender = fleet.member(terminal.opener) if terminal.own_tree else None
    return {
        "terminal": terminal.id,
        "terminal_name": terminal.name,
        "terminal_state": terminal.state,
        "attached": terminal.attached,
        **({"sandboxed": True} if terminal.sandboxed else {}),
        **({"apply_on": sender.name} if sender else {}),
    }


def _row_of(terminal: Terminal, member: Member, fleet: Fleet) -> replies.Session:
    body = replace(
        EMPTY_BODY,
        session="-",
        agent=terminal.agent,
        project=terminal.project or NO_PROJECT,
        cwd=one_line(fleet.redact(terminal.cwd), 256),
        branch=terminal.branch or None,
        status="needs_you" if terminal.dialog else "unknown" if terminal.alive else "ended",
        since_ms=terminal.since_ms,
        health=("died",) if terminal.state == "lost" else (),
        last_active_ms=terminal.since_ms,
    )
    near = member.node == fleet.me.node or member.linked
    stale = member.node != fleet.me.node and member.state != "live"
    row = fleet_row(
        body,
        node=base32(member.node),
        node_name=member.name,
        heard_ms=fleet.now_ms if near else member.last_seen_ms,
        stale=stale,
        now_ms=fleet.now_ms,
    )
    return row | {"session": None, "waiting_for": terminal.dialog or None}


def _actions(row: replies.Session, terminal: Terminal | None, fleet: Fleet) -> Iterator[replies.Action]:
    host = None if "shared_by" in row else fleet.member(NodeId(unbase32(row["node"])))
    if host is None:
        return
    access = fleet.access.get(host.node)
    if terminal is not None and "member" not in host.roles:  # It publishes no settings, and judges each order itself.
        access = Access(answer_from=(fleet.me.node,))
    away = f"{host.label} is not connected now" if row["stale"] else None
    subject = terminal or outside_terminal(host.node, row["agent"], row["session"] or "", row["project"] or "")

    def lacks(act: str) -> str | None:
        if access is None:
            return f"{host.label} has no terminals"
        refused = refusal(act, subject, host, fleet.me, access)
        return away or (None if refused is None else refused.message)

    is_named = host.node == fleet.me.node or access is None or fleet.me.node in access.answer_from
    unnamed = (
        None
        if is_named
        else f"{fleet.me.name} may not control agents on {host.label}; to let it, type there: "
        f"{naming_command(fleet.me)}"
    )
    if not row["task"]:
        yield action(
            "open", "Open", None, lacks(SEE) if row["status"] != "ended" or terminal else "the session has ended"
        )
    if row["session"]:
        yield action("show", "Show the conversation", None, away)
    if row["status"] == "needs_you" and not (terminal and terminal.dialog):
        yield action("allow", "Allow", "confirm", away or (None if row["task"] else unnamed))
        yield action("deny", "Deny", "text", away)
    if row["session"] and not row["task"] and row["agent"] in names_with("hook"):
        yield from _session_actions(row, terminal, away or unnamed, lacks)
    if row["session"] and row["status"] != "ended":
        yield _stop_or_resume(row)
        if row.get("stopping") and not row["task"]:  # Its pause may have let the command run on.
            yield action("stop", "Stop", None, None)
    if row["session"] and not row["task"] and row["status"] != "ended":
        yield action("role", "Set the role", "text", away)
    if terminal is not None:
        yield from _terminal_actions(terminal, fleet.me.node, lacks)


def _stop_or_resume(row: replies.Session) -> replies.Action:
    """Neither needs the session's machine to be connected: it follows when it is back."""
    if row["task"]:
        return action("stop", "Stop", "confirm", None)
    if "paused" in row["health"] or "stopped" in row["health"]:
        at_limit = "it is paused by a spending limit; allow more in the inbox" if "at_limit" in row["health"] else None
        return action("resume", "Resume", None, at_limit)
    refused = None if row["agent"] in names_with("hook") else f"{row['agent']} has no hooks that could pause it"
    return action("stop", "Stop", None, refused)


def _session_actions(
    row: replies.Session, terminal: Terminal | None, unnamed: str | None, lacks: Callable[[str], str | None]
) -> Iterator[replies.Action]:
    if row["status"] != "ended":
        yield action("say", "Send a message", "text", unnamed)
    if row["agent"] not in TERMINAL_AGENTS or not terminal_part(row["agent"]).can_move:
        return
    if row["status"] != "ended":
        yield action(
            "compact",
            "Compact the conversation",
            "confirm",
            lacks(TYPE)
            or (None if row["status"] == "your_turn" or row.get("background") else "its turn has not ended"),
        )
    sandboxed = "a conversation that began in a sandbox stays there" if terminal and terminal.sandboxed else None
    yield action("move", "Move to another machine", "node", sandboxed or lacks(TYPE))


def _terminal_actions(terminal: Terminal, me: NodeId, lacks: Callable[[str], str | None]) -> Iterator[replies.Action]:
    if terminal.own_tree and terminal.opener == me:
        yield action("diff", "Show the changes", None, lacks(SEE))
    yield action("rename", "Rename", "text", lacks(END))
    yield action("restart", "Restart", "confirm" if terminal.alive else None, lacks(TYPE))
    if terminal.alive:
        yield action("kill", "End", "confirm", lacks(END))
    yield action("rm", "Remove", "confirm", lacks(END))


def action(do: str, label: str, needs: str | None = None, refused: str | None = None) -> replies.Action:
    """Describe one action of a row."""
    return {"do": do, "label": label, "needs": needs, "refused": refused}
