"""Tests of the handler of `pair`: the listed machines, time-outs and refusals."""

from __future__ import annotations

import os
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import MeshError, Refused, Unreachable, mesh_error_in
from mesh.discovery.discovery import Sighting
from mesh.join.pair_session import PairSessions
from mesh.join.sas import Introduction, SasResponder
from mesh.replica import store
from node.base.operations.call import Call
from node.machines.membership import pair as room
from node.machines.membership.pair import SHOWN_MAX, NearbyMachines, PairHandlers

MINE = Introduction("studio", b"s" * 16, bytes(32), "ana", 1, True, True)
THEIRS = Introduction("mini", b"m" * 16, bytes(32), "ana", 2, True, True)
LOW, HIGH = "a" * 16, "z" * 16


def sighting(instance: str = HIGH, name: str | None = "mini", host: str = "10.0.0.5") -> Sighting:
    return Sighting(instance, ((host, 9847),), None, 0.0, name)


class FakeCall:
    """What a verb is given: its events are kept, its signals come from the test."""

    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []
        self.post, self.signals = trio.open_memory_channel[str](16)
        self.when: Callable[[dict[str, Any]], None] = lambda event: None

    async def event(self, event: dict[str, Any]) -> None:
        self.events.append(dict(event))
        self.when(event)

    note = Call.note

    def kinds(self) -> list[str]:
        return [event["kind"] for event in self.events]


class FakeDiscovery:
    """A LAN on which these machines are seen at once."""

    def __init__(self, *seen: Sighting, instance: str = LOW) -> None:
        self.instance, self.seen, self.state, self.shown = instance, list(seen), ("on", ""), [""]
        self.deaf = False

    async def is_deaf(self) -> bool:
        return self.deaf

    def showing(self, name: str) -> Any:
        @contextmanager
        def shown() -> Any:
            self.shown.append(name)
            try:
                yield
            finally:
                self.shown.append("")

        return shown()

    async def browse(self, timeout_s: float) -> list[Sighting]:
        await trio.sleep(0.01)
        return self.seen


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A verb over a real meeting; the rest is what the test says."""
    database = Database(tmp_path / "mesh.db", store.SCHEMA)
    meeting = PairSessions(database, lambda: Now(1_800_000_000_000, 0.0), os.urandom)
    monkeypatch.setattr(room, "LOOK_S", 20)
    monkeypatch.setattr(room, "AGAIN_S", 0.1)
    pairing = SimpleNamespace(
        meeting=meeting,
        standing=lambda alone: Introduction(
            *(getattr(MINE, n) for n in ("name", "mesh", "public_key", "owner_name", "founded_s")), alone, made.able
        ),
    )
    letting_in = SimpleNamespace(
        pairing=pairing,
        discovery=FakeDiscovery(sighting()),
        obstacles=lambda: made.obstacles,
        replica=SimpleNamespace(
            members=lambda: made.members,
            me=SimpleNamespace(state="live"),
            describe_admins=lambda: "an admin machine",
            advise_without_admin=str,
        ),
        dial_join=None,
    )
    made = SimpleNamespace(meeting=meeting, letting_in=letting_in, able=True, obstacles="", members=[], call=FakeCall())
    yield made
    database.close()


async def outcome(world: Any) -> MeshError:
    """Run the verb, which must fail; gives the error a person reads."""
    found: list[MeshError | None] = []
    try:
        await PairHandlers(world.letting_in, 9847).pair(world.call)
    except* MeshError as group:
        found.append(mesh_error_in(group))
    assert world.letting_in.discovery is None or world.letting_in.discovery.shown[-1] == "", "the name is shown no more"
    with world.meeting.run():
        """The next run may begin."""
    assert found, "it did not fail"
    assert found[0] is not None
    return found[0]


async def test_nobody_there_is_unreachable_and_says_where_to_run_what(autojump_clock, world):
    world.letting_in.discovery.seen = [sighting(name=None), sighting(instance="foreign"), sighting(instance=LOW)]
    error = await outcome(world)
    assert isinstance(error, Unreachable)
    assert "on both machines" in error.hint
    assert world.call.kinds() == ["looking"], "only others that pair, under names our kind makes, are shown"


async def test_nobody_who_chooses_is_a_timeout_and_an_end_gives_up(autojump_clock, world):
    error = await outcome(world)
    assert (error.reason, world.call.kinds()) == ("timeout", ["looking", "found"])
    world.call.post.send_nowait("digits 1")
    world.call.post.send_nowait("choose 7")
    world.call.post.send_nowait("end")
    world.call.events.clear()
    assert (await outcome(world)).reason == "given_up"
    assert {"kind": "again", "reason": "number"} in world.call.events


async def test_a_machine_that_may_neither_let_in_nor_move_or_cannot_look_is_told_at_once(world):
    world.able, world.obstacles = False, "1 other machine"
    assert (await outcome(world)).reason == "role"
    world.letting_in.discovery = None
    assert (await outcome(world)).reason == "no_discovery"


async def test_a_search_that_finds_nothing_names_what_may_block_it(autojump_clock, world, monkeypatch):
    world.letting_in.discovery.seen = []
    world.letting_in.discovery.deaf = True
    monkeypatch.setattr(room, "DARWIN", False)
    assert "UDP port 5353" in (await outcome(world)).hint
    monkeypatch.setattr(room, "DARWIN", True)
    assert "Privacy & Security > Local Network" in (await outcome(world)).hint


@pytest.mark.parametrize("instance", [LOW, HIGH])
@pytest.mark.parametrize(
    ("fault", "why"),
    [
        (Refused("not let in", reason="not_let_in"), "was not chosen there"),
        (Unreachable("10.0.0.5:9847: no route"), "10.0.0.5:9847: no route, and it did not connect to TCP port 9847"),
    ],
)
async def test_one_that_was_chosen_and_does_not_begin_is_unreachable(
    autojump_clock, world, instance: str, fault: MeshError, why: str
):
    """Nothing was revealed, so it is asked again until the end."""
    dialled: list[str] = []

    @asynccontextmanager
    async def dial(address: str) -> AsyncIterator[Any]:
        dialled.append(address)
        raise fault
        yield

    world.letting_in.dial_join = dial
    world.letting_in.discovery.instance = instance
    world.letting_in.discovery.seen = [sighting(HIGH if instance == LOW else LOW)]
    world.call.when = lambda event: world.call.post.send_nowait("choose 1") if event["kind"] == "found" else None
    error = await outcome(world)
    assert isinstance(error, Unreachable)
    assert "mini did not pair" in error.message
    assert why in error.message
    assert len(dialled) > 2
    assert not world.meeting.waits
    is_reached = isinstance(fault, Refused)
    assert ("let TCP port 9847 through" in error.hint) is not is_reached
    assert world.call.kinds().count("note") == (0 if is_reached else 1)


class Line:
    """One end of a connection on which each message takes a random time."""

    remote = "10.0.0.5:9847"

    def __init__(self, out: Any, into: Any, draw: random.Random) -> None:
        self.out, self.into, self._draw = out, into, draw

    async def send(self, message: bytes) -> None:
        await trio.lowlevel.checkpoint()
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            self.out.send_nowait(message)

    async def receive(self) -> bytes:
        try:
            message = await self.into.receive()
        except trio.EndOfChannel:
            raise Unreachable("gone") from None
        await trio.sleep(self._draw.choice((0, 0.1, 0.2)))
        return message


@pytest.mark.parametrize("reachable", [(LOW, HIGH), (LOW,), (HIGH,)])
async def test_both_machines_use_the_same_connection_and_one_attempt(autojump_clock, monkeypatch, reachable):
    """Also if their connections cross; the seeds vary who is first at each step."""

    async def go_on(self, run, pipe, met, addresses) -> object:
        await trio.sleep(1)
        return met

    async def spend(write) -> bool:
        spent.append(write)
        await trio.sleep(draw.choice((0, 0.1)))
        return True

    async def serve(other: str, line: Line) -> None:
        with line.out, suppress(MeshError):
            await meetings[other].serve(await line.receive(), line)

    async def side(me: str, other: str, mine: Introduction) -> None:
        @asynccontextmanager
        async def dial(address: str) -> AsyncIterator[Any]:
            await trio.sleep(draw.choice((0, 0.1, 0.2)))
            if other not in reachable or not meetings[other].waits:
                raise Unreachable("no answer")
            forth, back = trio.open_memory_channel[bytes](4), trio.open_memory_channel[bytes](4)
            nursery.start_soon(serve, other, Line(back[0], forth[1], draw))
            with forth[0]:
                yield Line(forth[0], back[1], draw)

        letting_in = SimpleNamespace(pairing=SimpleNamespace(meeting=meetings[me]), dial_join=dial)
        run = room._PairRun(FakeCall(), mine, trio.current_time() + 20, lambda: None)
        chosen = room.NearbyMachine(other, "other", ("10.0.0.5:9847",))
        agreed[me] = await PairHandlers(letting_in, 9847)._meet(run, chosen, FakeDiscovery(instance=me))

    monkeypatch.setattr(PairHandlers, "_go_on", go_on)
    for seed in range(25):
        draw, spent, agreed = random.Random(seed), [], {}
        meetings = {name: PairSessions(SimpleNamespace(write=spend), None, os.urandom) for name in (LOW, HIGH)}
        async with trio.open_nursery() as nursery:
            nursery.start_soon(side, LOW, HIGH, MINE)
            nursery.start_soon(side, HIGH, LOW, THEIRS)
        assert agreed[LOW].judge(agreed[HIGH].shown) == agreed[HIGH].judge(agreed[LOW].shown) == "right", seed
        assert len(spent) == 2, seed


@pytest.mark.parametrize("after", [1, 2])
async def test_a_run_whose_key_is_out_is_never_begun_again_by_itself(mock_clock, world, after: int):
    """A peer that hangs up once it has seen the key has had its guess."""
    mock_clock.rate = 1
    if after == 1:  # The other case waits for a thread, during which the clock must not jump.
        mock_clock.autojump_threshold = 0
    begun: list[int] = []

    class Peer:
        remote = "10.0.0.5:9847"
        sent = 0

        def __init__(self) -> None:
            begun.append(1)
            self.answerer: SasResponder | None = None

        async def send(self, message: bytes) -> None:
            self.sent += 1
            self.answerer = self.answerer or SasResponder(THEIRS, message, entropy=os.urandom)

        async def receive(self) -> bytes:
            if self.sent < after and self.answerer is not None:
                return self.answerer.reply
            raise Unreachable("gone")

    @asynccontextmanager
    async def dial(address: str) -> AsyncIterator[Any]:
        yield Peer()

    world.letting_in.dial_join = dial
    world.call.when = lambda event: world.call.post.send_nowait("choose 1") if event["kind"] == "found" else None
    error = await outcome(world)
    assert isinstance(error, Unreachable)
    assert (len(begun) == 1) is (after == 2), "before the key is out nothing was spent, and it is asked again"


async def test_only_so_many_are_shown_and_borrowed_names_are_marked():
    call = FakeCall()
    choice = NearbyMachines(call, {"mini": "mini~aaaa of your mesh is called so too"})  # type: ignore[arg-type]
    names = ["Mini", "ｍｉｎｉ", "mіni", "büro", "other"]
    for number in range(SHOWN_MAX + 3):
        await choice.offer(sighting(chr(ord("a") + number) * 16, names[number % len(names)]))
    warnings = [event["warning"] for event in call.events if event["kind"] == "found"]
    assert len(warnings) == SHOWN_MAX
    assert warnings[0] == warnings[1] == "mini~aaaa of your mesh is called so too"
    assert "look like other letters" in str(warnings[2])
    assert warnings[3:5] == [None, None]
    assert call.kinds().count("note") == 1
    await choice.offer(sighting("a" * 16, "renamed", host="10.0.0.77"))
    first = choice.chosen("1")
    assert first is not None
    assert (first.name, first.addresses) == ("Mini", ("10.0.0.77:9847",)), (
        "the name that was shown is the one that is chosen"
    )
    for word in ("", "0", str(SHOWN_MAX + 1), "-1", "x", "１", "9999999"):
        assert choice.chosen(word) is None


def test_a_machine_that_left_does_not_count_as_a_namesake(world):
    world.members += [
        SimpleNamespace(name="mini", node=bytes(16), is_in=False),
        SimpleNamespace(name="tower", node=bytes(16), is_in=True, state="stale"),
    ]
    assert sorted(PairHandlers(world.letting_in, 9847)._names(MINE)) == ["studio", "tower"]


async def test_a_removed_admin_is_told_to_leave_before_it_pairs(autojump_clock, world):
    world.obstacles, world.letting_in.replica.me.state = "1 other machine", "expelled"
    error = await outcome(world)
    assert (error.reason, "machine leave" in error.hint, world.call.events) == ("role", True, [])
