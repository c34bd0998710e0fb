"""Handlers of ``dashboard phone`` and ``share add --watch``, and the composition of the listener that serves both."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple, Protocol, cast

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import PortTaken, Refused, Usage
from node.base import replies
from node.base.config.settings import set_setting
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf, OperationHandler
from node.base.supervisor import Supervisor
from node.machines.certificates.certificate import Certificate
from node.machines.query_server.places import ordered_host
from node.web.listener_rules import Entrance
from node.web.phone_access.choose_address import Place
from node.web.phone_access.devices import DEVICE_LIFE_S, DEVICES_MAX, Uses, expiry_warning
from node.web.phone_access.listener import OuterListener
from node.web.phone_access.shared_session import LINK_LIFE_S_MAX, LINKS_MAX, Watched, WatchRoute
from node.web.server import WebServer
from node.web.tokens import CONSENTS, DIRECT, FULL, NAME_CHARS_MAX, PART_OF_FULL, VIA_RELAY, Ticket, Token

CODE_S = 120.0
"""Seconds in which the code of ``phone`` can be used, once."""
PORTS_TRIED = 8
"""Ports from the default on that are tried at the first use; then ``phone.port`` must be set."""
PREFIX_CHARS_MIN = 4
"""Characters of an id that name a device, link or session."""
_ONLY_RELAY = "this machine only relays, so it cannot see your sessions"
UNTRUSTED = "this machine does not trust the certificate's issuer; if the browser warns about it, do not continue"


@dataclass(slots=True)
class _Code:
    """The code of the last ``phone``, and the device that it is for."""

    secret: str = ""
    name: str = ""
    until_s: float = -math.inf
    way: str = DIRECT
    replaces: str = ""


class Opened(NamedTuple):
    """A way that is ready for a new device; ``fingerprint`` is that of a self-signed certificate."""

    way: str
    place: Place
    fingerprint: str | None = None


class _Listener(Protocol):
    @property
    def url(self) -> str: ...
    def wake(self) -> None: ...
    def warnings(self) -> tuple[str, ...]: ...


class _Setup(Protocol):
    async def offer(self, call: Call) -> dict[str, Any]: ...
    def open(self, call: Call) -> AbstractAsyncContextManager[Opened]: ...


def _name(call: Call) -> str | None:
    name = call.optional_text("name")
    if name is not None and not (0 < len(name) <= NAME_CHARS_MAX and name.isprintable()):
        raise Usage(f"--name needs 1 to {NAME_CHARS_MAX} printable characters")
    return name


def _no_full_control() -> Refused:
    message = "through a relay, a phone cannot have full control"
    return Refused(message, reason="rights", hint="use --choose, or pair it at home or in a VPN")


def is_named(text: str, *ids: str) -> bool:
    """Tell whether a text is the start of one of some ids."""
    return len(text) >= PREFIX_CHARS_MIN and any(id_.startswith(text) for id_ in ids)


class Remote:
    """State that devices and links share."""

    def __init__(self, node: Node, web: WebServer, nursery: Supervisor) -> None:
        self.web, self.tokens, self.code = web, web.tokens, _Code()
        self.uses = Uses(str(node.home.tokens_dir / "devices.json"), self.tokens, read_clock)
        serve = partial(self.serve, DIRECT)
        self.listener = OuterListener(lambda: node.live.current, read_clock, serve, self._is_needed, nursery)
        self.listeners: dict[str, _Listener] = {DIRECT: self.listener}
        self._home, self._live, self._directory = node.home, node.live, node.replica

    def devices(self, way: str) -> list[Token]:
        """List the devices that were paired by a way."""
        return [token for token in self.tokens.listed("device") if token.subject == way]

    def is_in_use(self, way: str) -> bool:
        """Return whether a way has a device or the open code."""
        return bool(self.devices(way)) or (self.code.way == way and trio.current_time() < self.code.until_s)

    async def end_way(self, way: str) -> None:
        """Revoke the devices and the code of a way."""
        if self.code.way == way:
            self.end_code()
        await self.revoke(self.devices(way))

    def wake(self) -> None:
        """Let each listener check whether it is needed."""
        for listener in self.listeners.values():
            listener.wake()

    def warnings(self) -> list[str]:
        """Say why a device is not served, or will not be soon."""
        found = [text for listener in self.listeners.values() for text in listener.warnings()]
        now_ms = read_clock().wall_ms
        found += [text for device in self.tokens.listed("device") if (text := expiry_warning(device, now_ms))]
        if self.tokens.listed("device") and self._directory.me.is_mere_relay:
            found.append(f"{_ONLY_RELAY}; {self._elsewhere('dashboard phone')}")
        return found

    def refuse_on_relay(self, command: str = "dashboard phone") -> None:
        """Refuse a command that needs sessions, if this machine only relays."""
        if self._directory.me.is_mere_relay:
            raise Refused(_ONLY_RELAY, reason="only_relay", hint=self._elsewhere(command))

    def _elsewhere(self, command: str) -> str:
        members = [one for one in self._directory.members() if one.is_in_fleet and "member" in one.roles]
        members.sort(key=lambda one: (one.state != "live", one.name))
        names = " or ".join(one.name for one in members[:3]) or "one of your other machines"
        return f"go to {names}, and run there: hivemesh {command}"

    def _is_needed(self) -> bool:
        settings = self._live.current
        # Else links are those of the loopback address.
        has_place = bool(settings.phone_interface or settings.phone_certificate)
        return self.is_in_use(DIRECT) or (has_place and bool(self.tokens.listed("watch")))

    def entrance(self, way: str, place: Place, certificate: Certificate | None) -> Entrance:
        """Return the rules for the connections of a way."""
        return Entrance(
            frozenset({place.authority}),
            frozenset({"device", "watch"} if way == DIRECT else {"device"}),
            certificate.context if certificate else None,
            private=True,
            on_use=partial(self.uses.record, tls=place.tls),
            way=way,
            network=place.network,
            takes_cookie=lambda: place.host != ordered_host(self._home, self._live.current),
        )

    async def serve(
        self, way: str, listener: trio.SocketListener, place: Place, certificate: Certificate | None
    ) -> None:
        """Serve a socket of a way until cancelled."""
        await self.web.serve(listener, self.entrance(way, place, certificate))

    async def run(self) -> None:
        """Tell the listener of each change of the tokens, until cancelled."""
        while True:
            await self.tokens.changed.next().wait()
            if self.paired(self.code) is not None:
                self.end_code()
            self.wake()

    def paired(self, code: _Code) -> Token | None:
        """Return the device that has logged in with a code."""
        devices = self.tokens.listed("device")
        return next((token for token in devices if token.name == code.name and token.id != code.replaces), None)

    def end_code(self) -> None:
        """Make the open code void."""
        self.tokens.take_code_untrusted(self.code.secret)
        self.code = _Code()
        self.wake()

    def page_url(self) -> str:
        """Return the address that a tap on a notice opens, which is the newest device's; empty without a device."""
        for device in reversed(self.tokens.listed("device")):
            if (listener := self.listeners.get(device.subject)) and listener.url:
                return f"{listener.url}#inbox"
        return ""

    async def open(self, call: Call) -> Place:
        """Open the listener. Interface and port are chosen at the first use, and saved, because devices and links
        depend on them.

        Raises:
            MeshError: There is no safe place.
        """
        if not self._live.current.phone_interface and (name := await self.listener.choose_interface()):
            await self._save("phone.interface", name)
        is_first = (
            "phone.port" not in self._live.current.stated
            and not self.tokens.listed("device")
            and not self.tokens.listed("watch")
        )
        for _ in range(PORTS_TRIED - 1 if is_first else 0):
            with suppress(PortTaken):
                await self.listener.open()
                break
            await self._save("phone.port", str(self._live.current.phone_port + 1))
        place = await self.listener.open()
        if not self.listener.is_trusted():
            await call.warn(UNTRUSTED)
        return place

    async def _save(self, key: str, value: str) -> None:
        await self._live.edit(partial(set_setting, self._home, key, value))

    async def revoke(self, tokens: list[Token]) -> None:
        """Revoke tokens, also if the caller leaves meanwhile."""
        with trio.CancelScope(shield=True):
            for token in tokens:
                with suppress(Usage):  # It has just expired.
                    await self.tokens.revoke(token.id, {token.kind})

    def row(self, token: Token) -> dict[str, object]:
        """Describe a device or link."""
        use = self.uses.last(token)
        times = {
            "since": rfc3339(token.created_ms),
            "expires_at": rfc3339(token.expires_ms),
            "last_seen": use and rfc3339(use.at_ms),
        }
        return {"id": token.id, "name": token.name, **times, "address": use and use.address}

    async def warn(self, call: Call) -> None:
        """Send the listener's warnings to a caller."""
        for text in self.warnings():
            await call.warn(text)


@dataclass(frozen=True, slots=True)
class PhoneHandlers:
    """Handlers of ``dashboard phone``."""

    remote: Remote
    has_push: Callable[[], bool]
    load_setup: Callable[[], Awaitable[_Setup]]
    _pairing: trio.Lock = field(default_factory=trio.Lock)

    @asynccontextmanager
    async def _open(self, call: Call) -> AsyncIterator[Opened]:
        if call.optional_text("via") is not None or call.optional_text("lan") is not None:
            async with (await self.load_setup()).open(call) as opened:
                yield opened
            return
        try:
            async with self.remote.listener.hold():
                yield Opened(DIRECT, await self.remote.open(call))
        except Refused as refused:
            if refused.reason == "no_private_network" and (
                option := (await (await self.load_setup()).offer(call))["option"]
            ):
                refused.hint = f"start a VPN such as Tailscale, or pair without one: hivemesh dashboard phone {option}"
            raise

    async def pair(self, call: Call) -> object:
        """Make the code for a new device, in place of an earlier one; with ``wait``, it lasts only as long
        as the call. With ``replace``, its login revokes the device of the same name.
        """
        remote, wanted, waits = self.remote, _name(call), call.flag("wait")
        consents = frozenset(filter(call.flag, CONSENTS))
        remote.refuse_on_relay()
        if FULL in consents and call.optional_text("via") is not None:
            raise _no_full_control()
        async with self._pairing:
            names = {token.name: token.id for token in remote.tokens.listed("device")}
            replaces = names.pop(wanted, "") if wanted and call.flag("replace") else ""
            if len(names) >= DEVICES_MAX:
                raise Refused(
                    f"{DEVICES_MAX} devices are paired already",
                    reason="limit",
                    hint="revoke one; see: hivemesh dashboard phone list",
                )
            if wanted in names:
                raise Usage(
                    f"a device is already called {wanted}",
                    hint="choose another name, or revoke it; see: hivemesh dashboard phone list",
                )
            name = wanted or next(
                name
                for name in ("phone", *(f"phone-{number}" for number in range(2, DEVICES_MAX + 2)))
                if name not in names
            )
            async with self._open(call) as (way, place, fingerprint):
                ticket = Ticket("device", name, DEVICE_LIFE_S, way, consents, replaces=replaces)
                secret = remote.tokens.new_code(ticket, CODE_S)
                remote.end_code()
                remote.code = code = _Code(secret, name, trio.current_time() + CODE_S, way, replaces)
        if FULL in consents:
            consents |= PART_OF_FULL
        until = rfc3339(read_clock().wall_ms + int(1000 * CODE_S))
        found = {
            "url": f"{place.url}#code={secret}",
            "name": name,
            "expires_at": until,
            "tls": place.tls,
            "way": way or "direct",
            "fingerprint": fingerprint,
            "interface": place.interface and place.interface.name,
            **{right: right in consents for right in CONSENTS},
        }
        await remote.warn(call)
        if not waits:
            return found
        try:
            await call.event({"kind": "code", **found})
            with trio.move_on_at(code.until_s):
                while remote.paired(code) is None:
                    await remote.tokens.changed.wait()
        finally:
            if remote.code is code:
                remote.end_code()
        device = remote.paired(code)
        return {"device": device and self._row(device), "push": self.has_push()}

    async def list_devices(self, call: Call) -> list[dict[str, Any]]:
        """List the devices."""
        await self.remote.warn(call)
        return [self._row(token) for token in self.remote.tokens.listed("device")]

    async def set_rights(self, call: Call) -> object:
        """Change the consents of the device with a name or an id; also if the caller leaves meanwhile."""
        device, *others = self._named(call.text("device"))
        if others:
            raise Usage("several devices have such an id", hint="list them: hivemesh dashboard phone list")
        wanted = {right: call.flag(right) for right in CONSENTS if right in call.args}
        if wanted.get(FULL) and device.subject == VIA_RELAY:
            raise _no_full_control()
        if wanted.get(FULL, FULL in device.consents) and not all(wanted.get(right, True) for right in PART_OF_FULL):
            raise Usage("full control includes that right", hint="to take it back, add --full no")
        with trio.CancelScope(shield=True):
            changed = await self.remote.tokens.set_consents(device, wanted)
        return self._row(changed)

    async def revoke(self, call: Call) -> list[dict[str, Any]]:
        """Revoke the device with a name or an id; without one, all, and the open code."""
        named = call.optional_text("device")
        if named is None:
            self.remote.end_code()
        devices = self.remote.tokens.listed("device") if named is None else self._named(named)
        rows = list(map(self._row, devices))
        await self.remote.revoke(devices)
        return rows

    def _named(self, named: str) -> list[Token]:
        devices = self.remote.tokens.listed("device")
        found = [one for one in devices if one.name == named] or [one for one in devices if is_named(named, one.id)]
        if not found:
            raise Usage(
                f"no device has the name or id {named[:NAME_CHARS_MAX]!r}",
                hint="list them: hivemesh dashboard phone list",
            )
        return found

    def _row(self, device: Token) -> dict[str, object]:
        consents = {right: right in device.rights for right in CONSENTS}
        return self.remote.row(device) | consents | {"way": device.subject or "direct"}


@dataclass(frozen=True, slots=True)
class LinkHandlers:
    """Handlers of ``share add --watch``; ``share list`` and ``share remove`` get the links beside the projects."""

    remote: Remote
    route: WatchRoute
    show_session: OperationHandler

    async def share(self, call: Call) -> object:
        """Make a link to one session of the owner's machines."""
        remote, life_s = self.remote, call.integer("life_s", low=0, high=1 << 40)
        if not 0 < life_s <= LINK_LIFE_S_MAX:
            raise Usage(f"a link lasts from 1s to {LINK_LIFE_S_MAX // 86_400}d", hint="for example: --watch 1h")
        remote.refuse_on_relay("share --help")
        shown = cast("replies.SessionDetails", await self.show_session(call))
        state = shown["state"] or {}
        if "shared_by" in state:
            raise Refused(f"this session is {state['shared_by']}'s, and only they can share it", reason="shared")
        if shown["session"] is None or state.get("task"):
            what = (
                "this terminal has no agent's session"
                if shown["session"] is None
                else "this is a delegated task, whose output a link cannot show"
            )
            raise Usage(what, hint="choose a session: hivemesh fleet")
        watched = Watched(shown["agent"], shown["session"], state.get("project"), call.flag("tool_output"))
        ticket = Ticket("watch", _name(call) or "link", life_s, watched.subject())
        async with remote.listener.hold():
            if len(remote.tokens.listed("watch")) >= LINKS_MAX:
                raise Refused(
                    f"there are {LINKS_MAX} links already", reason="limit", hint="end one; see: hivemesh share list"
                )
            url, reach, further = await self._place(call)
            secret, token = await remote.tokens.mint(ticket)
        if reach != "loopback":
            await remote.warn(call)
        return self._row(token) | {"url": f"{url}watch#token={secret}", "reach": reach, "further": further}

    async def _place(self, call: Call) -> tuple[str, str, str | None]:
        """Return the page's address, how far it reaches, and how to get further."""
        try:
            place = await self.remote.open(call)
        except Refused as refused:
            if refused.reason not in ("no_private_network", "interface_down") or not self.remote.web.local_url:
                raise
            return self.remote.web.local_url, "loopback", f"{refused.message}; {refused.hint}"
        return place.url, "tls" if place.tls else "vpn", None

    def _row(self, token: Token) -> dict[str, object]:
        share = {
            "person": None,
            "person_id": None,
            "see": "watch",
            "state": "active",
            "viewers": self.route.viewers(token),
        }
        return self.remote.row(token) | Watched.of(token)._asdict() | share

    async def list_shares(self, of_projects: HandlerOf[list[replies.Fields]], call: Call) -> list[replies.Fields]:
        """List the shared projects and the links; an agent gets those of its project."""
        projects = await of_projects(call)
        return [
            *projects,
            *(row for row in map(self._row, self.remote.tokens.listed("watch")) if call.may_read(row["project"])),
        ]

    async def remove(self, of_projects: HandlerOf[replies.Fields], call: Call) -> replies.Fields:
        """End the shares of a project. Without a person, also end the links of that project, or with that name, id or
        session.
        """
        named = call.text("project")
        links = [
            token
            for token in self.remote.tokens.listed("watch")
            if call.args.get("person") is None
            and (
                named in (token.name, Watched.of(token).project) or is_named(named, token.id, Watched.of(token).session)
            )
        ]
        rows = list(map(self._row, links))
        await self.remote.revoke(links)
        try:
            found = await of_projects(call)
        except Usage:
            if not links:
                raise
            found = {"ended": [], "machines": []}
        return found | ({"links": rows} if links else {})
