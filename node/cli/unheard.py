"""Names the machines that a list lacks, in place of saying that it is empty."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from mesh.base.errors import MeshError
from node.base import replies
from node.base.operations.unheard import absent_labels, away_names, unheard_note
from node.cli.console import Console, shown
from node.cli.names.labels import known_machines


def warn_unheard(console: Console, names: Sequence[str], what: str) -> None:
    """Warn, below a list, of the machines that did not answer."""
    if names:
        console.flush()
        console.warn(
            role_note(console, what) or shown(unheard_note(absent_labels(names, known_machines(console)), what))
        )
        warn_other_versions(console, names)


def warn_other_versions(console: Console, names: Sequence[str]) -> None:
    """Say which of the machines that did not answer need an update, and how they get it."""
    with suppress(MeshError):
        for peer in console.call(replies.PEERS, {"members": True}):
            if peer["name"] in names and (update := peer.get("update")):
                console.warn(shown(f"{peer['name']} runs another version; {update}"))


def empty_note(console: Console, what: str, empty: str) -> str:
    """Return the note for an empty list of what machines have published: ``empty`` only if none of the
    owner's is down.
    """
    try:
        peers = console.call(replies.PEERS, {"members": True})
    except MeshError:  # The command has said that the node does not run.
        return empty
    labels = absent_labels(away_names(peers), known_machines(console))
    return role_note(console, what) or shown(unheard_note(labels, what)) or empty


def role_note(console: Console, what: str) -> str:
    """Say that this machine is not told ``what`` other machines have, if its roles are the reason."""
    try:
        mesh: Any = console.call("mesh.show")
    except MeshError:
        return ""
    roles = mesh["members"][0]["roles"]
    reads = "member" in roles or "viewer" in roles
    return (
        ""
        if reads or not roles
        else shown(f"this machine is only {' and '.join(roles)}, so it is not shown {what} of the others")
    )
