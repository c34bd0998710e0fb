"""Causes of the errors with which agents give up a turn, and the pauses before another try; no I/O.

An agent's reader takes the cause from typed fields where it has some. Else the HTTP status decides, and without one
the words do.
"""

from __future__ import annotations

import re
from typing import Literal

Cause = Literal["outage", "login", "refusal", "other"]

FIRST_PAUSE_S = 60
PAUSE_S_MAX = 30 * 60
"""Longest pause between two tries while a model's service fails."""
_STATUS = re.compile(r'(?:^|API Error: |\bstatus:? |rejected \(|"code": ?)([45][0-9]{2})\b')
_LOGIN = re.compile(r"run /login|sign in again|token has expired|token (has been )?revoked", re.IGNORECASE)
_REFUSAL = re.compile(r"content.filter|(was|has been) flagged|usage polic", re.IGNORECASE)
_INCOMPLETE = "Incomplete response returned"
"""The service itself has ended the reply, although Codex words that as a lost connection."""
_OUTAGE = re.compile(
    r"connection (error|failed|refused|reset|closed|lost)|(unable to|cannot) connect|stream disconnected|fetch failed"
    r"|error sending request|request timed out|\bE(CONN[A-Z]+|NOTFOUND|AI_AGAIN|TIMEDOUT|NETUNREACH|HOSTUNREACH)\b"
    r"|overloaded|high demand|at capacity|server.error|rate.limit|temporarily limiting",
    re.IGNORECASE,
)
_USED_UP = re.compile(
    r"(usage|session|weekly|[0-9]+-hour) limit|(hit|reached) your .{0,40}(?<!rate )limit|out of (extra )?usage",
    re.IGNORECASE,
)


def cause_of(error: str, status: int | None = None) -> Cause:
    """Classify an agent's error, with the HTTP status if the agent states that apart; 0 means that no reply came."""
    if status is None and (stated := _STATUS.search(error)):
        status = int(stated[1])
    if status == 401 or (status in (None, 403) and _LOGIN.search(error)):
        return "login"
    if status in (None, 400) and _REFUSAL.search(error):
        return "refusal"
    if status is None:
        return "outage" if _OUTAGE.search(error) and _INCOMPLETE not in error else "other"
    return "outage" if status in (0, 408, 429) or status >= 500 else "other"


def is_forbidden(error: str) -> bool:
    """Tell whether an error states the status with which a service or a network's filter refuses a request."""
    stated = _STATUS.search(error)
    return stated is not None and stated[1] == "403"


def names_used_up_quota(error: str) -> bool:
    """Tell a used-up quota from a throttle, which has the same status."""
    return _USED_UP.search(error) is not None and "not your usage limit" not in error


def pause_s(tries: int) -> int:
    """Return the pause after a number of tries that have failed in a row."""
    return min(PAUSE_S_MAX, FIRST_PAUSE_S << max(0, tries - 1))
