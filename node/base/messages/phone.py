"""Messages with which a relay forwards a public port to a member, for that member's phones."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Range, Registry, Size

PHONES, CHALLENGE, PROBE = "phones", "challenge", "probe"
"""Uses of a port. A probe opens none, and only asks whether the relay would forward."""


@dataclass(frozen=True, slots=True)
class OpenPort:
    """Request to keep a port open for as long as the channel is; ``port`` is the one that phones know, or 0."""

    use: Annotated[str, Size(1, 16)]
    port: Annotated[int, Range(0, 65_535)]


@dataclass(frozen=True, slots=True)
class PortState:
    """The relay's answer; ``refusal`` is empty, ``off``, ``taken``, ``privileged``, ``full`` or ``failed``.

    ``outsiders_host`` is where it serves outsiders with a certificate from an authority. If that changes, it closes
    the channel.
    """

    port: Annotated[int, Range(0, 65_535)]
    refusal: Annotated[str, Size(0, 16)]
    outsiders_host: Annotated[str, Size(0, 253)] = ""


@dataclass(frozen=True, slots=True)
class Connected:
    """First message of a connection from an IP address; all further ones, in both directions, are its plain bytes."""

    use: Annotated[str, Size(1, 16)]
    address: Annotated[str, Size(1, 64)]


PHONE_MESSAGES = Registry({480: OpenPort, 481: PortState, 482: Connected})
