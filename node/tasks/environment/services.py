"""Finds the ports of the local databases and brokers that a project's settings name.

Only known services count. Any other port may be one on which the project itself wants to listen.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from mesh.base.text import decode

SERVICE_PORTS = {
    "postgres": 5432,
    "postgis": 5432,
    "psql": 5432,
    "mysql": 3306,
    "mariadb": 3306,
    "redis": 6379,
    "valkey": 6379,
    "mongo": 27017,
    "amqp": 5672,
    "rabbitmq": 5672,
    "memcache": 11211,
}
"""Usual port of each service, by the start of its name."""
SERVICE_FILES = (
    *(f".env{ending}" for ending in ("", ".local", ".test", ".example")),
    *(f"{start}compose.{ending}" for start in ("", "docker-") for ending in ("yml", "yaml")),
)
_NAMES = "|".join(SERVICE_PORTS)
_LOCAL_URL = re.compile(
    rf"\b({_NAMES})[\w+]{{0,30}}://(?:[^\s@/]{{0,200}}@)?(?:localhost|127\.0\.0\.1|\[::1\])(?![\w.-])(?::(\d{{1,5}}))?"
)
_PORT_VARIABLE = re.compile(rf"(?:\b|_)({_NAMES}|pg|db|database)[a-z]{{0,3}}_?port *[=:] *[\"']?(\d{{1,5}})\b")
_IMAGE = re.compile(rf"image: *[\"']?(?:[\w.-]{{1,60}}/){{0,3}}({_NAMES})()")


def service_ports_untrusted(content: bytes, overriding: Iterable[bytes] = ()) -> set[int]:
    """List the ports that one of :data:`SERVICE_FILES` names, but for services that ``overriding`` files name too."""
    overridden = {service for other in overriding for service, _ in _services(other)}
    return {port for service, port in _services(content) if service not in overridden}


def _services(content: bytes) -> set[tuple[int, int]]:
    """List the usual and the named port of each service; ports of the system, below 1024, are left out."""
    text = decode(content).lower()
    text = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith("#"))
    found = (one for pattern in (_LOCAL_URL, _PORT_VARIABLE, _IMAGE) for one in pattern.findall(text))
    ports = {(SERVICE_PORTS.get(name, 0), int(port or SERVICE_PORTS[name])) for name, port in found}
    return {(usual, port) for usual, port in ports if 1024 <= port <= 65_535}
