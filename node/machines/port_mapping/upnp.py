"""Client of UPnP's Internet Gateway Device, by async-upnp-client (the extra ``upnp``).

The library reads the descriptions and speaks SOAP. Its requests go through trio, and only to the gateway.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import IPv4Address
from typing import Any
from urllib.parse import urlsplit

import trio
from async_upnp_client.client import UpnpRequester, UpnpService
from async_upnp_client.client_factory import UpnpFactory
from async_upnp_client.const import HttpRequest, HttpResponse
from async_upnp_client.exceptions import UpnpActionError, UpnpError

from mesh.base.errors import OurFault, PeerFault, Refused
from node.base.system.http_client import open_response, read_body
from node.machines.port_mapping.gateway import Gateway, Lease
from node.machines.port_mapping.pcp import NO_OUTER_ADDRESS

UPNP_S = 20.0
"""Time limit for all requests that make one mapping."""
ANSWER_BYTES_MAX = 256 * 1024
"""The longest answer of the router; after more, the attempt fails."""
PORTS_MAX = 8
"""Outer ports that are tried in a row while other machines have them."""

_SERVICES = tuple(f"urn:schemas-upnp-org:service:WAN{kind}Connection:" for kind in ("IP", "PPP"))
_NOT_AUTHORIZED, _CONFLICT, _ONLY_PERMANENT = 606, 718, 725


class _Requester(UpnpRequester):
    def __init__(self, host: str) -> None:
        self._host = host

    async def async_http_request(self, http_request: HttpRequest) -> HttpResponse:
        url, body = urlsplit(http_request.url), (http_request.body or "").encode()
        if (url.scheme, url.hostname) != ("http", self._host):
            raise Refused("its UPnP leads to another device")
        headers = {name: value for name, value in http_request.headers.items() if name.lower() != "host"}
        async with open_response(http_request.method, http_request.url, headers, body or None, direct=True) as response:
            answer = await read_body(response, ANSWER_BYTES_MAX)
        return HttpResponse(response.status, {}, answer.decode(errors="replace"))


@contextmanager
def _translate_errors() -> Iterator[None]:
    try:
        with trio.fail_after(UPNP_S):
            yield
    except UpnpActionError as error:
        known = {_NOT_AUTHORIZED: "not allowed", _CONFLICT: "no free port"}
        raise Refused(known.get(error.error_code or 0, f"UPnP error {error.error_code}")) from None
    except (OurFault, trio.TooSlowError):
        raise Refused("its UPnP service does not answer") from None
    except (UpnpError, PeerFault, LookupError, RecursionError, SyntaxError, TypeError, ValueError):
        raise Refused("its UPnP answer is too long or malformed") from None


class Upnp:
    """A ``Client``; ``location`` is the URL of the router's description."""

    name = "UPnP"

    def __init__(self, gateway: Gateway, port: int, location: str) -> None:
        self._gateway = gateway
        self._port = port
        self._location = location
        self._services: list[UpnpService] = []
        self._mapped: tuple[UpnpService, dict[str, Any]] | None = None

    async def map(self, outer_port: int, life_s: int) -> Lease:
        """Make or renew the mapping."""
        with _translate_errors():
            service, ip = await self._connection()
            asked_s, last_port = life_s, outer_port + PORTS_MAX - 1
            while True:
                key: dict[str, Any] = {"NewRemoteHost": "", "NewExternalPort": outer_port, "NewProtocol": "TCP"}
                try:
                    await service.action("AddPortMapping").async_call(
                        **key,
                        NewInternalPort=self._port,
                        NewInternalClient=self._gateway.local_host,
                        NewEnabled=True,
                        NewPortMappingDescription="HiveMesh",
                        NewLeaseDuration=asked_s,
                    )
                except UpnpActionError as error:
                    if error.error_code == _ONLY_PERMANENT and asked_s:
                        asked_s = 0
                    elif error.error_code == _CONFLICT and outer_port < last_port:
                        outer_port += 1
                    else:
                        raise
                else:
                    self._mapped = service, key
                    return Lease(ip, outer_port, life_s)

    async def unmap(self) -> None:
        """Remove the mapping."""
        if self._mapped is not None:
            service, key = self._mapped
            with _translate_errors():
                await service.action("DeletePortMapping").async_call(**key)

    async def _connection(self) -> tuple[UpnpService, IPv4Address]:
        """Find the connection with an outer address; a router may also list unused ones."""
        if not self._services:
            factory = UpnpFactory(_Requester(self._gateway.host), non_strict=True)
            device = await factory.async_create_device(self._location)
            self._services = [one for one in device.all_services if one.service_type.startswith(_SERVICES)]
        for service in self._services:
            with suppress(UpnpActionError, ValueError):
                answer = await service.action("GetExternalIPAddress").async_call()
                if not (ip := IPv4Address(answer["NewExternalIPAddress"])).is_unspecified:
                    return service, ip
        raise Refused(NO_OUTER_ADDRESS if self._services else "its UPnP does not forward ports")
