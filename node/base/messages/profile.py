"""Messages between machines of one owner that copy a repository's profile."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Id16, Registry, Size

PROFILE_BYTES_MAX = 48 << 10
"""Bytes of a profile that is copied; a larger one stays on its machine."""


@dataclass(frozen=True, slots=True)
class ProfileRequest:
    """Request for the profile that a machine uses for a repository."""

    repository: Id16


@dataclass(frozen=True, slots=True)
class ProfileCopy:
    """The profile as JSON; empty if there is none."""

    data: Annotated[bytes, Size(0, PROFILE_BYTES_MAX)] = b""


PROFILE_MESSAGES = Registry({280: ProfileRequest, 281: ProfileCopy})
"""Messages on channels with purpose 253 only."""
