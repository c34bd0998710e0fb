"""Troubles between machines, from the errors and certificates that they leave."""

from __future__ import annotations

import errno
from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused, Unreachable
from mesh.discovery.interfaces import LocalAddress
from mesh.link import connector
from node.base.operations.checks import Check
from node.machines.diagnosis import Whereabouts, judge_absence, judge_certificate, judge_clocks, judge_versions
from node.machines.doctor.handlers import DoctorHandler
from node.machines.peer_clocks import Lead
from tests.unit.node.machines.test_diagnosis import MINI

DAY_S = 86_400
AWAY = replace(MINI, state="stale")


def named(checks: list[Check], trouble: str, *words: str) -> Check:
    """Return the one check that names a trouble with some words."""
    [check] = [one for one in checks if one.trouble == trouble and all(word in one.found for word in words)]
    return check


def test_a_machine_that_is_down_or_days_off() -> None:
    failures = Unreachable("10.0.0.2:9000: connection refused"), Refused("it does not know this machine")
    checks = [judge_absence(AWAY, "mini", failure) for failure in failures]
    assert "hivemesh machine connect mini HOST:PORT" in named(checks, "unreachable", "connection refused").mend
    assert "`date`" in named(checks, "refused", "mini is not reached").mend


def test_only_a_mac_may_be_denied_the_local_network(monkeypatch: pytest.MonkeyPatch) -> None:
    checks = []
    for is_mac in (True, False):
        monkeypatch.setattr(connector, "_DARWIN", is_mac)
        failure = connector._failed(OSError(errno.EHOSTUNREACH, "No route"), SimpleNamespace(host="10.0.0.2"))
        checks.append(judge_absence(AWAY, "mini", failure))
    assert "self service install --system" in named(checks, "local network", "macOS denies").mend
    assert checks[1].trouble == "unreachable"


def test_a_certificate_is_named_in_its_last_two_weeks_unless_it_was_meant_to_be_short() -> None:
    def judge(life_days: int, day: int) -> list[Check]:
        return judge_certificate(SimpleNamespace(not_before_s=0, not_after_s=life_days * DAY_S), "mini", day * DAY_S)

    checks = judge(90, 80)
    assert "hivemesh machine key renew mini" in named(checks, "certificate", "ends in 10 days").mend
    assert judge(90, 70) == judge(90, 91) == judge(5, 4) == []


def test_a_machine_of_an_older_version_is_named() -> None:
    checks = judge_versions({"mini": replace(MINI, version="hivemesh 0.1.0")}, replace(MINI, name="laptop"))
    assert named(checks, "version", "mini runs version 0.1.0").mend == "hivemesh machine update --ssh USER@HOST"


def test_silence_is_a_firewall_on_this_network_and_no_route_from_another() -> None:
    checks = []
    for host in ("10.0.0.3", "10.5.0.2"):
        where = Whereabouts({"10.0.0.2:9000": ""}, [LocalAddress("eth0", 2, host, 24, True)])
        checks.append(judge_absence(AWAY, "mini", Unreachable("it did not answer"), where))
    assert [check.trouble for check in checks] == ["firewall", "no route"]
    assert "TCP port 9000" in named(checks, "firewall").mend
    assert "--role relay" in named(checks, "no route", "only a private address").mend


def test_a_clock_of_which_only_a_presence_is_known_is_off_by_at_least_that_much() -> None:
    checks = judge_clocks({"mini": Lead(-240_000, measured=False)}, "linux")
    assert "sudo " in named(checks, "clock", "the clock of mini is at least 4m behind").mend


async def test_a_network_that_drops_multicast_is_named() -> None:
    async def is_deaf() -> bool:
        return True

    machines = SimpleNamespace(discovery=SimpleNamespace(state=("on", ""), is_deaf=is_deaf))
    checks = [await DoctorHandler(None, machines)._discovery()]
    assert "machine connect MACHINE HOST:PORT" in named(checks, "multicast", "does not come through").mend
