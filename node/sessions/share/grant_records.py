"""Records of outsiders' grants: the encryption of their names, and the quota that they have in common with shares."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Annotated

from mesh.base.codec import Malformed, Size, decode_untrusted, encode
from mesh.base.errors import Refused
from mesh.base.names import PROJECT_BYTES_MAX, NodeId
from mesh.base.ports import Entry, Sealer
from mesh.records.kinds import GRANT, GRANT_REVOCATION, rule_of
from mesh.records.schemas import AboutBody
from mesh.replica.replica import Replica
from query.access.messages import CONTENT_BYTES_MAX, LABEL_BYTES_MAX, GrantBody

HIDDEN_PROJECT = "(encrypted)"
"""Project that a machine lists for a grant whose names it cannot decrypt."""
RECORDS_MAX = rule_of(GRANT).quota
"""Active grants and shares that were made on one machine; a further one is refused."""


@dataclass(frozen=True, slots=True)
class _Names:
    """The encrypted fields of a grant."""

    project: Annotated[str, Size(1, PROJECT_BYTES_MAX)]
    label: Annotated[str, Size(0, LABEL_BYTES_MAX)]


def grant_of(entry: Entry) -> GrantBody | None:
    """Decode the record of a grant; None for anything else, such as a share."""
    try:
        return decode_untrusted(
            GrantBody, decode_untrusted(AboutBody, entry.body, bytes_max=512).content, bytes_max=CONTENT_BYTES_MAX
        )
    except Malformed:
        return None


def seal_names(body: GrantBody, sealer: Sealer) -> GrantBody:
    """Encrypt project and label. The rest stays readable, so that older versions can list and revoke the grant."""
    return replace(body, project=HIDDEN_PROJECT, label="", sealed=sealer.seal(encode(_Names(body.project, body.label))))


def unseal_names(body: GrantBody, author: NodeId, sealer: Sealer) -> GrantBody:
    """Decrypt project and label; returns the grant unchanged if they are not encrypted, or the key is missing."""
    if body.sealed and (plain := sealer.unseal(body.sealed, author)):
        with suppress(Malformed):
            names = decode_untrusted(_Names, plain, bytes_max=CONTENT_BYTES_MAX)
            return replace(body, project=names.project, label=names.label, sealed=b"")
    return body


async def make_room(replica: Replica) -> None:
    """Prepare the quota for a new grant or share.

    At the quota a store drops the author's oldest record, active or not. So the active ones that are older than all
    ended ones are published again.

    Raises:
        Refused: All records are active.
    """
    me = replica.me
    own = [entry for entry in replica.entries(GRANT) if entry.author == me.node]
    ended = list(replica.withdrawn(GRANT).values())
    if len(own) + len(ended) < RECORDS_MAX:
        return
    revoked, now_s = (
        {entry.key for entry in replica.entries(GRANT_REVOCATION) if entry.owner == me.owner},
        replica.now_ms() / 1000,
    )
    ended += [
        entry.version
        for entry in own
        if entry.key in revoked or ((body := grant_of(entry)) and body.expires_s <= now_s)
    ]
    if not ended:
        hint = "end one: hivemesh share remove --outsider GRANT, or: hivemesh share remove PROJECT"
        raise Refused(f"{RECORDS_MAX} grants and shares of this machine are active already", reason="limit", hint=hint)
    oldest = min(ended)
    for entry in reversed(own):
        if entry.version < oldest:
            await replica.publish(GRANT, entry.key, entry.body)
