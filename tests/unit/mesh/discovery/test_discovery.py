"""Discovery as the node uses it: real multicast on loopback, with addresses given by the test."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from itertools import pairwise

import pytest
import trio

from mesh.discovery import discovery as room
from mesh.discovery.announcements import SERVICE_TYPE
from mesh.discovery.discovery import Discovery, Sighting, Timings, open_discovery
from mesh.discovery.interfaces import LocalAddress
from mesh.discovery.mdns import Announcement, MdnsResponder, NoMulticast

FAST = Timings((0.2, 0.4), (0.5, 1.0), 0.1, (0.1, 0.4), 2.0, 5.0, 0.0)
LOOPBACK = LocalAddress("lo", 1, "127.0.0.1", 8, True)
TAG = "abcdefghijkl2"


def announced(discovery) -> tuple[tuple[str, int], ...]:
    """Return the addresses and the port that a machine announces now."""
    own = discovery._announced
    if not own:
        return ()
    return tuple((host, own.port) for host in own.addresses)


def _open(port: int, *, tag: Callable[[], str] = lambda: TAG, **more: object) -> AbstractAsyncContextManager[Discovery]:
    settings = {"interfaces": ["127.0.0.1"], "advertise": None, "pace": FAST, **more}
    return open_discovery(port, settings.pop("advertise"), tag, **settings)


async def _until(condition: Callable[[], bool], time_s: float = 30.0) -> None:
    with trio.fail_after(time_s):
        while not condition():  # noqa: ASYNC110 - what is waited for happens in another thread
            await trio.sleep(0.01)


def _find(discovery: Discovery, other: Discovery) -> Sighting | None:
    return next((kept for kept in discovery.current() if kept.instance == other.instance), None)


async def _next_of(discovery: Discovery, other: Discovery) -> Sighting:
    with trio.fail_after(30):
        async for sighting in discovery.sightings:
            if sighting.instance == other.instance:
                return sighting
    raise AssertionError("the channel ended")


async def test_two_nodes_on_one_host_find_each_other_by_loopback() -> None:
    async with _open(7001) as one, _open(7002) as other:
        told = await _next_of(one, other)
        assert told.addresses == (("127.0.0.1", 7002),)
        assert told.tag == TAG
        await _until(lambda: _find(other, one) is not None)
        await _until(lambda: one.state == ("on", "this machine only: no other network interface is up"))
        assert announced(one) == (("127.0.0.1", 7001),)
        assert _find(one, one) is None, "nobody sights itself"
        assert one.instance != other.instance


async def test_a_name_is_announced_only_during_pairing() -> None:
    async with _open(7001) as one, _open(7002) as other:
        await _until(lambda: _find(one, other) is not None)
        assert _find(one, other).pairing is None
        with other.showing("mini"):
            await _until(lambda: _find(one, other).pairing == "mini")
        await _until(lambda: _find(one, other).pairing is None)


async def test_exiting_withdraws_the_announcement_and_ends_the_channel() -> None:
    async with _open(7001) as one:
        async with _open(7002) as other:
            await _next_of(one, other)
            channel = other.sightings.clone()
        with channel, trio.fail_after(30):
            assert [sighting async for sighting in channel if sighting.instance == other.instance] == []
        await _until(lambda: _find(one, other) is None)


async def test_leaving_by_cancellation_ends_it_too() -> None:
    with trio.CancelScope() as scope:
        async with _open(7001) as one:
            await _until(lambda: one.state[0] == "on")
            scope.cancel()
            await trio.sleep_forever()
    assert scope.cancelled_caught


async def test_a_new_tag_shows_by_itself_and_at_once_when_asked() -> None:
    tags = {7001: TAG}
    slow = Timings((30.0,), (30.0, 30.0), 30.0)
    async with _open(7001, tag=lambda: tags[7001], pace=slow) as one, _open(7002) as other:
        await _until(lambda: _find(other, one) is not None)
        await _until(lambda: one.state[0] == "on")
        tags[7001] = "bbbbbbbbbbbbb"
        one.update()
        await _until(lambda: (found := _find(other, one)) is not None and found.tag == "bbbbbbbbbbbbb")
    async with _open(7003, tag=lambda: tags[7001]) as one, _open(7004) as other:
        await _until(lambda: _find(other, one) is not None)
        tags[7001] = "ccccccccccccc"
        await _until(lambda: (found := _find(other, one)) is not None and found.tag == "ccccccccccccc")


async def test_everybody_is_asked_at_the_start_in_a_new_network_and_on_demand_not_every_round(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    local, asked, rounds = [LOOPBACK], [0], [0]
    ask, announce = MdnsResponder.ask, MdnsResponder.announce

    async def counted_ask(responder: MdnsResponder, known: frozenset[str]) -> None:
        asked[0] += 1
        await ask(responder, known)

    async def counted_announce(responder: MdnsResponder, wanted: Announcement | None) -> None:
        rounds[0] += 1
        await announce(responder, wanted)

    monkeypatch.setattr(MdnsResponder, "ask", counted_ask)
    monkeypatch.setattr(MdnsResponder, "announce", counted_announce)
    monkeypatch.setattr(room, "ASK_GAP_S", 0.0)
    async with _open(
        7001, interfaces=None, look=lambda: list(local), pace=Timings((0.05, 0.05), (0.05, 0.1), 0.02, steady_s=0.0)
    ) as one:
        await _until(lambda: rounds[0] >= 12)
        assert asked[0] == 3
        local.append(LocalAddress("dummy0", 7, "127.0.0.2", 8, True))
        await _until(lambda: asked[0] == 6)
        before = rounds[0]
        await _until(lambda: rounds[0] >= before + 8)
        assert asked[0] == 6
        await one.browse(0.05)
        assert asked[0] > 6


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The times at which announcements were sent."""
    times: list[float] = []
    announce = MdnsResponder.announce

    async def noted(responder: MdnsResponder, wanted: Announcement | None) -> None:
        times.append(trio.current_time())
        await announce(responder, wanted)

    monkeypatch.setattr(MdnsResponder, "announce", noted)
    return times


async def test_an_interface_that_goes_up_and_down_causes_no_announcements_until_it_is_steady(sent: list[float]) -> None:
    other = LocalAddress("dummy0", 7, "127.0.0.2", 8, True)
    local, looks, flapping = [LOOPBACK], [0], [False]

    def look() -> list[LocalAddress]:
        looks[0] += 1
        return [LOOPBACK, other] if flapping[0] and looks[0] % 2 else list(local)

    pace = Timings((0.01,), (60.0, 60.0), 0.02, steady_s=0.2)
    async with _open(7001, interfaces=None, look=look, pace=pace) as one:
        await _until(lambda: len(sent) == 2)
        flapping[0], before = True, looks[0]
        await _until(lambda: looks[0] > before + 20)
        assert len(sent) == 2
        flapping[0] = False
        local.append(other)
        await _until(lambda: len(sent) == 4)
        assert one._local == [LOOPBACK, other]


async def test_announcements_are_rarer_while_no_member_is_missing(sent: list[float]) -> None:
    complete = [True]
    async with _open(7001, pace=Timings((0.01,), (0.2, 0.2), 0.02), complete=lambda: complete[0]):
        await _until(lambda: len(sent) == 6)
        assert min(later - earlier for earlier, later in pairwise(sent[3:])) > 0.5
        complete[0] = False
        await _until(lambda: len(sent) == 10)
        assert min(later - earlier for earlier, later in pairwise(sent[6:])) < 0.5


async def test_browsing_asks_those_that_are_silent() -> None:
    """With rounds far apart, only a question of ours can bring the other back into the book."""
    slow = Timings((30.0,), (30.0, 30.0), 30.0)
    async with _open(7001, pace=slow) as one, _open(7002, pace=slow) as other:
        await _until(lambda: _find(one, other) is not None and one.state[0] == "on")
        one._book.forget(f"{other.instance}.{SERVICE_TYPE}")
        assert _find(one, other) is None
        with trio.fail_after(30):
            while other.instance not in [sighting.instance for sighting in await one.browse(0.3)]:
                pass


async def test_without_an_interface_it_is_off_and_comes_up_by_itself(caplog: pytest.LogCaptureFixture) -> None:
    """Nothing is up at the start; the log reports that once, and once that it works."""
    local: list[LocalAddress] = []
    caplog.set_level(logging.INFO, logger="mesh.discovery.discovery")
    async with _open(7001, look=lambda: list(local)) as one:
        await _until(lambda: one.state == ("off", "no network interface is up"))
        await trio.sleep(0.5)
        assert announced(one) == ()
        assert await one.browse(0.05) == []
        local.append(LOOPBACK)
        await _until(lambda: one.state[0] == "on")
        local.clear()
        await _until(lambda: one.state[0] == "off")
        local.append(LOOPBACK)
        await _until(lambda: one.state[0] == "on")
    said = [record.message for record in caplog.records]
    assert len(said) == 4
    assert said[0] == "discovery on the local network is off: no network interface is up"
    assert said[1].startswith("discovery on the local network is on")


async def test_a_system_that_does_not_answer_is_no_reason_to_fail() -> None:
    def refuse() -> list[LocalAddress]:
        raise OSError(24, "Too many open files")

    async with _open(7001, look=refuse) as one:
        await _until(lambda: one.state == ("off", "the network interfaces cannot be read: Too many open files"))


async def test_multicast_failures_are_retried_with_growing_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Never fatal; a change of addresses is tried at once, browsing as well."""
    tries: list[float] = []

    def refuse(*_: object) -> object:
        tries.append(trio.current_time())
        raise NoMulticast("UDP port 5353: Address already in use")

    monkeypatch.setattr(room, "open_responder", refuse)
    local = [LOOPBACK]
    pace = Timings(poll_s=0.02, back_off_s=(0.1, 30.0), steady_s=0.0)
    async with _open(7001, look=lambda: list(local), pace=pace) as one:
        await _until(lambda: len(tries) == 4)
        assert one.state == ("off", "UDP port 5353: Address already in use")
        pauses = [later - earlier for earlier, later in pairwise(tries)]
        assert all(pause >= 0.1 * 2**n for n, pause in enumerate(pauses)), "half of each doubled pause is certain"
        local.append(LocalAddress("eth0", 2, "10.0.0.1", 24, True))
        one._only = None
        await _until(lambda: len(tries) == 5, 1.0)
        assert await one.browse(0.2) == []
        assert len(tries) == 6, "once, not in a loop"


async def test_configured_addresses_replace_the_machines_own() -> None:
    async with _open(7001, advertise=["127.0.0.9:4000", "box.example.net:4000"]) as one, _open(7002) as other:
        await _until(lambda: _find(other, one) is not None)
        found = _find(other, one)
        assert found is not None
        assert found.addresses == (("127.0.0.9", 4000),)
        assert announced(one) == found.addresses


async def test_with_nothing_to_announce_it_still_receives() -> None:
    async with _open(7001, advertise=["box.example.net:4000"]) as one, _open(7002) as other:
        await _next_of(one, other)
        await _until(lambda: one.state[0] == "on")
        assert announced(one) == ()
        assert _find(other, one) is None


async def test_unread_announcements_are_limited_and_the_newest_stay() -> None:
    async with _open(7001) as one:
        for number in range(room.WAITING_MAX + 10):
            one._report(Sighting(f"n{number}", (("10.0.0.1", 1),), None, 0.0))
        waiting = [one.sightings.receive_nowait() for _ in range(room.WAITING_MAX)]
        assert [sighting.instance for sighting in waiting][-1] == f"n{room.WAITING_MAX + 9}"
        assert one.sightings.statistics().current_buffer_used == 0


async def test_discovery_is_off_if_its_own_announcement_does_not_come_back(monkeypatch: pytest.MonkeyPatch) -> None:
    """Packets that do not come back mean that multicast does not work, whatever the socket returned."""
    monkeypatch.setattr(room.AnnouncementInbox, "put", lambda *_: None)
    async with _open(7001, pace=Timings((0.1,), (0.1, 0.2), 0.1, first_echo_s=0.6)) as one:
        await _until(lambda: one.state[0] == "off" and "multicast does not come through" in one.state[1])
        one._echoed, one._echo_by = True, trio.current_time() + 60
        await _until(lambda: one.state[0] == "on")
