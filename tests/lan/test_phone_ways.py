"""A phone without a VPN: from a café through a relay, with Pebble as the certificate authority, and at home."""

from __future__ import annotations

import hashlib
import json
import re
import shutil
import ssl
import subprocess
from pathlib import Path

import pytest

from tests.browser.page import Page
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.browser import needs_browser, open_browser
from tests.fakes.phones import Authority, Visitor, run_in
from tests.fakes.screens import Terminal
from tests.lan.internet import Host, open_internet
from tests.process.nodes import repository, until
from tests.process.prompts import name_answerers, verb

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


def pair(laptop: Host, page: Page, authority_log: Path) -> str:
    with Terminal(laptop.words("dashboard", "phone"), laptop.environ, columns=80) as terminal:
        terminal.until("stays on?", 60)
        terminal.say("\n")
        terminal.until("Pair a phone this way?", 60)
        assert "Whoever controls vps" in terminal.text
        assert "GET /dir" not in authority_log.read_text()
        terminal.say("c\n")
        terminal.until("Enter for none")
        terminal.say("1 2 6\n")
        terminal.until("waiting for the phone", 90)
        page.open(url := re.search(r"https://\S+#code=\S+", terminal.text)[0])
        assert terminal.end() == 0
    assert "warning" not in terminal.text
    assert "GET /dir" in authority_log.read_text()
    return url


def use_from_afar(page: Page, agents: Agents, laptop: Host, mini: Host, vps: Host, phone: Host, root: Path) -> None:
    claude = agents.terminal("claude", shop := mini.user / "shop")
    client = visitor(pair(laptop, page, root.with_name("log")), phone, root)
    client.token, first = page.browser.evaluate("localStorage['hivemesh.token']"), fingerprint(client)
    assert [(one["way"], one["say"], one["allow_asked"]) for one in verb(laptop, "phone.list")] == [
        ("relay", True, True)
    ]
    for command in ("touch again", "git push"):
        mini.run("rule", "add", f'ask command="{command}"')
    claude.prompt(f"DO touch {CANARY}", "DO touch again", "DO git push --force")
    page.go("inbox")
    page.find(".request", CANARY)
    page.click(".request:not(.over) button", "Allow")
    claude.until("the call has run", (shop / CANARY).exists)

    until("the certificate is renewed", lambda: fingerprint(client) != first, LIFE_S)
    until("port 80 is closed again", lambda: listening(vps) == {9847, 8443})
    vps.kill()
    vps.up()
    until("the relay forwards again", client.is_served)
    page.browser.call("/refresh")
    page.find(".request:not(.over)", "touch again")
    page.click(".request:not(.over) button", "Allow")
    claude.until("the call has run", (shop / "again").exists)

    page.find(".request:not(.over) .hint", "A phone cannot allow a risky call through a relay")
    assert not page.has(".request .primary")
    (item,) = [one for one in verb(laptop, "inbox") if one["dangerous"]]
    assert client.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})[0] == 403
    assert client.ask("/api/phones", {"lan": ""})[0] == 403
    page.click(".request:not(.over) button", "Deny")
    claude.wait_said("done")

    claude.prompt("HOLD stopped", "DO touch never")
    page.go("sessions")
    page.click("a.session")
    page.find(".say button", "Attach")
    (photo := laptop.user / "photo.jpg").write_bytes(CANARY.encode() * 50_000)
    page.choose_file(".say input", photo)
    page.find(".say", "photo.jpg is attached")
    assert [path.read_bytes() == photo.read_bytes() for path in mini.home.glob("put/*/*")] == [True]
    page.click(".detail button", "Stop")
    page.confirm()
    page.find(".detail .hint", "Resume on your computer")
    agents.models.release("stopped")
    claude.wait("paused")
    assert not (shop / "never").exists()
    laptop.network.secrets |= {client.secret, client.token}
    laptop.kill()
    laptop.up()
    until("the phone is served after a restart", client.is_served)
    assert client.ask("/api/inbox")[0] == 200


@needs_browser
@needs("claude", "tmux")
@pytest.mark.skipif(
    not all(map(shutil.which, ("pebble", "certutil", "tcpdump"))), reason="needs pebble, certutil and tcpdump"
)
def test_a_phone_answers_and_stops_an_agent_through_a_relay_that_reads_nothing(tmp_path: Path) -> None:
    with open_internet(tmp_path) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0", random_ports=True)
        laptop, mini, phone = net.host("laptop", home), net.host("mini", home), net.host("phone", cafe)
        vps, authority = net.host("vps"), net.host("authority")
        for host in (authority, laptop):
            host.resolve({"phone.example.test": vps.address})
        root = start_pebble(authority, laptop)
        vps.prefix = ["setpriv", "--bounding-set=-net_bind_service"]
        net.add_server(laptop.up(), home, vps.up(), "--role", "relay")
        vps.prefix = []
        traffic = tmp_path / "traffic"
        sniffer = net.lab.start("vps", "sh", "-c", 'exec tcpdump -Z root -i any -U -w - >"$0"', str(traffic))

        assert "laptop" in vps.fault("dashboard", "phone", code=5)["hint"]
        assert laptop.fault("dashboard", "phone", code=5)["hint"].endswith("dashboard phone --via vps")
        hint = laptop.fault("dashboard", "phone", "--via", "vps", code=5)["hint"].split("`")[1]
        net.lab.run("vps", "sh", "-c", hint.replace("sudo ", "").replace("/etc/sysctl.d", str(tmp_path)))
        assert listening(vps) == {9847}

        (trusted := phone.user / ".pki" / "nssdb").mkdir(parents=True)
        for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "pebble", "-i", str(root)]):
            subprocess.run(["certutil", "-d", f"sql:{trusted}", *words], check=True)

        def on_phone(agents: Agents) -> None:
            with open_browser(phone.user, f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {vps.address}") as browser:
                browser.emulate(390, 844)
                use_from_afar(Page(browser), agents, laptop, mini, vps, phone, root)

        def on_mini() -> None:
            with open_agents(mini) as agents:
                net.pair(laptop, mini.up())
                mini.run("init", "--yes")
                name_answerers(mini, laptop)
                repository(mini)
                agents.tmux("start-server")  # Its agents then run in this network.
                run_in(phone.namespace, lambda: on_phone(agents))

        run_in(mini.namespace, on_mini)
        assert verb(laptop, "phone.list")[0]["address"] == cafe.address
        refusal = laptop.fault("dashboard", "phone", "--via", "mini", "--host", "phone.example.test", code=5)
        assert "phone.forward on" in refusal["hint"]
        by_name = laptop.ask("dashboard", "phone", "--via", "vps", "--host", "phone.example.test")
        assert by_name["url"].startswith("https://phone.example.test:8443/")
        assert verb(laptop, "phone.list") == [], "the phone of the old address is revoked"
        for value, ports in (("off", {9847}), ("auto", {9847, 8443})):
            verb(vps, "config.set", key="phone.forward", value=value)
            until(f"the relay obeys {value}", lambda: listening(vps) == ports)
        verb(laptop, "phone.revoke")
        until("the port closes with the last phone and code", lambda: listening(vps) == {9847})
        net.lab.stop(sniffer)
        seen = traffic.read_bytes() + vps.bytes_at_rest()
        key = (laptop.home / "phone/relay.pem").read_text().splitlines()[-3]
        assert b"/.well-known/acme-challenge/" in seen, "what is not encrypted is found"
        assert [text for text in (CANARY, key, "hmt_", "/api/inbox") if text.encode() in seen] == []


def test_pairing_names_a_missing_right_and_its_code_fits_24_lines(tmp_path: Path) -> None:
    with open_internet(tmp_path) as net:
        home = net.site("home")
        laptop, mini = net.host("laptop", home).up(), net.host("mini", home).up()
        assert "--role relay" in mini.fault("dashboard", "phone", "--via", "vps", code=2)["hint"]
        net.pair(laptop, mini)

        def last_paragraph() -> str:
            return verb(mini, "phone.way", lan="")["text"][-1]

        until("the right is missed", lambda: "agents on laptop." in last_paragraph())
        laptop.run(*last_paragraph().partition(": hivemesh ")[2].split())
        until("the hint has given it", lambda: "laptop" not in last_paragraph())

        with Terminal(mini.words("--yes", "dashboard", "phone", "--lan", "--say"), mini.environ, columns=80) as shown:
            shown.until("fingerprint (")
            certificate = ssl.PEM_cert_to_DER_cert((mini.home / "phone/certificate.pem").read_text())
            shown.until(hashlib.sha256(certificate).digest().hex(" ", 2).upper())
            lines = shown.text[shown.text.index("\u2588") :].splitlines()
        assert len(lines) < 24, "the cursor needs a line too"
        assert max(map(len, lines)) <= 80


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
        assert "revoked: phone" in verb(laptop, "phone.way")["text"][-1]
