"""Messages between machines of one owner for ``config --machine``, and for phones that are paired from afar."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Registry, Size
from node.base.messages.jobs import JobCall

PHONE_OPERATIONS = (
    "dashboard.phone",
    "dashboard.phone.way",
    "dashboard.phone.list",
    "dashboard.phone.set",
    "dashboard.phone.revoke",
    "dashboard.phone.push",
)
"""The operations that a ``JobCall`` may name on this channel."""
_Text = Annotated[str, Size(0, 32_768)]


@dataclass(frozen=True, slots=True)
class ConfigOrder:
    """Request to read or change a setting.

    Attributes:
        how: ``get``, ``set``, ``unset``, ``add`` or ``remove``.
    """

    how: _Text
    key: _Text
    value: _Text


@dataclass(frozen=True, slots=True)
class ConfigOutcome:
    """The setting's value as it is typed; with a ``reason``, the sentence why nothing was done."""

    text: _Text
    reason: _Text = ""


CONFIG_MESSAGES = Registry({260: JobCall, 510: ConfigOrder, 511: ConfigOutcome})
