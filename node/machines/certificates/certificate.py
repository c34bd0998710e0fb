"""The certificate of the outer listener: read again when its files change, and checked before a phone meets it."""

from __future__ import annotations

import os
import re
import ssl
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address

from mesh.base.clock import rfc3339
from mesh.base.errors import Refused
from mesh.base.tls_client import client_context
from node.base.system.files import read_plain

FILE_BYTES_MAX = 256 * 1024
"""Bytes of the file of a certificate or a key; a larger one is refused."""
_HOST = re.compile(r"[a-z0-9_.-]{1,253}")
RENEW = "renew it, as by `tailscale cert`; the node reads the new files by itself"


def _fault(
    message: str, hint: str = "correct phone.certificate, phone.key or phone.host; see: hivemesh help phone"
) -> Refused:
    return Refused(message, reason="certificate", hint=hint)


@dataclass(frozen=True, slots=True)
class Claims:
    """The names for which a certificate is valid, in lower case, and its period."""

    names: tuple[str, ...]
    from_ms: int
    until_ms: int

    def host(self, wanted: str) -> str:
        """Return the host name for links: the setting ``phone.host``, else the first name.

        Raises:
            Refused: The certificate is not for that name.
        """
        host = wanted.lower() or next((name for name in self.names if not name.startswith("*")), "")
        if not host:
            raise _fault(
                "the certificate names no single host", "name this machine: hivemesh config set phone.host NAME"
            )
        try:
            host, is_covered = str(ip_address(host)), str(ip_address(host)) in self.names
        except ValueError:
            is_covered = bool(_HOST.fullmatch(host)) and (
                host in self.names or f"*.{host.partition('.')[2]}" in self.names
            )
        if not is_covered:
            raise _fault(f"the certificate is for {', '.join(self.names[:4]) or 'no name'}, not for {host}")
        return host

    def check_period(self, now_ms: int) -> None:
        """Refuse a certificate that a browser would refuse at this time."""
        if now_ms > self.until_ms:
            raise _fault(f"the certificate expired at {rfc3339(self.until_ms)}", RENEW)
        if now_ms < self.from_ms:
            raise _fault(f"the certificate is valid only from {rfc3339(self.from_ms)}", "check this machine's clock")


def claims_untrusted(pem: bytes) -> Claims:
    """Read the first certificate of a file.

    Raises:
        Refused: There is none.
    """
    from cryptography import x509

    try:
        leaf = x509.load_pem_x509_certificate(pem)
        names = [
            name for one in leaf.extensions if isinstance(one.value, x509.SubjectAlternativeName) for name in one.value
        ]
        hosts = tuple(str(name.value).lower() for name in names if isinstance(name, x509.DNSName | x509.IPAddress))
        return Claims(
            hosts, int(leaf.not_valid_before_utc.timestamp()) * 1000, int(leaf.not_valid_after_utc.timestamp()) * 1000
        )
    except (ValueError, x509.InvalidVersion, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        raise _fault("phone.certificate holds no certificate in PEM format") from None


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate with its key.

    Attributes:
        is_trusted: This machine trusts its issuer, which suggests that a phone does.
    """

    context: ssl.SSLContext
    claims: Claims
    is_trusted: bool


def load_certificate(certificate_file: str, key_file: str) -> Certificate:
    """Read a certificate and its key, which may stand in the same file; this blocks.

    Raises:
        Refused: They cannot be read, or do not belong together.
    """
    paths = [os.path.expanduser(path) for path in (certificate_file, key_file or certificate_file)]
    contents = [read_plain(path, FILE_BYTES_MAX + 1, follow=True) or b"" for path in paths]
    for setting, content in zip(("phone.certificate", "phone.key"), contents, strict=True):
        if not 0 < len(content) <= FILE_BYTES_MAX:
            raise _fault(f"{setting} names no file that this user can read, or it is empty or too large")
    claims = claims_untrusted(contents[0])
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.set_alpn_protocols(["http/1.1"])
    try:
        # Without a password, OpenSSL would ask on the terminal.
        context.load_cert_chain(paths[0], paths[1], password=b"")
    except OSError as error:
        if isinstance(error, ssl.SSLError) and error.reason in (
            "KEY_VALUES_MISMATCH",
            "NO_CERTIFICATE_ASSIGNED",
            "KEY_TYPE_MISMATCH",
        ):
            raise _fault("phone.key is not the key of phone.certificate") from None
        raise _fault("phone.key holds no usable key in PEM format without a passphrase") from None
    return Certificate(context, claims, _is_trusted(context))


def _is_trusted(context: ssl.SSLContext) -> bool:
    """Run a handshake in memory, against the issuers that this machine trusts."""
    trusting = client_context()
    trusting.check_hostname = False
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client, server = trusting.wrap_bio(down, up), context.wrap_bio(up, down, server_side=True)
    try:
        for side in (client, server) * 3:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLError:
        return False
    return True
