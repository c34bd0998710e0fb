"""Direct use of this machine's grants database by commands, which works with and without a running node."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, Any

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, NotRunning, Usage
from mesh.base.names import GrantId, base32, unbase32
from node.cli.console import Console, shown

if TYPE_CHECKING:
    from query.access.grant_store import Register
    from query.access.grants import GrantName, GrantRow
    from query.access.publications import Publication
    from query.access.token import Token

TOKEN_BYTES_MAX = 1_024
"""Bytes read from stdin for a token; the rest is ignored."""


def has_grants(console: Console) -> bool:
    """Return whether the home has a grants database; an empty file is a damaged one, which opening would hide from the
    node.
    """
    try:
        return console.home.grants_db.stat().st_size > 0
    except OSError:
        return False


@contextmanager
def open_grants(console: Console) -> Iterator[Register]:
    """Open the database, and merge it with the revocation file before and after the block.

    Raises:
        Usage: There is no database.
    """
    from query.access.grant_store import Register

    if not has_grants(console):
        raise Usage("this machine has no grants", hint="create one: hivemesh share add --outsider PROJECT")
    with closing(Register(console.home.grants_db)) as register:
        _merge(console, register)
        before = register.endings()
        yield register
        if register.endings() != before:
            _merge(console, register)
        if warning := register.clock_warning(read_clock()):
            console.warn(f"warning: {warning}")


def publication_of(console: Console, project: str) -> Publication | None:
    """Return a project's publication, if this machine is its source or its host."""
    return publications(console).get(project)


def publications(console: Console) -> dict[str, Publication]:
    """Return the publications of which this machine is the source or the host, by project."""
    from query.access.grant_store import Register

    if has_grants(console):
        # An index can be built and shown without the grants.
        with suppress(MeshError), closing(Register(console.home.grants_db)) as register:
            return register.publications()
    return {}


def all_grants(console: Console, *, is_quiet: bool = False) -> Any:
    """List the grants that the node knows; without a node, those of this machine."""
    try:
        return console.call("access.list", on_event=None if is_quiet else console.show_event)
    except NotRunning:
        if not has_grants(console):
            raise
    from query.server.client_commands import with_address

    console.note("the node does not run, so the grants of your other machines are not known")
    with open_grants(console) as grants:
        wall_ms = grants.believed_ms(read_clock())
        return [
            row.as_json(wall_ms) | {"node": None} for row in with_address(grants.list(), console.home.grants_db.parent)
        ]


def grant_names(rows: Iterable[Any]) -> list[GrantName]:
    """Return the ids and labels of rows of :func:`all_grants`."""
    from query.access.grants import GrantName

    return [GrantName(GrantId(unbase32(row["grant"])), row["label"], row.get("state") == "active") for row in rows]


def active_here(console: Console) -> Sequence[GrantRow]:
    """List the active grants of this machine; none if its database cannot be read."""
    from query.access.grant_store import Register

    if has_grants(console):
        with suppress(MeshError), closing(Register(console.home.grants_db)) as register:
            return register.active(read_clock())
    return []


def find_here(console: Console, grants: Register, name: str) -> GrantId:
    """Find a grant of this database. Hosted ones are stored without labels, which only the node may know."""
    from query.access.grants import find_grant

    names = grants.names(read_clock())
    if not any(row.source for row in grants.list()):
        return find_grant(name, names)
    with suppress(MeshError):
        listed: Any = console.call("access.list")
        labels = {row["grant"]: row["label"] for row in listed}
        names = [one._replace(label=labels.get(base32(one.grant), one.label)) for one in names]
    try:
        return find_grant(name, names)
    except Usage as error:
        raise Usage(error.message, hint="give its id; to list them: hivemesh share list --outsider") from None


def note_hosts(console: Console, grants: Register, grant: GrantId | None, command: str) -> None:
    """Name the hosts that log the requests with one grant, or with any."""
    projects = {row.project for row in grants.list() if grant in (None, row.grant)}
    console.flush()
    for one in grants.publications().values():
        if one.state != "hosted" and one.project in projects and not console.as_json:
            there = f"hivemesh share {command} {base32(grant) if grant else ''}".rstrip()
            console.note(f"{shown(one.name)} serves {one.project} and logs its requests; run there: {there}")


def apply_revocation_file(console: Console) -> None:
    """End the tokens that a restored database would revive, before a server uses it."""
    if has_grants(console):
        with open_grants(console):
            pass


def _merge(console: Console, register: Register) -> None:
    from query.access.revocation_file import FILE_NAME, merge_revocation_file

    try:
        merge_revocation_file(register, console.home.mark_file.with_name(FILE_NAME), read_clock())
    except MeshError as error:
        console.warn(f"warning: {shown(error.message)}")


def read_token(console: Console, argument: str) -> Token | None:
    """Return the token that an argument GRANT stands for, where ``-`` reads it from stdin; None for a label or an id.

    Raises:
        Usage: The text is no complete token.
    """
    import getpass

    from query.access.token import find_untrusted, without_secrets

    if argument != "-":
        if without_secrets(argument) == argument:
            return None
        console.warn(
            "warning: other users can see a token in a command line; give - in its place, and the token on stdin"
        )
        data = argument.encode(errors="replace")
    else:
        try:
            data = (
                getpass.getpass("token: ").encode(errors="replace")
                if sys.stdin.isatty()
                else sys.stdin.buffer.read(TOKEN_BYTES_MAX)
            )
        except (EOFError, OSError, UnicodeError):
            data = b""
    token = find_untrusted(data)
    if token is None:
        raise Usage(
            "this is not a complete token: it is missing, cut short or mistyped",
            hint="a token has 71 characters and begins with hmq_",
        )
    return token


def grant_name(console: Console, argument: str) -> str:
    """Return the label or id that an argument GRANT stands for; of a token only the id goes further."""
    token = read_token(console, argument)
    return base32(token.grant) if token else argument
