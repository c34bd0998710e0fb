"""Addresses that a node announces, depending on its settings and network."""

from __future__ import annotations

import pytest
import trio

from mesh.base.errors import Usage
from mesh.discovery.interfaces import LocalAddress
from node.base.config.addresses import Endpoint
from node.machines import reachability as room
from node.machines.reachability import STATED_BYTES_MAX, STATED_MAX, Reachability

WIFI = LocalAddress("wlan0", 2, "192.168.1.7", 24, True)
TAILNET = LocalAddress("tailscale0", 3, "100.100.2.3", 32, True)
LOOP = LocalAddress("lo", 1, "127.0.0.1", 8, True)


def looking(*found: LocalAddress):
    return lambda: list(found)


def test_every_interface_is_announced_lan_and_tailnet_alike_but_never_loopback():
    reach = Reachability([Endpoint("0.0.0.0", 9847), Endpoint("::", 9847)], [], looking(LOOP, WIFI, TAILNET))
    assert set(reach.addresses()) == {"192.168.1.7:9847", "100.100.2.3:9847"}
    assert reach.fixed is None
    assert not reach.loopback


def test_one_address_is_announced_as_it_is():
    reach = Reachability([Endpoint("192.168.1.7", 4000)], [], looking(LOOP, WIFI))
    assert reach.addresses() == ("192.168.1.7:4000",)
    assert reach.fixed == ["192.168.1.7:4000"]


@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "localhost", "127.9.9.9"])
def test_a_loopback_node_knows_that_it_is_one(host: str):
    reach = Reachability([Endpoint(host, 4000)], [], looking(LOOP, WIFI))
    assert reach.loopback
    assert reach.addresses() == (str(Endpoint(host, 4000)),)


def test_one_open_address_beside_loopback_is_not_loopback():
    assert not Reachability([Endpoint("127.0.0.1", 1), Endpoint("0.0.0.0", 2)], [], looking(LOOP)).loopback


def test_the_port_announced_for_every_interface_is_the_port_bound_there():
    """Listening on loopback too, on another port, must not send others to that one."""
    reach = Reachability([Endpoint("127.0.0.1", 4000), Endpoint("0.0.0.0", 9847)], [], looking(LOOP, WIFI))
    assert reach.addresses() == ("192.168.1.7:9847",)
    assert reach.port == 9847


def test_advertised_addresses_replace_all_others_and_are_allowed_hosts():
    reach = Reachability(
        [Endpoint("0.0.0.0", 9847)], [Endpoint("Mini.Example", 80), Endpoint("10.0.0.1", 81)], looking(WIFI)
    )
    assert reach.addresses() == ("Mini.Example:80", "10.0.0.1:81")
    assert reach.host_names == ("mini.example", "10.0.0.1")


def test_at_most_four_are_stated_and_one_bound_twice_counts_once():
    many = [LocalAddress("eth0", 4, f"10.0.0.{n}", 24, True) for n in range(1, 10)]
    assert len(Reachability([Endpoint("0.0.0.0", 1)], [], looking(*many)).addresses()) == STATED_MAX
    assert (
        len(
            Reachability(
                [Endpoint("0.0.0.0", 1)], [Endpoint("10.0.0.1", n) for n in range(1, 9)], looking()
            ).addresses()
        )
        == STATED_MAX
    )
    assert Reachability([Endpoint("10.0.0.1", 1)] * 2, [], looking()).listening == ("10.0.0.1:1",)


def test_an_advertised_name_that_is_too_long_is_refused():
    fits = Endpoint("x" * (STATED_BYTES_MAX - 5), 9847)
    assert Reachability([Endpoint("0.0.0.0", 9847)], [fits], looking()).addresses() == (str(fits),)
    with pytest.raises(Usage) as caught:
        Reachability([Endpoint("0.0.0.0", 9847)], [Endpoint("x" * 100, 9847)], looking())
    assert caught.value.hint


def test_an_address_with_ipv6_is_written_so_that_it_can_be_dialled():
    reach = Reachability([Endpoint("fd00::1", 4000)], [], looking())
    assert reach.addresses() == ("[fd00::1]:4000",)


async def test_a_change_of_addresses_is_reported_once(monkeypatch: pytest.MonkeyPatch):
    """The laptop moves from cable to Wi-Fi."""
    monkeypatch.setattr(room, "LOOK_S", 0.01)
    now = [LOOP, WIFI]
    reach = Reachability([Endpoint("0.0.0.0", 9847)], [], lambda: list(now))
    told = 0

    def changed(gone: set[str]) -> None:
        nonlocal told
        told += 1
        assert gone == {WIFI.host}

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reach.run_look, changed)
        await trio.sleep(0.1)
        assert told == 0
        now[:] = [LOOP, TAILNET]
        with trio.fail_after(30):
            while not told:  # noqa: ASYNC110 - the looking thread has no event
                await trio.sleep(0.01)
        await trio.sleep(0.1)
        nursery.cancel_scope.cancel()
    assert told == 1
    assert reach.addresses() == ("100.100.2.3:9847",)


async def test_a_look_that_the_system_refuses_changes_nothing(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(room, "LOOK_S", 0.01)
    answers, told = [None, [LOOP, WIFI], None, [LOOP, TAILNET]], []

    def look() -> list[LocalAddress]:
        if (answer := answers.pop(0)) is None:
            raise OSError(24, "Too many open files")
        return answer

    def changed(gone: set[str]) -> None:
        told.append(reach.addresses())
        if not answers:
            scope.cancel()

    reach = Reachability([Endpoint("0.0.0.0", 9847)], [], look)
    assert reach.addresses() == ()
    with trio.fail_after(30), trio.CancelScope() as scope:
        await reach.run_look(changed)
    assert told == [(f"{WIFI.host}:9847",), (f"{TAILNET.host}:9847",)]


def test_every_port_and_the_mapped_address_come_before_a_second_interface():
    reach = Reachability([Endpoint("0.0.0.0", 9847), Endpoint("0.0.0.0", 443)], [], looking(WIFI, TAILNET))
    reach.mapped = Endpoint("11.0.0.1", 9848)
    assert reach.addresses() == ("192.168.1.7:9847", "11.0.0.1:9848", "192.168.1.7:443", "100.100.2.3:9847")
