"""Pairing between namespaces, of which one has a firewall."""

from __future__ import annotations

import json
from pathlib import Path

from tests.lan.lab import Lab
from tests.lan.machines import Machine, open_lan, pair_by_digits
from tests.process.nodes import until

UFW = "drop"


def raise_firewall(lab: Lab, host: str, verdict: str, *, lets_mdns_in: bool = True) -> None:
    """Let in only loopback, replies, neighbour discovery and mDNS."""
    rules = ["iif lo accept", "ct state established,related accept", "meta l4proto ipv6-icmp accept"]
    if lets_mdns_in:
        rules.append("udp dport 5353 accept")
    commands = ["add table inet wall", "add chain inet wall in { type filter hook input priority 0; }"]
    commands += [f"add rule inet wall in {rule}" for rule in (*rules, verdict)]
    lab.run(host, "nft", "; ".join(commands))


def instance_seen_by(machine: Machine) -> str:
    (sighting,) = machine.ask("machine", "discover", "--timeout", "2s")
    return sighting["instance"]


def discovery_row(machine: Machine) -> dict:
    out = machine.run("--json", "doctor", code=None).out
    return next(row for row in json.loads(out) if row["check"] == "discovery")


def test_the_machine_with_the_firewall_connects_also_if_its_name_is_the_greater(tmp_path: Path) -> None:
    with open_lan(tmp_path, "laptop", "mini") as (lab, (laptop, mini)):
        laptop.up()
        mini.up()
        raise_firewall(lab, "mini" if instance_seen_by(laptop) > instance_seen_by(mini) else "laptop", UFW)
        pair_by_digits(laptop, mini)


def test_doctor_does_not_take_the_echo_on_loopback_for_the_lan(tmp_path: Path) -> None:
    with open_lan(tmp_path, "mini") as (lab, (mini,)):
        raise_firewall(lab, "mini", UFW, lets_mdns_in=False)
        mini.up()
        until("it hears itself", lambda: mini.ask("status")["discovery"]["on"])
        row = discovery_row(mini)
        assert row["state"] == "warn"
        assert "UDP port 5353" in row["mend"]
        lab.run("mini", "nft", "insert rule inet wall in udp dport 5353 accept")
        assert discovery_row(mini)["state"] == "ok"
