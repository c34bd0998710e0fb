"""``share audit``: shows and verifies the log of outsiders' requests to this machine."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import Refused, Usage
from mesh.base.names import GrantId
from node.cli.commands.inbox.item_text import quoted_text
from node.cli.commands.share.index.local_grants import find_here, grant_name, note_hosts, open_grants
from node.cli.console import Console, counted, shown
from node.cli.table import Column, local_time, print_table

if TYPE_CHECKING:
    from query.access.grant_store import Register

HEADS = (Column("TIME"), Column("GRANT", 0, 8), Column("OPERATION", 1), Column("RESULT"), Column("QUESTION", 0, 20))
UNANSWERED_HEADS = (Column("LAST ASKED"), Column("PROJECT"), Column("GRANT", 0, 8), Column("TIMES"), Column("TO YOU"))


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share audit`` and its arguments."""
    audit = inner.add_parser("audit")
    audit.add_argument("grant", metavar="GRANT", nargs="?", help="only this token: its label, or the start of its id")
    audit.add_argument("--limit", metavar="N", type=int, default=50, help="number of the newest rows; default: 50")
    audit.add_argument("--unanswered", action="store_true", help="list what the documents failed to answer")
    audit.add_argument("--verify", action="store_true", help="check that no row of the log was changed or removed")
    audit.add_argument("--head", metavar="HEAD", help="verify also against the head that an earlier --verify printed")
    audit.add_argument(
        "--accept", action="store_true", help="accept the rows lost so far, as after a restore, and verify"
    )
    audit.set_defaults(act=_audit)


def _audit(arguments: argparse.Namespace, console: Console) -> int:
    from query.access.audit_log import AUDIT_ROWS_MAX

    if arguments.limit < 1:
        raise Usage("--limit must be at least 1")
    limit = min(arguments.limit, AUDIT_ROWS_MAX)
    with open_grants(console) as grants:
        grant = None if arguments.grant is None else find_here(console, grants, grant_name(console, arguments.grant))
        if arguments.verify or arguments.accept or arguments.head is not None:
            return _verify(arguments, console, grants)
        if arguments.unanswered:
            return _list_unanswered(console, grants, grant, limit)
        found = grants.audit_json(limit + 1, grant)
        note_hosts(console, grants, grant, "audit")
    rows = found[-limit:]
    if _is_read_by_agent(console):
        # In a refused request, the stranger chose the project's name too.
        rows = [row | {"question": None, "project": None if row["reason"] else row["project"]} for row in rows]
        console.note("outsiders' questions are hidden from agents; to read them, run this in your own terminal")
    if console.as_json:
        console.json(rows)
        return 0
    print_table(console, HEADS, [_cells(row) for row in rows], empty="the audit log is empty")
    if grant is None and (unlogged := sum(row["unlogged_before"] for row in rows)):
        console.note(f"not listed: {counted(unlogged, 'refused or free request')} of clients that sent too many")
    if len(found) > limit:
        console.note("there are older rows; see them with --limit N")
    return 0


def _is_read_by_agent(console: Console) -> bool:
    from node.base.operations.caller import refuse_agents_here

    try:
        refuse_agents_here("share audit", console.home, creates=False)
    except Refused:
        return True
    return False


def _list_unanswered(console: Console, grants: Register, grant: GrantId | None, limit: int) -> int:
    from node.base.operations.caller import refuse_agents_here
    from query.access.audit_log import AUDIT_ROWS_MAX
    from query.access.unanswered import unanswered

    refuse_agents_here("share audit --unanswered", console.home, creates=False)
    found = unanswered(grants.audit_json(AUDIT_ROWS_MAX, grant), grants.questions(read_clock(), grant))
    console.show(found[-limit:], _print_unanswered)
    if len(found) > limit:
        console.note("there are older questions; see them with --limit N")
    note_hosts(console, grants, grant, "audit --unanswered")
    return 0


def _print_unanswered(console: Console, found: list[dict[str, Any]]) -> None:
    rows = [
        (local_time(row["at"]), row["project"], row["label"] or row["grant"], row["times"], row["owner"])
        for row in found
    ]
    below = [
        quoted_text({"command": row["question"], "form": "text", "complete": True}, console.columns) for row in found
    ]
    print_table(console, UNANSWERED_HEADS, rows, empty="no question went unanswered on this machine", below=below)


def _cells(row: dict[str, Any]) -> tuple[object, ...]:
    done = "done"
    if row["status"] == "no_answer":
        done = "no answer"
    elif row["spans"] is not None and row["operation"] in ("ask", "doc"):
        done = counted(len(row["spans"]), "quote")
    return (
        local_time(row["at"]),
        row["label"] or row["grant"],
        row["operation"],
        f"denied: {row['reason']}" if row["reason"] else done,
        row["question"],
    )


def _verify(arguments: argparse.Namespace, console: Console, grants: Register) -> int:
    from node.base.operations.caller import refuse_agents_here

    now = read_clock()
    if (
        arguments.head is not None
        and grants.require_head(arguments.head.encode(errors="replace"), "--head", now) is None
    ):
        raise Usage("this is no head of this machine's log: it is mistyped, or grants.pepper was replaced")
    if arguments.accept:
        refuse_agents_here("share audit --accept", console.home, creates=False)
        grants.accept_cuts(now)
    verdict = grants.verify_audit(now)
    cuts = [{"number": row.number, "noticed_at": rfc3339(row.at_ms), "evidence": row.question} for row in verdict.cuts]
    is_intact = verdict.broken_at is None and not cuts
    head = grants.audit_head() if is_intact else None
    if console.as_json:
        console.json(
            {"ok": is_intact, "rows": verdict.rows, "broken_at": verdict.broken_at, "cuts": cuts, "head": head}
        )
        return 0 if is_intact else 1
    if is_intact:
        console.line(f"the audit log is intact: {counted(verdict.rows, 'row')}")
    if head:
        console.line(f"head {head}")
    if verdict.broken_at is not None:
        console.text(
            f"the audit log is broken at row {verdict.broken_at}: it was changed, or rows before it were removed"
        )
    for cut in cuts:
        console.text(f"the audit log was cut: on {local_time(cut['noticed_at'])}, {shown(cut['evidence'])}")
    if cuts:
        console.flush()
        console.note("if a restored backup or a power cut explains this: hivemesh share audit --accept")
    return 0 if is_intact else 1
