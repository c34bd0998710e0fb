"""A network that lets out only a proxy, and a machine behind nginx and Caddy."""

from __future__ import annotations

import shutil
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import quote

import pytest

from node.base.home.paths import find_home
from node.base.home.service_proxy import store_proxy
from tests.lan.internet import PORT, Host, Internet, Site, open_internet
from tests.process.nodes import until
from tests.process.terminals import ask
from tests.process.troubles import soon_named

pytestmark = pytest.mark.skipif(
    not all(map(shutil.which, ("nginx", "caddy", "tinyproxy", "openssl"))),
    reason="needs nginx, caddy, tinyproxy and openssl",
)

NAME = "hive.example.org"
URL = f"wss://{NAME}/hive"
PASSWORD = "a-password-of-the-proxy"
WAIT_S = 120
NGINX = """
daemon off; master_process off; pid nginx.pid; error_log nginx.log; events {}
http {
    access_log off; ssl_certificate cert; ssl_certificate_key key;
    proxy_http_version 1.1;
    proxy_set_header Host $host; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
    server { listen 80 default_server; return 404; }
    server { listen 80; server_name hive.example.org; location / { proxy_pass http://NODE:9847; } }
    server { listen 81; location / { proxy_pass http://NODE:9847; } }
    server {
        listen 443 ssl;
        location /hive/ { proxy_pass http://NODE:9847/; }
        location /down/ { proxy_pass http://NODE:1/; }
        location /bare/ { proxy_pass http://NODE:9847/; proxy_set_header Host $host; }
        location / { return 404; }
    }
}
"""
CADDY = """
{
    admin off
    auto_https off
}
https://hive.example.org:8443 {
    tls cert key
    handle_path /hive/* {
        reverse_proxy NODE:9847
    }
}
"""
TINYPROXY = f'Port 3128\nListen 0.0.0.0\nConnectPort 443\nBasicAuth ana {PASSWORD}\nLogFile "proxy.log"\n'


@dataclass
class World:
    """``web`` has the web servers and the proxy; the office reaches only the proxy."""

    net: Internet
    web: Host
    vps: Host
    laptop: Host
    home: Site
    office: Site

    def proxy(self, password: str = PASSWORD) -> str:
        return f"http://ana:{quote(password).replace('-', '%2D')}@{self.web.address}:3128"

    def restart(self, site: Site, **environ: str) -> Host:
        """Start the laptop at a site. vps starts anew too, as it accepts only a few links a minute from one machine."""
        laptop = self.laptop
        laptop.end()
        self.vps.end()
        self.vps.up("--advertise", URL, "--runs", "mine")
        laptop.move(site)
        laptop.resolve({} if site is self.office else {NAME: self.web.address, "other.example.org": self.web.address})
        laptop.environ |= {"HTTPS_PROXY": "", "NO_PROXY": "", "SSL_CERT_FILE": str(self.net.folder / "cert"), **environ}
        return laptop.up()


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_internet(folder := tmp_path_factory.mktemp("443")) as net:
        home, office = net.site("home"), net.site("office", "10.5.0")
        office.rule("forward", "iifname lan tcp dport != 3128 reject")
        web, vps, laptop = net.host("web"), net.host("vps"), net.host("laptop", office)
        web.resolve({NAME: web.address})
        words = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert"
        words += f" -subj /CN=test -addext subjectAltName=DNS:{NAME}"
        subprocess.run(words.split(), cwd=folder, check=True, capture_output=True)
        for name, text, command in (
            ("nginx.conf", NGINX, f"nginx -p {folder} -c"),
            ("Caddyfile", CADDY, f"XDG_DATA_HOME={folder} XDG_CONFIG_HOME={folder} caddy run --config"),
            ("proxy.conf", TINYPROXY, "tinyproxy -d -c"),
        ):
            (folder / name).write_text(text.replace("NODE", vps.address))
            net.lab.start("web", "env", "-C", str(folder), *command.split(), name)
        until("the servers listen", lambda: net.lab.run("web", "ss", "-Hltn").stdout.count("\n") == 5)
        net.secrets |= {PASSWORD, PASSWORD.replace("-", "%2D"), b64encode(f"ana:{PASSWORD}".encode()).decode()}
        made = World(net, web, vps.up("--advertise", URL, "--runs", "mine"), laptop, home, office)
        laptop.environ |= {"HTTPS_PROXY": made.proxy(), "SSL_CERT_FILE": str(folder / "cert")}
        net.pair(vps, laptop.up())
        yield made


def address_of_link(host: Host) -> str | None:
    return next((link["address"] for link in ask(host, "status")["links"]), None)


def test_a_machine_joins_and_works_through_a_proxy_and_nginx_with_tls(world: World):
    laptop = world.laptop
    assert address_of_link(laptop) == URL
    text = "0123456789\n" * 200_000
    assert laptop.run("run", "vps", "--no-tree", "-i", "--", "cat", stdin=text).out == text
    refused = laptop.fault("machine", "connect", "vps", world.vps.address, code=4)
    assert f"does not allow {world.vps.address}:{PORT} (HTTP 403)" in refused["message"]
    assert "only port 443" in refused["hint"]
    assert (
        "did not reach no.example.org"
        in laptop.fault("machine", "connect", "vps", "wss://no.example.org", code=4)["message"]
    )


def test_doctor_names_a_proxy_that_wants_a_password(world: World):
    laptop = world.restart(world.office, HTTPS_PROXY=f"{world.web.address}:3128")
    assert "HTTPS_PROXY" in soon_named(laptop, "unreachable", "asks for a user and password (HTTP 407)")["mend"]


def test_a_service_uses_the_stored_proxy_where_other_packets_are_dropped(world: World):
    home = find_home(str(world.laptop.home), {})
    world.office.rule("forward", "iifname lan tcp dport 443 drop")
    store_proxy(home, {"https_proxy": world.proxy(), "no_proxy": ".internal.example.org"})
    laptop = world.restart(world.office)
    store_proxy(home, {})
    laptop.resolve({NAME: world.web.address})
    laptop.run("machine", "connect", "vps", URL)
    assert "proxy" not in laptop.fault("machine", "connect", "vps", "wss://a.internal.example.org", code=4)["message"]


def test_faults_of_a_web_server_are_named(world: World):
    laptop = world.restart(world.home)
    for address, code, cause, mend in (
        (f"{NAME}:443", 5, "HTTP status 400", "wss://"),
        (f"wss://{NAME}/typo", 5, "HTTP status 404", "path"),
        (f"wss://{NAME}/down", 5, "HTTP status 502", "does not reach the node"),
        (f"wss://{NAME}/bare", 5, "refuses connections", "Upgrade"),
        (f"wss://{NAME}:80/hive", 4, "TLS with", "that port"),
        ("wss://other.example.org/hive", 4, "not valid for 'other.example.org'", "valid one"),
        (f"https://{NAME}/hive", 2, "not the address", "wss://"),
    ):
        error = laptop.fault("machine", "connect", "vps", address, code=code)
        assert cause in error["message"], error
        assert mend in error["hint"], error


def test_a_certificate_of_an_unknown_authority_is_refused(world: World):
    laptop = world.restart(world.home, SSL_CERT_FILE="/dev/null")
    assert "SSL_CERT_FILE" in soon_named(laptop, "unreachable", "self-signed certificate")["mend"]


def test_caddy_and_plain_nginx_lead_to_the_node_although_the_proxy_is_wrong(world: World):
    laptop = world.restart(world.home, HTTPS_PROXY=world.proxy("wrong"))
    until("it is linked", lambda: address_of_link(laptop) == URL, WAIT_S)
    for address in (f"wss://{NAME}:8443/hive", f"{NAME}:80", f"{world.web.address}:81"):
        assert ask(laptop, "machine.connect.any", node="vps", addresses=[address]) == address
    laptop.resolve({"not-advertised.example.org": world.vps.address})
    laptop.run("machine", "connect", "vps", "not-advertised.example.org")
