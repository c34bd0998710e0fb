"""``access``: creates, lists and revokes tokens with which outsiders can ask questions about a project."""

from __future__ import annotations

import argparse
import difflib
import sys
from typing import Any

from mesh.base.clock import parse_duration_s
from mesh.base.errors import NotRunning, Usage
from mesh.base.names import project_name
from node.cli import client
from node.cli.console import Console, shown
from node.cli.table import Column, local_time, print_table

HEADS = (Column("GRANT"), Column("PROJECT"), Column("SCOPES", 4), Column("LABEL", 2, 10), Column("EXPIRES", 3), Column("STATE", 1))


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``access``."""
    inner = parser.add_subparsers(metavar="grant|list|revoke", required=True)
    grant = inner.add_parser("grant", help="create a token for questions about one project")
    grant.add_argument("project", metavar="PROJECT", help="name of an indexed project")
    grant.add_argument("--scope", choices=("query",), default="query", help="what the token allows; `query` is the only scope for now")
    grant.add_argument("--expires", metavar="30d", default="30d", help="how long it is valid")
    grant.add_argument("--label", metavar="L", default="", help="a note, such as who gets the token")
    grant.add_argument("--rate", metavar="N", type=int, help="questions a minute")
    grant.add_argument("--per-day", metavar="N", type=int, help="questions a day")
    grant.set_defaults(act=_grant)
    inner.add_parser("list", help="list the grants of all your machines").set_defaults(act=_list)
    revoke = inner.add_parser("revoke", help="end a grant for good")
    revoke.add_argument("grant", metavar="GRANT", help="label of the grant, or the start of its id")
    revoke.set_defaults(act=_revoke)


def _call(console: Console, operation: str, arguments: dict[str, object] | None = None) -> Any:
    """Call the node, which stores the grants and shares them with the user's other machines."""
    try:
        return client.call(console.home, operation, arguments)
    except NotRunning as error:
        raise NotRunning(f"grants can be listed and changed only while the node runs; {error.message}", hint=error.hint) from None


def _grant(arguments: argparse.Namespace, console: Console) -> int:
    from query.access.messages import LABEL_BYTES_MAX, PER_DAY_MAX, RATE_PER_MIN_MAX

    args: dict[str, object] = {
        "project": project_name(arguments.project),
        "scopes": [arguments.scope],
        "expires": arguments.expires,
        "label": arguments.label,
    }
    parse_duration_s(arguments.expires)
    if len(arguments.label.encode(errors="surrogatepass")) > LABEL_BYTES_MAX:
        raise Usage(f"a label has at most {LABEL_BYTES_MAX} bytes")
    for option, key, most in (("rate", "rate_per_min", RATE_PER_MIN_MAX), ("per_day", "per_day", PER_DAY_MAX)):
        value = getattr(arguments, option)
        if value is not None and not 1 <= value <= most:
            raise Usage(f"--{option.replace('_', '-')} must be from 1 to {most}")
        if value is not None:
            args[key] = value
    found = _call(console, "access.grant", args)
    _warn_without_index(console, found["project"])
    if console.as_json:
        console.json(found)
        return 0
    console.line(shown(found["token"]))
    console.note(f"grant {shown(found['grant'])}: {shown(found['project'])}, until {local_time(found['expires_at'])}; the token is shown only now")
    console.note("anyone who has the token can ask while `hivemesh query serve` runs here:")
    token = shown(found["token"]) if console.on_terminal and sys.stderr.isatty() else "$TOKEN"
    request = f"""curl {shown(found["serve_at"])}/v1/projects/{shown(found["project"])}/ask -H "Authorization: Bearer {token}" """
    console.note(request + """-H "Content-Type: application/json" -d '{"question": "how do I get started?"}'""", quotes=True)
    return 0


def _warn_without_index(console: Console, project: str) -> None:
    """Warn if a project has no index on this machine, because each question about it gets a 404 then."""
    from query.search.index import FILE_SUFFIX, index_path

    if index_path(console.home.index_dir, project).is_file():
        return
    close = difflib.get_close_matches(project, [path.stem for path in console.home.index_dir.glob(f"*{FILE_SUFFIX}")], 1)
    console.warn(f"{project} has no index on this machine, so all questions about it get status 404" + (f"; did you mean {shown(close[0])}?" if close else ""))
    console.warn(f"create it: hivemesh query index PATH --project {project}")


def _list(arguments: argparse.Namespace, console: Console) -> int:
    found = _call(console, "access.list")
    if console.as_json:
        console.json(found)
        return 0
    rows = [(row["grant"], row["project"], row["scopes"], row["label"], local_time(row["expires_at"]), row.get("state")) for row in found]
    print_table(console, HEADS, rows, empty="no grants yet; create one: hivemesh access grant PROJECT")
    return 0


def _revoke(arguments: argparse.Namespace, console: Console) -> int:
    found = _call(console, "access.revoke", {"grant": arguments.grant})
    if console.as_json:
        console.json(found)
    else:
        console.line(f"revoked {shown(found['grant'])}")
    return 0
