"""Log of refused requests, for the owner: outsiders get the same 404 for every reason, so only this log tells them
apart.
"""

from __future__ import annotations

import logging
import time
from collections import Counter

from mesh.base.errors import MeshError

REPEAT_S = 600.0
"""Seconds between two log lines with the same reason; requests refused in between are counted in the next line."""

_LOG = logging.getLogger(__name__)
_REASONS = {
    "malformed": "it is not a valid HTTP/1.1 request",
    "too_large": "it is too large",
    "header": "the header {} is not allowed",
    "host": "its Host header names {}; to allow the name of your proxy: hivemesh share index serve --host-name {}",
    "origin": "its form comes from {}; to allow the name of your proxy: hivemesh share index serve --host-name {}",
    "tls": "its TLS handshake failed; the client may use http://, or not trust the certificate",
    "token_in_url": "a token is in its URL, where logs keep it; replace that token: hivemesh share rotate",
    "token_in_body": "a token is in its body; it belongs only in the header Authorization",
    "route": "its method or path does not exist; questions go by POST to /v1/projects/PROJECT/ask",
    "no_token": "it has no valid token",
    "unknown": "its token belongs to no grant",
    "bad_secret": "the secret in its token is wrong",
    "revoked": "its grant is revoked",
    "rotated": "its token was replaced by a new one",
    "expired": "its grant has expired",
    "project": "its grant is for another project",
    "scope": "its grant lacks the scope",
    "held": "all grants are suspended, because the databases were restored from a backup",
}


class RefusalLog:
    """Counts refused requests by reason, and logs the first of each reason and then at most one line every REPEAT_S."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._logged_s: dict[str, float] = {}

    def add(self, reason: str, detail: str = "") -> None:
        """Count a refused request.

        Args:
            reason: A key of ``_REASONS``.
            detail: Host or header name from the request, which the request filter has checked.
        """
        self._count(reason, _REASONS.get(reason, reason).replace("{}", detail))

    def add_fault(self, fault: MeshError) -> None:
        """Count a request that failed because of this server, such as its full disk."""
        self._count(f"fault {fault.kind}", fault.message_and_hint)

    def _count(self, reason: str, text: str) -> None:
        self._counts[reason] += 1
        now_s = time.monotonic()
        if now_s < self._logged_s.get(reason, -REPEAT_S) + REPEAT_S:
            return
        self._logged_s[reason] = now_s
        count = self._counts.pop(reason)
        _LOG.warning("%s refused: %s", "a request was" if count == 1 else f"{count} requests were", text)
