"""One command on a laptop behind a NAT gives a link that a partner's browser and agents can use, with Pebble as the
certificate authority.
"""

from __future__ import annotations

import ctypes
import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.base.home.paths import Home
from node.machines.upkeep.purge import own_paths
from tests.fakes.agents import needs, open_agents
from tests.fakes.browser import needs_browser, open_browser
from tests.fakes.phones import Visitor, run_in
from tests.fakes.screens import Terminal
from tests.lan.internet import Host, Internet, open_internet
from tests.lan.test_phone_ways import LIFE_S, fingerprint, listening, start_pebble, visitor
from tests.process.nodes import git, until
from tests.process.query.test_mcp import FACT, QUESTION

pytestmark = pytest.mark.skipif(not all(map(shutil.which, ("pebble", "certutil"))), reason="needs pebble and certutil")

README = f"# Kettle\n\n## Get started\n\nPlug it in.\n\n## Descale the kettle\n\n{FACT}\n"
SYSTEM_ROOTS = "/etc/ssl/certs/ca-certificates.crt"
CLONE_NEWNS = 0x20000
SHARE = ("share", "add", "kettle", "--outsider", "--rate", "6000")
VIA = (*SHARE, "--via", "vps")
MESH_ONLY = {9847}
CODEX_WAITS = ("-c", "mcp_servers.kettle-docs.required=true", "-c", "mcp_servers.kettle-docs.startup_timeout_sec=60")


@dataclass
class World:
    net: Internet
    laptop: Host
    vps: Host
    partner: Host
    root: Path

    def typed(self, host: Host, *words: str) -> Terminal:
        return Terminal(["env", "-C", str(host.user / "kettle"), *host.words(*words)], host.environ, columns=80)

    def orders(self) -> int:
        return self.root.with_name("log").read_text().count("POST /order-plz")

    def status_of(self, link: str) -> int:
        """Ask with a link's token, trusting only the authority."""
        client = visitor(link, self.partner, self.root)
        until("the server answers", client.is_served)
        return client.ask("/v1/projects/kettle/ask", {"question": QUESTION})[0]


def add_project(host: Host) -> Path:
    (folder := host.user / "kettle").mkdir()
    (folder / "README.md").write_text(README)
    for words in (("init", "-q"), ("add", "-A"), ("commit", "-qm", "Begin")):
        git(host, folder, *words)
    return folder


def link_in(text: str) -> str:
    return re.search(r"https://\S+token=\w+", text)[0]


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with open_internet(tmp_path) as net:
        home = net.site("home")
        laptop, vps, partner, authority = net.host("laptop", home), *map(net.host, ("vps", "partner", "authority"))
        root = start_pebble(authority, vps)
        laptop.settings = vps.settings
        laptop.environ["SSL_CERT_FILE"] = vps.environ["SSL_CERT_FILE"]
        net.add_server(laptop.up(), home, vps.up(), "--role", "relay")
        add_project(laptop)
        yield World(net, laptop, vps, partner, root)


def use_as_partner(world: World, link: str, *, is_trusted: bool) -> None:
    """Ask in Chromium, and then with curl and both agents by pasting what the page shows."""
    user, token = world.partner.user, link.partition("token=")[2]
    flags = [f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {world.vps.address}"]
    if is_trusted:
        # Only this thread and its processes get a system that trusts the authority.
        assert ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        subprocess.run(["mount", "--bind", world.root, SYSTEM_ROOTS], check=True)
        (store := user / ".pki/nssdb").mkdir(parents=True)
        for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "pebble", "-i", str(world.root)]):
            subprocess.run(["certutil", "-d", f"sql:{store}", *words], check=True)
    with open_browser(user, *flags) as browser:
        browser.call("/url", url=link)
        if not is_trusted:
            browser.wait_text("Your connection is not private")
            browser.evaluate("document.querySelector('#proceed-link').click()")
        browser.wait_text("Use in your agent")
        assert "vinegar for 37 minutes" in browser.enter("question", QUESTION)
        blocks = browser.evaluate("[...document.querySelectorAll('#setup pre')].map(block => block.textContent)")
    pasted = "\n".join(blocks)
    assert token not in pasted
    assert ("CERTIFICATE" in pasted) == (" -k --pinnedpubkey " in pasted) == (" -k" in pasted) == (not is_trusted)

    with open_agents(user / "agent") as agents:
        agents.environ["NO_PROXY"] += f",{world.vps.address}"
        agents._trust_folder("claude", agents.user)
        ran = agents.run("bash", "-ec", f"TOKEN={token}\n{pasted}\nenv -0 > exported")
        assert ran.code == 0, ran
        assert "Plug it in." in ran.out
        agents.environ |= dict(one.split("=", 1) for one in (agents.user / "exported").read_text().split("\0")[:-1])
        for agent, tool, question, answer, options in (
            ("claude", "mcp__kettle-docs__ask_project", QUESTION, FACT, ("--allowedTools", "mcp__kettle-docs")),
            ("codex", "mcp__kettle_docs__ask_project", "get started", "Plug it in.", CODEX_WAITS),
        ):
            assert not agents.models.heard(answer)
            prompt = f"TOOL {tool} {json.dumps({'question': question, 'limit': 1})}"
            ran = agents.headless(agent, agents.user, prompt, *options)
            assert agents.models.heard(answer), ran


@needs_browser
@needs("claude", "codex")
def test_one_command_gives_a_link_that_clients_trust_beside_a_phone(world: World) -> None:
    laptop, vps = world.laptop, world.vps
    phone = visitor(laptop.ask("dashboard", "phone", "--via", "vps")["url"], world.partner, world.root).login()

    def cookie_logs_in() -> bool:
        until("the phone is served", phone.is_served)
        return phone.ask("/api/login", {"code": phone.ask("/api/handover", {})[1]["code"]})[0] == 200

    assert cookie_logs_in()
    with world.typed(laptop, *VIA) as terminal:
        terminal.until("[y/N, or another HOST:PORT]", 60)
        assert "vps can read all of that" in terminal.text
        assert "TCP port 8787 of vps opens" in terminal.text
        assert listening(vps) == {*MESH_ONLY, 8443}
        terminal.say("y\n")
        terminal.until("Get that certificate?", 60)
        assert "in public logs" in terminal.text
        assert world.orders() == 1, "that of the phone"
        terminal.say("\n")
        assert terminal.end(120) == 0, terminal.text
    print(terminal.text)
    assert "warning:" not in terminal.text
    link, ended = link_in(terminal.text), link_in(laptop.run(*VIA, "--label", "ended").out)
    assert link.startswith(f"https://{vps.address}:8787/p/kettle#token=")
    assert not cookie_logs_in(), "the browser sends that cookie to the outsiders' server too"
    assert world.status_of(ended) == 200
    laptop.run("share", "remove", "ended", "--outsider")
    assert world.status_of(ended) == 404

    client = visitor(link, world.partner, world.root)
    phones_first, first = fingerprint(phone), fingerprint(client)
    laptop.end()
    vps.kill()
    vps.up()

    def is_renewed(one: Visitor, old: str) -> bool:
        try:
            return fingerprint(one) != old
        except OSError:  # The server restarts to take the new certificate.
            return False

    until("the certificate is renewed", lambda: is_renewed(client, first), LIFE_S)
    run_in(world.partner.namespace, lambda: use_as_partner(world, link, is_trusted=True))
    assert (world.status_of(link), world.status_of(ended)) == (200, 404)

    laptop.up()
    # Its first certificate ends at about this time.
    until("the phone is served with a new certificate", lambda: is_renewed(phone, phones_first), 120)
    assert phone.ask("/api/inbox")[0] == 200
    assert not cookie_logs_in()
    removal = re.search(r"to end this share:\s+hivemesh (.*)", terminal.text, re.DOTALL)[1]
    laptop.run(*shlex.split(removal), "--yes")
    until("the port is closed", lambda: listening(vps) == {*MESH_ONLY, 8443})
    assert FACT.encode() not in vps.bytes_at_rest()
    assert {row["state"] for row in laptop.ask("share", "list", "--outsider")} == {"revoked"}
    assert cookie_logs_in()
    left = {path.name for path in (vps.home / "serve").iterdir()}
    assert left >= {"ordered.pem", "account.pem", "orders.json"}
    home = Home(str(vps.home), str(vps.home), str(vps.home / "log"), one_folder=True)
    assert vps.home / "serve" in own_paths(home), "an uninstall would leave the keys behind"


@needs_browser
@needs("claude", "codex")
def test_after_a_failed_order_a_person_can_choose_a_self_signed_certificate(world: World) -> None:
    laptop, vps, folder = world.laptop, world.vps, world.laptop.user / "kettle"
    assert laptop.fault(*VIA, code=5, cwd=folder)["reason"] == "needs_yes"
    firewall = "table ip closed { chain i { type filter hook input priority 0; tcp dport 80 reject; }; }"
    world.net.lab.run("vps", "nft", firewall)
    hint = laptop.fault(*VIA, "--yes", code=5, cwd=folder)["hint"]
    assert "open TCP port 80 in the firewall of vps" in hint
    assert "--self-signed" in hint
    taken = laptop.fault(*VIA, "--yes", "--self-signed", "--url", f"https://{vps.address}:9847", code=5)
    assert "another HOST:PORT" in taken["hint"]
    assert listening(vps) == MESH_ONLY
    assert FACT.encode() not in vps.bytes_at_rest()
    assert vps.ask("config", "get", "query.serve")["value"] == "off"
    assert laptop.ask("share", "list", "--outsider") == vps.ask("share", "index", "status") == []

    with world.typed(laptop, *VIA) as terminal:
        for question in ("HOST:PORT]", "Get that certificate?", "Use a self-signed certificate instead?"):
            terminal.until(question, 90)
            terminal.say("y\n")
        assert terminal.end(90) == 0, terminal.text
    print(terminal.text)
    link = link_in(terminal.text)
    certificate = (vps.home / "serve/certificate.pem").read_text()
    assert certificate.strip() in laptop.run(*VIA, "--verbose").err

    # The pin outlasts a stop of the server, although an order would now succeed.
    world.net.lab.run("vps", "nft", "delete table ip closed")
    vps.run("config", "set", "query.serve", "off")
    until("the server has stopped", lambda: listening(vps) == MESH_ONLY)
    orders = world.orders()
    assert "keeps its self-signed certificate" in laptop.run(*VIA, "--yes").err
    assert world.orders() == orders
    served = fingerprint(visitor(link, world.partner, vps.home / "serve/certificate.pem"))
    assert f"#sha256={bytes.fromhex(served).hex()}&" in link
    laptop.end()
    run_in(world.partner.namespace, lambda: use_as_partner(world, link, is_trusted=False))


def test_only_a_mere_relay_agrees_unasked_and_only_to_an_admin(world: World) -> None:
    net, laptop, vps = world.net, world.laptop, world.vps
    mini = net.host("mini")
    mini.settings = vps.settings
    mini.environ["SSL_CERT_FILE"] = vps.environ["SSL_CERT_FILE"]
    mini.up().ask("join", laptop.ask("invite", "--trust")["link"])
    until("all are linked", lambda: mini.sees(vps) and laptop.sees(mini))
    add_project(mini)

    def refusal(source: Host, host: str, **environ: str) -> str:
        return source.fault(*SHARE, "--via", host, "--yes", code=5, cwd=source.user / "kettle", **environ)["reason"]

    assert refusal(mini, "vps") == refusal(laptop, "mini") == "not_accepted"
    assert refusal(laptop, "vps", CLAUDECODE="1") == "agent_caller"
    vps.run("config", "set", "phone.forward", "off")
    assert refusal(laptop, "vps") == "not_accepted"
    vps.run("share", "index", "accept", "kettle", "--from", "laptop")
    assert refusal(laptop, "vps") == "not_accepted", "accepting a project opens no port"
    assert (listening(vps), listening(mini), world.orders()) == (MESH_ONLY, MESH_ONLY, 0)

    # A person there says yes to the port and the certificate, as on any machine that serves its own project.
    with world.typed(mini, "share", "index", "accept", "kettle", "--from", "laptop") as terminal:
        for question in ("HOST:PORT]", "Get that certificate?"):
            terminal.until(question, 60)
            terminal.say("y\n")
        assert terminal.end(120) == 0, terminal.text
    link = link_in(laptop.run(*SHARE, "--via", "mini", "--yes", cwd=laptop.user / "kettle").out)
    assert world.status_of(link) == 200
    assert (
        "published to mini"
        in laptop.fault("share", "remove", "kettle", "--outsider", "--via", "vps", code=2)["message"]
    )
    laptop.run("share", "remove", "kettle", "--outsider", "--via", "mini", "--yes")
    assert world.status_of(link) == 404, "the server that its own user started goes on"

    mini.run("config", "set", "query.serve", "off")
    until("the server has stopped", lambda: listening(mini) == MESH_ONLY)
    with world.typed(mini, *SHARE) as terminal:
        for question in ("HOST:PORT]", "Get that certificate?"):
            terminal.until(question, 60)
            terminal.say("y\n")
        assert terminal.end(120) == 0, terminal.text
    assert world.status_of(link_in(terminal.text)) == 200
