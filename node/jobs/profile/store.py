"""The file of the profiles, beside ``config.toml``: outside of every repository, and hidden from tasks."""

from __future__ import annotations

import logging

import msgspec

from node.base.git.repository import Repository
from node.base.storage.checksummed import digest
from node.base.storage.state_file import StateFile
from node.jobs.profile.record import Record

REPOSITORIES_MAX = 256
"""Repositories whose profiles a machine keeps; with more, the one that was changed longest ago is forgotten."""

_log = logging.getLogger(__name__)


def key_of(repository: Repository) -> str:
    """Return the name of a repository's profile: its id, which all clones share, or its place if its first commit is
    unknown.
    """
    return repository.repository_id.hex() if repository.repository_id else _place_key(repository)


def _place_key(repository: Repository) -> str:
    return digest(str(repository.objects))


class ProfileStore:
    """Holds the records, and is the only writer of their file; a damaged one counts as empty."""

    def __init__(self, path: str) -> None:
        self._file = StateFile[dict[str, Record]](
            path,
            {},
            lambda fields: msgspec.convert(fields.get("repositories", {}), dict[str, Record]),
            lambda records: {"repositories": msgspec.json.decode(msgspec.json.encode(records))},
            failure=f"{path} cannot be written",
            hint="check the folder's permissions and the disk",
        )
        if self._file.damaged:
            _log.warning("%s is damaged; the profiles have to be detected again", path)

    def records(self) -> dict[str, Record]:
        """Return all records by their keys."""
        return dict(self._file.state)

    def read(self, key: str) -> Record:
        """Return a record; an empty one if there is none."""
        return self._file.state.get(key, Record())

    async def write(self, key: str, record: Record, replaces: str = "") -> None:
        """Store a record; it is on disk when this returns.

        Raises:
            OurFault: It cannot be written; the old one stays.
        """

        def with_record(records: dict[str, Record]) -> dict[str, Record]:
            others = [one for one in records.items() if one[0] not in (key, replaces)]
            return dict([*others, (key, record)][-REPOSITORIES_MAX:])

        await self._file.change(with_record)

    async def follow_first_commit(self, repository: Repository) -> None:
        """Give a repository whose first commit has become known the record that it had before."""
        old, new = _place_key(repository), key_of(repository)
        if old in self._file.state and new not in self._file.state:
            await self.write(new, self._file.state[old], old)
