"""Runs a POST once, however often it arrives: browsers and the page repeat a request whose connection broke.

The work runs apart from the connection, so that it is never left half done, and a repeat waits for its outcome.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from mesh.base.errors import MeshError, OurFault, Refused
from node.base.supervisor import contained
from node.web.route import encode

KEPT_S = 600.0
"""Seconds for which an outcome is kept."""
KEPT_MAX = 256
"""Requests that are kept for one token and route; a further one replaces the oldest that is done, or is refused."""
LATE_S = 120.0
"""Age at which a repeat no longer runs in place of a request that never arrived."""

Work = Callable[[], Awaitable[object]]


@dataclass(slots=True)
class _Outcome:
    owner: str
    done: trio.Event = field(default_factory=trio.Event)
    until_s: float = math.inf
    reply: object = None
    error: MeshError | None = None


class Repeats:
    """The outcomes of the latest requests."""

    def __init__(self) -> None:
        self._outcomes: dict[bytes, _Outcome] = {}
        self._started_s = math.inf
        self._start, self._to_start = trio.open_memory_channel[tuple[_Outcome, Work]](math.inf)

    async def run(self) -> None:
        """Do the work of the requests, until cancelled."""
        self._started_s = trio.current_time()
        try:
            async with trio.open_nursery() as nursery:
                async for outcome, work in self._to_start:
                    nursery.start_soon(_finish, outcome, work)
        finally:
            self._outcomes.clear()  # Nobody could wait for the end of cancelled work.

    async def once(self, owner: str, request: object, age_s: int, work: Work) -> object:
        """Return the reply of the work, or of the same request's earlier work. If cancelled, the work goes on.

        Args:
            owner: The token and the route.
            request: JSON values that are equal for a request and its repeats.
            age_s: Seconds since the client first sent it.
            work: Does what the request asks for.

        Raises:
            MeshError: The work has failed, or was not begun.
        """
        now_s = trio.current_time()
        self._outcomes = {name: kept for name, kept in self._outcomes.items() if now_s < kept.until_s}
        name = hashlib.sha256(encode([owner, request])).digest()
        if name not in self._outcomes:
            self._make_room(owner)
            self._outcomes[name] = _Outcome(owner)
            if age_s and age_s >= min(KEPT_S, now_s - self._started_s):
                work = _refuse_forgotten
            elif age_s > LATE_S:
                work = _refuse_late
            # A refusal is kept too, since the first request may still be on its way.
            self._start.send_nowait((self._outcomes[name], work))
        outcome = self._outcomes[name]
        await outcome.done.wait()
        if outcome.error is not None:
            raise outcome.error
        return outcome.reply

    def _make_room(self, owner: str) -> None:
        names = [name for name, kept in self._outcomes.items() if kept.owner == owner]
        if len(names) < KEPT_MAX:
            return
        oldest = next((name for name in names if self._outcomes[name].done.is_set()), None)
        if oldest is None:
            raise Refused("too many requests are running", reason="limit", hint="try it again in a minute")
        del self._outcomes[oldest]


async def _finish(outcome: _Outcome, work: Work) -> None:
    with contained("a request of the HTTP interface") as failure:
        try:
            outcome.reply = await work()
        except MeshError as error:
            outcome.error = error
    if failure.error is not None:
        outcome.error = OurFault("the request failed because of an error in the node")
    outcome.until_s = trio.current_time() + KEPT_S
    outcome.done.set()


async def _refuse_forgotten() -> object:
    raise Refused("it is not known whether this arrived", reason="forgotten", hint="check before you try it again")


async def _refuse_late() -> object:
    raise Refused("this did not arrive in time, so nothing was done", reason="late")
