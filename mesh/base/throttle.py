"""The pause of a loop that works after each change."""

from __future__ import annotations

import trio


async def throttle(seconds: float) -> None:
    """Sleep while work may be pending: for a rate limit, or so that several changes are handled together.

    Tests end this pause early when they wait for a node to catch up. So the caller must be correct after a pause of any
    length. A period, a retry, or a wait for another program is a plain sleep.
    """
    await trio.sleep(seconds)
