"""Sets the outsiders' server up: gets and renews its certificate, and opens it for the owner's admin.

The settings hold the state. The server has an ordered certificate while ``query.certificate`` names that file.
"""

from __future__ import annotations

import errno
import math
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from urllib.parse import urlsplit

import msgspec
import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import MeshError, Refused, explained, mesh_error_in
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base import replies
from node.base.config.settings import set_setting
from node.base.features import Node
from node.base.messages.publishing import ServerPlan
from node.base.operations.call import Call
from node.base.storage.state_file import StateFile
from node.base.supervisor import Supervisor
from node.base.system.disk import make_folders
from node.base.wakeup import Wakeup
from node.machines.certificates.orders import Answer, Certificates
from node.machines.certificates.renewal import Subject
from node.machines.certificates.wording import parse_host
from node.machines.mesh import MESH
from node.machines.query_server import places
from node.machines.query_server.feature import QUERY_SERVER, grants_to_serve
from query.server.address import is_served, read_address

CHALLENGES_MAX = 32
"""Connections to the port for the authority's check; further ones are closed."""
_PORT_REFUSALS: dict[int | None, str] = {errno.EADDRINUSE: "port_taken", errno.EACCES: "port_privileged"}


class _Opened(msgspec.Struct):
    """The settings before and after another machine opened the server, so that it closes with its last project."""

    before: dict[str, str]
    after: dict[str, str]


class ServerSetup:
    """The steps by which this machine comes to serve outsiders."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node = node
        self._server = node.get(QUERY_SERVER)
        self._file = places.ordered_file(node.home)
        self._certificates = Certificates(self._file)
        self._opened = StateFile[_Opened | None](
            str(self._file.with_name("opened.json")), None, partial(msgspec.convert, type=_Opened), msgspec.to_builtins
        )
        self._ordering = trio.Lock()
        self._changing = trio.Lock()
        self._reloaded = Wakeup()
        node.live.on_reload(self._reloaded.set)
        node.warnings.append(self._warnings)
        nursery.keep_running("the certificate for outsiders", self._run_renewal)

    async def prepare_here(self, call: Call) -> replies.ServerPlan:
        """Describe the server that this machine would run; with ``order``, first get a certificate for that host."""
        plan = await self.plan()
        if host := call.optional_text("order"):
            try:
                await self.order(host)
            except Refused as error:
                raise self._with_cure(error) from None
        return plan.as_reply(self._node.replica.me.name)

    def _with_cure(self, error: MeshError) -> MeshError:
        if isinstance(error, Refused):
            error.hint = places.cure(error.reason, self._node.replica.me.name) or error.hint
        return error

    async def plan(self) -> ServerPlan:
        """Describe the server that runs, or else the one that would; raises ``Refused`` if it is on, but fails."""
        settings = self._node.live.current
        if settings.query_serve is not None and (failure := await self._server.wait_started()):
            raise Refused(failure.partition("; to fix it")[0], reason="server")
        recorded = read_address(self._node.home.grants_db.parent)
        if recorded and is_served(self._node.home.grants_db.parent):
            return ServerPlan(url=recorded.url)
        in_links = recorded if grants_to_serve(self._node) else None
        keeps = bool(in_links and in_links.fingerprint)
        earlier = urlsplit(in_links.url if in_links else "")
        has_own = settings.query_certificate not in ("", str(self._file))
        return ServerPlan(
            host=earlier.hostname or places.stated_host(settings),
            port=earlier.port or places.free_port(),
            authority="" if keeps or has_own else settings.phone_acme_directory,
            keeps_self_signed=keeps,
            has_phones=bool(self._phone_machines()),
        )

    def _phone_machines(self) -> list[Member]:
        """List the members to whose phones this machine has given a port."""
        stored = StateFile[list[str]](
            str(self._node.home.forwarded_ports_file), [], lambda fields: list(fields["ports"]), lambda _: None
        )
        return [one for one in self._node.replica.members() if one.is_in and base32(one.node) in stored.state]

    async def order(self, host: str) -> None:
        """Have a valid certificate for a host; a stored one is used again, because the authority limits orders."""
        subject = Subject(parse_host(host, "docs.example.org"), (await self.plan()).authority)
        if not subject.authority:
            raise Refused("the server keeps its present certificate", reason="kept")
        if not subject.authority.startswith("https://"):
            raise Refused("phone.acme_directory must begin with https://", reason="authority")
        for member in self._phone_machines():
            if member.is_other_revision:  # Up to 0.7.0, it would accept a cookie that the server has seen.
                raise Refused(f"the server could take over a login of {member.name}'s phones", reason="old_phones")
        async with self._ordering:
            attempts = self._certificates.attempts(subject)
            is_stored = attempts.retry_ms > 0 and not attempts.failures  # Else another authority may have issued it.
            if not is_stored or read_clock().wall_ms >= self._certificates.due_ms(subject):
                await self._certificates.order(subject, self._open_challenge_port)

    @asynccontextmanager
    async def _open_challenge_port(self, answer: Answer) -> AsyncIterator[None]:
        port = self._node.live.current.phone_challenge_port
        slots = trio.CapacityLimiter(CHALLENGES_MAX)

        async def serve(stream: trio.SocketStream) -> None:
            with suppress(trio.WouldBlock):
                slots.acquire_nowait()
                await answer(stream, "")
                slots.release()

        try:
            async with self._server.challenge_turn, _listen(port) as listener, trio.open_nursery() as nursery:
                nursery.start_soon(trio.serve_listeners, serve, [listener])
                yield
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as group:
            raise mesh_error_in(group) or group from None

    async def open(self, host: str, port: int, *, is_ordered: bool) -> None:
        """Start the server, unless one runs. If it fails, the settings are as before."""
        host = parse_host(host, "docs.example.org")
        async with self._changing:
            if (await self.plan()).url:
                return
            before = self._settings()
            after = before | {"query.serve": f"{'[::]' if ':' in host else '0.0.0.0'}:{port}"}
            after |= {"query.host": places.in_url(host), "query.tls": "on"}
            if is_ordered:
                await self.order(host)  # Its checks also hold for a certificate that is stored already.
                after |= {"query.certificate": str(self._file), "query.key": ""}
            elif before["query.certificate"] == str(self._file):
                after["query.certificate"] = ""
            await trio.to_thread.run_sync(make_folders, self._file.parent)
            await self._opened.save(_Opened(before, after))
            with trio.CancelScope(shield=True):
                await self._store(after)
                failure = await self._server.wait_started()
                if not is_served(self._node.home.grants_db.parent):
                    await self._store(before)
                    raise Refused((failure or "the server did not start").partition("; to fix it")[0], reason="start")

    async def close_if_unused(self) -> None:
        """Undo :meth:`open` once nothing is left to serve, unless a person here has changed the server since."""
        async with self._changing:
            is_host = any(one.state == "hosted" for one in self._node.get(MESH).grants.publications().values())
            opened = self._opened.state
            if opened is None or is_host or grants_to_serve(self._node):
                return
            if opened.after == self._settings():
                await self._store(opened.before)
            await self._opened.save(None)

    def _settings(self) -> dict[str, str]:
        settings = self._node.live.current
        return {
            "query.host": settings.query_host,
            "query.tls": "on" if settings.query_tls else "off",
            "query.certificate": settings.query_certificate,
            "query.key": settings.query_key,
            "query.serve": str(settings.query_serve or "off"),
        }

    async def _store(self, values: Mapping[str, str]) -> None:
        present = self._settings()
        # The port opens last and closes first, so that a kill in between leaves no server with half of its settings.
        keys = reversed(present) if values["query.serve"] == "off" else present
        changed = [key for key in keys if values[key] != present[key]]
        await self._node.live.edit(lambda: [set_setting(self._node.home, key, values[key]) for key in changed])

    def _in_use(self) -> Subject | None:
        settings = self._node.live.current
        host = places.ordered_host(self._node.home, settings)
        return Subject(host, settings.phone_acme_directory) if host else None

    async def _run_renewal(self) -> None:
        while True:
            wait_s = math.inf
            async with self._ordering:
                # A name that was only typed into the settings has nobody's yes to being published.
                if (subject := self._in_use()) and self._certificates.until_ms(subject):
                    wait_s = await self._certificates.renew_if_due(subject, self._open_challenge_port)
                    self._server.look_again()
            await self._reloaded.wait(wait_s)

    def _warnings(self) -> list[str]:
        if (subject := self._in_use()) is None:
            return []
        until_ms = self._certificates.until_ms(subject)
        if not until_ms:
            return [
                f"the server for outsiders has no certificate for {subject.host}; to get one: "
                "hivemesh config set query.serve off, and then add a share again"
            ]
        fault = self._certificates.fault
        if why := explained(self._with_cure(fault)) if fault else self._certificates.attempts(subject).error:
            return [f"the certificate for outsiders is valid until {rfc3339(until_ms)}, and was not renewed: {why}"]
        return []


def _listen(port: int) -> trio.SocketListener:
    both = socket.has_dualstack_ipv6()
    try:
        raw = socket.create_server(("", port), family=socket.AF_INET6 if both else socket.AF_INET, dualstack_ipv6=both)
    except OSError as error:
        raise Refused(
            f"port {port}, on which the certificate authority checks the address, cannot be opened",
            reason=_PORT_REFUSALS.get(error.errno, "failed"),
        ) from None
    return trio.SocketListener(trio.socket.from_stdlib_socket(raw))
