"""Endpoint of the outsiders' server: its listening socket, its host names, its TLS, and the public address that follows
from them.
"""

from __future__ import annotations

import datetime
import ipaddress
import re
import socket
import ssl
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

import ifaddr

from mesh.base.errors import OurFault, Usage
from query.server.address import FOLDER, PublicAddress
from query.server.client_commands import read_certificate
from query.server.request_filter import Hosts, hosts_of

LISTEN_DEFAULT = "127.0.0.1:8787"
BACKLOG = 1_024
PEM_BYTES_MAX = 1 << 20
"""Bytes of a certificate or key file that are searched for its PEM block; without one there, it is refused."""

_HOST_NAME = re.compile(
    r"(?:(?P<scheme>https?)://)?(?P<name>\[[0-9a-f:.]{2,45}\]|[a-z0-9_][a-z0-9._-]{0,252})(?::(?P<port>[0-9]{1,5}))?/?"
)


@dataclass(frozen=True, slots=True)
class EndpointOptions:
    """The owner's choices.

    Attributes:
        listen: Address and port; port 0 lets the system choose one.
        host_names: Public names as ``[SCHEME://]NAME[:PORT]``; the first is that of the public address.
        allowed_hosts: Further names allowed in Host headers.
        tls: Encrypt, with a self-signed certificate unless one is given.
        certificate: PEM file with the certificate and its chain; implies ``tls``.
        key: PEM file with the key, unless it is in ``certificate``.
    """

    listen: str = LISTEN_DEFAULT
    host_names: Sequence[str] = ()
    allowed_hosts: Sequence[str] = ()
    tls: bool = False
    certificate: Path | None = None
    key: Path | None = None


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A bound port; ``local_url`` is its own address, and ``warnings`` are sentences for the owner.

    ``certificate`` is the text of a self-signed one, which the server cannot read from inside its sandbox.
    """

    listener: socket.socket
    hosts: Hosts
    tls: ssl.SSLContext | None
    local_url: str
    public: PublicAddress
    warnings: Sequence[str]
    certificate: str


@contextmanager
def open_endpoint(options: EndpointOptions, data_dir: Path) -> Iterator[Endpoint]:
    """Bind the port and load the certificate; a self-signed one is kept in ``data_dir``.

    Raises:
        Usage: An option or a given file is invalid.
        OurFault, Damaged: The port is in use, or the self-signed certificate cannot be stored or read.
    """
    host, port = _split(options.listen)
    named = [_parse_host_name(text) for text in options.host_names]
    hosts = hosts_of(host, [*(found["name"] for found in named), *options.allowed_hosts])
    if options.key and not options.certificate:
        raise Usage("--tls-key needs --tls-cert", hint="for a self-signed certificate use --tls alone")
    tls = _load_tls(options.certificate, options.key or options.certificate) if options.certificate else None
    scheme, shown = "https" if tls or options.tls else "http", f"[{host}]" if ":" in host else host
    with _listen(host, port) as listener:
        port = listener.getsockname()[1]
        name = named[0]["name"] if named else own_address() if hosts.any_address else shown
        is_proxied = scheme == "http" and hosts.is_loopback and not hosts_of(name).is_loopback
        public, warnings = (
            PublicAddress(_public_url(named[0] if named else None, scheme, name, port, is_proxied=is_proxied)),
            [],
        )
        if options.tls and tls is None:
            from query.server.self_signed import keep_certificate

            kept = keep_certificate(
                data_dir / FOLDER, {name, *hosts.names} - {"0.0.0.0", "[::]"}, datetime.datetime.now(datetime.UTC)
            )
            tls = _load_tls(kept.certificate, kept.key)
            public = PublicAddress(public.url, kept.fingerprint, kept.pin, str(kept.certificate.absolute()))
            if kept.is_replaced:
                warnings.append("the self-signed certificate was renewed: give outsiders the new fingerprint or file")
        if tls is None and not hosts.is_loopback:
            warnings.append(
                "other machines can reach this server without encryption; use --tls, or put a TLS proxy in front of it"
            )
        yield Endpoint(
            listener, hosts, tls, f"{scheme}://{shown}:{port}", public, warnings, read_certificate(public.certificate)
        )


def _public_url(named: re.Match[str] | None, scheme: str, name: str, port: int, *, is_proxied: bool) -> str:
    """Complete a host name: a URL stands as it is, a proxy is taken to speak HTTPS, else the scheme and port are the
    server's.
    """
    if named and (named["scheme"] or is_proxied):
        return f"{named['scheme'] or 'https'}://{name}" + (f":{named['port']}" if named["port"] else "")
    return f"{scheme}://{name}:{named['port'] if named and named['port'] else port}"


def _parse_host_name(text: str) -> re.Match[str]:
    found = _HOST_NAME.fullmatch(text.strip().lower())
    if not found or not 0 < int(found["port"] or 1) <= 65535:
        raise Usage(
            f"{text[:80]!r} is not a host name",
            hint="use for example --host-name docs.example.org, in ASCII and without a path",
        )
    return found


def own_address() -> str:
    """Return this machine's first IPv4 address that others may reach."""
    addresses = (
        ipaddress.ip_address(entry.ip)
        for adapter in ifaddr.get_adapters()
        for entry in adapter.ips
        if isinstance(entry.ip, str)
    )
    return next(
        (str(address) for address in addresses if not address.is_loopback and not address.is_link_local), "127.0.0.1"
    )


def _split(listen: str) -> tuple[str, int]:
    host, _, port = listen.rpartition(":")
    if not host or not listen.isascii() or not port.isdigit() or int(port[:9]) > 65535:
        raise Usage(f"{listen[:80]!r} is not an address and a port", hint=f"use for example --listen {LISTEN_DEFAULT}")
    return host.strip("[]"), int(port)


def _listen(host: str, port: int) -> socket.socket:
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, port))
        listener.listen(BACKLOG)
        listener.setblocking(False)
    except OSError as error:
        listener.close()
        raise OurFault(
            f"the server cannot listen on {host}:{port}: {error.strerror or error}",
            hint="choose another port: --listen 127.0.0.1:0",
        ) from error
    return listener


def _load_tls(certificate: Path, key: Path) -> ssl.SSLContext:
    def refuse_password() -> NoReturn:
        raise Usage(
            f"the key {key} is protected by a password", hint="write it without one: openssl pkey -in KEY -out NEW"
        )

    _check_pem(certificate, "CERTIFICATE", "--tls-cert")
    _check_pem(key, "PRIVATE KEY", "--tls-key")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_cert_chain(certificate, key, refuse_password)
    except OSError as error:
        reason = (
            getattr(error, "reason", None)
            or "the PEM text is damaged, or its lines are indented or not ended by LF or CRLF"
        )
        if reason in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
            reason = "the key is not that of the first certificate"
        raise Usage(
            f"{certificate} and {key} cannot be used: {reason}", hint="check --tls-cert and --tls-key"
        ) from error
    return context


def _check_pem(path: Path, label: str, option: str) -> None:
    """Name the usual causes for which OpenSSL only says "PEM lib"."""
    try:
        with path.open("rb") as file:
            content = file.read(PEM_BYTES_MAX)
    except OSError as error:
        raise Usage(f"{path} cannot be read: {error.strerror}", hint=f"check {option}") from error
    if b"B\0E\0G\0I\0N" in content:
        raise Usage(f"{path} is saved as UTF-16", hint="save it as ASCII or UTF-8")
    if f"{label}-----".encode() not in content:
        raise Usage(
            f"{path} contains no {label.lower()} in PEM format",
            hint=f"give {option} a file with the line -----BEGIN {label}-----",
        )
