"""Diagnosis of a running node for ``doctor``: turns what it knows of clocks, members and warnings into checks. Pure."""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from mesh.base.errors import MeshError, Refused
from mesh.base.ports import Member
from mesh.base.printable import duration, first_few
from mesh.discovery.interfaces import LocalAddress, choose_networks, is_bridge
from mesh.link.address import endpoint_of
from mesh.link.connector import may_be_denied
from mesh.link.transport import WebServerAnswer
from mesh.overlay.dial_policy import NOT_YOURS
from mesh.records.certificates import LIFE_S, Certified
from node.base.config.addresses import MESH_PORT
from node.base.operations.checks import Check
from node.base.peers.on_demand import is_reachable
from node.base.peers.versions import version_gap, way_to_update
from node.base.system.build import compare, software
from node.base.system.launchd import LOCAL_NETWORK_MEND
from node.machines.peer_clocks import Lead
from node.tasks.launcher.bwrap import Sandbox

CLOCKS_APART_MS = 2 * 60 * 1000
"""Difference between two machines' clocks from which ``doctor`` warns."""
EXPIRY_WARN_S = 14 * 86_400
"""Time before the end of this machine's certificate from which ``doctor`` warns; its renewal is then two weeks overdue.
"""
NAMED_MAX = 5
"""Machines that one kind of check names; further ones are counted."""

_TAILNET = ip_network("100.64.0.0/10")
_ADD_RELAY = "hivemesh invite --ssh SERVER --role relay"
_WARNINGS = (
    ("the server for outsiders is not running", "unserved", "; to fix it: ", ""),
    ("was restored from a backup; grants", "restored", ". To resume, ", ""),
    ("duplicate identity", "clone", "; on the copy", "on the copy"),
    (" is damaged; restart the node", "database", "; restart the node", "restart the node"),
    (" is damaged; stop the node", "database", "; stop the node", "stop the node"),
    (" was damaged", "lost", ". To end this warning, ", ""),
    ("is on hold", "hold", "; see hivemesh fleet holds", "when it is no longer needed: hivemesh fleet release"),
    ("certificate expired at", "certificate", "; renew it", "renew it"),
    ("the certificate of ", "certificate", "; to renew it: ", ""),
    ("so it is treated as offline", "version", "; to fix it: ", ""),
)
"""Warnings of ``status`` that are known troubles: a part of the text, the trouble, the words before its advice, and
what replaces them.
"""


def judge_clocks(leads: Mapping[str, Lead], platform: str) -> list[Check]:
    """Say whose clock is wrong; the majority is taken to be right.

    Args:
        leads: The leads of the linked machines, by their names.
        platform: This machine's ``sys.platform``.

    Returns:
        Nothing if the clocks agree.
    """
    off = {name: lead for name, lead in sorted(leads.items()) if abs(lead.ms) >= CLOCKS_APART_MS}
    command = "sudo sntp -sS time.apple.com" if platform == "darwin" else "sudo timedatectl set-ntp true"
    middle_ms = statistics.median_low(lead.ms for lead in leads.values()) if leads else 0
    agreeing = [name for name, lead in off.items() if abs(lead.ms - middle_ms) < CLOCKS_APART_MS]
    if len(agreeing) > (len(leads) + 1) // 2:
        found = (
            f"this machine's clock is {_apart(Lead(-middle_ms, all(off[name].measured for name in agreeing)))} "
            f"{first_few(agreeing, NAMED_MAX)}"
        )
        return [Check("clock", "warn", found, command, "clock")]
    where = "on that machine" if len(off) < len(leads) else "on the machine whose `date` is wrong"
    found_each = [f"the clock of {name} is {_apart(lead)} this machine's" for name, lead in off.items()]
    return [Check("clock", "warn", found, f"{where}: {command}", "clock") for found in found_each[:NAMED_MAX]]


def _apart(lead: Lead) -> str:
    span = duration(60 * round(abs(lead.ms) / 60_000))
    if not lead.measured:
        span = f"at least {span}"
    direction = "ahead of" if lead.ms > 0 else "behind"
    return f"{span} {direction}"


@dataclass(frozen=True, slots=True)
class Whereabouts:
    """Where an absent machine and this one are.

    Attributes:
        addresses: That machine's, each with the reason why it is not tried, or empty.
        local: This machine's.
        relay: Name of a linked relay that has a public address or does nothing else; or empty.
        absent_relay: Name of a machine that only relays and is not reached, or empty.
        port_advice: How to open this machine's own port, or empty.
    """

    addresses: Mapping[str, str]
    local: Sequence[LocalAddress]
    relay: str = ""
    absent_relay: str = ""
    port_advice: str = ""


def _ip_of(address: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(endpoint_of(address).rpartition(":")[0].strip("[]"))
    except ValueError:
        return None


def is_private(address: str) -> bool:
    """Return whether ``HOST:PORT`` has an IP address that the internet does not route."""
    return (ip := _ip_of(address)) is not None and not ip.is_global


def _judge_place(name: str, where: Whereabouts) -> tuple[str, str] | None:
    """Return cause and mend if the addresses alone show that no attempt can succeed."""
    ips = [ip for ip in map(_ip_of, where.addresses) if ip is not None]
    if not where.addresses or any(ip.is_loopback for ip in ips):
        return None
    networks = choose_networks(one for one in where.local if not is_bridge(one.interface))
    if not choose_networks(where.local):
        return "this machine is on no network", "connect it to one"
    if NOT_YOURS in where.addresses.values():
        return (
            "its public address is not tried, as it is another person's",
            f"hivemesh machine connect {name} HOST:PORT",
        )
    if any(network.network_address in _TAILNET for network in networks):
        networks += (_TAILNET,)  # Its interface shows only this machine's own address.
    own = {one.host for one in where.local}
    is_near = any(ip in network for ip in ips if str(ip) not in own for network in networks)
    if is_near or not all(map(is_private, where.addresses)):
        return None
    why = f"it has only a private address ({ips[0]}), and this machine is on another network"
    if where.relay:
        mend = "wake it, or wait a minute if the relay has just started; else there: hivemesh doctor"
        return f"{why}; {where.relay} does not lead to it either", mend
    if where.absent_relay:
        return f"{why}; the relay {where.absent_relay} is not reached either", "to see why: hivemesh machine list"
    return why, f"use a VPN, or add a relay from its network: {_ADD_RELAY}"


def _judge_answer(name: str, failure: Refused, local_hosts: set[str], addresses: Sequence[str]) -> Check:
    """Explain an answer that was no link."""
    found, connect = f"{name} is not reached: ", f"hivemesh machine connect {name} HOST:PORT"
    if isinstance(failure, WebServerAnswer):
        there = failure.hint or "let that server pass websockets on to the running node"
        mend = f"{there}; or name the node's own address: {connect}"
    elif failure.reason in ("self", "other_machine", "handshake"):
        mend = f"wake it, or name an address that leads to it: {connect}"
        shared = [ip for ip in map(_ip_of, addresses) if ip and not ip.is_loopback and str(ip) in local_hosts]
        if shared and failure.reason == "self":
            return Check("links", "warn", f"{found}this machine has its address {shared[0]} too", mend, "unreachable")
    else:
        mend = "compare `date` on both machines, which may differ by 36 h at most; then there: hivemesh doctor"
        return Check("links", "warn", found + failure.message, failure.hint or mend, "refused")
    return Check("links", "warn", found + failure.message, mend, "unreachable")


def judge_absence(member: Member, name: str, failure: MeshError | None, where: Whereabouts | None = None) -> Check:
    """Explain why a member cannot be reached.

    Args:
        member: A machine without a link.
        name: The name that commands find it by.
        failure: The error of the last attempt to connect to it, if there was one.
        where: The addresses of both machines, if they are known.
    """
    where = where or Whereabouts({}, ())
    tried = [address for address, why_not in where.addresses.items() if not why_not]
    why = (
        failure.message
        if failure
        else f"{', '.join(tried)} did not answer yet"
        if tried
        else "none of its addresses is tried now"
        if member.addresses
        else "none of its addresses is known"
    )
    found, connect = f"{name} is not reached: {why}", f"hivemesh machine connect {name} HOST:PORT"
    if isinstance(failure, Refused):
        return _judge_answer(name, failure, {one.host for one in where.local}, tried)
    if hint := denial_hint(failure):
        return Check("links", "warn", found, hint, "local network")
    if failure is not None and failure.hint:
        return Check("links", "warn", found, failure.hint, "unreachable")
    if member.state == "live":
        found += "; it is on, but no machine has relayed to it"
        return Check("links", "warn", found, f"try again in a minute, or add a relay: {_ADD_RELAY}", "unreachable")
    if "connection refused" not in why and (placed := _judge_place(name, where)):
        return Check("links", "warn", f"{name} is not reached: {placed[0]}", placed[1], "no route")
    # The addresses are that machine's own words, of which only a number may become advice.
    port = next(filter(str.isdecimal, (endpoint_of(one).rpartition(":")[2] for one in member.addresses)), MESH_PORT)
    is_on_lan = bool(tried) and all(map(is_private, where.addresses))
    open_port = f"wake it, or let TCP port {port} through its firewall"
    if is_on_lan and where.port_advice:  # Then a connection in either direction will do.
        open_port += f", or {where.port_advice}"
    if "did not answer" in why and "connection refused" not in why:
        return Check("links", "warn", found, f"{open_port}; if it has moved: {connect}", "firewall")
    if "connection refused" in why:
        return Check(
            "links", "warn", found, f"start its node, there: hivemesh up -d; if it has moved: {connect}", "unreachable"
        )
    gone = f"; if it is gone for good: hivemesh machine forget {name}" if member.state == "gone" else ""
    if "no route to host" in why and is_on_lan:  # firewalld rejects with this error.
        found += "; it is off, its firewall rejects, or this is another network with the same private addresses"
        return Check("links", "warn", found, f"{open_port}; if it has moved: {connect}{gone}", "unreachable")
    return Check(
        "links",
        "warn",
        found,
        f"see that it runs, and name an address that leads to it: {connect}{gone}",
        "unreachable",
    )


def denial_hint(*failures: MeshError | None) -> str:
    """Return the advice for connections that macOS may have denied; empty for other failures."""
    return f"if that machine is on, {LOCAL_NETWORK_MEND}" if any(map(may_be_denied, failures)) else ""


def judge_versions(members: Mapping[str, Member], me: Member) -> list[Check]:
    """Name the live machines, given by their names, that work with this one but run another version."""
    checks = [
        Check("version", "warn", version_gap(member, name), way_to_update(member, me), "version")
        for name, member in members.items()
        if is_reachable(member) and compare(member.version, software()) not in ("same", "unknown")
    ]
    return sorted(checks, key=lambda check: check.mend.startswith("ask "))[:NAMED_MAX]


def judge_certificate(own: Certified, name: str, now_s: int) -> list[Check]:
    """Warn if this machine's certificate ends soon; one that was meant for a short time is not renewed."""
    if (
        own.not_after_s is None
        or own.not_after_s - own.not_before_s < LIFE_S
        or not 0 <= own.not_after_s - now_s < EXPIRY_WARN_S
    ):
        return []
    found = (
        f"this machine's certificate ends in {(own.not_after_s - now_s) / 86_400:.0f} days, "
        "and no admin machine has renewed it"
    )
    return [
        Check(
            "certificate",
            "warn",
            found,
            f"start an admin machine, which renews it once they are linked; at once, there: "
            f"hivemesh machine key renew {name}",
            "certificate",
        )
    ]


def unprotected(found: Sandbox, setting: str, runs: str) -> str:
    """Say what becomes of tasks where bubblewrap is installed but may not run; empty elsewhere, and if no sandbox is
    wanted.

    Args:
        found: The result of the probe.
        setting: Setting ``tasks.sandbox``.
        runs: Setting ``runs``.
    """
    if not found.is_blocked or "off" in (setting, runs):
        return ""
    return (
        f"tasks are {'refused' if setting == 'require' else 'not isolated'}: "
        f"bubblewrap is installed but cannot make a sandbox ({found.reason})"
    )


def judge_sandbox(found: Sandbox, setting: str, runs: str, working: str) -> Check:
    """Make a check of the probe's result; ``working`` describes a sandbox without a fault, the rest is as for
    :func:`unprotected`.
    """
    if not found.works:
        return Check("sandbox", "warn", unprotected(found, setting, runs) or found.reason, found.mend, "sandbox")
    if found.mend and found.is_used(setting):
        return Check("sandbox", "warn", found.reason, found.mend)
    return Check("sandbox", "ok", working if found.mend else found.reason or working)


def judge_warning(text: str) -> Check:
    """Make a check of a warning of ``status``; that of a known trouble is split into what was found and how
    to fix it.
    """
    for part, trouble, separator, start in _WARNINGS:
        found, has_advice, advice = text.partition(separator)
        if part in text and has_advice:
            after = "; this warning ends a day later" if trouble == "clone" else ""
            return Check("warning", "warn", found, start + advice + after, trouble)
    if text.startswith("there is no HTTP interface: "):
        return Check(
            "warning",
            "warn",
            text,
            "stop that program, or: hivemesh config set api.listen 127.0.0.1:PORT; then: "
            "hivemesh down && hivemesh up -d",
            "http",
        )
    return Check("warning", "warn", text)
