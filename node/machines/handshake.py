"""Creates both sides of the handshake between nodes, from this node's identity, network keys and copy of the mesh."""

from __future__ import annotations

import secrets
from contextlib import suppress

from mesh.base.clock import Now, read_clock
from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32
from mesh.link.handshake import Credentials, HelloCache, Initiator, Responder, discovery_tag, leaving_notice_untrusted
from mesh.records.certificates import Certified
from mesh.records.clone_proof import make_counter
from mesh.replica import former_meshes
from mesh.replica.group_keys import GroupKeys
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica
from node.machines.offline_root import learn_untrusted, shown

HOUR_MS = 3_600_000


class HandshakeFactory:
    """Creates the initiator or responder of a handshake.

    Args:
        identity: This machine's identity.
        keyring: Contains the network keys.
        replica: This machine's copy of the mesh.
        boot: Random id of this run of the node, from :func:`mesh.records.clone_proof.make_boot`.
    """

    def __init__(self, identity: Identity, keyring: GroupKeys, replica: Replica, boot: bytes) -> None:
        self._identity = identity
        self._database = keyring.database
        self._keyring = keyring
        self._replica = replica
        self._boot = boot
        self._started_s = read_clock().steady_s
        self._handshakes = 0
        self._seen = HelloCache()
        self._former = former_meshes.load(self._database.reader, read_clock().wall_ms)

    def network_keys(self) -> list[bytes]:
        """Return the network keys, newest first."""
        return [key.key for key in self._keyring.ring()]

    def tag(self) -> str:
        """Return the tag that identifies the mesh on the LAN; it changes every hour."""
        return base32(discovery_tag(self.network_keys()[0], read_clock()))

    def knows_tag(self, tag: str | None) -> bool:
        """Return whether an announced tag belongs to this mesh; those of the previous and next hour count, as clocks
        differ.
        """
        if tag is None:
            return False
        now = read_clock()
        hours = (Now(now.wall_ms + shift * HOUR_MS, now.steady_s) for shift in (0, -1, 1))
        return any(tag == base32(discovery_tag(key, hour)) for hour in hours for key in self.network_keys())

    def _check(self, chain: tuple[bytes, ...]) -> Certified:
        now_s = read_clock().wall_s
        return self._replica.members_now.check_untrusted(
            chain, now_s=now_s, me=self._identity.node_id, expired_too=True
        )

    def _learn(self, wires: tuple[bytes, ...]) -> None:
        learn_untrusted(wires, self._identity, self._database, self._replica)

    def _credentials(self) -> Credentials:
        self._handshakes += 1
        counter = make_counter(read_clock().steady_s - self._started_s, self._handshakes)
        chain = self._replica.members_now.chain_of(self._identity.node_id)
        return Credentials(
            self._identity.node,
            self._identity.mesh,
            chain,
            self._boot,
            counter,
            self._check,
            shown(self._database, self._replica),
            self._learn,
        )

    def initiator(self, expected: NodeId | None, older: int = 0) -> Initiator:
        """Create the side that opens a connection; ``older`` selects an earlier network key, counted from
        the newest.
        """
        network_keys = self.network_keys()
        known = None if expected is None else self._replica.members_now.certificates.get(expected)
        return Initiator(
            self._credentials(),
            network_keys[older % len(network_keys)],
            entropy=secrets.token_bytes,
            now=read_clock(),
            expected=expected,
            lineage=None if known is None else known.lineage,
        )

    def leaving_notice(self, hello: bytes) -> bytes | None:
        """Encrypt the record of this machine's leaving for a member of a mesh that it has left; None for
        anybody else.
        """
        for former in self._former:
            with suppress(MeshError):
                return leaving_notice_untrusted(hello, former.network_keys, former.leaving, read_clock())
        return None

    def responder(self) -> Responder:
        """Create the side that accepts a connection."""
        return Responder(
            self._credentials(), self.network_keys(), self._seen, entropy=secrets.token_bytes, now=read_clock()
        )
