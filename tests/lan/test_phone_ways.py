"""A phone without a VPN: from a café through a relay, with Pebble as the certificate authority, and at home."""

from __future__ import annotations

import hashlib
import json
import re
import shutil
import ssl
from pathlib import Path

import pytest

from tests.lan.internet import Host, open_internet
from tests.process.nodes import until
from tests.process.prompts import Session, reply, verb
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.screens import Terminal

LIFE_S = 80
"""Of Pebble's certificates, so that the node renews during the test."""
CANARY = "planted-7f3a91"


def start_pebble(host: Host, member: Host) -> Path:
    """Start the authority, and let a member use it; returns the file of its root certificate."""
    own, root = Authority(host.user), host.user / "root.pem"
    own.issue(host.address)
    config = {
        "listenAddress": ":14000",
        "managementListenAddress": ":15000",
        "certificate": str(own.certificate_file),
        "privateKey": str(own.key_file),
        "httpPort": 80,
        "certificateValidityPeriod": LIFE_S,
    }
    (host.user / "pebble.json").write_text(json.dumps({"pebble": config}))
    line = 'cd "$0"; PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 exec pebble -config pebble.json'
    host.lab.start(host.name, "sh", "-c", f"{line} >log 2>&1", str(host.user))
    management = Visitor(f"https://{host.address}:15000", own, host.namespace)
    until("Pebble runs", management.is_served)
    with management.open("/roots/0") as reply:
        root.write_bytes(reply.read())
    (member.user / "roots.pem").write_bytes(own.file.read_bytes() + root.read_bytes())
    member.environ["SSL_CERT_FILE"] = str(member.user / "roots.pem")
    member.settings += f'[phone]\nacme_directory = "https://{host.address}:14000/dir"\n'
    return root


def listening(host: Host) -> set[int]:
    return {
        int(line.split()[3].rpartition(":")[2]) for line in host.lab.run(host.name, "ss", "-Hltn").stdout.splitlines()
    }


def visitor(url: str, host: Host, root: Path) -> Visitor:
    found = Visitor(url, namespace=host.namespace)
    found.tls = ssl.create_default_context(cafile=root)
    return found


def fingerprint(phone: Visitor) -> str:
    with phone.connect() as connection:
        return hashlib.sha256(connection.getpeercert(binary_form=True)).digest().hex(" ").upper()


def is_answered(phone: Visitor) -> bool:
    try:
        return phone.ask("/api/inbox")[0] == 200
    except OSError:
        return False


def pair(laptop: Host, phone: Host, root: Path) -> Visitor:
    """Pair through the relay as a person does; the authority hears nothing before the yes."""
    authority_log = root.with_name("log")
    with Terminal(laptop.words("dashboard", "phone"), laptop.environ, columns=80) as terminal:
        terminal.until("Pair a phone this way?", 60)
        assert "Whoever controls vps" in terminal.text
        assert "GET /dir" not in authority_log.read_text()
        terminal.say("y\n")
        terminal.until("waiting for the phone", 90)
        client = visitor(re.search(r"https://\S+#code=\S+", terminal.text)[0], phone, root).login()
        assert terminal.end() == 0
    assert "warning" not in terminal.text
    assert "GET /dir" in authority_log.read_text()
    return client


def answer_from_afar(laptop: Host, client: Visitor) -> None:
    """Allow a harmless call; a risky one can only be denied."""
    session = Session(laptop, laptop.user)

    def answer(item: dict, word: str) -> int:
        return client.ask(f"/api/inbox/{item['id']}", {"answer": word, "digest": item["digest"]})[0]

    hook, item = session.prompt(command=f"touch {CANARY}"), session.item(laptop)
    assert CANARY in str(client.ask("/api/inbox")[1])
    assert answer(item, "allow") == 200
    assert reply(hook) == {"behavior": "allow"}
    hook, item = session.prompt(command="git push --force"), session.item(laptop, command="git push --force")
    assert [answer(item, "allow"), answer(item, "deny")] == [403, 200]
    assert reply(hook)["behavior"] == "deny"
    assert client.ask("/api/phones", {"lan": ""})[0] == 403


@pytest.mark.skipif(not all(map(shutil.which, ("pebble", "tcpdump"))), reason="needs pebble and tcpdump")
def test_a_phone_answers_through_a_relay_that_reads_nothing(tmp_path: Path) -> None:
    with open_internet(tmp_path) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0", random_ports=True)
        laptop, phone = net.host("laptop", home), net.host("phone", cafe)
        vps, authority = net.host("vps"), net.host("authority")
        for host in (authority, laptop):
            host.resolve({"phone.example.test": vps.address})
        root = start_pebble(authority, laptop)
        net.add_server(laptop.up(), home, vps.up(), "--role", "relay")
        traffic = tmp_path / "traffic"
        sniffer = net.lab.start("vps", "sh", "-c", 'exec tcpdump -Z root -i any -U -w - >"$0"', str(traffic))
        assert "laptop" in vps.fault("dashboard", "phone", code=5)["hint"]
        assert laptop.fault("dashboard", "phone", code=5)["hint"].endswith("dashboard phone --via vps")
        assert listening(vps) == {9847}

        client = pair(laptop, phone, root)
        net.secrets |= {client.secret, client.token}
        first = fingerprint(client)
        for host in (vps, laptop):
            host.kill()
            host.up()
            until(f"the phone is served after a restart of {host.name}", lambda: is_answered(client))
        answer_from_afar(laptop, client)
        assert [(one["way"], one["address"]) for one in verb(laptop, "dashboard.phone.list")] == [
            ("relay", cafe.address)
        ]
        until("the certificate is renewed", lambda: fingerprint(client) != first, LIFE_S)
        until("port 80 is closed again", lambda: listening(vps) == {9847, 8443})

        by_name = laptop.ask("dashboard", "phone", "--via", "vps", "--host", "phone.example.test")
        assert by_name["url"].startswith("https://phone.example.test:8443/")
        assert verb(laptop, "dashboard.phone.list") == [], "the phone of the old address is revoked"
        for value, ports in (("off", {9847}), ("auto", {9847, 8443})):
            verb(vps, "config.set", key="phone.forward", value=value)
            until(f"the relay obeys {value}", lambda: listening(vps) == ports)
        verb(laptop, "dashboard.phone.revoke")
        until("the port closes with the last phone and code", lambda: listening(vps) == {9847})
        net.lab.stop(sniffer)
        seen = traffic.read_bytes() + vps.bytes_at_rest()
        key = (laptop.home / "phone/relay.pem").read_text().splitlines()[-3]
        assert b"/.well-known/acme-challenge/" in seen, "what is not encrypted is found"
        assert [text for text in (CANARY, key, "hmt_", "/api/inbox") if text.encode() in seen] == []


def test_at_home_only_that_network_is_served_with_the_shown_certificate(tmp_path: Path) -> None:
    with open_internet(tmp_path) as net:
        home = net.site("home")
        laptop, phone, stranger = net.host("laptop", home).up(), net.host("phone", home), net.host("stranger")
        assert laptop.fault("dashboard", "phone", code=5)["hint"].endswith("dashboard phone --lan")
        assert listening(laptop) == {9847}
        ran = laptop.run("--json", "dashboard", "phone", "--lan")
        assert "will warn once" in ran.err
        made, certificate = json.loads(ran.out), laptop.home / "phone/certificate.pem"
        client = visitor(made["url"], phone, certificate).login()
        assert fingerprint(client) == made["fingerprint"]

        home.forward(laptop, 9877)
        with Visitor(f"https://{home.address}:9877", namespace=stranger.namespace).connect() as connection:
            connection.settimeout(20)  # Less than a served connection may be idle.
            assert connection.recv(1) == b""

        laptop.kill()
        laptop.up()
        until("the phone is served again", client.is_served)
        assert (client.ask("/api/inbox")[0], fingerprint(client)) == (200, made["fingerprint"])
        laptop.move(net.site("cafe", "10.5.0"))
        until("it does not listen in a café", lambda: listening(laptop) == {9847})
        assert "revoked: phone" in verb(laptop, "dashboard.phone.way")["text"][-1]
