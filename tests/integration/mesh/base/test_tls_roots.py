"""The system's certificates replace those that a Python lacks, and no others."""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path

import pytest

from mesh.base import tls_roots


@pytest.mark.parametrize(
    ("own", "variable", "trusted"),
    [
        ("", "", 1),
        ("empty folder", "", 1),
        ("file", "", 0),
        ("folder", "", 0),
        ("", "SSL_CERT_FILE", 0),
        ("", "SSL_CERT_DIR", 0),
    ],
)
def test_only_a_python_without_certificates_gets_the_systems(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own: str, variable: str, trusted: int
):
    words = "openssl req -x509 -newkey ed25519 -nodes -keyout key -out cert.pem -subj /CN=test"
    subprocess.run(words.split(), cwd=tmp_path, stderr=subprocess.DEVNULL, check=True)
    (tmp_path / "empty").mkdir()
    folder = {"empty folder": str(tmp_path / "empty"), "folder": str(tmp_path)}.get(own)
    paths = ssl.get_default_verify_paths()._replace(cafile="own.pem" if own == "file" else None, capath=folder)
    monkeypatch.setattr(ssl, "get_default_verify_paths", lambda: paths)
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: None)
    monkeypatch.setattr(tls_roots, "BUNDLES", tuple(str(tmp_path / name) for name in ("missing", "key", "cert.pem")))
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)
    if variable:
        monkeypatch.setenv(variable, str(tmp_path / "missing"))
    context = tls_roots.client_context()
    assert (context.cert_store_stats()["x509"], context.verify_mode, context.check_hostname) == (
        trusted,
        ssl.CERT_REQUIRED,
        True,
    )
