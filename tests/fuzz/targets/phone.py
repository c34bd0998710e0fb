"""The targets of phones: their certificate and the file of their last uses."""

from __future__ import annotations

import ssl
import tempfile
import warnings
from pathlib import Path

from node.base.system.retry_after import retry_after_ms_untrusted
from node.machines.certificates.certificate import claims_untrusted
from node.web.phone_access.devices import uses_untrusted
from tests.fuzz.target import Target
from tests.support.fakes.phones import Authority


def _certificate() -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(Path(folder))
        authority.issue("laptop.example.test", "127.0.0.1")
        return ssl.PEM_cert_to_DER_cert(authority.certificate_file.read_text())


def _take_der(der: bytes) -> object:
    with warnings.catch_warnings(action="ignore"):  # The library warns of odd serial numbers and names.
        return claims_untrusted(ssl.DER_cert_to_PEM_cert(der).encode())


PHONE: dict[str, Target] = {
    "node.base.system.retry_after.retry_after_ms_untrusted": Target(
        lambda data: retry_after_ms_untrusted(data.decode("latin-1"), 0), (b"120", b"Fri, 01 Jan 2027 10:00:00 GMT")
    ),
    "node.machines.certificates.certificate.claims_untrusted": Target(_take_der, (_certificate(),)),
    "node.web.phone_access.devices.uses_untrusted": Target(
        uses_untrusted, (b'{"3fa85f64":[1800000000000,"100.64.0.2"]}',)
    ),
}
