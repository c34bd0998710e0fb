"""Messages that transfer source trees to the worker and results back, with their size limits.

A tree is one git pack, with deltas against the commits that :class:`WantPack` names. A tree without history is a commit
without parents. For a shortened history, the offer's ``boundary`` lists the commits whose parents are not sent.

A result consists of lines of text, an empty line and a thin pack, which is absent if no line names a commit:

- ``hivemesh-result 1``, always first;
- ``tip COMMIT``, the result, which descends from the sent commit;
- ``strays COMMIT``, whose other parents are commits that were left on other branches or in a stash;
- ``left WHAT``, if something was left out, such as ``files`` or ``repositories``;
- ``fault REASON``, if there is no result.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Size

PACK_CHUNK_BYTES_MAX = 56 * 1024
"""Bytes of a git pack sent in one message."""
PACK_BYTES_MAX = 1 << 30
"""Bytes of a packed source tree; a larger one is refused before it is sent, and again by the worker."""
KNOWN_COMMITS_MAX = 256
"""Commits that a worker lists as known, newest first; changes since older ones may be transferred again."""
BOUNDARY_MAX = 100
"""Commits at which ``--history N`` may cut a history, one for each merged branch; with more the task is refused."""
Boundary = Annotated[tuple[Annotated[bytes, Size(20, 32)], ...], Count(BOUNDARY_MAX)]


@dataclass(frozen=True, slots=True)
class WantPack:
    """Request for the source tree of an offered task. It is sent a second time if the worker's own copy proves to be
    incomplete.

    Attributes:
        known: Commits that the worker has, with all their ancestors, newest first; only newer objects are needed.
        kept_bytes: Size of the start of a pack that the worker has kept from a broken transfer of this tree.
        kept_hash: SHA-256 of these bytes.
        of_extra_files: The request is for the commit of ``--with``; that for the tree follows.
    """

    known: Annotated[tuple[Annotated[bytes, Size(20, 32)], ...], Count(KNOWN_COMMITS_MAX)] = ()
    kept_bytes: Annotated[int, Range(0, PACK_BYTES_MAX)] = 0
    kept_hash: Annotated[bytes, Size(0, 32)] = b""
    of_extra_files: bool = False


@dataclass(frozen=True, slots=True)
class PackChunk:
    """Part of the source tree's git pack, in order.

    Attributes:
        resumes: True in the first chunk if it follows the bytes that the worker has kept.
    """

    data: Annotated[bytes, Size(1, PACK_CHUNK_BYTES_MAX)]
    resumes: bool = False


REFS_MAX = 20
"""Tags and remote branches sent with a tree; older tags are missing on the worker."""
REF_BYTES_MAX = 200
"""Size of the name of a tag or branch, and of the user's name and address for commits; longer ones are not sent."""


@dataclass(frozen=True, slots=True)
class TreeRef:
    """Tag or remote branch of the requester's repository.

    Attributes:
        commit: A commit in the history of the sent tree.
        tagged_s: Time of an annotated tag, in seconds since 1970; 0 for other refs.
    """

    name: Annotated[str, Size(1, REF_BYTES_MAX)]
    commit: Annotated[bytes, Size(20, 32)]
    tagged_s: Annotated[int, Range(0, 1 << 40)] = 0


@dataclass(frozen=True, slots=True)
class PackEnd:
    """End of the git pack, which may be empty; only now may the worker accept the task.

    Attributes:
        user_name: Name for commits in the requester's git settings; empty if there is none.
        user_email: Address for commits in those settings.
        refs: Refs to create in the task's repository.
    """

    user_name: Annotated[str, Size(0, REF_BYTES_MAX)] = ""
    user_email: Annotated[str, Size(0, REF_BYTES_MAX)] = ""
    refs: Annotated[tuple[TreeRef, ...], Count(REFS_MAX)] = ()


RESULT_CHUNK_BYTES_MAX = 56 * 1024
"""Bytes of a task's result sent in one message."""
RESULT_BYTES_MAX = 1 << 30
"""Bytes of a task's packed result; a larger one is not returned."""
ARTIFACTS_MAX = 16
"""``--artifact`` options of one run; more are a usage error."""
ARTIFACT_BYTES_MAX = 256
"""Bytes of one ``--artifact`` pattern; a longer one is a usage error."""
ResultOffset = Annotated[int, Range(0, RESULT_BYTES_MAX)]
Patterns = Annotated[tuple[Annotated[str, Size(1, ARTIFACT_BYTES_MAX)], ...], Count(ARTIFACTS_MAX)]


@dataclass(frozen=True, slots=True)
class ResultChunk:
    """Part of a task's result.

    Attributes:
        offset: Number of bytes of the result before this part.
    """

    offset: ResultOffset
    data: Annotated[bytes, Size(1, RESULT_CHUNK_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class ResultTaken:
    """Confirmation that the requester has stored the whole result, so that the worker may delete it."""
