"""The claims of this machine in one repository: asks for them, renews them, and stops believing them in time."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace

from node.base.messages.keeper import CLOSED, GONE, GRANTED, TAKEN, Answer, Ask, Free
from node.coordination.claims.exclusive.held_periods import HeldPeriods
from node.coordination.claims.exclusive.turn import EARLY_MS, RETRY_MS, Report, Settle, Turn
from node.coordination.claims.exclusive.view import ExclusiveClaim
from node.coordination.claims.exclusive.wire import wish_of

ANSWER_MS = 10_000
"""Longest wait for the keeper's answer; then it counts as out of reach."""
LOST_MS = 24 * 3_600_000
"""Time for which a lost claim denies its holder's writes, unless that frees it or claims again."""


@dataclass(frozen=True, slots=True)
class Own:
    """A claim that this machine holds or has lost.

    Attributes:
        term: That of the keeper that granted it.
        asked_ms: Steady time of the last request that was granted.
        until_ms: Steady time until which it is believed; if it is lost, since which it is not.
    """

    claim: ExclusiveClaim
    life_s: int
    term: tuple[int, bytes, bytes]
    asked_ms: int
    until_ms: int

    def is_believed(self, now_ms: int) -> bool:
        """Return whether its holder may write."""
        return self.claim.state == "held" and now_ms < self.until_ms


@dataclass(slots=True)
class Request:
    """A claim that somebody waits for; not stored, because a restart ends the wait.

    Attributes:
        callers: The ids by which it was asked for; they differ from the claim's when that is held already.
    """

    claim: ExclusiveClaim
    life_s: int
    since_ms: int
    leaves_ms: int
    callers: list[str]
    answer: Answer | None = None
    answered_ms: int = 0


@dataclass(slots=True)
class Holder:
    """This machine's side of its claims."""

    periods: HeldPeriods
    own: dict[str, Own] = field(default_factory=dict)
    requests: dict[str, Request] = field(default_factory=dict)
    _retry_ms: dict[str, int] = field(default_factory=dict)

    def load(self, turn: Turn, stored: Iterable[Own], *, rebooted: bool) -> None:
        """Take over the stored claims; a reboot ends them."""
        self.own = {one.claim.id: one for one in stored}
        for key in list(self.own) if rebooted else ():
            self.free(turn, key, "rebooted")

    def believed_ms(self, turn: Turn) -> int:
        """Return the time for which a claim of an earlier keeper is still believed."""
        assert turn.register is not None
        return max(
            [
                0,
                *(
                    turn.until(one.until_ms)
                    for one in self.own.values()
                    if one.claim.state == "held" and one.term != turn.register.term
                ),
            ]
        )

    def take(self, turn: Turn, claim: ExclusiveClaim, life_s: int, wait_ms: int) -> None:
        """Begin to wait for a claim, or for the renewal of the one that its holder has for these paths."""
        caller, term = claim.id, turn.register and turn.register.term
        for one in self.own.values():
            if (
                one.is_believed(turn.now_ms)
                and one.term == term
                and one.claim.paths == claim.paths
                and one.claim.owner == claim.owner
            ):
                claim = replace(one.claim, why=claim.why or one.claim.why)
        callers = self.requests[claim.id].callers if claim.id in self.requests else []
        self.requests[claim.id] = Request(claim, life_s, turn.now_ms, turn.now_ms + wait_ms, [*callers, caller])
        self._ask(turn, claim.id)

    def abandon(self, turn: Turn, caller: str) -> None:
        """Stop waiting, and give the claim back if it has just been granted."""
        for request in self.requests.values():
            if caller in request.callers:
                request.callers.remove(caller)
        self.free(turn, caller, "cancelled")

    def free(self, turn: Turn, key: str, cause: str) -> None:
        """End a claim, forget a lost one, or leave the queue."""
        if key in self.requests:
            self._settle(turn, key, answer=Answer(turn.repository, None, key, GONE, 0, 0, 0, None, 0))
        if (own := self.own.pop(key, None)) is not None:
            self._retry_ms.pop(key, None)
            turn.save("own", key, None)
            self._give_back(turn, key)
            if own.claim.state == "held":
                self.periods.end(turn, key, is_lost=False)
                turn.actions.append(Report("freed", own.claim, cause))

    def lose(self, turn: Turn, key: str, cause: str) -> None:
        """Stop believing a claim."""
        if (own := self.own.get(key)) is None or own.claim.state != "held":
            return
        if own.claim.holder.kind == "person":
            self.free(turn, key, cause)
            return
        claim = replace(own.claim, state="lost", expires_ms=turn.wall_ms - max(0, turn.now_ms - own.until_ms))
        self._put(turn, replace(own, claim=claim, until_ms=turn.now_ms))
        self.periods.end(turn, key, is_lost=True)
        turn.actions.append(Report("broken", claim, cause))

    def expire(self, turn: Turn) -> None:
        """Lose the claims that were not renewed in time."""
        for key, own in [(key, own) for key, own in self.own.items() if turn.now_ms >= own.until_ms]:
            if own.claim.state == "held":
                self.lose(
                    turn,
                    key,
                    "expired" if turn.register is None or own.term == turn.register.term else "keeper_changed",
                )
            elif turn.now_ms >= own.until_ms + LOST_MS:
                self.free(turn, key, "")

    def tick(self, turn: Turn, stopped: Collection[str]) -> None:
        """Repeat requests, give up those whose time is over, and renew each claim whose process runs after a third of
        its life.
        """
        for key, request in list(self.requests.items()):
            is_answered = request.answer is not None and turn.now_ms < request.answered_ms + ANSWER_MS
            if turn.now_ms >= request.leaves_ms and (is_answered or turn.now_ms >= request.since_ms + ANSWER_MS):
                self._settle(turn, key, answer=request.answer if is_answered else None)
        due = (
            key
            for key, one in self.own.items()
            if one.claim.process and key not in stopped and turn.now_ms >= one.asked_ms + one.life_s * 1000 // 3
        )
        for key in (*self.requests, *due):
            if turn.now_ms >= self._retry_ms.get(key, 0):
                self._ask(turn, key)

    def on_keeper(self, turn: Turn) -> None:
        """Send the requests to a keeper that has just become known."""
        for key in list(self.requests):
            self._ask(turn, key)

    def on_silence(self, turn: Turn) -> None:
        """Give up the requests that do not wait, because the keeper cannot be reached."""
        for key in [key for key, one in self.requests.items() if turn.now_ms >= one.leaves_ms]:
            self._settle(turn, key)

    def on_answer(self, turn: Turn, answer: Answer) -> None:
        """Take the answer of the keeper in office."""
        request, own = self.requests.get(answer.id), self.own.get(answer.id)
        if answer.verdict == GRANTED:
            self._on_grant(turn, answer, request, own)
        elif own is not None:
            if answer.verdict == GONE:
                self.lose(turn, answer.id, "revoked")
        elif request is not None and answer.verdict in (TAKEN, CLOSED) and turn.now_ms < request.leaves_ms:
            request.answer, request.answered_ms = answer, turn.now_ms
        elif request is not None:
            self._settle(turn, answer.id, answer=answer)

    def _on_grant(self, turn: Turn, answer: Answer, request: Request | None, own: Own | None) -> None:
        assert turn.register is not None
        if request is not None and (answer.stamp < request.since_ms or answer.life_s != request.life_s):
            request = None
        asked = request or own
        if (
            asked is None
            or answer.stamp > turn.now_ms
            or (own is not None and (own.claim.state != "held" or own.claim.token != answer.token))
        ):
            return
        end_ms = answer.stamp + answer.life_s * 1000
        until_ms = end_ms - (0 if asked.claim.holder.kind == "person" else EARLY_MS)
        if (
            until_ms <= turn.now_ms
            or answer.life_s != asked.life_s
            or (own is not None and answer.stamp < own.asked_ms)
        ):
            return
        since_ms = own.claim.since_ms if own else turn.wall_ms
        claim = replace(
            asked.claim,
            state="held",
            token=answer.token,
            since_ms=since_ms,
            expires_ms=turn.wall_ms + end_ms - turn.now_ms,
        )
        self._put(turn, Own(claim, answer.life_s, turn.register.term, answer.stamp, until_ms))
        if own is None:
            for other in [one.claim for one in self.own.values() if one.claim.state == "lost"]:
                if other.owner == claim.owner and other.overlap(claim.paths):
                    self.free(turn, other.id, "")
            self.periods.begin(turn, claim)
            turn.actions.append(Report("taken", claim))
        if request is not None:
            self._settle(turn, claim.id, claim=claim)

    def _ask(self, turn: Turn, key: str) -> None:
        request, own = self.requests.get(key), self.own.get(key)
        if turn.register is None:
            return
        if own is not None and (own.claim.state != "held" or own.term != turn.register.term):
            if request is not None:
                self._settle(turn, key, answer=Answer(turn.repository, None, key, GONE, 0, 0, 0, None, 0))
            return
        asked = request or own
        assert asked is not None
        wait_ms, waited_ms = (turn.until(request.leaves_ms), turn.now_ms - request.since_ms) if request else (0, 0)
        ask = Ask(
            turn.repository,
            turn.register,
            wish_of(asked.claim, asked.life_s),
            asked.claim.token or 0,
            turn.now_ms,
            wait_ms,
            waited_ms,
        )
        self._retry_ms[key] = turn.now_ms + RETRY_MS
        turn.send(turn.register.keeper, ask)

    def _settle(
        self, turn: Turn, key: str, *, claim: ExclusiveClaim | None = None, answer: Answer | None = None
    ) -> None:
        request = self.requests.pop(key)
        turn.actions.extend(Settle(caller, claim, answer) for caller in request.callers)
        if key not in self.own:
            self._retry_ms.pop(key, None)
            if answer is None or answer.verdict == GONE or request.leaves_ms > request.since_ms:
                self._give_back(turn, key)

    def _give_back(self, turn: Turn, key: str) -> None:
        if turn.register is not None:
            turn.send(turn.register.keeper, Free(turn.repository, turn.register, key))

    def _put(self, turn: Turn, own: Own) -> None:
        self.own[own.claim.id] = own
        turn.save("own", own.claim.id, own)
