"""Decides when to ask a certificate authority, by Let's Encrypt's Integration Guide. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, replace

MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
BACKOFF_MS = (MINUTE_MS, 10 * MINUTE_MS, 100 * MINUTE_MS, DAY_MS)
"""Pauses after the first, second, third and every further failure."""
ADVICE_MS = 6 * HOUR_MS
"""Time between two requests for the authority's advice on renewal (RFC 9773), unless it names another."""


@dataclass(frozen=True, slots=True)
class Subject:
    """The public name or IP address for which a certificate is ordered, and the URL of the ACME directory."""

    host: str
    authority: str


@dataclass(frozen=True, slots=True)
class Attempts:
    """The orders for one host at one authority. They are stored, so that a restart does not shorten a pause.

    Attributes:
        retry_ms: The node orders nothing before this time; a person may.
        blocked_ms: The authority wants no request before this time.
        error: Why the last order failed.
    """

    authority: str = ""
    host: str = ""
    failures: int = 0
    retry_ms: int = 0
    blocked_ms: int = 0
    error: str = ""

    def begun(self, now_ms: int) -> Attempts:
        """Count an order as failed before it is made, in case the node is killed during it."""
        pause_ms = BACKOFF_MS[min(self.failures, len(BACKOFF_MS) - 1)]
        return replace(self, failures=self.failures + 1, retry_ms=now_ms + pause_ms)

    def succeeded(self, now_ms: int, life_ms: int) -> Attempts:
        """Forget the failures. A pause remains, so that a wrong clock cannot cause one order after another."""
        return Attempts(self.authority, self.host, retry_ms=now_ms + min(life_ms // 4, ADVICE_MS))


def renewal_ms(from_ms: int, until_ms: int, advised_ms: int | None = None) -> int:
    """Return when to renew: at half of a life under ten days, else at two thirds, or earlier if advised."""
    life_ms = until_ms - from_ms
    latest_ms = until_ms - life_ms // (2 if life_ms < 10 * DAY_MS else 3)
    return latest_ms if advised_ms is None else min(advised_ms, latest_ms)
