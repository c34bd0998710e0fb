"""The file ``quota.json``: the readings of quotas, and the stops at a limit that were dealt with."""

from __future__ import annotations

import logging
from dataclasses import dataclass, replace
from typing import Annotated

from mesh.base.codec import Count, Size, added_later, decode_untrusted, encode
from mesh.base.errors import OurFault
from node.base.storage.state_file import Json, StateFile
from node.base.system.processes import boot_id
from node.limits.quota.readings import KNOWN_MAX, Known

SETTLED_MAX = 256
"""Stops at a limit that are remembered as dealt with; the oldest are forgotten."""
STATE_BYTES_MAX = 128 << 10
"""Bytes of the stored state; more count as damage."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class QuotaState:
    """The content of the file.

    Attributes:
        settled: Digests of the stops at a limit after which the session went on, or a person said no; also of
            the used-up windows in which a session was dismissed or handed over.
        waiting: Digests of the used-up windows at whose end a person wants a session to go on.
    """

    known: Annotated[tuple[Known, ...], Count(KNOWN_MAX)] = ()
    settled: Annotated[tuple[Annotated[bytes, Size(8, 8)], ...], Count(SETTLED_MAX)] = ()
    waiting: Annotated[tuple[Annotated[bytes, Size(8, 8)], ...], Count(SETTLED_MAX)] = added_later(())


class QuotaFile:
    """Holds the state in memory and on disk. If the file is damaged, the readings come back from the machines' records.

    Attributes:
        state: The present state, which :meth:`save` stores.
        failure: The reason why the last write failed, or empty.
    """

    def __init__(self, path: str) -> None:
        self._boot, self.failure = boot_id(), ""
        self._file = StateFile(
            path,
            QuotaState(),
            self._decode,
            lambda state: {"boot": self._boot, "state": encode(state).hex()},
            failure=f"{path} cannot be written",
        )
        self.state = self._file.state

    @property
    def trouble(self) -> str:
        """The reason why the file could not be read or written, until it is written again."""
        lost = f"{self._file.path} is damaged; the quota is known only from the records of your machines"
        return self.failure or (lost if self._file.damaged else "")

    def _decode(self, fields: Json) -> QuotaState:
        state = decode_untrusted(QuotaState, bytes.fromhex(fields["state"]), bytes_max=STATE_BYTES_MAX)
        if self._boot and fields.get("boot") == self._boot:
            return state
        # The steady clock begins anew with each boot.
        return replace(state, known=tuple(replace(one, steady_ms=0) for one in state.known))

    async def save(self) -> None:
        """Write the state if it has changed; after an error it still holds in memory."""
        try:
            await self._file.save(self.state, if_changed=True)
            self.failure = ""
        except OurFault as fault:
            self.failure = fault.message
            _log.warning("%s", fault.message)
