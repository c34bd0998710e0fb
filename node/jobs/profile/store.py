"""The file of the profiles, beside ``config.toml``: outside of every repository, and hidden from tasks."""

from __future__ import annotations

import logging
import os
from contextlib import suppress

import msgspec
import trio

from mesh.base.errors import OurFault
from node.gate.storage import digest, read_object, write_object
from node.jobs.profile.record import Record
from node.tasks.git.repository import Repository

REPOSITORIES_MAX = 256
"""Repositories whose profiles a machine keeps; with more, the one that was changed longest ago is forgotten."""

_log = logging.getLogger(__name__)


def key_of(repository: Repository) -> str:
    """Return the name of a repository's profile: its id, which all clones share, or its place if its first commit is unknown."""
    return repository.repository_id.hex() if repository.repository_id else _place_key(repository)


def _place_key(repository: Repository) -> str:
    return digest(str(repository.objects))


class ProfileStore:
    """Holds the records, and is the only writer of their file; a damaged one counts as empty."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._writing = trio.Lock()
        self._records: dict[str, Record] = {}
        if (stored := read_object(path)) is None and os.path.exists(path):
            _log.warning("%s is damaged; the profiles have to be detected again", path)
        with suppress(msgspec.ValidationError):
            self._records = msgspec.convert((stored or {}).get("repositories", {}), dict[str, Record])

    def proposed(self) -> list[str]:
        """List the records that wait for a yes."""
        return [key for key, record in self._records.items() if record.is_proposed]

    def read(self, key: str) -> Record:
        """Return a record; an empty one if there is none."""
        return self._records.get(key, Record())

    async def write(self, key: str, record: Record, replaces: str = "") -> None:
        """Store a record; it is on disk when this returns.

        Raises:
            OurFault: It cannot be written; the old one stays.
        """
        async with self._writing:
            records = dict([*(one for one in self._records.items() if one[0] not in (key, replaces)), (key, record)][-REPOSITORIES_MAX:])
            try:
                await trio.to_thread.run_sync(lambda: write_object(self._path, {"repositories": msgspec.json.decode(msgspec.json.encode(records))}))
            except OSError as error:
                raise OurFault(f"{self._path} cannot be written: {error.strerror}", hint="check the folder's permissions and the disk") from None
            self._records = records

    async def follow_first_commit(self, repository: Repository) -> None:
        """Give a repository whose first commit has become known the record that it had before."""
        old, new = _place_key(repository), key_of(repository)
        if old in self._records and new not in self._records:
            await self.write(new, self._records[old], old)
