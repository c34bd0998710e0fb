"""Which addresses of other machines get into an invite."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from mesh.base.ports import Member
from node.base.peers.purposes import PURPOSE_INVITES
from node.machines.membership.forwarders import Forwarders, is_public
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.meshes import NOW


@pytest.mark.parametrize("address", ["11.0.0.2:9847", "[2e00::2]:9847", "vps.example.org:443", "wss://example.org/a"])
def test_public_addresses(address: str):
    assert is_public(address)


@pytest.mark.parametrize(
    "address",
    ["10.0.0.2:1", "100.64.0.2:1", "127.1:1", "mini:1", "mini.local:1", "ssh://example.org", "[", "a" * 80 + ".org:1"],
)
def test_other_addresses(address: str):
    assert not is_public(address)


async def test_only_members_that_agree_are_chosen_and_another_persons_word_does_not_count(nursery):
    network, members = FakeNetwork(), []

    async def agree(requests) -> None:
        async for incoming in requests:
            await incoming.channel.aclose()

    def add(name: str, *addresses: str, mine: bool = True, agrees: bool = True, role: str = "relay") -> None:
        node, roles = name.encode(), frozenset({"relay", role})
        members.append(Member(node, b"", name, b"", "", mine, roles, "live", None, True, addresses, None))
        channels = network.join(node)
        if agrees:
            nursery.start_soon(agree, channels.incoming(PURPOSE_INVITES.numbers))

    add("mini", "192.168.1.2:1", "[2e00::2]:1")
    add("desk", "192.168.1.3:1", role="member")
    add("office", "172.17.0.1:1", "127.0.0.1:1", "10.1.0.2:1")
    add("their office", "10.2.0.2:1", mine=False)
    add("old", "11.0.1.2:1", agrees=False)
    add("vps", "wss://example.org/a", "11.0.2.2:1")
    add("unproved", "11.0.3.2:1", mine=False)
    add("proved", "11.0.4.2:1", mine=False)
    forwarders = Forwarders(
        SimpleNamespace(unexpired=list),
        SimpleNamespace(members=lambda: members, heard={}),
        network.join(b"me"),
        {
            b"proved": SimpleNamespace(address="11.0.5.2:1", link=SimpleNamespace(is_punched=False)),
            b"mini": SimpleNamespace(address="11.0.6.2:1", link=SimpleNamespace(is_punched=True)),
        },
        lambda: ("192.168.1.1:1", "172.17.0.1:1"),
        lambda: NOW,
    )
    assert list(await forwarders.choose(9)) == ["11.0.5.2:1", "wss://example.org/a", "[2e00::2]:1", "11.0.2.2:1"]
    assert await forwarders.choose(1) == {"11.0.5.2:1": "proved"}
    members[:] = [one for one in members if one.name in ("desk", "office", "their office")]
    assert await forwarders.choose(9) == {"10.1.0.2:1": "office"}
