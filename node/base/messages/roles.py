"""Messages between machines of one owner that list, bind and free roles."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Range, Registry, Size

FOLDER_BYTES_MAX = 1_024
"""Bytes of a folder in a list of roles; the rest is cut off."""
_TIME = Range(0, (1 << 47) - 1)


@dataclass(frozen=True, slots=True)
class AskBindings:
    """Request for a machine's bindings; the answer is one :class:`BindingRow` for each."""


@dataclass(frozen=True, slots=True)
class BindOrder:
    """Order to bind a role to a session or terminal; the answer is its :class:`BindingRow`.

    Attributes:
        since_ms: 0, or the time of the binding that the session had on the machine from which it came.
    """

    role: Annotated[str, Size(1, 32)]
    project: Annotated[str, Size(0, 512)]
    session: Annotated[str, Size(0, 128)]
    terminal: Annotated[str, Size(0, 64)] = ""
    since_ms: Annotated[int, _TIME] = 0


@dataclass(frozen=True, slots=True)
class FreeOrder:
    """Order to free a role; the answer is one :class:`BindingRow` for each binding that has ended.

    Attributes:
        session: If set, only the binding to this session ends.
    """

    role: Annotated[str, Size(1, 32)]
    project: Annotated[str, Size(0, 512)]
    session: Annotated[str, Size(0, 128)] = ""


@dataclass(frozen=True, slots=True)
class BindingRow:
    """A binding to a session, to a folder, or to a terminal that has no session yet."""

    role: Annotated[str, Size(1, 32)]
    project: Annotated[str, Size(0, 512)]
    since_ms: Annotated[int, _TIME]
    agent: Annotated[str, Size(0, 16)]
    session: Annotated[str, Size(0, 128)]
    folder: Annotated[str, Size(0, FOLDER_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class RoleRefusal:
    """Answer to an order that was not carried out."""

    reason: Annotated[str, Size(0, 32)]
    text: Annotated[str, Size(0, 600)]


RoleRequest = AskBindings | BindOrder | FreeOrder

ROLE_MESSAGES = Registry({270: AskBindings, 271: BindOrder, 272: FreeOrder, 273: BindingRow, 274: RoleRefusal})
"""Messages on channels with purpose 254 only."""
