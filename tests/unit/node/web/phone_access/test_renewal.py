"""What Pebble cannot show, as Let's Encrypt's pages Profiles, Rate Limits and Integration Guide describe it."""

from __future__ import annotations

import base64
import json
import sys
import threading
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import trio.testing

from mesh.base.errors import OurFault, Refused
from node.base.system.retry_after import retry_after_ms_untrusted
from node.machines.certificates.orders import REQUEST_BYTES_MAX, Certificates, answer_challenge
from node.machines.certificates.renewal import DAY_MS, HOUR_MS, Attempts, Subject, renewal_ms
from tests.support.fakes.phones import Authority
from tests.support.fakes.tls_server import by_certified_name
from tests.support.fakes.tls_server import tls_server as tls_server


def no_port(_):
    return nullcontext()


class Limited(BaseHTTPRequestHandler):
    """An authority that refuses every order for an hour, and advises a renewal in 2020."""

    def do_GET(self):
        body = {name: f"{self.server.url}/{name}" for name in ("newNonce", "newAccount", "newOrder", "renewalInfo")}
        body["meta"] = {"profiles": {"classic": "", "shortlived": ""}}
        if self.path.startswith("/renewalInfo"):
            body = {"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-01T00:00:01Z"}}
        self.reply(200, body)

    do_HEAD = do_GET

    def do_POST(self):
        payload = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["payload"]
        self.server.posted.append(json.loads(base64.urlsafe_b64decode(payload + "==")))
        if self.path == "/newAccount":
            self.reply(201, {}, ("Location", f"{self.server.url}/account"))
        else:
            problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many\x1bcertificates"}
            self.reply(429, problem, ("Retry-After", "3600"))

    def reply(self, status, body, *headers):
        self.send_response_only(status)
        for header in (*headers, ("Replay-Nonce", "bm9uY2Uh"), ("Content-Type", "application/json")):
            self.send_header(*header)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(json.dumps(body).encode())


@pytest.fixture
def authority(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with HTTPServer(("127.0.0.1", 0), Limited) as server:
        server.url, server.posted = f"http://127.0.0.1:{server.server_port}", []
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(("host", "kind", "profile"), [("192.0.2.1", "ip", "shortlived"), ("a.test", "dns", None)])
async def test_an_order_names_its_profile_and_retry_after_outlasts_a_restart(authority, tmp_path, host, kind, profile):
    for _ in range(2):
        with pytest.raises(Refused, match="refused: too many certificates") as caught:
            await Certificates(tmp_path / "relay.pem").order(Subject(host, authority.url), no_port)
        assert "no request before" in caught.value.hint
    account, order = authority.posted
    assert account == {"termsOfServiceAgreed": True}
    assert (order["identifiers"], order.get("profile")) == ([{"type": kind, "value": host}], profile)


async def test_the_authority_can_advise_an_early_renewal(authority, tmp_path):
    issuer, way = Authority(tmp_path), Subject("a.test", authority.url)
    issuer.issue("a.test")
    (tmp_path / "relay.pem").write_bytes(issuer.certificate_file.read_bytes() + issuer.key_file.read_bytes())
    certificates = Certificates(tmp_path / "relay.pem")
    await certificates.read_advice(way)
    assert certificates.due_ms(way) // 10_000 == 157_783_680


async def test_a_missing_library_is_named(authority, tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "acme", None)
    monkeypatch.delitem(sys.modules, "node.machines.certificates.acme_client", raising=False)
    with pytest.raises(OurFault, match="acme"):
        await Certificates(tmp_path / "relay.pem").order(Subject("a.test", authority.url), no_port)


def test_renewal_and_retries_follow_the_integration_guide():
    assert (renewal_ms(0, 160 * HOUR_MS), renewal_ms(0, 90 * DAY_MS)) == (80 * HOUR_MS, 60 * DAY_MS)
    attempts = Attempts()
    assert [(attempts := attempts.begun(0)).retry_ms // 60_000 for _ in range(5)] == [1, 10, 100, 1_440, 1_440]
    assert attempts.succeeded(0, 160 * HOUR_MS) == Attempts(retry_ms=6 * HOUR_MS)


def test_retry_after_has_seconds_or_a_date():
    headers = (" 120", "Thu, 01 Jan 1970 00:02:01 GMT", "", "-5", "soon", "9" * 30)
    assert [retry_after_ms_untrusted(one, 1_000) for one in headers] == [120_000, 120_000, 0, 0, 0, 7 * DAY_MS]


@by_certified_name
async def test_an_authority_with_the_certificate_of_another_name_is_not_asked(tls_server, tmp_path, name, requests):
    tls_server.certify(name)
    with pytest.raises(Refused):
        await Certificates(tmp_path / "relay.pem").order(Subject("a.test", tls_server.url), no_port)
    assert len(tls_server.requests) == requests


def issue_by(monkeypatch, order) -> None:
    """Put a function in the place of the exchange with the authority."""
    monkeypatch.setattr("node.machines.certificates.acme_client.AcmeClient.order", lambda *_: order())


async def test_an_issued_certificate_for_another_name_is_not_stored(tmp_path, monkeypatch):
    issuer = Authority(tmp_path)
    issuer.issue("other.test")
    issue_by(monkeypatch, lambda: issuer.certificate_file.read_bytes() + issuer.key_file.read_bytes())
    with pytest.raises(Refused, match=r"not for a\.test"):
        await Certificates(tmp_path / "relay.pem").order(Subject("a.test", "unused"), no_port)
    assert not (tmp_path / "relay.pem").exists()


async def test_the_pause_after_an_order_is_stored_before_the_authority_is_asked(tmp_path, monkeypatch):
    def crash():
        raise RuntimeError("killed")

    issue_by(monkeypatch, crash)
    subject = Subject("a.test", "unused")
    with pytest.raises(RuntimeError, match="killed"):
        await Certificates(tmp_path / "relay.pem").order(subject, no_port)
    assert Certificates(tmp_path / "relay.pem").attempts(subject).retry_ms > 0


@pytest.mark.parametrize(
    ("head", "status", "is_told"),
    [
        pytest.param(b"GET /token HTTP/1.1", b"HTTP/1.1 200", True, id="challenge"),
        pytest.param(b"GET /other HTTP/1.1", b"HTTP/1.1 404", False, id="other"),
        pytest.param(b"GET /token " + bytes(3 * REQUEST_BYTES_MAX), b"", False, id="long"),
    ],
)
async def test_only_a_short_request_for_the_challenge_gets_its_answer(head, status, is_told):
    ours, theirs = trio.testing.memory_stream_pair()
    await theirs.send_all(head + b"\r\n\r\n")
    await answer_challenge({b"/token": b"proof"}, ours, "")
    await ours.send_eof()
    reply = await theirs.receive_some()
    assert (reply[:12], b"proof" in reply) == (status, is_told)
