"""What ``doctor`` advises for a firewall, an absent relay and a taken port."""

from __future__ import annotations

from dataclasses import replace

import pytest

from mesh.base.errors import Unreachable
from mesh.discovery.interfaces import LocalAddress
from node.machines.diagnosis import Whereabouts, judge_absence, judge_warning
from tests.unit.node.machines.test_diagnosis import MINI

ABSENT = replace(MINI, state="stale")


def seen_from(host: str, **more: str) -> Whereabouts:
    return Whereabouts({"10.0.0.2:9000": ""}, [LocalAddress("eth0", 2, host, 24, True)], **more)


@pytest.mark.parametrize("error", ["it did not answer", "no route to host"])
def test_on_one_lan_either_firewall_may_be_opened(error: str) -> None:
    check = judge_absence(ABSENT, "mini", Unreachable(error), seen_from("10.0.0.3", port_advice="open it here"))
    assert "let TCP port 9000 through its firewall, or open it here" in check.mend
    assert ("its firewall rejects" in check.found) == (error == "no route to host")


def test_from_another_network_the_private_address_and_the_absent_relay_are_named() -> None:
    check = judge_absence(ABSENT, "mini", Unreachable("it did not answer"), seen_from("10.5.0.2", absent_relay="vps"))
    assert "only a private address (10.0.0.2), and this machine is on another network" in check.found
    assert "the relay vps is not reached" in check.found


def test_a_taken_http_port_is_mended_by_another() -> None:
    check = judge_warning("there is no HTTP interface: pid 7 has the port")
    assert "pid 7" in check.found
    assert "hivemesh config set api.listen 127.0.0.1:PORT" in check.mend
