"""A browser's subscription, and the encrypted post of one message to it. No error has the secret part of an address."""

from __future__ import annotations

import base64
import re
import socket
import time
from dataclasses import dataclass, field
from typing import NamedTuple

import http_ece
import trio
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from py_vapid import Vapid02

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from mesh.base.printable import one_line
from node.base.config.egress_rules import is_public
from node.base.system.http_client import open_response, read_body
from node.base.system.retry_after import retry_after_ms_untrusted
from node.inbox.notices.post import POST_S

ENDPOINT_CHARS_MAX = 2_048
_ENDPOINT = re.compile(r"https://(?:[a-z0-9-]{1,63}\.)+[a-z][a-z0-9-]{1,62}(?::443)?/[!$-~]*", re.ASCII | re.IGNORECASE)


REPLY_BYTES_MAX = 16_384
"""Bytes of a reply that are read."""
REASON_CHARS_MAX = 160
"""Characters of the body of a refusal that are shown."""
BODY_S = 2.0
"""Seconds to wait for the body of a refusal."""
RETRY_AFTER_S_MAX = 86_400
SIGNATURE_S = 12 * 3_600
"""Life of a signature: half of what RFC 8292 allows, in case the clocks differ."""
CONTACT = "mailto:hivemesh@example.com"
"""Services require a contact, and Apple's refuses local and invalid domains. This one names nobody."""


@dataclass(frozen=True, slots=True)
class Subscription:
    """The secret address at which a phone gets pushes, and its keys in URL-safe Base64.

    Attributes:
        finished: It also wants to know when an agent has finished.
    """

    endpoint: str = field(repr=False)
    p256dh: str = field(repr=False)
    auth: str = field(repr=False)
    finished: bool = False

    @property
    def host(self) -> str:
        """Name of the push service."""
        return self.endpoint.split("/")[2].removesuffix(":443").lower()

    @property
    def takes_silent_pushes(self) -> bool:
        """False for Safari and Firefox, which end a subscription after some pushes that show nothing."""
        return not self.host.endswith((".push.apple.com", ".mozilla.com"))


def decode_key(text: str) -> bytes:
    """Decode Base64 with or without padding; raises ValueError."""
    return base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True)


def subscription_untrusted(endpoint: str, p256dh: str, auth: str, finished: bool = False) -> Subscription:
    """Check the form of a subscription. The addresses of its host are checked at each use.

    Raises:
        Usage: It is malformed.
    """
    if len(endpoint) > ENDPOINT_CHARS_MAX or not _ENDPOINT.fullmatch(endpoint):
        raise Usage("a push service's address must be https://NAME/PATH, without a port or a user")
    try:
        point, secret = decode_key(p256dh), decode_key(auth)
        ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), point)
    except ValueError:
        point = secret = b""
    if (len(point), len(secret)) != (65, 16):
        raise Usage("a subscription needs a P-256 key of 65 bytes and a secret of 16 bytes, in URL-safe Base64")
    return Subscription(endpoint, p256dh, auth, finished)


class Reply(NamedTuple):
    """The status of a push service's reply, the pause that it asks for, and the start of its body."""

    status: int
    retry_after_s: float = 0.0
    reason: str = ""


def new_key() -> str:
    """Make the key by which push services recognise this machine, in PEM."""
    return str(Vapid02(ec.generate_private_key(ec.SECP256R1())).private_pem().decode())


def public_key(key: str) -> str:
    """Return the ``applicationServerKey`` with which a browser subscribes."""
    point = Vapid02.from_pem(key.encode()).public_key.public_bytes(
        serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint
    )
    return base64.urlsafe_b64encode(point).decode().rstrip("=")


async def public_addresses(host: str) -> list[str]:
    """Resolve the name of a push service.

    Raises:
        OurFault: The name was not found.
        Refused: One of its addresses is not public.
    """
    try:
        with trio.fail_after(POST_S):
            found = await trio.socket.getaddrinfo(host, 443, type=socket.SOCK_STREAM)
    except (OSError, trio.TooSlowError):
        found = []
    addresses = [str(entry[4][0]) for entry in found]
    if not addresses:
        raise OurFault(f"the name of the push service {host} was not found")
    if not all(map(is_public, addresses)):
        raise Refused(f"the push service {host} has an address that is not public", reason="address")
    return addresses


async def send(subscription: Subscription, key: str, message: bytes, life_s: int) -> Reply:
    """Post a message, which the service may keep for ``life_s``.

    Raises:
        OurFault, Refused: There is no reply.
    """
    addresses = await public_addresses(subscription.host)
    body = http_ece.encrypt(
        message,
        private_key=ec.generate_private_key(ec.SECP256R1()),
        dh=decode_key(subscription.p256dh),
        auth_secret=decode_key(subscription.auth),
        version="aes128gcm",
    )
    # The same for a whole hour, so that it does not betray this machine's clock.
    expires_s = int(time.time()) // 3_600 * 3_600 + SIGNATURE_S
    claims = {"aud": f"https://{subscription.host}", "sub": CONTACT, "exp": expires_s}
    headers = {
        "Authorization": Vapid02.from_pem(key.encode()).sign(claims)["Authorization"],
        "Content-Type": "application/octet-stream",
        "Content-Encoding": "aes128gcm",
        "TTL": str(life_s),
        "Urgency": "high",
    }
    response, refusal = None, b""
    try:
        with trio.move_on_after(POST_S):
            async with open_response("POST", subscription.endpoint, headers, body, addresses=addresses) as response:
                if response.status >= 400:  # Apple names its reason only in the body.
                    with trio.move_on_after(BODY_S):
                        refusal = await read_body(response, REPLY_BYTES_MAX)
    except MeshError:
        if response is None:  # Otherwise only the body failed, and the status still counts.
            raise
    if response is None:
        raise OurFault("the push service did not answer")
    retry_after = next((value for name, value in response.headers if name.lower() == b"retry-after"), b"0")
    return reply_untrusted(response.status, retry_after, refusal, time.time())


def reply_untrusted(status: int, retry_after: bytes, body: bytes, now_s: float) -> Reply:
    """Read a reply; ``Retry-After`` can be seconds or a date."""
    # A service may quote the subscription's address, whose long words are secret.
    reason = re.sub(r"[\w%=+-]{32,}", "…", body.decode(errors="replace"))
    pause_s = retry_after_ms_untrusted(retry_after[:64].decode("ascii", "replace"), round(1000 * now_s)) / 1000
    return Reply(status, min(pause_s, RETRY_AFTER_S_MAX), one_line(reason, REASON_CHARS_MAX))
