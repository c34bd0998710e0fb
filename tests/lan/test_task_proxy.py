"""Tasks on a worker that reaches only its company's proxy, and resolves no public name."""

from __future__ import annotations

import shutil
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator

import pytest
import trio

from tests.lan.internet import Host, open_internet
from tests.process.nodes import until
from tests.support.fakes.launched import real_sandbox
from tests.support.fakes.trees import make_repository, write

pytestmark = pytest.mark.skipif(
    not all(map(shutil.which, ("tinyproxy", "curl", "openssl"))), reason="needs tinyproxy, curl and openssl"
)

NAME, PASSWORD = "files.example.org", "a-password-of-the-proxy"
TOKEN = b64encode(f"ana:{PASSWORD}".encode()).decode()
SERVER = f"""
import http.server, ssl, threading
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or b"served"
        code, body = {{"/missing": (404, b"no such page"), "/quoting": (503, b"{TOKEN}")}}.get(self.path, (200, body))
        self.wfile.write(b"HTTP/1.0 %d X\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (code, len(body), body))
    do_POST = do_GET
for port in (80, 8080, 443):
    server = http.server.ThreadingHTTPServer(("", port), Handler)
    if port == 443:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("cert", "key")
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever).start()
threading.Event().wait()
"""
AGENT = """#!/bin/sh
[ "$1" = -p ] || exit 0
said=$(curl -sS -d "from the model" "$ANTHROPIC_BASE_URL/v1/messages" | tr -d '"')
echo '{"type":"result","subtype":"success","result":"'"$said"'","total_cost_usd":0.01}'
"""


@pytest.fixture(scope="module")
def office(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Host, Host]]:
    trio.run(real_sandbox, tmp_path_factory.mktemp("probe"))
    with open_internet(folder := tmp_path_factory.mktemp("proxy")) as net:
        site = net.site("office", "10.5.0")
        web, gate, laptop, mini = net.host("web"), *(net.host(name, site) for name in ("gate", "laptop", "mini"))
        net.lab.run("mini", "ip", "route", "del", "default")
        names = (NAME, "known.example.org", "inside.example.org", "direct.example.org", "wiki.corp", "wiki")
        gate.resolve(dict.fromkeys(names, web.address))
        mini.resolve({"known.example.org": web.address, "inside.example.org": gate.address})
        words = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert"
        words += f" -subj /CN=test -addext subjectAltName=DNS:{NAME}"
        subprocess.run(words.split(), cwd=folder, check=True, capture_output=True)
        settings = f'Port 3128\nListen 0.0.0.0\nConnectPort 443\nBasicAuth ana {PASSWORD}\nLogFile "proxy.log"\n'
        write(folder, {"proxy.conf": settings, "agents/claude": AGENT})
        (folder / "agents/claude").chmod(0o755)
        net.lab.start("gate", "env", "-C", str(folder), "tinyproxy", "-d", "-c", "proxy.conf")
        net.lab.start("web", "env", "-C", str(folder), sys.executable, "-c", SERVER)
        until("the server listens", lambda: ":443" in net.lab.run("web", "ss", "-Hltn").stdout)
        until("the proxy listens", lambda: ":3128" in net.lab.run("gate", "ss", "-Hltn").stdout)
        net.secrets |= {PASSWORD, TOKEN}
        mini.environ |= dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), f"http://ana:{PASSWORD}@{gate.address}:3128")
        mini.environ |= {
            "NO_PROXY": "direct.example.org",
            "PATH": f"{folder}/agents:{mini.environ['PATH']}",
            "ANTHROPIC_API_KEY": "sk-of-the-worker",
            "ANTHROPIC_BASE_URL": f"https://{NAME}",
            "SSL_CERT_FILE": str(folder / "cert"),
        }
        mini.settings = ""  # With the sandbox.
        net.pair(laptop.up(), mini.up("--runs", "mine"))
        yield laptop, mini


def sh(laptop: Host, script: str, code: int = 0):
    return laptop.run("run", "mini", "--no-tree", "--", "sh", "-c", script, code=code)


def test_a_sandbox_reaches_public_hosts_and_no_others(office: tuple[Host, Host]):
    laptop, mini = office
    expected = {
        f"http://{NAME}": "served",
        f"-k https://{NAME}": "served",
        f"-d posted http://{NAME}": "posted",
        f"http://{NAME}/missing": "no such page",
        "http://known.example.org:8080": "served",
        f"http://{NAME}:8080": "not known to be public",
        "http://wiki.corp": "not known to be public",
        "http://wiki": "cannot be resolved",
        "http://direct.example.org": "cannot be resolved",
        "http://inside.example.org": "not a public address",
        f"http://{laptop.address}": "not a public address",
        f"http://{NAME}:9847": "closed to tasks",
        f"-X TRACE http://{NAME}": "cannot be sent",
        f"-H Transfer-Encoding:chunked -d x http://{NAME}": "needs one Content-Length",
        f"http://{NAME}/quoting": "withheld",
    }
    out = sh(laptop, "".join(f'echo "$(curl -sS {words} 2>&1)"; ' for words in expected) + "env").out
    for (words, text), line in zip(expected.items(), out.splitlines(), strict=False):
        assert text in line, words
    assert not any(secret in out for secret in (PASSWORD, TOKEN, ":3128"))
    mini.run("config", "add", "tasks.network_allow", "wiki.corp")
    ran = sh(laptop, "curl -sS http://wiki.corp https://wiki.corp:8080", code=56)
    assert ran.out == "served"
    assert "does not allow wiki.corp:8080 (HTTP 403)" in ran.err


def test_a_setup_and_an_agent_use_it(office: tuple[Host, Host]):
    laptop, _ = office
    shop = make_repository(laptop.user / "shop", {".hivemesh/setup": f"curl -fsSk https://{NAME} >&2\n"})
    ran = laptop.run("delegate", "mini", "--yes", "--agent", "claude", "ask", cwd=shop)
    assert "from the model" in ran.out + ran.err


def test_only_a_task_without_a_sandbox_gets_the_password(office: tuple[Host, Host]):
    laptop, mini = office
    url = mini.environ["HTTP_PROXY"]
    try:
        mini.run("config", "set", "tasks.network", "host")
        ran = sh(laptop, "echo $https_proxy")
        assert ran.out == url.replace(f"ana:{PASSWORD}@", "") + "\n"
        assert "no password" in ran.err
        mini.run("config", "set", "tasks.sandbox", "off")
        ran = sh(laptop, f"echo $https_proxy; curl -sS http://{NAME}")
        assert ran.out == url.replace(f"ana:{PASSWORD}", "***") + "\nserved"
    finally:
        mini.run("config", "set", "tasks.network", "on")
        mini.run("config", "set", "tasks.sandbox", "auto")
