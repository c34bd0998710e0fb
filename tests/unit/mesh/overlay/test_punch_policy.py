"""Which addresses hole punching tries, and how often. Nothing here connects."""

from __future__ import annotations

import pytest

from mesh.base.names import NodeId
from mesh.overlay.punch_policy import FAILURES_MAX, FAILURES_S, SAME_FAILURES_MAX, PunchBudget, public_address_untrusted

PEER, OTHER = NodeId(b"p" * 16), NodeId(b"o" * 16)


@pytest.mark.parametrize(
    "host",
    [
        *("127.0.0.1", "0.0.0.0", "10.0.0.1", "192.168.1.1", "100.64.0.1", "169.254.0.9", "224.0.1.1", "240.0.0.1"),
        *("[::1]", "[fd00::1]", "[fe80::1]", "[fec0::1]", "[ff0e::1]", "[::ffff:10.0.0.1]", "[64:ff9b::a00:1]"),
        *("[2e00::1%eth0]", "example.org", "127.1", "0x7f.0.0.1", "", "[", "wss://11.0.1.2"),
    ],
)
def test_only_a_public_ip_address_is_tried(host: str):
    assert public_address_untrusted(f"{host}:9847") is None


def test_an_address_has_one_spelling_and_a_port():
    assert public_address_untrusted("11.0.1.2:9847") == ("11.0.1.2", 9847)
    assert public_address_untrusted("[2E00:0::1]:443") == ("2e00::1", 443)
    assert public_address_untrusted("11.0.1.2:0") is None


def test_a_machine_that_names_ever_new_addresses_gets_few_attempts_a_day():
    budget = PunchBudget()
    assert sum(budget.take(PEER, "here", f"victim:{port}", port) for port in range(1000)) == FAILURES_MAX
    budget.proved(PEER, "its real address")
    assert not budget.take(PEER, "here", "victim:0", FAILURES_S - 1)
    assert budget.take(OTHER, "here", "there", 1000)
    assert budget.take(PEER, "here", "there", FAILURES_S)


def test_failures_in_one_network_leave_attempts_for_the_next_and_successes_are_free():
    budget = PunchBudget()
    assert sum(budget.take(PEER, "cafe", "home", 0) for _ in range(100)) == SAME_FAILURES_MAX
    for _ in range(100):
        assert budget.take(PEER, "office", "home", 0)
        budget.proved(PEER, "home")
