"""Trials of a faster path to a machine that is linked already.

A trial is a handshake that is completed only if its answer comes clearly sooner than on the present link. Otherwise
the peer never gets a link, so a trial cannot make the path flap.

The answer must take at most 0.7 of the present round trip, and at least 10 ms less than that round trip.
"""

from __future__ import annotations

from dataclasses import dataclass

import trio

from mesh.base.errors import MeshError, Unreachable
from mesh.link.dial import HandshakeInitiator
from mesh.link.handshake import Session

SHARE_MAX = 0.7
"""A faster path takes at most this share of the present round trip."""
GAIN_S_MIN = 0.010
"""It also saves at least this much."""
AGAIN_S = 600.0
"""Time after which a route that was not faster is tried again, unless the present one has become clearly slower."""


def time_to_beat_s(round_trip_s: float, *, has_fewer_relays: bool = False) -> float:
    """Return the round trip below which a path is better than the present one; negative if none can be."""
    if has_fewer_relays:  # Each relay can fail, so it is enough not to be clearly slower.
        return max(round_trip_s / SHARE_MAX, round_trip_s + GAIN_S_MIN)
    return min(round_trip_s * SHARE_MAX, round_trip_s - GAIN_S_MIN)


@dataclass(frozen=True, slots=True)
class LostTrial:
    """A route that did not beat a time."""

    to_beat_s: float
    at_s: float

    def still_holds(self, to_beat_s: float, now_s: float) -> bool:
        """Return whether another trial would be pointless."""
        return now_s - self.at_s < AGAIN_S and to_beat_s * SHARE_MAX <= self.to_beat_s


class TimedInitiator:
    """The initiating side of a handshake that breaks off unless the answer comes within a time from now."""

    def __init__(self, initiator: HandshakeInitiator, within_s: float) -> None:
        self.hello = initiator.hello
        self._initiator = initiator
        self._deadline_s = trio.current_time() + within_s

    def _answer(self, reply: bytes) -> tuple[bytes, Session]:
        if trio.current_time() > self._deadline_s:
            raise Unreachable("that path is not faster")
        return self._initiator.answer_untrusted(reply)

    def _left(self, notice: bytes) -> MeshError:
        return self._initiator.left_untrusted(notice)

    answer_untrusted = _answer
    left_untrusted = _left
