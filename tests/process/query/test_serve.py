"""Tests of the server for outsiders as a real process on loopback, with valid and invalid requests."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import signal
import socket
import struct
import subprocess
import threading
import time
from pathlib import Path

import pytest

from mesh.base.clock import read_clock
from mesh.base.errors import OurFault
from query.indexing.indexer import index_repository
from query.server.connections import CONNECTIONS_MAX
from query.server.endpoint import EndpointOptions
from query.server.serve import run_serve
from tests.support.fakes.query_server import PATH, request, running

GUIDE = (
    "# Guide\n\n## Boiling water\n\nTo boil water, press the red lever.\n\n## Cleaning\n\n"
    "Descale with vinegar every month.\n"
)


@pytest.fixture(scope="module")
def repository(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("r") / "kettle"
    folder.mkdir()
    (folder / "guide.md").write_text(GUIDE)
    (folder / "en.md").write_text("# Multi-agent notes\nDon't use C++ for grammar::fa parsing on 2026-12-15.\n")
    git = ["git", "-c", "user.name=t", "-c", "user.email=t@example.test", "-C", str(folder)]
    for arguments in (["init", "-q"], ["add", "-A"], ["commit", "-q", "-m", "x"]):
        subprocess.run([*git, *arguments], check=True)
    return folder


@pytest.fixture(scope="module")
def server(tmp_path_factory, repository):
    home = tmp_path_factory.mktemp("home")
    index_repository(repository, "kettle", home / "index")
    index_repository(repository, "pot", home / "index")
    with running(home, "--allowed-host", "docs.example.test") as started:
        yield started
        assert started.process.poll() is None
        assert "Traceback" not in (home / "stderr").read_text()


def test_a_revoked_grant_is_refused_at_the_next_request_on_the_same_connection(server):
    grant, token = server.grant()
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=15)
    headers = {"content-type": "application/json", "authorization": f"Bearer {token}"}
    connection.request("POST", PATH, '{"question":"boil"}', headers)
    response = connection.getresponse()
    assert response.status == 200
    response.read()
    server.register.revoke(grant, read_clock())
    connection.request("POST", PATH, '{"question":"boil"}', headers)
    assert connection.getresponse().status == 404
    connection.close()


def test_every_failure_is_the_same_bytes(server):
    """No token, no project, no verb, no host, no malformed thing looks different."""
    _, token = server.grant()
    gone, revoked = server.grant()
    server.register.revoke(gone, read_clock())
    _, docs = server.grant(scopes=["docs"])
    _, pot = server.grant(project="pot")
    unknown = "hmq_aaaaaaaaaaaaaaaa_" + token.split("_")[2] + "_000000"
    other_check = token[:-1] + ("0" if token[-1] != "0" else "1")
    cases = {
        "no token": request(),
        "garbage token": request("x"),
        "unknown": request(unknown),
        "check": request(other_check),
        "revoked": request(revoked),
        "scope": request(docs),
        "project": request(pot),
        "no such project": request(token, "/v1/projects/none/ask"),
        "prefix": request(token, "/v1/projects/kettl/ask"),
        "longer": request(token, "/v1/projects/kettle-private/ask"),
        "case": request(token, "/v1/projects/Kettle/ask"),
        "walk": request(token, "/v1/projects/../ask"),
        "encoded": request(token, "/v1/projects/%6bettle/ask"),
        "star": request(token, "/v1/projects/*/ask"),
        "slash": request(token, PATH + "/"),
        "root": request(token, "/"),
        "query": request(token, PATH + "?x=1"),
        "token in query": request("", PATH + f"?token={token}"),
        "double": request(token, "//v1/projects/kettle/ask"),
        "get": request(token, method="GET"),
        "put": request(token, method="PUT"),
        "delete": request(token, method="DELETE"),
        "patch": request(token, method="PATCH"),
        "options": request(token, method="OPTIONS"),
        "origin": request(token, extra="Origin: http://evil.test\r\n"),
        "null origin": request(token, extra="Origin: null\r\n"),
        "own origin": request(token, extra="Origin: http://localhost\r\n"),
        "host": request(token, host="evil.test"),
        "no json before auth": request("x", body=b"{"),
        "close": request(extra="Connection: close\r\n"),
        "two tokens": request(token, extra="Authorization: Bearer x\r\n"),
        "chunked": request(token, extra="Transfer-Encoding: chunked\r\n"),
        "packed": request(token, extra="Content-Encoding: gzip\r\n"),
        "big": request(token, body=b"x" * 20_000),
        "claudectl": request(token, "/api/v1/project/pot/query"),
        "text": request(revoked).replace(b"application/json", b"text/plain"),
        "head too long": request(token, extra="X: " + "a" * 17_000 + "\r\n"),
        "folded": request(token, extra="X: a\r\n b\r\n"),
        "token twice": request(token, extra=f"Authorization: Bearer {token}\r\n"),
        "absolute form": request(token, f"http://localhost{PATH}"),
        "target too long": request(token, "/" + "a" * 3000),
        "bare newline": request(token).replace(b"\r\n", b"\n"),
        "old": request().replace(b"HTTP/1.1", b"HTTP/1.0"),
    }
    answers = {name: server.exchange(data) for name, data in cases.items()}
    first = answers["no token"]
    assert first.startswith(b"HTTP/1.1 404")
    assert {name for name, answer in answers.items() if answer != first} == set()
    assert server.ask(token, {"question": "boil"})[0] == 200


def test_a_head_request_gets_the_same_head(server):
    whole = server.exchange(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert (
        server.exchange(b"HEAD / HTTP/1.1\r\nHost: localhost\r\n\r\n") == whole.partition(b"\r\n\r\n")[0] + b"\r\n\r\n"
    )


def test_a_proven_token_learns_what_to_mend_and_when_to_come_again(server):
    _, token = server.grant(rate_per_min=4)
    assert server.ask(token, {"question": " "})[0] == 400
    status, _, body = server.ask(token, b"{")
    assert status == 400
    assert json.loads(body)["detail"]
    assert server.ask(token, b"question=boil", **{"content-type": "application/x-www-form-urlencoded"})[0] == 415
    assert server.ask(token, {"question": "boil", "limit": 99})[0] == 400
    status, headers, _ = server.ask(token, {"question": "boil"})
    assert status == 429
    assert 1 <= int(headers["retry-after"]) <= 60


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1:{port}", "[::1]:{port}"])
def test_names_of_this_machine_are_answered(server, host):
    _, token = server.grant()
    answer = server.exchange(request(token, host=host.format(port=server.port), extra="Connection: close\r\n"))
    assert answer.startswith(b"HTTP/1.1 200")


def test_a_tls_proxy_may_speak_http_1_0_and_pass_its_own_host_name_on(server):
    _, token = server.grant()
    data = request(token, host="docs.example.test", extra="X-Forwarded-Proto: https\r\nConnection: close\r\n")
    assert server.exchange(data).startswith(b"HTTP/1.1 200")
    assert server.exchange(data.replace(b"HTTP/1.1", b"HTTP/1.0")).startswith(b"HTTP/1.1 200")


def test_the_owner_reads_why_requests_were_refused(server):
    _, token = server.grant()
    server.exchange(request(token, host="other.example.test"))
    server.exchange(request(token, "/v1/projects/pot/ask"))
    said = (server.home / "stderr").read_text()
    assert "to allow the name of your proxy: hivemesh share index serve --host-name " in said
    assert "its grant is for another project" in said


FOUND = ["multi-agent", "don't", "grammar::fa", "2026-12-15", "C++"]
TEXTS = [
    '"unbalanced',
    "a AND",
    "NEAR(",
    "*",
    "-x",
    "(",
    "AND",
    "a OR OR b",
    "health.base",
    "a/b",
    "@x",
    "nu\0l",
    "title:x",
    "^x",
    "'; DROP TABLE docs;--",
    "\U0001f600",
    "%",
    "_",
    "(" * 5000,
]


def test_no_question_is_a_fault(server):
    _, token = server.grant()
    for text in [*TEXTS, "x'; VACUUM INTO '/tmp/out.db';--", "\ud83d"]:
        assert server.ask(token, {"question": text})[0] == 200, text
    for text in FOUND:
        assert [one["citation"]["path"] for one in json.loads(server.ask(token, {"question": text})[2])["answers"]] == [
            "en.md"
        ], text
    assert [server.ask(token, {"question": text})[0] for text in ("", " ")] == [400, 400]
    for text in ("a" * 100_000, " OR ".join(["a*"] * 3000)):
        assert server.exchange(request(token, body=json.dumps({"question": text}).encode())) == server.exchange(
            request()
        )
    for limit in ("x", -1, 1e9, None, [], "1; DROP"):
        assert server.ask(token, {"question": "boil", "limit": limit})[0] == 400


UPGRADE = (
    b"GET /any HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
)
RUDE = {
    "upgrade and a byte": UPGRADE + b"\r\nx",
    "upgrade with a body": UPGRADE + b"Content-Length: 3\r\n\r\nabc",
    "upgrade and a frame": UPGRADE + b"\r\n\x81\x83\0\0\0\0abc",
    "upgrade alone": UPGRADE + b"\r\n",
    "upgrade of the route": UPGRADE.replace(b"/any", PATH.encode()) + b"\r\nx",
    "bad key": UPGRADE.replace(b"AAAA", b"!") + b"\r\n",
    "version 99": UPGRADE.replace(b"Version: 13", b"Version: 99") + b"\r\n",
    "h2c": (
        b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n"
        b"HTTP2-Settings: AAMAAABkAAQCAAAAAAIAAAAA\r\n\r\n"
    ),
    "h2": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\x04\0\0\0\0\0",
    "tls": b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03" + b"\0" * 64,
    "noise": bytes(range(256)) * 40,
    "no host": b"GET / HTTP/1.1\r\n\r\n",
    "bad chunk": b"POST / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nZZ\r\n",
    "long header": b"GET / HTTP/1.1\r\nHost: localhost\r\nX: " + b"a" * 200_000 + b"\r\n\r\n",
    "nul": b"GET /\0 HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "negative": b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n",
    "two lengths": b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
    "smuggled": (
        b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"
        b"GET / HTTP/1.1\r\n\r\n"
    ),
    "newlines": b"\n" * 1000,
    "large body": b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 20000000\r\n\r\n" + b"x" * 300_000,
    "proxy": b"CONNECT evil.test:443 HTTP/1.1\r\nHost: evil.test:443\r\n\r\n",
}


@pytest.mark.parametrize("name", sorted(RUDE))
def test_a_rude_client_ends_only_its_own_connection(server, name):
    """The process lives, other connections go on, and the answer is the one refusal."""
    _, token = server.grant()
    polite = http.client.HTTPConnection("127.0.0.1", server.port, timeout=15)
    headers = {"content-type": "application/json", "authorization": f"Bearer {token}"}
    polite.request("POST", PATH, '{"question":"boil"}', headers)
    polite.getresponse().read()
    answer = server.exchange(RUDE[name])
    assert answer.startswith(b"HTTP/1.1 404"), answer[:80]
    polite.request("POST", PATH, '{"question":"boil"}', headers)
    assert polite.getresponse().status == 200
    polite.close()
    assert server.is_alive()


def test_clients_that_leave_or_reset_do_no_harm(server):
    _, token = server.grant()
    for cut in range(1, 400, 23):
        with server.connect() as peer:
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
            peer.sendall(request(token)[:cut])
    for _ in range(20):
        with server.connect() as peer:
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
            peer.sendall(request(token) * 5)
    assert server.is_alive()


def test_requests_glued_together_are_answered_in_order(server):
    _, token = server.grant()
    data = request(token, body=b'{"question":"boil water"}') + request(
        token, body=b'{"question":"descale vinegar"}', extra="Connection: close\r\n"
    )
    answer = server.exchange(data)
    assert answer.count(b"HTTP/1.1 200") == 2
    assert answer.index(b"red lever") < answer.index(b"Descale with")


def test_a_slow_request_is_cut_off(server):
    with server.connect() as peer, server.connect() as dripping:
        peer.sendall(request()[:30])
        began = time.monotonic()
        dripping.sendall(request(body=b"x" * 100)[:-100])
        dripping.settimeout(0.2)
        while True:
            try:
                dripping.sendall(b"x")
                if dripping.recv(100) == b"":
                    break
            except TimeoutError:
                assert time.monotonic() < began + 60
            except OSError:
                break
        assert time.monotonic() - began > 3
        assert peer.recv(100) == b""


def test_connections_without_a_request_keep_no_valid_token_out(server):
    _, token = server.grant()
    with contextlib.ExitStack() as stack:
        peers = [stack.enter_context(server.connect()) for _ in range(CONNECTIONS_MAX + 20)]
        assert server.ask(token, {"question": "boil"})[0] == 200
        for peer in peers[:20]:
            peer.setblocking(False)
            assert peer.recv(1) == b""


def test_costly_questions_do_not_stop_the_others(server):
    """Many long questions at once, while plain ones are answered."""
    _, token = server.grant()
    long = {"question": " ".join(f"water boil w{n} (a* OR b*)" for n in range(250)), "limit": 20}
    codes: list[int] = []
    threads = [threading.Thread(target=lambda: codes.append(server.ask(token, long)[0])) for _ in range(30)]
    for thread in threads:
        thread.start()
    other = server.grant()[1]
    while any(thread.is_alive() for thread in threads):
        assert server.ask(other, {"question": "boil"})[0] == 200
    for thread in threads:
        thread.join()
    assert set(codes) <= {200, 429}
    assert len(codes) == 30


FAULTY = """
import trio
from query.server.service import QueryService
async def run(self, client, project, *_):
    assert project != "bug"
    print("waits", flush=True)
    try:
        await trio.sleep_forever()
    finally:
        print("ended", flush=True)
QueryService.run_untrusted = run
"""


def test_a_closed_or_reset_connection_ends_its_request_and_a_bug_gets_the_404(tmp_path):
    with running(tmp_path, prelude=FAULTY) as faulty:
        for resets in (0, 1):
            with faulty.connect() as peer:
                peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
                peer.sendall(request())
                assert faulty.process.stdout.readline() == "waits\n"
            assert faulty.process.stdout.readline() == "ended\n"
        for path in ("/v1/projects/bug/ask", "/api/v1/project/bug/query"):
            assert faulty.exchange(request(path=path)) == faulty.exchange(request(path="/none"))
        assert faulty.log().count("AssertionError") == 2


def test_an_index_taken_away_or_renewed_counts_from_the_next_question(server, repository):
    _, token = server.grant(project="fleeting")
    assert server.ask(token, {"question": "boil"}, "/v1/projects/fleeting/ask")[0] == 404
    index_repository(repository, "fleeting", server.home / "index")
    assert server.ask(token, {"question": "boil"}, "/v1/projects/fleeting/ask")[0] == 200
    (server.home / "index/fleeting.db").unlink()
    assert server.ask(token, {"question": "boil"}, "/v1/projects/fleeting/ask")[0] == 404


def test_the_process_is_locked_up_or_says_that_it_is_not(server):
    said = (server.home / "stderr").read_text()
    state = Path(f"/proc/{server.process.pid}/status")
    if not state.exists():
        assert "no sandbox" in said
        return
    locked = "NoNewPrivs:\t1" in state.read_text()
    assert locked != ("no sandbox" in said)


def test_no_token_or_question_is_in_the_log(server):
    _, token = server.grant()
    server.ask(token, {"question": "canaryquestion boil"})
    server.ask(token, {"question": "canaryquestion boil"}, "/v1/projects/none/ask")
    said = (server.home / "stderr").read_text()
    assert token.split("_")[2] not in said
    assert "canaryquestion" not in said


@pytest.mark.parametrize("sign", [signal.SIGTERM, signal.SIGINT])
def test_it_ends_in_order_with_open_connections(tmp_path, repository, sign):
    """Idle, half-sent and just answered connections do not hold it up."""
    index_repository(repository, "kettle", tmp_path / "index")
    with running(tmp_path) as server:
        _, token = server.grant()
        idle, half, kept = (
            server.connect(),
            server.connect(),
            http.client.HTTPConnection("127.0.0.1", server.port, timeout=10),
        )
        half.sendall(request(token)[:50])
        kept.request(
            "POST",
            PATH,
            '{"question":"boil"}',
            {"content-type": "application/json", "authorization": f"Bearer {token}"},
        )
        assert kept.getresponse().status == 200
        server.process.send_signal(sign)
        assert server.process.wait(timeout=30) == 0
        for peer in (idle, half, kept):
            peer.close()
        assert all("sandbox" in line for line in server.log().splitlines())


def test_charges_survive_a_kill(tmp_path, repository):
    index_repository(repository, "kettle", tmp_path / "index")
    with running(tmp_path) as server:
        _, token = server.grant()
        for _ in range(5):
            assert server.ask(token, {"question": "boil"})[0] == 200
        server.process.kill()
        server.process.wait()
        assert server.register.list()[0].budget.used == 5
        assert server.register.verify_audit(read_clock()).broken_at is None


def test_a_taken_port_is_said_so(tmp_path, server):
    with pytest.raises(OurFault, match="the server cannot listen on"):
        run_serve(
            tmp_path / "index", tmp_path / "grants.db", EndpointOptions(f"127.0.0.1:{server.port}"), on_ready=print
        )
    open_files = Path("/proc/self/fd")
    if open_files.exists():
        links = [os.readlink(path) for path in open_files.iterdir() if path.is_symlink()]
        assert not [link for link in links if link.startswith(str(tmp_path))]
