"""``share add|list --outsider`` and ``share show|rotate``: the tokens with which outsiders ask about a project."""

from __future__ import annotations

import argparse
import os
import shlex
import stat
import sys
import time
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import MeshError, NotRunning, Usage
from mesh.base.names import base32, typed_project
from node.base.projects.work_tree import TreeFinder, working_folder
from node.base.system.firewall import port_command
from node.cli.commands.share import audit, explain, remove_outsider
from node.cli.commands.share.index.local_grants import all_grants, grant_name, grant_names, open_grants
from node.cli.commands.share.index.publish import SERVE
from node.cli.console import Console, shown
from node.cli.lists import HERE, Listing, fields
from node.cli.since import read_time_ms
from node.cli.table import Column, local_time, print_table
from node.cli.unheard import empty_note

HEADS = (
    Column("GRANT"),
    Column("PROJECT"),
    Column("SCOPES", 4),
    Column("LABEL", 2, 10),
    Column("EXPIRES", 3),
    Column("STATE", 1),
    Column("USES", 5),
    Column("LAST USE", 6),
    Column("MACHINE", 7),
)
TOKENS = Listing(
    "tokens",
    ("active", "expired", "revoked", "lost"),
    fields("grant", "project", "scopes", "label"),
    machines_of=lambda row: (row.get("node") or HERE, *filter(None, [row.get("published_to")])),
)
_GRANT = "its label, the start of its id, or - for its token on stdin"
_URL = "address at which the outsider reaches the server; default: that of `share index serve`"


def declare_add(parser: argparse.ArgumentParser) -> None:
    """Declare ``share add --outsider``."""
    parser.add_argument("project", metavar="PROJECT", nargs="?", help="default: this one, or that of --parent")
    parser.add_argument(
        "--scope",
        metavar="query|docs|owner",
        action="append",
        default=[],
        help="search, read whole documents, or ask you; default: the first two, as far as --parent has them",
    )
    parser.add_argument("--expires", metavar="30d", help="how long it is valid, or until when: 2030-01-31")
    parser.add_argument("--label", metavar="L", default="", help="a name for the token, such as who gets it")
    parser.add_argument("--rate", metavar="N", type=int, help="questions a minute; default: 20")
    parser.add_argument("--per-day", metavar="N", type=int, help="questions a day; default: 500")
    parser.add_argument("--parent", metavar="GRANT", help="share the limits of this token, and end with it")
    parser.add_argument("--url", metavar="URL", help=_URL)
    parser.add_argument("--no-index", action="store_true", help="do not offer to index the project")
    parser.add_argument(
        "--via", metavar="MACHINE", help="publish the index to this machine of yours, and serve it there"
    )
    parser.add_argument("--self-signed", action="store_true", help="start a server without a certificate authority")
    parser.set_defaults(act=_add)


def declare_list(parser: argparse.ArgumentParser) -> None:
    """Declare ``share list --outsider``."""
    TOKENS.add_options(parser)
    parser.set_defaults(act=_list)


def declare_remove(parser: argparse.ArgumentParser) -> None:
    """Declare ``share remove --outsider``."""
    parser.add_argument("grant", metavar="GRANT", help=f"{_GRANT}; or a project, for all its links")
    parser.add_argument("--via", metavar="MACHINE", help="end a project's links, and delete its index from this host")
    parser.set_defaults(act=_remove)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``share show|audit|explain|rotate|reset-clock``."""
    inner = parser.add_subparsers(required=True)
    show, rotate = inner.add_parser("show"), inner.add_parser("rotate")
    for command, act in ((show, _show), (rotate, _rotate)):
        command.add_argument("grant", metavar="GRANT", help=_GRANT)
        command.set_defaults(act=act)
    rotate.add_argument("--overlap", metavar="1h", default="1h", help="how long the old token stays valid: 0 to 24h")
    rotate.add_argument("--url", metavar="URL", help=_URL)
    audit.add_to(inner)
    explain.add_to(inner)
    inner.add_parser("reset-clock").set_defaults(act=_reset_clock)


def _add(arguments: argparse.Namespace, console: Console) -> int:
    from query.access.messages import LABEL_BYTES_MAX, PER_DAY_MAX, RATE_PER_MIN_MAX
    from query.access.token import expiry_from, scope_from

    project = None if arguments.project is None else typed_project(arguments.project)
    if project is None and arguments.parent is None:
        tree = TreeFinder().nearest(working_folder() or "/") if _is_at_terminal(console) else None
        project = tree.project() if tree else None
        if not project:
            raise Usage("the project is missing", hint="hivemesh share add --outsider PROJECT")
    scopes = {scope_from(name) for given in arguments.scope for name in given.replace(",", " ").split() or [given]}
    if (expires := arguments.expires) is not None:
        # Here, since the node may have another time zone.
        expires = rfc3339(read_time_ms(expires, int(1000 * time.time()))) or expires
        expiry_from(expires)
    if len(arguments.label.encode(errors="surrogatepass")) > LABEL_BYTES_MAX:
        raise Usage(f"a label has at most {LABEL_BYTES_MAX} bytes")
    for option, value, most in (
        ("--rate", arguments.rate, RATE_PER_MIN_MAX),
        ("--per-day", arguments.per_day, PER_DAY_MAX),
    ):
        if value is not None and not 1 <= value <= most:
            raise Usage(f"{option} must be from 1 to {most}")
    given = {
        # Without "project", a running node from before --parent refuses; else it would create an independent grant.
        **(
            {"project": project}
            if arguments.parent is None
            else {"parent": grant_name(console, arguments.parent), "child_project": project}
        ),
        "scopes": sorted(scope.removeprefix("project.") for scope in scopes),
        "expires": expires,
        "label": arguments.label,
        "rate_per_min": arguments.rate,
        "per_day": arguments.per_day,
        "url": arguments.url,
        "folder": working_folder(),
    }
    from node.cli.commands.share.link_checks import name_indexed

    if arguments.via is not None:
        if project is None or arguments.parent is not None or arguments.no_index:
            raise Usage("--via takes neither --parent nor --no-index", hint="leave out --via, or that option")
        return _grant_via(arguments, console, project, given)
    # Only an answer opens a port or builds an index, which the command does not name.
    if _is_at_terminal(console) and not console.yes and console.has_node():
        from node.cli.commands.share.first_token import offer_following, offer_updates, prepare
        from node.cli.commands.share.link_checks import offer_formats
        from node.cli.commands.share.linked_files import offer_linked

        wants = {"wants_index": not arguments.no_index, "wants_server": arguments.url is None}
        if project and arguments.parent is None:
            offer_updates(console, project, **wants)
            name_indexed(console, project)
            prepare(console, project, **wants, self_signed=arguments.self_signed)
            if not arguments.no_index:
                offer_following(console, project)
                offer_formats(console, project)
                offer_linked(console, project)
            _offer_owner_scope(console, given)
        else:
            offer_updates(console, _project_of(console, str(given["parent"])), **wants)
    elif project and not console.as_json:
        from node.cli.commands.share.link_checks import name_left_out
        from node.cli.commands.share.linked_files import offer_linked

        name_indexed(console, project)
        name_left_out(console, project)
        offer_linked(console, project, may_ask=False)
    return _issue(console, "share.add.outsider", given)


def _grant_via(arguments: argparse.Namespace, console: Console, project: str, given: dict[str, Any]) -> int:
    from node.cli.commands.share.first_token import offer_updates
    from node.cli.commands.share.link_checks import name_indexed
    from node.cli.commands.share.via import serve_via

    if _is_at_terminal(console):
        offer_updates(console, project, wants_index=True, wants_server=False)
    if not console.as_json:
        name_indexed(console, project)
    with serve_via(console, project, arguments.via, url=arguments.url, self_signed=arguments.self_signed):
        if _is_at_terminal(console):
            _offer_owner_scope(console, given)
        return _issue(console, "share.add.outsider", given, wants_link=True)


def _offer_owner_scope(console: Console, given: dict[str, Any]) -> None:
    if not given["scopes"] and console.offer("May this link send unanswered questions to your inbox?"):
        given["scopes"] = ["docs", "owner", "query"]


def _project_of(console: Console, name: str) -> str:
    from query.access.grants import find_grant

    rows = {row["grant"]: row for row in all_grants(console, is_quiet=True)}
    return str(rows[base32(find_grant(name, grant_names(rows.values())))]["project"])


def _is_at_terminal(console: Console) -> bool:
    """Return True if a person reads the output, so that no program expects a bare token."""
    return console.on_terminal and console.may_ask()


def _rotate(arguments: argparse.Namespace, console: Console) -> int:
    return _issue(
        console,
        "share.rotate",
        {"grant": grant_name(console, arguments.grant), "overlap": arguments.overlap, "url": arguments.url},
    )


def _issue(console: Console, operation: str, given: dict[str, Any], *, wants_link: bool = False) -> int:
    """Have the node create a token, and print it with the commands that use it."""
    from node.cli.commands.share.link_checks import note_index, warn_unanswered

    try:
        found: Any = console.call(
            operation, {key: value for key, value in given.items() if value is not None}, on_event=console.show_event
        )
    except NotRunning as error:
        raise NotRunning(f"tokens can be created only while the node runs; {error.message}", hint=error.hint) from None
    console.show(found, _print_issued, wants_link or _is_at_terminal(console))
    note_index(console, found["project"])
    if not found.get("host"):
        warn_unanswered(console, found["serve_at"])
    return 0


def _print_issued(console: Console, found: Any, wants_link: bool) -> None:
    from query.server.client_commands import URL_DEFAULT

    host = found.get("host")
    lacks_address = host and not host["url"] and "://127.0.0.1:" in found["serve_at"]
    has_page = "page" in found and not lacks_address
    is_link = has_page and found["serve_at"] != URL_DEFAULT and wants_link and not console.verbose
    if is_link:
        _print_link(console, found)
    else:
        console.line(shown(found["token"]))
        console.flush()
        console.note(
            f"grant {shown(found['grant'])}: {shown(found['project'])}, until {local_time(found['expires_at'])}; "
            "the token is shown only now"
        )
    if ends_at := found.get("overlap_ends_at"):
        console.note(
            "the old token has ended"
            if ends_at == found["rotated_at"]
            else f"the old token is valid until {local_time(ends_at)}"
        )
    if has_page and not is_link:
        _print_commands(console, found)
    if host and host["problem"]:
        remove_outsider.warn_unreached(
            console, host, "the new token fails there" + (", and the old one works" if ends_at else "")
        )
    elif host and host["lacks_server"]:
        name = shown(host["node"])
        console.warn(f"warning: the server for outsiders is not running on {name}; to fix it, run there: {SERVE}")
    elif not host and found["serve_at"] == URL_DEFAULT:
        console.note(f"only this machine can use that address; to start a server for other people: {SERVE}")
        lacks_address = True
    if lacks_address:
        console.note(f"then, for a token with the outsider's commands: hivemesh share rotate {shown(found['grant'])}")


def _print_link(console: Console, found: Any) -> None:
    from query.server.address import with_token

    console.line(shown(with_token(found["page"], found["token"])))
    console.flush()
    console.note(f"send this link privately; it is shown only now, and ends {local_time(found['expires_at'])}")
    if found["certificate"]:
        console.note("a browser warns of it once, because the certificate is self-signed")
    port = urlsplit(found["page"]).port
    if port and not found.get("host") and (command := port_command("tcp", port)):
        console.note(f"if the firewall here blocks it: {command}")
    console.note('"Use in your agent" on its page has the commands for Claude Code, Codex and curl')


def _print_commands(console: Console, found: dict[str, Any]) -> None:
    from query.server.client_commands import AGENTS, read_certificate, setup_steps

    token, where = (found["token"], "") if _may_repeat_token() else ("$TOKEN", ", with the token in $TOKEN")
    host = found.get("host")
    runs = f"the server on {shown(host['node'])} runs" if host else "the server for outsiders runs here"
    console.note(f"anyone who has the token can ask while {runs}{where}:")
    certificate = read_certificate(found["certificate"]) if console.verbose else ""
    steps = setup_steps(found, certificate)
    if console.verbose:
        lines = "\n".join(f"{title}:\n{commands}" for title, commands in steps.items()).split("\n")
    else:
        lines = [steps.pop("curl"), *steps.values()]  # Scripts know this order.
    for line in (*lines, f"in a browser: {found['page']}"):
        console.note(shown(line.replace(found["token"], token)), quotes=True)
    if found["certificate"] and not certificate:
        name = shlex.quote(os.path.basename(found["certificate"]))
        console.note(f"the certificate is self-signed, so send this file along: {shown(found['certificate'])}")
        console.note("for Claude Code and Codex, the outsider runs in the folder with that copy:")
        for agent in AGENTS:
            console.note(shown(f'export {agent.roots_variable}="$PWD"/{name}'), quotes=True)


def _may_repeat_token() -> bool:
    """Return whether stderr goes to the user's terminal or where the token went; in a script that captures the token,
    it is often a log.
    """
    try:
        output, errors = (os.fstat(stream.fileno()) for stream in (sys.stdout, sys.stderr))
        if os.path.samestat(output, errors) or (sys.stdin.isatty() and sys.stderr.isatty()):
            return True
        return all(
            stat.S_ISFIFO(one.st_mode) and f"pipe:[{one.st_ino}]" in _read_by_parent() for one in (output, errors)
        )
    except (OSError, ValueError):
        return False


def _read_by_parent() -> set[str]:
    """Name the files that the parent process has open for reading; raises OSError on a system without ``/proc``."""
    names = set()
    with os.scandir(f"/proc/{os.getppid()}/fd") as links:
        for link in links:
            with suppress(OSError):
                if link.stat(follow_symlinks=False).st_mode & stat.S_IRUSR:
                    names.add(os.readlink(link))
    return names


def _list(arguments: argparse.Namespace, console: Console) -> int:
    from node.base.storage.restore_mark import ACCEPT_HINT, read_mark

    with suppress(MeshError):  # The list does not need the mark.
        if (mark := read_mark(console.home.mark_file)) and mark.restored:
            console.warn(f"warning: a backup was restored, so this machine's tokens are refused; {ACCEPT_HINT}")
    return TOKENS.show(console, arguments, lambda: (all_grants(console), ()), _print_grants)


def _print_grants(console: Console, found: Any) -> None:
    rows = [
        (
            row["grant"],
            row["project"],
            row["scopes"],
            row["label"],
            local_time(row["expires_at"]),
            row.get("state"),
            row.get("uses"),
            local_time(row.get("last_used_at")),
            row.get("node") or row.get("published_to") or HERE,
        )
        for row in found
    ]
    print_table(
        console,
        HEADS,
        rows,
        empty=""
        if rows
        else empty_note(console, "grants", "no grants yet; create one: hivemesh share add --outsider PROJECT"),
    )


def _show(arguments: argparse.Namespace, console: Console) -> int:
    from query.access.grants import find_grant

    name = grant_name(console, arguments.grant)
    rows = {row["grant"]: row for row in all_grants(console)}
    grant = base32(find_grant(name, grant_names(rows.values())))
    found = rows[grant] | {"children": [key for key, row in rows.items() if row.get("parent") == grant]}
    return console.show(found, _print_grant, rows, grant)


def _print_grant(console: Console, found: Any, rows: dict[str, Any], grant: str) -> None:
    names = {key: f"{key} ({row['label']})" if row["label"] else key for key, row in rows.items()}
    use = f"{found['used_today']} today, {found['uses']} in all, last {local_time(found['last_used_at'])}"
    facts = {
        "grant": names[grant],
        "state": found["state"] + (f" since {local_time(found['revoked_at'])}" if found["revoked_at"] else ""),
        "project": found["project"],
        "scopes": ", ".join(found["scopes"]),
        "served at": found["node"] or found["serve_at"],
        "created": found["created_at"] and local_time(found["created_at"]),
        "expires": local_time(found["expires_at"]),
        "rotated": found.get("rotated_at")
        and f"{local_time(found['rotated_at'])}; old token until {local_time(found['overlap_ends_at'])}",
        "limits": f"{found['rate_per_min']} a minute, {found['per_day']} a day",
        "used": "never" if found["uses"] == 0 else found["uses"] and use,
        "parent": names.get(found.get("parent"), found.get("parent")),
        "children": ", ".join(names[key] for key in found["children"]),
    }
    for head, text in facts.items():
        if text:
            console.text(f"{head:<11}{shown(text)}", indent=11)


def _reset_clock(arguments: argparse.Namespace, console: Console) -> int:
    from node.base.operations.caller import refuse_agents_here

    refuse_agents_here("share reset-clock", console.home, creates=False)
    with open_grants(console) as grants:
        before = rfc3339(grants.reset_clock(read_clock()))
    return console.show_text(
        {"reset_from": before},
        f"grants follow the clock again, in place of {local_time(before)}"
        if before
        else "grants follow the clock already",
    )


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.via is not None:
        return remove_outsider.remove_via(console, arguments.grant, arguments.via)
    remove_outsider.revoke(console, grant_name(console, arguments.grant))
    return 0
