"""The judgements of a running node for ``doctor``; ``node.machines.doctor.handlers`` gathers their facts, as
``tests/process/machines/test_doctor*.py`` show.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from mesh.base.errors import Refused, Unreachable
from mesh.base.ports import Member
from mesh.discovery.interfaces import LocalAddress
from mesh.overlay.dial_policy import NOT_YOURS, PAUSED
from node.base.messages.clock import CLOCK_MESSAGES, MESSAGE_BYTES_MAX, ClockReading
from node.base.operations.checks import Check
from node.base.system import build
from node.machines.diagnosis import NAMED_MAX, Whereabouts, judge_absence, judge_clocks, judge_versions, judge_warning
from node.machines.peer_clocks import Lead

MINI = Member(
    bytes(16),
    bytes(32),
    "mini",
    bytes(16),
    "ana",
    True,
    frozenset(),
    "live",
    None,
    True,
    ("10.0.0.2:9000",),
    "hivemesh 0.2.0+11111111",
)


@pytest.mark.parametrize(
    ("minutes", "said"),
    [
        ([], []),
        ([1.5, -1.5], []),
        ([3], ["the clock of a is 3m ahead of this machine's; on the machine whose `date` is wrong"]),
        ([0, -5], ["the clock of b is 5m behind this machine's; on that machine"]),
        ([120, 120], ["this machine's clock is 2h behind a, b; sudo timedatectl set-ntp true"]),
        ([-4, -4, -4, 0], ["this machine's clock is 4m ahead of a, b, c; sudo timedatectl set-ntp true"]),
        ([4, 4, 0, 0], [f"the clock of {name} is 4m ahead of this machine's; on that machine" for name in "ab"]),
    ],
)
def test_the_majority_of_clocks_is_right(minutes: list[float], said: list[str]):
    leads = {name: Lead(int(one * 60_000), measured=True) for name, one in zip("abcd", minutes, strict=False)}
    assert [f"{check.found}; {check.mend.partition(':')[0]}" for check in judge_clocks(leads, "linux")] == said


def test_many_wrong_clocks_stay_few_rows():
    assert (
        len(
            judge_clocks({f"m{number}": Lead((number + 1) * 600_000, measured=False) for number in range(50)}, "darwin")
        )
        == NAMED_MAX
    )


def test_the_latest_clock_fits_its_message():
    assert len(CLOCK_MESSAGES.encode(ClockReading((1 << 47) - 1))) <= MESSAGE_BYTES_MAX


@pytest.mark.parametrize(
    ("version", "mine", "mend"),
    [
        ("hivemesh 0.2.0+11111111", True, None),
        ("\x1b[31m", True, None),
        ("hivemesh 0.2.0+22222222", True, "hivemesh machine update mini"),
        ("hivemesh 0.1.0", True, "hivemesh machine update --ssh USER@HOST"),
        ("hivemesh 0.1.0", False, "ask ana to update it"),
        ("hivemesh 0.3.0", True, "install that version here, or there: hivemesh machine update laptop"),
        ("hivemesh 0.3.0", False, "install that version here"),
    ],
)
def test_another_version_is_mended_by_who_can(version: str, mine: bool, mend: str | None, monkeypatch):
    monkeypatch.setattr(build, "VERSION", "0.2.0")
    monkeypatch.setattr(build, "BUILD", "11111111")
    laptop = replace(MINI, name="laptop", roles=frozenset({"member"}))
    checks = judge_versions({"mini": replace(MINI, version=version, mine=mine)}, laptop)
    assert [check.mend for check in checks] == [mend] * bool(mend)


def test_a_machine_that_may_not_offer_an_update_is_told_to_use_ssh():
    worker = replace(MINI, name="tower", roles=frozenset({"worker"}))
    checks = judge_versions({"mini": replace(MINI, version="hivemesh 0.9.0")}, worker)
    assert [check.mend for check in checks] == ["hivemesh machine update --ssh USER@HOST"]


def test_the_error_of_the_last_attempt_says_why_a_machine_is_away():
    failures = (
        None,
        Unreachable("10.0.0.2:9000: connection refused"),
        Unreachable("10.0.0.2:9000 did not answer"),
        Refused("no", hint="update it"),
    )
    checks = [judge_absence(replace(MINI, state="gone"), "mini", failure) for failure in failures]
    assert [check.trouble for check in checks] == ["unreachable", "unreachable", "firewall", "refused"]
    for check, advice in zip(
        checks, ("machine forget mini", "there: hivemesh up -d", "TCP port 9000", "update it"), strict=True
    ):
        assert advice in check.mend


def test_an_unknown_warning_is_passed_on_whole():
    assert judge_warning("the moon is on hold") == Check("warning", "warn", "the moon is on hold")


@pytest.mark.parametrize(
    ("here", "there", "relay", "said"),
    [
        ("10.5.0.2/24", {"10.0.0.2:1": ""}, "", "--role relay"),
        ("10.5.0.2/24", {"10.0.0.2:1": PAUSED}, "vps", "vps does not lead to it either; wake it"),
        ("10.0.0.3/24", {"10.0.0.2:1": ""}, "", "firewall"),
        ("100.64.0.1/32", {"100.99.0.2:1": "", "[fd00::1]:1": ""}, "", "firewall"),
        ("10.5.0.2/24", {"10.0.0.2:1": "", "home.example.org:1": "", "\x1b[": ""}, "", "firewall"),
        ("10.5.0.2/24", {"11.0.0.2:1": NOT_YOURS}, "", "another person's; hivemesh machine connect mini"),
        ("127.0.0.1/8", {"10.0.0.2:1": ""}, "", "this machine is on no network"),
    ],
)
def test_the_addresses_of_both_machines_say_why_nothing_answers(here: str, there: dict, relay: str, said: str):
    host, bits = here.split("/")
    where = Whereabouts(there, [LocalAddress("eth0", 2, host, int(bits), True)], relay)
    check = judge_absence(replace(MINI, state="stale"), "mini", Unreachable("it did not answer"), where)
    assert said in f"{check.found}; {check.mend}"
