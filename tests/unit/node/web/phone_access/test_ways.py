"""The choice of a network and a port, the caps of a relay, and the rights of a phone by its way."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import PeerFault, Refused, Usage
from mesh.base.ports import Incoming
from mesh.discovery.interfaces import LocalAddress
from node.base.messages.phone import CHALLENGE, PHONE_MESSAGES, PHONES, Connected, OpenPort, PortState
from node.base.operations.call import Call
from node.base.peers.purposes import PURPOSE_PHONE_PORT
from node.cli.text_width import wrapped
from node.machines.certificates.wording import parse_host
from node.web.actions import answer_refusal, with_item_actions
from node.web.listener_rules import Entrance
from node.web.phone_access.setup import Setup
from node.web.phone_access.via_relay.admission import Admission, ports_for
from node.web.phone_access.via_relay.remote_ports import RemotePorts, explain_refusal
from node.web.phone_access.ways import choose_lan, private_networks
from node.web.tokens import ALLOW_ASKED, CONSENTS, DIRECT, ON_LAN, VIA_RELAY, Token
from tests.support.fakes.desks import Desk

WAYS = (DIRECT, ON_LAN, VIA_RELAY)


def device(way: str) -> Token:
    return Token("id", "digest", "device", "phone", way, 0, None, consents=frozenset(CONSENTS))


@pytest.mark.parametrize("way", WAYS)
def test_a_token_is_valid_only_on_its_own_way(way):
    entrance = Entrance(frozenset(), frozenset({"device"}), way=way)
    assert [one for one in WAYS if entrance.accepts(device(one))] == [way]


def test_through_a_relay_a_dangerous_call_can_only_be_denied():
    def possible(way, dangerous):
        item = {"kind": "permission", "dangerous": dangerous}
        return [do for do in ("allow", "always", "answer", "deny") if not answer_refusal(device(way).rights, item, do)]

    assert possible(VIA_RELAY, True) == ["deny"]
    assert possible(VIA_RELAY, False) == possible(DIRECT, True) == ["allow", "deny"]


@pytest.mark.parametrize("by_own_rules", [True, False])
@pytest.mark.parametrize("has_consent", [True, False])
def test_through_a_relay_what_own_rules_ask_about_needs_a_consent(has_consent, by_own_rules):
    rights = device(VIA_RELAY).rights - (set() if has_consent else {ALLOW_ASKED})
    actions = [{"do": do, "refused": None, "needs": None} for do in ("allow", "always", "deny")]
    item = {"kind": "permission", "dangerous": True, "by_own_rules": by_own_rules, "actions": actions}
    allow, always, deny = with_item_actions(item, rights)["actions"]
    assert (not allow["refused"], bool(always["refused"]), deny["refused"]) == (
        has_consent and by_own_rules,
        True,
        None,
    )
    assert allow.get("lacks") == (ALLOW_ASKED if by_own_rules and not has_consent else None)


def test_the_home_network_is_private_and_no_bridge_or_tunnel():
    hosts = {"lo": "127.0.0.1", "wan": "11.0.0.2", "cell": "100.64.0.2", "docker0": "172.17.0.1", "utun3": "10.8.0.2"}
    others = [LocalAddress(name, 1, host, 24, True) for name, host in hosts.items()]
    others.append(LocalAddress("wide", 1, "10.0.0.2", 1, True))
    with pytest.raises(Refused, match="no private"):
        choose_lan(private_networks(others), "", None)
    found = private_networks([*others, LocalAddress("en0", 1, "10.0.1.7", 24, True)])
    assert choose_lan(found, "", None).network == "10.0.1.0/24"
    assert choose_lan(found, "utun3", None).host == "10.8.0.2"
    with pytest.raises(Refused, match="wan is on no private"):
        choose_lan(found, "wan", None)


def test_hosts_are_normalised_or_refused():
    assert [parse_host(text) for text in (" Phone.Example.org. ", "[2E00:0::2]")] == ["phone.example.org", "2e00::2"]
    for text in ("", "vps", "https://a.test", "a.test:443", "*.a.test", "a.test/x", "1.2.3", "a\nb.test"):
        with pytest.raises(Usage):
            parse_host(text)


def test_a_member_keeps_its_port_and_gets_no_other_members():
    assigned = {"laptop": 8443, "mini": 8445}
    assert ports_for("mini", 0, assigned, 8443)[:2] == [8445, 8444]
    assert [ports_for("tower", port, assigned, 8443) for port in (8443, 8444, 22)] == [[], [8444], []]


def test_connections_are_capped_for_each_source_and_in_all():
    admission = Admission(0)
    assert sum(admission.enter(f"2e00::{number}", 0) for number in range(100)) == 24
    assert sum(admission.enter(f"11.0.0.{number}", 0) for number in range(100)) == 64 - 24
    admission.leave("11.0.0.1")
    assert admission.enter("11.0.1.1", 0)


def test_one_source_cannot_use_up_the_rate_of_others():
    admission, taken = Admission(0), 0
    for _ in range(1_000):
        if admission.enter("11.0.0.1", 0):
            admission.leave("11.0.0.1")
            taken += 1
    assert (taken, admission.enter("11.0.0.2", 0), admission.enter("11.0.0.1", 1)) == (48, True, True)


async def test_a_connection_that_was_not_asked_for_is_not_read():
    unreadable = SimpleNamespace(peer=bytes(16))
    await RemotePorts(None).serve(Incoming(unreadable, 482, PHONE_MESSAGES.encode(Connected(PHONES, "11.0.0.1"))))


def test_the_command_that_allows_port_80_stays_on_one_line():
    hint = explain_refusal("vps", CHALLENGE, PortState(80, "privileged")).hint
    assert [line.count("`") for line in wrapped(hint, 80) if "`" in line] == [2]


def test_a_relay_that_may_not_open_port_80_names_both_remedies():
    hint = explain_refusal("vps", CHALLENGE, PortState(80, "privileged")).hint
    assert hint.index("phone.challenge_port") < hint.index("sysctl")


@pytest.mark.parametrize(
    ("state", "error", "words"),
    [(PortState(8443, "off"), Refused, "does not forward phones"), (PortState(8444, ""), PeerFault, "another port")],
)
async def test_a_port_counts_as_open_only_if_the_relay_has_opened_that_very_one(tmp_path, state, error, words):
    desk = Desk(tmp_path)
    arrivals = desk.network.join(desk.mini.node).incoming(PURPOSE_PHONE_PORT.numbers)

    async def answer():
        await (await arrivals.receive()).channel.send(PHONE_MESSAGES.encode(state))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        with pytest.raises(error, match=words):
            async with RemotePorts(desk.node.channels).open(desk.mini, OpenPort(PHONES, 8443), None):
                pass


async def test_a_relay_is_not_offered_at_a_private_address(tmp_path):
    desk = Desk(tmp_path)
    relay = replace(desk.mini, roles=frozenset({"relay"}))
    desk.replica.members = lambda: [relay]
    desk.node.live.current = SimpleNamespace(phone_acme_directory="https://authority.test")
    desk.node.overlay = SimpleNamespace(addresses_of=lambda node: ["192.168.1.5:7"])
    parts = SimpleNamespace(refuse_on_relay=lambda: None, saved=SimpleNamespace(state=None))
    with pytest.raises(Refused, match="no public address of mini"):
        await Setup(desk.node, parts, parts, parts, parts).offer(Call("dashboard.phone.way", {"via": "mini"}))
