"""``share explain``: tells the owner why a token is refused, because its holder sees only status 404."""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING, Any

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import Refused
from mesh.base.names import GrantId, base32
from node.cli.commands.share.index.local_grants import find_here, note_hosts, open_grants, read_token
from node.cli.console import Console, age, shown
from node.cli.table import local_time

if TYPE_CHECKING:
    from query.access.grant_store import Register
    from query.access.token import Token

ROWS_MAX = 200
"""Newest audit rows of a grant in which refusals are looked for."""

_NEW = "create a new one: hivemesh share add --outsider PROJECT"
_ROTATE = "create a new token: hivemesh share rotate GRANT"
_REASONS = {
    "unknown": (
        "this machine has no such grant",
        "it may be of another machine, or lost by a restore: hivemesh share list --outsider",
    ),
    "bad_secret": ("the token is not the current one of its grant", _ROTATE),
    "rotated": ("the token was replaced, and its overlap is over", f"use the new token, or {_ROTATE}"),
    "revoked": ("the grant, or one that it was derived from, is revoked", _NEW),
    "expired": ("the grant has expired", _NEW),
    "held": (
        "all grants are suspended, because a backup was restored",
        "link to another machine, or: hivemesh doctor --accept-restore",
    ),
    "project": (
        "the request names another project than the grant",
        "see the grant's project: hivemesh share show GRANT",
    ),
    "scope": ("the grant lacks the scope of the request", f"{_NEW} --scope query,docs"),
    "rate": ("the grant's questions of this minute are used up", ""),
    "budget": ("the grant's questions of this day are used up", ""),
    "parent_rate": ("a parent's questions of this minute are used up", ""),
    "parent_budget": ("a parent's questions of this day are used up", ""),
    "no_index": (
        "the project has no index on this machine",
        "create it: hivemesh share index build PATH --project PROJECT",
    ),
    "token_in_url": ("the token was in the URL; it belongs in the header Authorization", ""),
    "token_in_body": ("the token was in the body; it belongs in the header Authorization", ""),
    "route": ("the server has no such path or method", ""),
}
"""Explanation and remedy of each reason for a refusal."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share explain`` and its arguments."""
    explain = inner.add_parser("explain")
    explain.add_argument(
        "grant",
        metavar="GRANT",
        nargs="?",
        default="-",
        help="its label or the start of its id; default: read a token from stdin",
    )
    explain.add_argument(
        "--project", metavar="PROJECT", help="the project that the request names; default: that of the token"
    )
    explain.add_argument("--scope", metavar="query|docs|owner", help="the scope that the request needs; default: any")
    explain.set_defaults(act=_explain)


def _explain(arguments: argparse.Namespace, console: Console) -> int:
    from query.access.token import scope_from

    scope = None if arguments.scope is None else scope_from(arguments.scope)
    with open_grants(console) as grants:
        token = read_token(console, arguments.grant)
        grant = token.grant if token else find_here(console, grants, arguments.grant)
        found = _diagnose(console, grants, grant, token, (arguments.project, scope))
        console.show(found, _print_explanation)
        note_hosts(console, grants, grant, "explain")
    return 0


def _print_explanation(console: Console, found: Any) -> None:
    name = f"{found['grant']} ({shown(found['label'])})" if found["label"] else found["grant"]
    console.text(f"{name} {'works' if found['allowed'] else 'is refused'}: {found['message']}")
    if found["hint"]:
        console.text(f"  {found['hint']}")
    for row in found["refusals"]:
        console.text(f"refused on {local_time(row['at'])}: {shown(row['message'])}")


def _diagnose(
    console: Console, grants: Register, grant: GrantId, token: Token | None, wanted: tuple[str | None, str | None]
) -> dict[str, Any]:
    """Judge a request by the server's own rules, and find the last refusal for each reason."""
    from node.base.storage.restore_mark import refuse_restored
    from query.search.index import index_path

    now, home = read_clock(), console.home
    row = next((row for row in grants.list() if row.grant == grant), None)
    denied = grants.predict(token or grant, *wanted, now)
    reason, wait_s = (denied.reason, denied.retry_after_s) if denied else ("", None)
    try:
        refuse_restored(home.mark_file, home.grants_db)
    except Refused:
        reason = reason or "held"
    if row and not os.path.isfile(index_path(home.index_dir, row.project)):
        reason = reason or "no_index"
    project = row.project if row else "PROJECT"
    host = grants.publications().get(project)
    server = (
        f"the server on {shown(host.name)}" if host and host.state == "published" else "`hivemesh share index serve`"
    )
    message, hint = _REASONS.get(reason, (f"requests about {project} are answered while {server} runs", ""))
    refusals = {one.reason: one.at_ms for one in reversed(grants.audit_rows(ROWS_MAX, grant)) if one.reason}
    believed_ms = grants.believed_ms(now)
    return {
        "grant": base32(grant),
        "label": row and row.label,
        "project": row and row.project,
        "allowed": not reason,
        "reason": reason or None,
        "message": message,
        "hint": f"it works again in {age(wait_s)}"
        if wait_s
        else console.advice(hint.replace("GRANT", base32(grant)).replace("PROJECT", project)),
        "retry_after_s": wait_s,
        "refusals": [
            {"at": rfc3339(at_ms), "reason": why, "message": _REASONS.get(why, (why,))[0]}
            for why, at_ms in refusals.items()
        ],
        "clock_at": rfc3339(believed_ms) if believed_ms > now.wall_ms else None,
    }
