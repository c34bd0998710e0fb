"""Tunnels through the proxy that the environment names, by HTTP's CONNECT (RFC 9110, section 9.3.6).

The variable may hold a password, and the proxy may repeat it. So no error quotes either of them.
"""

from __future__ import annotations

import ipaddress
import re
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes, urlsplit

from mesh.base.errors import Unreachable
from mesh.link.address import Address

if TYPE_CHECKING:
    import trio

ANSWER_BYTES_MAX = 16 * 1024
"""The longest head of a proxy's answer; after more, the attempt fails."""
SET_PROXY = (
    "set HTTPS_PROXY to http://[USER:PASSWORD@]HOST:PORT, then restart the node; "
    "for a service: hivemesh self service install"
)

_SCHEME = re.compile(r"\Ahttp://", re.IGNORECASE)
_HOST = re.compile(r"[\w.:-]+", re.ASCII)
_STATUS = re.compile(rb"HTTP/1\.[01] ([0-9]{3})\b")


class Blocked(Unreachable):
    """A proxy or a failure of TLS stands between this machine and the other one; the hint names the mend."""


@dataclass(frozen=True, slots=True)
class Proxy:
    """A proxy's URL, the value of ``NO_PROXY``, and the name of the variable that gave the URL."""

    url: str = field(repr=False)
    exceptions: str = ""
    variable: str = "HTTPS_PROXY"

    def serves(self, target: Address) -> bool:
        """Return whether the proxy may be asked for an address. A private one would mean something else there."""
        host, ip = target.host.lower().rstrip("."), target.ip
        is_public = ip.is_global if ip else "." in host and not host.endswith((".local", ".localhost"))
        entries = self.exceptions.lower().replace(",", " ").split()
        return is_public and bool(_HOST.fullmatch(host)) and not any(_matches(one, target) for one in entries)

    @property
    def address(self) -> Address:
        """Where the proxy listens.

        Raises:
            Blocked: The variable does not name an HTTP proxy.
        """
        # urlsplit would take a part of a password with an unescaped slash for the port.
        with suppress(ValueError):
            url = urlsplit("//" + _SCHEME.sub("", self.url).rpartition("@")[2])
            if url.hostname and (_SCHEME.match(self.url) or "://" not in self.url):
                return Address(url.hostname, url.port or 80)
        raise Blocked(f"{self.variable} does not name an http:// proxy", hint=SET_PROXY)

    @property
    def login(self) -> str:
        """``USER:PASSWORD`` as the URL has it, or empty."""
        return re.sub(r"\A\s*\w+://", "", self.url).rpartition("@")[0]

    @property
    def authorization(self) -> bytes:
        """The header line with the login, or nothing."""
        if not (login := self.login.encode(errors="surrogateescape")):
            return b""
        basic = unquote_to_bytes(login if b":" in login else login + b":")
        return b"Proxy-Authorization: Basic %s\r\n" % b64encode(basic)

    def connect_request(self, target: Address) -> bytes:
        """Return the request for a tunnel."""
        place = target.endpoint.encode()
        return b"CONNECT %s HTTP/1.1\r\nHost: %s\r\n%s\r\n" % (place, place, self.authorization)

    async def tunnel(self, stream: trio.abc.Stream, target: Address) -> None:
        """Turn a connection to the proxy into one to the target.

        Raises:
            Blocked: The proxy did not connect.
        """
        import trio  # The proxy of a sandbox uses this module too, and has only the standard library.

        head = b""
        with suppress(trio.BrokenResourceError):
            await stream.send_all(self.connect_request(target))
            # The target is silent until it is asked, so nothing of it is read here.
            while b"\r\n\r\n" not in head and (left := ANSWER_BYTES_MAX - len(head)):
                if not (more := await stream.receive_some(left)):
                    break
                head += more
        self.check_answer(head, target)

    def check_answer(self, head: bytes, target: Address) -> None:
        """Raise Unreachable or Blocked unless the head of the proxy's answer says that it has connected."""
        found, proxy = _STATUS.match(head), f"the proxy {self.address}"
        if found is None or b"\r\n\r\n" not in head:
            raise Blocked(f"{proxy} did not answer in HTTP", hint=SET_PROXY)
        status = int(found[1])
        if status in (401, 407):
            why = "refuses the user or password" if self.login else "asks for a user and password"
            raise Blocked(f"{proxy} {why} (HTTP {status})", hint=SET_PROXY)
        if status >= 500:
            raise Unreachable(f"{proxy} did not reach {target.endpoint} (HTTP {status})")
        if status // 100 != 2:
            other = "" if target.port == 443 else "most proxies allow only port 443: let that machine use it, or "
            raise Blocked(
                f"{proxy} does not allow {target.endpoint} (HTTP {status})",
                hint=f"{other}ask the proxy's administrator to allow it",
            )


PROXY: ContextVar[Proxy | None] = ContextVar("proxy", default=None)
"""The proxy for all links, joins and ``https://`` URLs of a node, which sets it when it opens."""
PLAIN_PROXY: ContextVar[Proxy | None] = ContextVar("plain_proxy", default=None)
"""The node's proxy for ``http://`` URLs."""


def read_proxy(*environs: Mapping[str, str], scheme: str = "https") -> Proxy | None:
    """Read the proxy for URLs of a scheme from the first environment that names one.

    As in curl, the scheme's own variable comes before ``ALL_PROXY``, and lower case before upper case.
    """
    for name in (f"{scheme}_proxy", "all_proxy"):
        for environ in environs:
            for variable in (name, name.upper()):
                if url := environ.get(variable, "").strip():
                    return Proxy(url, environ.get("no_proxy") or environ.get("NO_PROXY", ""), variable)
    return None


def proxy_variables_in(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the proxy variables of an environment; none if it names no proxy."""
    names = ("https_proxy", "http_proxy", "all_proxy", "no_proxy")
    found = {one: environ[one] for name in names for one in (name, name.upper()) if environ.get(one)}
    return found if any(name.lower() != "no_proxy" for name in found) else {}


def _matches(entry: str, target: Address) -> bool:
    """Check an entry of NO_PROXY: ``*``, a domain with its subdomains, an IP address or a network."""
    entry = entry.removesuffix(f":{target.port}").strip("[]")
    if target.ip:
        with suppress(ValueError):
            return target.ip in ipaddress.ip_network(entry, strict=False)
    return entry == "*" or f".{target.host.lower().rstrip('.')}".endswith(f".{entry.strip('*.')}")
