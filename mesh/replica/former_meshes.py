"""Former meshes: the signed record by which this machine left each one, for members that were offline then.

Such a member connects to this machine's old address with the network key of the former mesh. This machine no longer has
the key it used there, so it only answers with the record, which the member stores and passes on.

For 90 days it recognises a first message that was made with one of its eight newest network keys. It answers with the
404 and the header ``Hivemesh-Left``: ``AEAD(derive(network key, "leaving notice", M1), record)`` in base64url without
padding.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import version_ms
from mesh.base.codec import Count, Id16, Key32, Malformed, Size, decode_untrusted, encode
from mesh.base.db import Connection
from mesh.records.kinds import DAY_MS
from mesh.records.record import RECORD_BYTES_MAX, Record, parse_untrusted
from mesh.replica import store

FORMER_MAX = 4
"""Maximum number of former meshes whose members are notified; beyond that the first one is forgotten."""
FORMER_KEYS_MAX = 8
"""Maximum number of network keys that are kept of a former mesh, the newest; members that only have older ones are not
notified.
"""
FORMER_MS = 90 * DAY_MS
"""Time for which the members of a former mesh are notified."""
_FACT = "former meshes"


@dataclass(frozen=True, slots=True)
class FormerMesh:
    """A mesh that this machine has left.

    Attributes:
        leaving: The signed record of kind ``leaving``.
        network_keys: The network keys of that mesh, newest first.
    """

    mesh: Id16
    leaving: Annotated[bytes, Size(1, RECORD_BYTES_MAX)]
    network_keys: Annotated[tuple[Key32, ...], Count(FORMER_KEYS_MAX)]

    @property
    def record(self) -> Record:
        """The record of kind ``leaving``, parsed."""
        return parse_untrusted(self.leaving)


@dataclass(frozen=True, slots=True)
class _Stored:
    meshes: Annotated[tuple[FormerMesh, ...], Count(FORMER_MAX)]


def load(connection: Connection, now_ms: int) -> tuple[FormerMesh, ...]:
    """List the former meshes whose members are still notified, oldest first."""
    stored = store.fact(connection, _FACT)
    try:
        meshes = decode_untrusted(_Stored, stored, bytes_max=1 << 16).meshes if stored else ()
        return tuple(mesh for mesh in meshes if version_ms(mesh.record.version) + FORMER_MS > now_ms)
    except Malformed:
        return ()


def put(connection: Connection, meshes: tuple[FormerMesh, ...]) -> None:
    """Store the former meshes, oldest first."""
    store.put_fact(connection, _FACT, encode(_Stored(meshes[-FORMER_MAX:])))
