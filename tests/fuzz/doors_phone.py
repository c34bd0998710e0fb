"""The doors of phones: their certificate and the file of their last uses."""

from __future__ import annotations

import tempfile
from pathlib import Path

from node.web.remote.certificate import claims_untrusted
from node.web.remote.devices import uses_untrusted
from tests.fakes.phones import Authority
from tests.fuzz.doors import Door


def _certificate() -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(Path(folder))
        authority.issue("laptop.example.test", "127.0.0.1")
        return authority.certificate_file.read_bytes()


PHONE: dict[str, Door] = {
    "node.web.remote.certificate.claims_untrusted": Door(claims_untrusted, (_certificate(),)),
    "node.web.remote.devices.uses_untrusted": Door(uses_untrusted, (b'{"3fa85f64":[1800000000000,"100.64.0.2"]}',)),
}
