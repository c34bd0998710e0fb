"""The job and repository that an entry of the history belongs to."""

from __future__ import annotations

from msgspec import Struct

DAY_MS = 86_400_000


class Origin(Struct, frozen=True):
    """A job and its repository.

    Attributes:
        repository: The repository's id, or its top folder if it has none.
        folder: The top folder of its work tree.
        text: The job's goal or name.
        identity: Marks of the repository, if ``folder`` is only a copy of another machine's commits.
    """

    job: str
    repository: str
    project: str
    folder: str
    text: str = ""
    identity: str = ""
