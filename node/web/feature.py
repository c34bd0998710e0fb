"""Declaration of the HTTP interface, and of the operations that only it shows."""

from __future__ import annotations

import ipaddress
import json
import logging
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import OurFault, PortTaken, Usage
from mesh.link.listener import open_listeners
from mesh.records.kinds import ACCEPTANCE, FORGOTTEN, HOLD, LESSON, SESSION
from node.base import replies
from node.base.config.addresses import Endpoint, parse_endpoint
from node.base.features import Feature, Node
from node.base.home.lock import write_note
from node.base.home.paths import Home, read_note
from node.base.journal.journal import Journal
from node.base.journal.store import Entry
from node.base.operations.operation import Operation
from node.base.peers.member_changes import PRESENCES_CAME
from node.base.supervisor import Supervisor
from node.base.system.port_owner import port_taken
from node.machines.feature import MACHINES
from node.sessions.feature import CALLERS, FLEET
from node.tasks.feature import TASKS
from node.web.handlers import TokenHandlers
from node.web.left_orders import LeftOrders
from node.web.listener_rules import Entrance
from node.web.machine_views import MachineViews
from node.web.metrics.feature import METRICS
from node.web.operations import Operations
from node.web.ports import Changes, WebParts
from node.web.ready import ReadyHandlers
from node.web.server import WebServer
from node.web.tokens import Ticket, TokenStore, new_secret
from node.web.work_views import WorkViews

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Web:
    """The HTTP interface.

    Attributes:
        warnings: Say why there is none, or that it is not encrypted; ``up`` prints them too.
    """

    server: WebServer
    handlers: TokenHandlers
    warnings: list[str]


async def open_api_listeners(wanted: Endpoint | None) -> tuple[list[trio.SocketListener], str]:
    """Open the listeners; returns the warning if the address cannot be used, which does not keep the node from
    starting.
    """
    try:
        return await open_listeners([wanted] if wanted else []), ""
    except PortTaken:
        assert wanted is not None
        return (
            [],
            f"there is no HTTP interface: {port_taken(*wanted).message}; for another port: "
            "hivemesh config set api.listen 127.0.0.1:PORT",
        )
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
    return Entrance(
        frozenset(names), frozenset(kinds), any_address=any(address.is_unspecified for address in addresses)
    )


@contextmanager
def _journal_changes(
    journal: Journal, prefix: str, others: list[Callable[[], None]]
) -> Iterator[trio.MemoryReceiveChannel[None]]:
    """Notify of the events whose names begin so; a listener to jobs thus does not load their code. ``others`` are the
    observers of a further source.
    """
    send, receive = trio.open_memory_channel[None](1)

    def notify() -> None:
        with suppress(trio.WouldBlock):
            send.send_nowait(None)

    def observe(entry: Entry) -> None:
        if entry.event.startswith(prefix):
            notify()

    journal.observers.append(observe)
    others.append(notify)
    try:
        yield receive
    finally:
        journal.observers.remove(observe)
        others.remove(notify)


def _changes(node: Node) -> dict[str, Changes]:
    kinds = dict.fromkeys(("status", "peers", "topology"), (PRESENCES_CAME,)) | {
        "workers": (PRESENCES_CAME, SESSION),
        "hold": (HOLD,),
        "lessons": (LESSON, ACCEPTANCE, FORGOTTEN),
    }
    return {
        "tasks": partial(_journal_changes, node.journal, "task.", node.get(TASKS).results.observers),
        "jobs": partial(_journal_changes, node.journal, "job.", []),
        **{topic: partial(node.replica.changes, wanted) for topic, wanted in kinds.items()},
    }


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


async def _serve(node: Node, web: WebServer, listener: trio.SocketListener, entrance: Entrance) -> None:
    await node.ready.wait()  # Later features add routes and operations.
    await web.serve(listener, entrance)


async def _follow_orders(node: Node, orders: LeftOrders) -> None:
    await node.ready.wait()
    await orders.run()


async def _open(node: Node, nursery: Supervisor) -> Web:
    settings = node.live.current
    tokens = TokenStore(node.home.tokens_dir, read_clock, node.is_restored, node.journal.record)
    (port, secret), wanted = _earlier(node.home), settings.api_listen
    listeners, trouble = await open_api_listeners(
        wanted._replace(port=port) if wanted and port and not wanted.port else None
    )
    if not listeners:
        listeners, trouble = await open_api_listeners(wanted)
    bound = [Endpoint(*listener.socket.getsockname()[:2]) for listener in listeners]
    handlers = TokenHandlers(tokens, next(iter(bound), None), trouble)
    operations = Operations(node.handlers, node.get(CALLERS).admit)
    orders = LeftOrders(node.home.tokens_dir, tokens, operations)
    tokens.after_loss = orders.after_loss
    node.warnings.append(orders.warnings)
    nursery.keep_running("the HTTP interface", _follow_orders, node, orders)
    web = WebServer(WebParts(tokens, operations, _changes(node), node.get(METRICS).body, orders))
    node.on_resume.append(tokens.void_stored)
    remove_api_files(node.home)
    nursery.keep_running("the HTTP interface", web.run)
    if wanted is not None and bound:
        node.get(MACHINES).api.append(str(bound[0]))
        _write_api_files(node.home, tokens, bound[0], secret)
        entrance = _entrance(wanted, bound)
        for listener in listeners:
            nursery.start_soon(_serve, node, web, listener, entrance)
        if all(ipaddress.ip_address(one.host).is_loopback for one in bound):
            web.local_url = f"http://{bound[0]}/"
        else:
            trouble = (
                f"the HTTP interface on {bound[0]} is not encrypted: "
                "others on the network can read its tokens and replies"
            )
    warnings = [trouble] if trouble else []
    node.warnings.append(lambda: warnings)
    return Web(web, handlers, warnings)


WEB: Feature[Web] = Feature(
    "the HTTP interface",
    _open,
    operations=(
        Operation("dashboard", "handlers.dashboard", agents="refused"),
        Operation("dashboard.token", "handlers.token", agents="refused"),
        Operation("dashboard.tokens", "handlers.listed", agents="refused"),
        Operation("dashboard.revoke", "handlers.revoke", agents="refused"),
    ),
)
MACHINE_VIEWS: Feature[MachineViews] = Feature(
    "the HTTP interface",
    lambda node, _: MachineViews(node.get(MACHINES), node.get(FLEET), node.get(TASKS).context),
    operations=(
        Operation(replies.WORKERS, "workers", agents="allowed"),
        Operation("topology", "topology", agents="allowed"),
    ),
)
WORK_VIEWS: Feature[WorkViews] = Feature(
    "the HTTP interface",
    lambda node, _: WorkViews(node),
    operations=(
        Operation("projects", "projects", agents="allowed"),
        Operation("output.wait", "wait_output", agents="allowed"),
        Operation("diff.text", "task_diff", agents="allowed"),
        Operation("session.diff", "session_diff", agents="allowed"),
    ),
)
READY: Feature[ReadyHandlers] = Feature(
    "the HTTP interface",
    lambda node, _: ReadyHandlers(node),
    operations=(
        Operation("ready", "listed", agents="refused", command="the list of what is ready"),
        Operation("inbox.dismiss", "dismiss", agents="refused", command="dismissing a result"),
    ),
)
