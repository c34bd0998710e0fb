"""Self-signed certificate of the outsiders' server.

The key is P-256, because browsers accept no Ed25519. The certificate is not a CA's, so a client that trusts it trusts
nothing else that this key signs.
"""

from __future__ import annotations

import base64
import datetime
import hashlib
import ipaddress
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)

from mesh.base.errors import Damaged
from query.server.address import replace_file

LIFE = datetime.timedelta(days=820)
"""Validity of a certificate; Apple's systems refuse more than 825 days."""
RENEW_BEFORE = datetime.timedelta(days=90)
"""A certificate that expires within this time is replaced at the server's start."""


class SelfSigned(NamedTuple):
    """Files and hashes of the certificate; ``is_replaced`` says that it has just taken the place of another."""

    certificate: Path
    key: Path
    fingerprint: str
    pin: str
    is_replaced: bool


def keep_certificate(folder: Path, names: Iterable[str], now: datetime.datetime, service: str = "query") -> SelfSigned:
    """Return the stored certificate, or issue one if it is missing, expires soon or lacks a name. The key, and so the
    pin, stays.

    Args:
        folder: Folder of the key and the certificate.
        names: Host names and IP addresses.
        now: The current time.
        service: A word in the certificate's subject.

    Raises:
        Damaged: The key cannot be read.
        OurFault: A file cannot be written.
    """
    key_path, path = folder / "key.pem", folder / "certificate.pem"
    key, wanted = _keep_key(key_path), [_general_name(name) for name in sorted(names)]
    certificate = _usable(path, key, wanted, now)
    is_replaced = certificate is None and path.exists()
    if certificate is None:
        certificate = _issue(key, wanted, now, service)
        replace_file(path, certificate.public_bytes(Encoding.PEM))
    public = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    pin = "sha256//" + base64.b64encode(hashlib.sha256(public).digest()).decode()
    return SelfSigned(path, key_path, certificate.fingerprint(hashes.SHA256()).hex(), pin, is_replaced)


def _keep_key(path: Path) -> ec.EllipticCurvePrivateKey:
    try:
        if not path.exists():
            replace_file(
                path,
                ec.generate_private_key(ec.SECP256R1()).private_bytes(
                    Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
                ),
            )
        key = load_pem_private_key(path.read_bytes(), None)
    except (OSError, ValueError, TypeError, UnsupportedAlgorithm):
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise Damaged(
            f"the key {path} cannot be read",
            path=str(path),
            hint="restore it, or delete it and give outsiders the new fingerprint and pin",
        )
    return key


def _usable(
    path: Path, key: ec.EllipticCurvePrivateKey, wanted: list[x509.GeneralName], now: datetime.datetime
) -> x509.Certificate | None:
    try:
        stored = x509.load_pem_x509_certificate(path.read_bytes())
        names = stored.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        fits = stored.public_key() == key.public_key() and set(wanted) <= set(names)
    except (OSError, ValueError, UnsupportedAlgorithm, x509.ExtensionNotFound, x509.InvalidVersion):
        return None
    return stored if fits and stored.not_valid_before_utc <= now < stored.not_valid_after_utc - RENEW_BEFORE else None


def _issue(
    key: ec.EllipticCurvePrivateKey, names: list[x509.GeneralName], now: datetime.datetime, service: str
) -> x509.Certificate:
    public = key.public_key()
    key_id = x509.SubjectKeyIdentifier.from_public_key(public)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"HiveMesh {service} {key_id.digest[:4].hex()}")])
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(public)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + LIFE)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        .add_extension(key_id, critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(public), critical=False)
        .sign(key, hashes.SHA256())
    )


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name.strip("[]").partition("%")[0]))
    except ValueError:
        return x509.DNSName(name)
