"""A company's root in the system's store is trusted on every Python, and names, dates and chains are verified."""

from __future__ import annotations

import marshal
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from mesh.base import tls_client
from mesh.base.errors import OurFault, Refused
from node.base.system.http_client import open_response
from node.machines.certificates.acme_client import AcmeClient, new_key
from node.tasks.launcher.bundle import MODULES
from tests.support.fakes.phones import Authority
from tests.support.fakes.tls_server import HOST, TlsServer

CASES = [("valid", True), ("other name", False), ("expired", False), ("not yet valid", False), ("other root", False)]


@pytest.fixture
def company(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Authority:
    """An authority in the system's store. Its root has the flaw that Python refuses by default since 3.13."""
    authority = Authority(tmp_path, is_strict=False)
    monkeypatch.setattr(tls_client, "BUNDLES", (str(tmp_path / "missing"), str(authority.file)))
    monkeypatch.setattr(tls_client, "DARWIN", False)
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)
    return authority


@pytest.fixture
def server(company: Authority) -> Iterator[TlsServer]:
    with TlsServer(company) as opened:
        threading.Thread(target=opened.serve_forever, args=(0.01,)).start()
        opened.certify(HOST)
        yield opened
        opened.shutdown()


def replace_root(authority: Authority, folder: Path) -> None:
    """Put another key's root with the same name into the authority's file."""
    (folder / "other").mkdir()
    authority.file.write_bytes(Authority(folder / "other").file.read_bytes())


def show(case: str, server: TlsServer, company: Authority, folder: Path) -> None:
    days = {"expired": (-9, -1), "not yet valid": (1, 9)}.get(case, (-1, 9))
    server.certify("other.test" if case == "other name" else HOST, days)
    if case == "other root":
        replace_root(company, folder)


def connects(server: TlsServer) -> bool:
    try:
        with (
            socket.create_connection(server.address) as plain,
            tls_client.client_context().wrap_socket(plain, server_hostname=HOST),
        ):
            return True
    except ssl.SSLCertVerificationError:
        return False


@pytest.mark.parametrize("is_named", [False, True])
@pytest.mark.parametrize(("case", "is_trusted"), CASES)
def test_only_a_valid_certificate_of_the_company_is_trusted(
    server: TlsServer,
    company: Authority,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    case: str,
    is_trusted: bool,
    is_named: bool,
):
    if is_named:
        monkeypatch.setenv("SSL_CERT_FILE", str(company.file))
    show(case, server, company, tmp_path)
    assert connects(server) == is_trusted


@pytest.mark.parametrize(("case", "is_trusted"), CASES)
async def test_a_request_goes_only_to_such_a_server(
    server: TlsServer, company: Authority, tmp_path: Path, case: str, is_trusted: bool
):
    show(case, server, company, tmp_path)
    try:
        async with open_response("GET", server.url, {}, None, direct=True) as response:
            outcome = str(response.status)
    except OurFault as fault:
        outcome = fault.message
    assert outcome == ("404" if is_trusted else "the server's certificate is not trusted")
    assert len(server.requests) == is_trusted


@pytest.mark.parametrize(("case", "is_trusted"), CASES)
def test_so_does_an_order_for_a_certificate(
    server: TlsServer, company: Authority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, case: str, is_trusted: bool
):
    monkeypatch.setenv("no_proxy", "*")
    show(case, server, company, tmp_path)
    with pytest.raises(Refused):
        AcmeClient(server.url).order(new_key(), "relay.test")
    assert len(server.requests) == is_trusted


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "SSL_CERT_DIR"])
def test_named_roots_are_not_widened(server: TlsServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, variable: str):
    monkeypatch.setenv(variable, str(tmp_path / "missing"))
    assert not connects(server)


@pytest.mark.parametrize(("case", "is_trusted"), CASES[:2])
def test_an_executor_verifies_without_any_installed_package(
    server: TlsServer, company: Authority, tmp_path: Path, case: str, is_trusted: bool
):
    show(case, server, company, tmp_path)
    code = f"""
import marshal, socket, sys
modules = marshal.loads(sys.stdin.buffer.read())
exec(marshal.loads(modules['node.tasks.executor.importer'][1]))
use(modules)
from mesh.base import tls_client
tls_client.BUNDLES = {tls_client.BUNDLES}
tls_client.DARWIN = False
tls_client.client_context().wrap_socket(socket.create_connection({server.address}), server_hostname={HOST!r})
"""
    words = [sys.executable, "-I", "-S", "-c", code]
    done = subprocess.run(words, input=marshal.dumps(MODULES), capture_output=True, check=False)
    assert (done.returncode == 0, b"SSLCertVerificationError" in done.stderr) == (is_trusted, not is_trusted)
