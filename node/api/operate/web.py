"""Connects the HTTP interface to the node, and handles ``dashboard`` and its tokens."""

from __future__ import annotations

import ipaddress
import json
import logging
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial

import trio

from mesh.base.clock import parse_duration_s, read_clock
from mesh.base.errors import OurFault, PortTaken, Refused, Usage
from mesh.link.listener import open_listeners
from mesh.records.kinds import ACCEPTANCE, FORGOTTEN, HOLD, LESSON, SESSION
from node.api.operate.machine_views import MachineViews
from node.api.operate.parts import OperateParts
from node.api.operate.work_views import WorkViews
from node.config.addresses import Endpoint, parse_endpoint
from node.control.call import Call
from node.home.lock import write_note
from node.home.paths import Home, read_note
from node.journal.journal import Journal
from node.journal.store import Entry
from node.peers.news import PRESENCES_CAME
from node.supervisor import Supervisor
from node.system.port_owner import port_taken
from node.web.entrance import Entrance
from node.web.operations import Operations
from node.web.server import Changes, WebParts, WebServer
from node.web.tokens import Ticket, TokenStore, new_secret

CODE_S = 30.0
"""Seconds for which the code of a page that ``dashboard`` opens is valid."""
PRINTED_CODE_S = 120.0
"""Seconds for which a code is valid that a person has to copy."""
PAGE_LIFE_S = 30 * 86_400.0
"""Seconds for which a page's token is valid, if the node runs that long."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class TokenHandlers:
    """Handlers of ``dashboard`` and its subcommands.

    Attributes:
        bound: Address of the listener; None if there is none.
        trouble: The reason why there is none, unless it is turned off.
    """

    tokens: TokenStore
    bound: Endpoint | None
    trouble: str

    async def dashboard(self, call: Call) -> object:
        """Return the page's address with a new code, and the address on which the node listens."""
        if self.bound is None:
            raise Refused(self.trouble or "the HTTP interface is off", reason="api_off", hint="restart the node with: hivemesh up -d --api 127.0.0.1:0")
        valid_s = CODE_S if call.flag("opens") else PRINTED_CODE_S
        code = self.tokens.new_code(Ticket("page", "dashboard", PAGE_LIFE_S), valid_s)
        host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(self.bound.host, self.bound.host)
        return {"url": f"http://{Endpoint(host, self.bound.port)}/#code={code}", "host": self.bound.host, "port": self.bound.port, "valid_s": valid_s}

    async def token(self, call: Call) -> object:
        """Make a token for a script; its secret is shown only now."""
        life = call.optional_text("expires", bytes_max=16)
        ticket = Ticket("script" if call.flag("work") else "read", call.text("name"), None if life is None else parse_duration_s(life))
        if any(ticket.name in (one.name, one.id) for one in self.tokens.listed()):
            raise Usage(f"there is a token named {ticket.name!r} already", hint="choose another name, or end that one: hivemesh dashboard revoke NAME")
        secret, token = await self.tokens.mint(ticket)
        return {"token": secret, **token.json()}

    async def listed(self, call: Call) -> object:
        """List the tokens, without their secrets."""
        return [token.json() for token in self.tokens.listed()]

    async def revoke(self, call: Call) -> object:
        """Revoke the tokens with an id or name."""
        return [token.json() for token in await self.tokens.revoke(call.text("token"))]


async def open_api_listeners(wanted: Endpoint | None) -> tuple[list[trio.SocketListener], str]:
    """Open the listeners; returns the warning if the address cannot be used, which does not keep the node from starting."""
    try:
        return await open_listeners([wanted] if wanted else []), ""
    except PortTaken:
        assert wanted is not None
        return [], f"there is no HTTP interface: {port_taken(*wanted).message}; for another port: hivemesh config set api.listen 127.0.0.1:PORT"
    except OurFault as error:
        return [], f"there is no HTTP interface: {error.message}"


def _entrance(wanted: Endpoint, bound: list[Endpoint]) -> Entrance:
    addresses = [ipaddress.ip_address(one.host) for one in bound]
    names = {"localhost", "127.0.0.1", "[::1]", *(str(one).rpartition(":")[0].lower() for one in (wanted, *bound))}
    kinds = {"page", "script", "read"}
    if all(address.is_loopback for address in addresses):
        kinds.add("watch")
    else:
        names.add(socket.gethostname().lower())
    return Entrance(frozenset(names), frozenset(kinds), any_address=any(address.is_unspecified for address in addresses))


@contextmanager
def _job_changes(journal: Journal) -> Iterator[trio.MemoryReceiveChannel[None]]:
    """Notify of this machine's jobs by their events, so that a listener does not load their code."""
    send, receive = trio.open_memory_channel[None](1)

    def observe(entry: Entry) -> None:
        if entry.event.startswith("job."):
            with suppress(trio.WouldBlock):
                send.send_nowait(None)

    journal.observers.append(observe)
    try:
        yield receive
    finally:
        journal.observers.remove(observe)


def _changes(parts: OperateParts) -> dict[str, Changes]:
    kinds = dict.fromkeys(("status", "peers", "topology"), (PRESENCES_CAME,)) | {"workers": (PRESENCES_CAME, SESSION), "hold": (HOLD,), "lessons": (LESSON, ACCEPTANCE, FORGOTTEN)}
    return {"tasks": parts.task_changes, "jobs": partial(_job_changes, parts.node.journal), **{topic: partial(parts.node.replica.changes, wanted) for topic, wanted in kinds.items()}}


def remove_api_files(home: Home) -> None:
    """Remove the files that lead to the interface, when the process ends."""
    for path in (home.api_file, home.api_token_file, home.dashboard_file):
        with suppress(OSError):
            path.unlink()


def _earlier(home: Home) -> tuple[int, str]:
    """Return the port and the token that this process had before it joined another mesh; else 0 and nothing."""
    with suppress(ValueError, KeyError, TypeError, Usage):
        found = json.loads(read_note(str(home.api_file)))
        if found["pid"] == os.getpid():
            return parse_endpoint(str(found["api"])).port, read_note(str(home.api_token_file))
    return 0, ""


def _write_api_files(home: Home, tokens: TokenStore, bound: Endpoint, earlier: str) -> None:
    """Write the address and the token of this run, for scripts; a full disk does not keep the node from starting."""
    secret = read_note(str(home.chosen_token_file)) or earlier or new_secret()
    with suppress(OSError):
        home.chosen_token_file.unlink()
    tokens.accept_for_run(Ticket("script", "api.token"), secret)
    try:
        write_note(str(home.api_token_file), secret)
        write_note(str(home.api_file), json.dumps({"api": str(bound), "url": f"http://{bound}", "pid": os.getpid()}))
    except OurFault as fault:
        _log.warning("%s", fault.message)


async def start_web(parts: OperateParts, nursery: Supervisor) -> None:
    """Listen, and add the handlers."""
    node, settings = parts.node, parts.node.live.current
    tokens = TokenStore(node.home.tokens_dir, read_clock, parts.is_restored, node.journal.record)
    (port, secret), wanted = _earlier(node.home), settings.api_listen
    listeners, trouble = await open_api_listeners(wanted._replace(port=port) if wanted and port and not wanted.port else None)
    if not listeners:
        listeners, trouble = await open_api_listeners(wanted)
    bound = [Endpoint(*listener.socket.getsockname()[:2]) for listener in listeners]
    handlers, machines, work = TokenHandlers(tokens, next(iter(bound), None), trouble), MachineViews(parts.machines, parts.fleet), WorkViews(node, parts.verbs)
    parts.verbs.update({"dashboard": handlers.dashboard, "api.token": handlers.token, "api.tokens": handlers.listed, "api.revoke": handlers.revoke})
    parts.verbs.update({"workers": machines.workers, "topology": machines.topology, "projects": work.projects, "output.wait": work.wait_output})
    parts.verbs.update({"diff.text": work.task_diff, "session.diff": work.session_diff})

    async def metrics() -> bytes:
        return await parts.metrics() if parts.metrics else b""

    parts.web = web = WebServer(WebParts(tokens, Operations(parts.verbs, parts.admit), _changes(parts), metrics))
    parts.on_resume.append(tokens.void_stored)
    remove_api_files(node.home)
    nursery.keep_running("the HTTP interface", web.run)
    if wanted is not None and bound:
        parts.machines.api.append(str(bound[0]))
        _write_api_files(node.home, tokens, bound[0], secret)
        entrance = _entrance(wanted, bound)
        for listener in listeners:
            nursery.start_soon(web.serve, listener, entrance)
        if all(ipaddress.ip_address(one.host).is_loopback for one in bound):
            web.local_url = f"http://{bound[0]}/"
        else:
            trouble = f"the HTTP interface on {bound[0]} is not encrypted: others on the network can read its tokens and replies"
    parts.api_warnings.extend(filter(None, [trouble]))
    parts.warnings.append(lambda: parts.api_warnings)
