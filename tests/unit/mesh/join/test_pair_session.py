"""Runs of `pair` on both sides: what the digits decide, and that three failed runs in ten minutes are all there are."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import trio
import trio.testing

from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.join import pair_session as room
from mesh.join.pair_session import TRIES_MAX, TRIES_S, PairSessions
from mesh.join.pipe import next_message
from mesh.join.sas import KeyAgreement, SasResponder
from mesh.replica import store
from tests.unit.mesh.join.test_sas import FRESH, NAMES, STUDIO


class End:
    """One end of a line; ``cut`` ends it before that many messages were sent.

    Where ``lingers``, a message has been read and acted on before its sender goes on, as on a busy machine.
    """

    remote = "10.0.0.9:1"
    lingers = False

    def __init__(
        self, out: trio.MemorySendChannel[bytes], into: trio.MemoryReceiveChannel[bytes], cut: int = 99
    ) -> None:
        self.out, self.into, self.cut, self.sent = out, into, cut, 0

    async def send(self, message: bytes) -> None:
        if self.sent >= self.cut:
            self.out.close()
            raise Unreachable("cut")
        self.sent += 1
        try:
            await self.out.send(message)
            if self.lingers:
                await trio.testing.wait_all_tasks_blocked()
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            raise Unreachable("gone") from None

    async def receive(self) -> bytes:
        try:
            return await self.into.receive()
        except (trio.EndOfChannel, trio.ClosedResourceError):
            raise Unreachable("gone") from None

    def close(self) -> None:
        self.out.close()
        self.into.close()


def line(cut: int = 99, cut_there: int = 99) -> tuple[End, End]:
    one, other = trio.open_memory_channel[bytes](4), trio.open_memory_channel[bytes](4)
    return End(one[0], other[1], cut), End(other[0], one[1], cut_there)


class Machine:
    """One machine's meeting over a real database, with a clock the test sets."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.wall_s = 1_800_000_000
        self.asked: list[str] = []
        self.rights = 0
        self.open()

    def open(self) -> None:
        self.database = Database(self.folder / "mesh.db", store.SCHEMA)
        self.meeting = PairSessions(self.database, lambda: Now(self.wall_s * 1000, 0.0), os.urandom)

    @property
    def tries(self) -> int:
        return len(self.meeting._tries(self.database.reader))

    async def right(self) -> None:
        self.rights += 1


Typed = Callable[[KeyAgreement, KeyAgreement], list[str]]


class Two:
    """Both machines, and what each person types once both screens show digits."""

    def __init__(self, folder: Path) -> None:
        self.studio, self.mini = Machine(folder / "studio"), Machine(folder / "mini")

    def close(self) -> None:
        for machine in (self.studio, self.mini):
            machine.database.close()

    async def pair(self, typed: tuple[Typed, Typed], *, cut: int = 99, cut_there: int = 99) -> list[str]:
        """One run; gives what came of it on studio, which starts, and on mini."""
        here, there = line(cut, cut_there)
        mets: dict[int, KeyAgreement] = {}
        outcome = ["", ""]

        async def side(number: int, machine: Machine, pipe: End, meet: Callable[[], Awaitable[KeyAgreement]]) -> None:
            try:
                with machine.meeting.run():
                    mets[number] = await meet()
                    while len(mets) < 2 and not outcome[1 - number]:
                        await trio.testing.wait_all_tasks_blocked()
                    words = iter(typed[number](mets[number], mets[1 - number]) if len(mets) == 2 else [])

                    async def read_typed(why: str) -> str:
                        machine.asked.append(why)
                        for word in words:
                            return word
                        await trio.sleep_forever()
                        raise AssertionError

                    await machine.meeting.agree(pipe, mets[number], read_typed, machine.right)
                    outcome[number] = "agreed"
            except MeshError as error:
                outcome[number] = error.reason if isinstance(error, Refused) else error.kind
            finally:
                pipe.close()

        async def answer() -> KeyAgreement:
            with self.mini.meeting.waiting(NAMES) as waiting:
                nursery.start_soon(serve)
                with waiting.dialling:
                    await trio.sleep_forever()
                return await self.mini.meeting.answer(waiting, FRESH)

        async def serve() -> None:
            await self.mini.meeting.serve(await there.receive(), there)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(side, 0, self.studio, here, lambda: self.studio.meeting.start(here, STUDIO, NAMES))
            nursery.start_soon(side, 1, self.mini, there, answer)
        return outcome


def other_screen(mine: KeyAgreement, theirs: KeyAgreement) -> list[str]:
    return [theirs.shown]


def wrong(mine: KeyAgreement, theirs: KeyAgreement) -> list[str]:
    return [next(d for d in ("000000", "000001", "000002") if d not in (mine.shown, theirs.shown))]


def nothing(mine: KeyAgreement, theirs: KeyAgreement) -> list[str]:
    return []


@pytest.fixture
def two(tmp_path: Path):
    made = Two(tmp_path)
    yield made
    made.close()


async def test_right_digits_on_both_sides_agree_and_cost_nothing(two: Two):
    assert await two.pair((other_screen, other_screen)) == ["agreed", "agreed"]
    assert (two.studio.tries, two.mini.tries) == (0, 0)
    assert (two.studio.rights, two.mini.rights) == (1, 1)


@pytest.mark.parametrize("lingers", [False, True])
@pytest.mark.parametrize("other", [other_screen, nothing])
@pytest.mark.parametrize("who", [0, 1])
async def test_wrong_digits_on_one_side_end_it_on_both(
    two: Two, who: int, other: Typed, lingers: bool, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(End, "lingers", lingers)
    typed = (wrong, other) if who == 0 else (other, wrong)
    assert await two.pair(typed) == ["wrong_digits", "wrong_digits"]
    assert (two.studio.tries, two.mini.tries) == (1, 1)


async def test_a_slip_that_cannot_come_from_the_other_screen_is_asked_again(two: Two):
    def slips(mine: KeyAgreement, theirs: KeyAgreement) -> list[str]:
        return ["12", mine.shown, f"{theirs.shown[:3]} {theirs.shown[3:]}"]

    assert await two.pair((slips, other_screen)) == ["agreed", "agreed"]
    assert two.studio.asked == ["", "malformed", "own"]


async def test_without_digits_both_give_up_in_time(two: Two, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(room, "DIGITS_S", 0.3)
    outcome = await two.pair((nothing, other_screen))
    assert "timeout" in outcome
    assert set(outcome) <= {"timeout", "unreachable"}, "who gives up first hangs up"
    assert (two.studio.tries, two.mini.tries) == (1, 1)


@pytest.mark.parametrize(
    ("cut", "cut_there", "tries"),
    [(0, 99, (0, 0)), (1, 99, (1, 1)), (2, 99, (1, 1)), (99, 0, (0, 1)), (99, 1, (1, 1)), (99, 2, (1, 1))],
)
async def test_a_pairing_counts_as_an_attempt_once_the_key_is_revealed(
    two: Two, cut: int, cut_there: int, tries: tuple[int, int]
):
    """A side that has seen the keys can compute both digits, so ending the run then must not make it uncounted."""

    if cut == 0:
        here, _ = line(0)
        with two.studio.meeting.run(), pytest.raises(Unreachable):
            await two.studio.meeting.start(here, STUDIO, NAMES)
        assert not two.studio.meeting.revealed
    else:
        assert "agreed" not in await two.pair((other_screen, other_screen), cut=cut, cut_there=cut_there)
    assert (two.studio.tries, two.mini.tries) == tries


async def test_three_failed_runs_are_all_there_are_for_ten_minutes_also_after_a_restart(two: Two):
    """No silent retry, and no more guesses than for a code."""
    for _ in range(TRIES_MAX):
        assert await two.pair((wrong, other_screen)) == ["wrong_digits", "wrong_digits"]
        two.studio.wall_s += 10
    for machine in (two.studio, two.mini):
        machine.database.close()
        machine.open()
        with pytest.raises(Refused, match="3 pairings failed") as refused, machine.meeting.run():
            raise AssertionError("a fourth run began")
        assert refused.value.reason == "limit"
    two.studio.wall_s += TRIES_S - 15
    two.mini.wall_s += TRIES_S
    assert (two.studio.tries, two.mini.tries) == (1, 0)
    assert await two.pair((other_screen, other_screen)) == ["agreed", "agreed"]
    assert two.studio.tries == 1, "only the run that agreed is taken back"
    two.studio.wall_s -= 10 * TRIES_S
    assert two.studio.tries == 0, "a clock that was wrong by far locks nobody out"


async def test_one_run_at_a_time(two: Two):
    with two.studio.meeting.run(), pytest.raises(Refused, match="another `pair`"), two.studio.meeting.run():
        raise AssertionError("a second run began")
    with two.studio.meeting.run():
        pass


async def test_only_the_machine_that_was_chosen_is_taken_and_only_once(two: Two):
    """An unexpected machine that connects first uses no attempt."""
    meeting = two.mini.meeting
    hello = b"HP1\x01" + b"".join(NAMES) + bytes(32)
    stranger = b"HP1\x01" + b"x" * 16 + NAMES[1] + bytes(32)
    for first in (hello, stranger):
        with pytest.raises(Refused):
            await meeting.serve(first, line()[1])
    with meeting.waiting(NAMES) as waiting:
        assert meeting.waits
        with pytest.raises(Refused), trio.fail_after(5):
            await meeting.serve(stranger, line()[1])
        with pytest.raises(PeerFault):
            await meeting.serve(hello + b"x", line()[1])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(meeting.serve, hello, line()[1])
            with waiting.dialling:
                await trio.sleep_forever()
            assert not meeting.waits, "the door is shut behind the first"
            with pytest.raises(Refused):
                await meeting.serve(hello, line()[1])
            waiting.over.set()
    assert two.mini.tries == 0


async def test_a_damaged_attempt_list_counts_as_empty(two: Two):
    await two.mini.database.write(lambda connection: store.put_fact(connection, "pair tries", b"\xff"))
    assert two.mini.tries == 0


async def test_a_silent_peer_is_given_up(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("mesh.join.pipe.STEP_TIMEOUT_S", 0.05)
    here, _there = line()
    with pytest.raises(Unreachable, match="stopped answering"):
        await next_message(here)


async def test_a_malformed_pairing_result_ends_the_pairing(two: Two):
    here, there = line()
    with two.studio.meeting.run():
        async with trio.open_nursery() as nursery:

            async def mini() -> None:
                with two.mini.meeting.waiting(NAMES) as waiting:
                    waiting.hello, waiting.pipe = await there.receive(), there
                    await two.mini.meeting.answer(waiting, FRESH)
                await there.send(b"nonsense")

            nursery.start_soon(mini)
            met = await two.studio.meeting.start(here, STUDIO, NAMES)

        async def read_typed(why: str) -> str:
            return await trio.sleep_forever()  # type: ignore[return-value]

        with pytest.raises(PeerFault):
            await two.studio.meeting.agree(here, met, read_typed, two.studio.right)
    assert two.studio.tries == 1


async def test_the_failure_that_locks_pairing_says_so(two: Two):
    for _ in range(TRIES_MAX - 1):
        await two.pair((wrong, other_screen))
    meeting = two.studio.meeting
    run = meeting.run
    hints = []

    @contextmanager
    def watched() -> Iterator[None]:
        try:
            with run():
                yield
        except Refused as refusal:
            hints.append(refusal.hint)
            raise

    meeting.run = watched  # type: ignore[method-assign]
    await two.pair((wrong, other_screen))
    assert hints[0].startswith("pairing is locked for up to 10 minutes; then run")


async def test_of_two_crossing_connections_the_one_with_precedence_stays(two: Two):
    meeting, (here, there) = two.studio.meeting, line()
    with meeting.waiting(NAMES[::-1]), trio.fail_after(5):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(meeting.start, here, STUDIO, NAMES)
            await there.receive()
            with pytest.raises(Refused, match="own connection"):
                await meeting.serve(
                    b"HP1\x01" + NAMES[1] + NAMES[0] + bytes(32), line()[1], nursery.cancel_scope.cancel
                )
            nursery.cancel_scope.cancel()
        assert meeting.waits


async def test_a_run_that_began_under_a_wrong_clock_reveals_no_key_past_the_limit(two: Two):
    for _ in range(TRIES_MAX):
        await two.pair((wrong, other_screen))
    here, there = line(cut=1)
    two.studio.wall_s += TRIES_S

    async def answer() -> None:
        await there.send(SasResponder(FRESH, await there.receive(), entropy=os.urandom).reply)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        with two.studio.meeting.run():
            two.studio.wall_s -= TRIES_S
            with pytest.raises(Refused, match="3 pairings failed"):
                await two.studio.meeting.start(here, STUDIO, NAMES)
    assert here.sent == 1
