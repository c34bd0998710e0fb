"""When ``invite --ssh`` has a server announce the address that ssh uses."""

from __future__ import annotations

import pytest

from node.cli.commands.machine.server_address import to_advertise

PUBLIC, OWN, VPN = "11.0.1.2:9847", "172.31.0.9:9847", "100.64.0.2:9847"


@pytest.mark.parametrize(
    ("reached", "host", "by_ssh", "announced", "wanted"),
    [
        (PUBLIC, "11.0.1.2", PUBLIC, OWN, [PUBLIC, OWN]),
        (PUBLIC, "vps.example", PUBLIC, OWN, [PUBLIC, "vps.example:9847", OWN]),
        (PUBLIC, "vps.example", PUBLIC, PUBLIC, []),
        (OWN, "gateway.example", PUBLIC, OWN, []),
        (VPN, "vps", VPN, OWN, []),
    ],
)
def test_only_a_public_address_that_has_answered_is_added(
    reached: str, host: str, by_ssh: str, announced: str, wanted: list[str]
) -> None:
    assert to_advertise(reached, host, [by_ssh], [announced]) == wanted
