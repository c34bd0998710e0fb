"""Brings the consents that earlier versions stored into today's form, once and without widening any."""

from __future__ import annotations

import os
from contextlib import suppress

from mesh.base.errors import OurFault
from mesh.base.names import base32
from node.base.config.decided import Decided
from node.base.features import Node
from node.base.home.files import NODE_KEY
from node.base.peers.rights import BY_TRUST, SHARED_RIGHTS


async def migrate_rights(node: Node) -> None:
    """Write what is missing. Earlier versions can still read the files, so an update may be taken back."""
    live = node.live
    if live.decided.state.trusted is None:
        live.decided.state = _with_trusted(node, live.decided.state.asked)
        with suppress(OurFault):  # A node also starts on a full disk.
            await live.decided.save(live.decided.state)


def _with_trusted(node: Node, asked: frozenset[str]) -> Decided:
    """Keep the rights of the machines that the person has decided about, and of the fleet that this one has joined."""
    certificates = node.replica.members_now.certificates
    own = certificates[node.replica.me.node]
    # A renewal moves the date of a certificate, and a restore that of the file.
    joined_s = min(own.not_before_s, os.path.getmtime(os.path.join(node.home.data_dir, NODE_KEY)))
    refused = {key for _, key in node.live.refused()}
    speakers = node.live.current.sessions_answer_from
    trusted = {}
    for key in node.live.own_keys():
        name = base32(key)
        was_there = own.invite is not None and (key == own.issuer or certificates[key].not_before_s < joined_s)
        if any(entry.endswith(name) for entry in speakers) or (was_there and name not in asked):
            trusted[name] = list(BY_TRUST)
        elif was_there or key in refused:  # It got some no, which the settings hold.
            trusted[name] = list(SHARED_RIGHTS)
    # The others were noted when an item was dismissed, which decided nothing.
    return Decided(asked.intersection(trusted), trusted)
