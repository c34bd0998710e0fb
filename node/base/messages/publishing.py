"""Messages between the source of a published index and its host.

The host serves one exchange of grants per project at a time. The publisher reads its grants only after ``HostReady``.
It signs ``host id | nonce | project | zero byte | list of grants`` (type ``grants``). The host revokes every grant that
the list lacks.

For ``questions`` the host sends each question to the owner that waits, and the source the replies that it has for them.
Each list ends with ``ListEnd``.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Annotated, cast

from mesh.base.codec import Count, Id16, Range, Registry, Signature, Size
from mesh.base.names import GRANT_ID_BYTES, PROJECT_BYTES_MAX
from node.base import replies
from query.access.messages import EXPIRES_S_MAX, GRANTS_MAX
from query.access.owner_questions import QUESTION_BYTES_MAX, QUESTION_ID_BYTES, REPLY_BYTES_MAX, WAITING_MAX

INDEX_BYTES_MAX = 256 << 20
"""Bytes of a published index; a larger one is neither sent nor taken."""
CHUNK_BYTES = 48 * 1024
GRANTS_BYTES_MAX = 56 * 1024
USES_MAX = 2 * GRANTS_MAX
"""Grants whose use a host reports; of the revoked ones, those used longest ago are left out."""
QUESTIONS_MAX = WAITING_MAX * GRANTS_MAX
"""Questions or replies in one list; a longer one is the sender's fault."""


@dataclass(frozen=True, slots=True)
class PublishRequest:
    """Opens a channel; ``action`` is ``grants``, ``index``, ``questions``, ``remove``, ``accept``, ``plan``,
    ``order`` or ``open``. The last two name the server's place, and whether its certificate is an authority's.
    """

    project: Annotated[str, Size(1, PROJECT_BYTES_MAX)]
    action: Annotated[str, Size(1, 16)]
    host: Annotated[str, Size(0, 256)] = ""
    port: Annotated[int, Range(0, 65_535)] = 0
    is_ordered: bool = False


@dataclass(frozen=True, slots=True)
class HostReady:
    """The host's go-ahead. Grants are signed with its nonce, so that no older list can follow a newer one."""

    nonce: Id16


@dataclass(frozen=True, slots=True)
class SignedGrants:
    """An encoded ``GrantCopies``, and the version of the source's index unless that is stale."""

    content: Annotated[bytes, Size(1, GRANTS_BYTES_MAX)]
    signature: Signature
    current: Annotated[str, Size(0, 80)]


@dataclass(frozen=True, slots=True)
class IndexStart:
    """Announces the chunks of an index file; ``version`` changes with that file."""

    version: Annotated[str, Size(1, 80)]
    size: Annotated[int, Range(1, INDEX_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class IndexChunk:
    """The next part of the index file."""

    data: Annotated[bytes, Size(1, CHUNK_BYTES)]


@dataclass(frozen=True, slots=True)
class GrantUse:
    """The use of a grant on the host."""

    grant: Annotated[bytes, Size(GRANT_ID_BYTES, GRANT_ID_BYTES)]
    uses: Annotated[int, Range(0, 1 << 48)]
    used_today: Annotated[int, Range(0, 1 << 48)]
    last_ms: Annotated[int, Range(0, EXPIRES_S_MAX * 1000)]
    is_revoked: bool


@dataclass(frozen=True, slots=True)
class HostState:
    """The last reply, once the change is on the host's disk; only that to ``grants`` is filled in.

    Attributes:
        version: That of the index which the host has, or empty.
        url: Address of its server; empty if none has run. The next three belong to a self-signed certificate.
    """

    version: Annotated[str, Size(0, 80)] = ""
    uses: Annotated[tuple[GrantUse, ...], Count(USES_MAX)] = ()
    url: Annotated[str, Size(0, 512)] = ""
    fingerprint: Annotated[str, Size(0, 64)] = ""
    pin: Annotated[str, Size(0, 64)] = ""
    certificate: Annotated[bytes, Size(0, 16 * 1024)] = b""
    is_served: bool = False


@dataclass(frozen=True, slots=True)
class ServerPlan:
    """The reply to ``plan``, ``order`` and ``open``; see :class:`node.base.replies.machine.ServerPlan`."""

    url: Annotated[str, Size(0, 512)] = ""
    host: Annotated[str, Size(0, 256)] = ""
    port: Annotated[int, Range(0, 65_535)] = 0
    authority: Annotated[str, Size(0, 4_096)] = ""
    keeps_self_signed: bool = False
    has_phones: bool = False

    def as_reply(self, machine: str) -> replies.ServerPlan:
        """Return it as the reply of an operation."""
        return cast("replies.ServerPlan", {"machine": machine, **asdict(self)})


@dataclass(frozen=True, slots=True)
class HostedQuestion:
    """An outsider's question to the owner, which waits on the host."""

    grant: Annotated[bytes, Size(GRANT_ID_BYTES, GRANT_ID_BYTES)]
    id: Annotated[bytes, Size(QUESTION_ID_BYTES, QUESTION_ID_BYTES)]
    age_ms: Annotated[int, Range(0, EXPIRES_S_MAX * 1000)]
    text: Annotated[str, Size(1, QUESTION_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class OwnerReply:
    """The owner's words or the SHA-256 of a quote; with neither, the question is declined."""

    grant: Annotated[bytes, Size(GRANT_ID_BYTES, GRANT_ID_BYTES)]
    id: Annotated[bytes, Size(QUESTION_ID_BYTES, QUESTION_ID_BYTES)]
    text: Annotated[str, Size(0, REPLY_BYTES_MAX)]
    quote: Annotated[bytes, Size(0, 32)]


@dataclass(frozen=True, slots=True)
class ListEnd:
    """Ends a list of questions or replies."""


@dataclass(frozen=True, slots=True)
class HostRefusal:
    """Stands in place of any reply."""

    reason: Annotated[str, Size(0, 32)]
    message: Annotated[str, Size(0, 800)]


def signed_bytes(host: bytes, nonce: bytes, project: str, content: bytes) -> bytes:
    """Return what the signature of a list of grants covers."""
    return host + nonce + project.encode() + b"\0" + content


PUBLISHING_MESSAGES = Registry(
    {
        370: PublishRequest,
        371: HostReady,
        372: SignedGrants,
        373: IndexStart,
        374: IndexChunk,
        375: HostState,
        376: HostRefusal,
        377: ServerPlan,
        378: HostedQuestion,
        379: OwnerReply,
        380: ListEnd,
    }
)
"""Messages on channels with purpose 262 only."""
