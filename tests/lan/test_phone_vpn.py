"""``phone`` in a café whose LAN has the addresses of a tailnet, with a tunnel between laptop and phone."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.browser import open_browser
from tests.fakes.phones import Visitor, events, run_in
from tests.lan.lab import Lab, open_lab
from tests.process.nodes import Node, open_network, until
from tests.process.prompts import Session, reply, verb

LAN, VPN = "100.64.0", "10.77.0"
ENDS = {"laptop": (1, 2), "phone": (2, 1)}


@pytest.fixture
def lab() -> Iterator[Lab]:
    if not Path("/dev/net/tun").exists():
        pytest.skip("a tunnel needs /dev/net/tun")
    with open_lab("laptop", "phone", "neighbour", network=LAN) as lab:
        yield lab


@pytest.fixture
def laptop(lab: Lab, tmp_path: Path) -> Iterator[Node]:
    with open_network(tmp_path) as network:
        node = network.node("laptop")
        node.prefix = lab.command("laptop")
        yield node.up()


def tunnel(lab: Lab, host: str, name: str = "vpn0") -> subprocess.Popen[str]:
    own, other = ENDS[host]
    process = lab.start(
        host,
        sys.executable,
        "-I",
        str(Path(__file__).with_name("tunnel.py")),
        name,
        f"{VPN}.{own}/24",
        f"{LAN}.{other}",
    )
    assert process.stdout is not None
    assert process.stdout.readline() == "ready\n"
    return process


def listening(lab: Lab) -> list[str]:
    return [line.split()[3] for line in lab.run("laptop", "ss", "-Hltn", "sport = 9877").stdout.splitlines()]


def allow_a_prompt(laptop: Node, phone: Visitor) -> None:
    session = Session(laptop, laptop.user)
    hook, item = session.prompt(command="make"), session.item(laptop)
    assert phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})[0] == 200
    assert reply(hook) == {"behavior": "allow"}


def test_a_plain_lan_is_refused_and_the_vpns_address_is_not_served_on_it(lab: Lab, laptop: Node) -> None:
    refusal = laptop.fault("dashboard", "phone", code=5)
    assert (refusal["reason"], "Tailscale" in refusal["hint"], listening(lab)) == ("no_private_network", True, [])
    for host in ENDS:
        tunnel(lab, host)
    url = verb(laptop, "phone")["url"]
    assert url.startswith(f"http://{VPN}.1:9877/#code=")
    assert listening(lab) == [f"{VPN}.1%vpn0:9877"]

    lab.run("neighbour", "ip", "route", "add", f"{VPN}.1", "via", f"{LAN}.1")
    other = lab.start(
        "laptop",
        sys.executable,
        "-Ic",
        f"import socket, time; one = socket.create_server(('{VPN}.1', 9000)); print(flush=True); time.sleep(600)",
    )
    assert other.stdout is not None
    other.stdout.readline()
    assert Visitor(f"http://{VPN}.1:9000", namespace=lab.namespace("neighbour")).is_served(), (
        "a socket that is bound only to the address"
    )
    assert not Visitor(url, namespace=lab.namespace("neighbour")).is_served()
    assert not Visitor(f"http://{LAN}.1:9877", namespace=lab.namespace("neighbour")).is_served()

    phone = Visitor(url, namespace=lab.namespace("phone")).login()
    allow_a_prompt(laptop, phone)
    lab.readdress("phone", f"{VPN}.3/24", "vpn0")
    assert phone.ask("/api/inbox")[1]["error"]["reason"] == "other_address"
    assert verb(laptop, "phone.revoke", device="phone")["revoked"][0]["address"] == f"{VPN}.2"
    until("the listener closes with the last device", lambda: not listening(lab))


def test_a_device_outlasts_a_restart_and_a_vpn_that_comes_late_or_anew(lab: Lab, laptop: Node) -> None:
    ours, _ = (tunnel(lab, host) for host in ENDS)
    phone = Visitor(verb(laptop, "phone")["url"], namespace=lab.namespace("phone")).login()
    laptop.kill()
    lab.stop(ours)
    employers = tunnel(lab, "laptop", "tun0")
    laptop.up()
    until("status says why", lambda: any("vpn0 is not up" in text for text in verb(laptop, "status")["warnings"]))
    assert listening(lab) == [], "it does not move to another VPN"
    assert "vpn0 is not up" in laptop.run("dashboard", "phone", "list").err
    lab.stop(employers)
    for _ in range(2):
        ours = tunnel(lab, "laptop")
        until("the phone is served", phone.is_served)
        allow_a_prompt(laptop, phone)
        lab.stop(ours)
    lab.run("laptop", "ip", "link", "add", "vpn0", "type", "bridge")
    lab.run("laptop", "ip", "link", "set", "eth0", "master", "vpn0")
    lab.run("laptop", "ip", "addr", "add", f"{VPN}.1/24", "dev", "vpn0")
    lab.run("laptop", "ip", "link", "set", "vpn0", "up")
    until(
        "a LAN with the name and address of the VPN is refused",
        lambda: any("vpn0 is no VPN" in text for text in verb(laptop, "status")["warnings"]),
    )
    assert listening(lab) == []


@pytest.mark.skipif(not shutil.which("chromedriver"), reason="needs chromium and chromedriver")
def test_the_page_and_a_link_work_in_chromium_on_a_vpn_without_a_secure_context(
    lab: Lab, laptop: Node, tmp_path: Path
) -> None:
    for host in ENDS:
        tunnel(lab, host)
    session = Session(laptop, laptop.user)
    hook = session.prompt(command="make here")
    session.item(laptop)

    def browse() -> None:
        with open_browser(tmp_path, f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {VPN}.1") as browser:
            browser.call("/url", url=(url := verb(laptop, "phone")["url"]))
            until("it is paired", lambda: browser.evaluate("JSON.stringify(localStorage).includes('hmt_')"))
            browser.call("/url", url=url.partition("#")[0] + "#inbox")
            allow = (
                "[...document.querySelectorAll('button')].find((one) => /^Allow/.test(one.textContent) && "
                "!one.disabled && one.ariaDisabled != 'true')"
            )
            until("the prompt is shown", lambda: browser.evaluate(f"!!{allow}"))
            assert browser.evaluate(f"{allow}.click() ?? isSecureContext") is False
            assert reply(hook) == {"behavior": "allow"}
            browser.call("/url", url=verb(laptop, "share.watch", session=session.id, life_s=600)["url"])
            until("the session is shown", lambda: "Read-only" in browser.evaluate("document.body.innerText"))

    run_in(lab.namespace("phone"), browse)


@pytest.mark.skipif(
    not (shutil.which("wireguard-go") and shutil.which("wg")),
    reason="needs wireguard-go and wg (Debian: wireguard-go, wireguard-tools)",
)
def test_a_phone_answers_and_a_colleague_watches_through_wireguard(lab: Lab, laptop: Node, tmp_path: Path) -> None:
    public, names = {}, {host: f"wg{own}-{laptop.process.pid}" for host, (own, _) in ENDS.items()}
    for host in ENDS:
        (tmp_path / f"{host}.key").write_text(key := lab.run(host, "wg", "genkey").stdout)
        public[host] = subprocess.run(
            ["wg", "pubkey"], input=key, capture_output=True, text=True, check=True
        ).stdout.strip()
    for (host, (own, other)), peer in zip(ENDS.items(), reversed(ENDS), strict=True):
        lab.start(host, "wireguard-go", "-f", names[host])
        far = ["peer", public[peer], "allowed-ips", f"{VPN}.{other}/32", "endpoint", f"{LAN}.{other}:51820"]
        words = ["wg", "set", names[host], "listen-port", "51820", "private-key", str(tmp_path / f"{host}.key"), *far]
        until("WireGuard runs", lambda host=host, words=words: lab.run(host, *words, check=False).returncode == 0)
        lab.run(host, "ip", "addr", "add", f"{VPN}.{own}/24", "dev", names[host])
        lab.run(host, "ip", "link", "set", names[host], "up")
    allow_a_prompt(laptop, Visitor(laptop.ask("dashboard", "phone")["url"], namespace=lab.namespace("phone")).login())
    link = laptop.ask(
        "share", "add", until("a session", lambda: verb(laptop, "fleet", all=True))[0]["session"], "--watch", "1h"
    )
    with Visitor(link["url"], namespace=lab.namespace("phone")).open("/api/watch") as stream:
        assert (link["reach"], next(events(stream))[0]) == ("vpn", "session")
