"""The listener for phones while its VPN comes and goes."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.clock import read_clock
from node.web.phone_access import listener
from node.web.phone_access.interfaces import Interface

ADDRESS = ("10.77.0.1",)


async def test_it_waits_for_its_own_vpn_and_serves_neither_another_nor_a_lan_of_that_name(
    nursery: Any, autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    interfaces: list[Interface] = []
    served: list[int] = []

    async def serve(index: Any, *_: object) -> None:
        served.append(index)
        try:
            await trio.sleep_forever()
        finally:
            served.remove(index)

    async def look(*up: Interface) -> tuple[list[int], str]:
        interfaces[:] = up
        await trio.sleep(2.5 * listener.LOOK_S)
        return served, "".join(outer.warnings())

    monkeypatch.setattr(listener, "read_interfaces", lambda: interfaces)
    monkeypatch.setattr(listener, "listen", lambda address, port, interface: interface.index)
    settings: Any = SimpleNamespace(phone_interface="vpn0", phone_port=9877, phone_certificate="", phone_key="")
    outer = listener.OuterListener(lambda: settings, read_clock, serve, lambda: True, nursery)
    nursery.start_soon(outer.run)

    _, warning = await look(Interface("tun0", 4, "vpn", ADDRESS))
    assert (served, "vpn0 is not up" in warning) == ([], True)
    for index in (5, 6):
        assert await look(Interface("vpn0", index, "vpn", ADDRESS)) == ([index], "")
    _, warning = await look(Interface("vpn0", 7, "other", ADDRESS))
    assert (served, "vpn0 is no VPN" in warning) == ([], True)
