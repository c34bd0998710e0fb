"""The replies of a forge, as far as they are used. GitHub and Gitea give these fields the same names."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated, TypeVar

import msgspec
from msgspec import Meta, Struct

from mesh.base.errors import PeerFault

REPLY_BYTES_MAX = 4 << 20
"""Size of a reply; a larger one is an error, and of a log the end is kept."""
_Value = TypeVar("_Value")
_Id = Annotated[int, Meta(ge=1, le=1 << 62)]


class Rights(Struct, frozen=True):
    """The rights of the person who is logged in."""

    push: bool = False


class Repository(Struct, frozen=True):
    """A repository."""

    id: int = 0
    full_name: str = ""
    archived: bool = False
    fork: bool = False
    ssh_url: str = ""
    permissions: Rights = Rights()


class End(Struct, frozen=True):
    """The head or the base of a pull request; Gitea keeps the name of a deleted branch only in ``label``."""

    ref: str = ""
    label: str | None = None
    sha: Annotated[str, Meta(pattern=r"\A[0-9a-f]{0,64}\Z")] = ""
    repo: Repository | None = None


class Pull(Struct, frozen=True):
    """A pull request; Gitea calls it not ``mergeable`` also as a draft, and while it checks."""

    number: _Id
    state: str
    head: End
    base: End
    merged_at: Annotated[datetime, Meta(tz=True)] | None = None
    mergeable: bool | None = None


class Complaint(Struct, frozen=True):
    """The body of an error."""

    message: str = ""


class User(Struct, frozen=True):
    """An account; only GitHub states its ``type``."""

    login: str = ""
    id: int = 0
    type: str = "User"


class Remark(Struct, frozen=True):
    """A comment, a review, or a comment on a line; the ``position`` is that line only on Gitea."""

    id: _Id
    user: User | None = None
    body: str | None = None
    path: str = ""
    line: int | None = None
    original_line: int | None = None
    position: int | None = None
    state: str = ""
    comments_count: int = 0
    performed_via_github_app: object = None


class Permission(Struct, frozen=True):
    """An account's right to a repository."""

    permission: str = ""


class Status(Struct, frozen=True):
    """A commit status; Gitea calls its state ``status``."""

    context: str = ""
    description: str | None = None
    state: str = ""
    status: str = ""


class Statuses(Struct, frozen=True):
    """The newest status of each context."""

    statuses: list[Status] | None = None


class Output(Struct, frozen=True):
    """The words of a check run."""

    title: str | None = None
    summary: str | None = None


class Suite(Struct, frozen=True):
    """The check runs of one run of a workflow, or those of another app."""

    id: int = 0


class Run(Struct, frozen=True):
    """A check run of GitHub, or a job of Gitea's runner."""

    id: _Id
    name: str = ""
    status: str = ""
    conclusion: str | None = None
    head_sha: str = ""
    output: Output | None = None
    check_suite: Suite | None = None


class WorkflowRun(Struct, frozen=True):
    """A run of a workflow of GitHub Actions."""

    check_suite_id: int = 0
    workflow_id: int = 0
    event: str = ""


class Runs(Struct, frozen=True):
    """A page of runs."""

    check_runs: list[Run] | None = None
    jobs: list[Run] | None = None
    workflow_runs: list[WorkflowRun] | None = None


def parse_reply_untrusted(data: bytes, kind: type[_Value]) -> _Value:
    """Decode a reply.

    Raises:
        PeerFault: It is too large, or has another form.
    """
    if len(data) > REPLY_BYTES_MAX:
        raise PeerFault("the forge's reply is too large")
    try:
        return msgspec.json.decode(data, type=kind)
    except (ValueError, RecursionError, msgspec.MsgspecError):
        raise PeerFault("the forge's reply has an unknown form", hint="check forge.kind and forge.url") from None
