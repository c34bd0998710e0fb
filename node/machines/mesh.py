"""Opens this machine's end of the mesh: its identity, databases, records and links."""

from __future__ import annotations

import os
import secrets
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from contextlib import closing as closes
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from mesh.base.clock import Now, read_clock, version_ms
from mesh.base.db import Database
from mesh.base.errors import Damaged, OurFault, PortTaken
from mesh.base.names import NodeId, base32, clean_name
from mesh.join.forwarder import JoinForwarder
from mesh.join.invite_issuer import InviteIssuer
from mesh.link.http_proxy import PLAIN_PROXY, PROXY, read_proxy
from mesh.link.link import Link
from mesh.link.listener import ListenerHandlers, open_listeners, run_listener
from mesh.overlay.held_link import HeldLink
from mesh.overlay.overlay import Overlay
from mesh.overlay.presence_publisher import LocalPresence
from mesh.records.clone_proof import make_boot
from mesh.records.kinds import Role
from mesh.records.sealing import AddressedSealer
from mesh.replica.group_keys import GroupKeys
from mesh.replica.join_credentials import decide_move, finish_move, founding, is_fresh
from mesh.replica.keystore import Identity, read_identity
from mesh.replica.replica import Replica
from node.base.config.addresses import Endpoint
from node.base.config.live import LiveSettings, keep_host_name, machine_name
from node.base.config.settings import Settings
from node.base.features import Feature, Node
from node.base.home.paths import Home
from node.base.home.service_proxy import load_proxy
from node.base.journal.journal import open_journal
from node.base.operations.caller import CallerGuard
from node.base.peers import record_readers
from node.base.peers.member_changes import run_member_news
from node.base.peers.on_demand import OnDemandChannels
from node.base.peers.purposes import PURPOSES, refusal
from node.base.storage.databases import open_database, open_hive, open_with, stamped_databases
from node.base.storage.restore_mark import RestoreMarkFile
from node.base.supervisor import run_supervised
from node.base.system.account import user_name
from node.base.system.build import software
from node.base.system.port_owner import port_taken
from node.machines.absences import Absences
from node.machines.handshake import HandshakeFactory
from node.machines.reachability import Reachability
from node.machines.state_files import keep_damaged_state_files
from node.machines.update.databases import copies_to_stamp
from node.tasks.state import store as task_store
from node.tasks.state.task import WORKED
from query.access.grant_store import Register

if TYPE_CHECKING:
    from mesh.discovery.discovery import Discovery

ARRIVALS_WAITING_MAX = 16
"""Accepted links that wait for the overlay; if there are more, the next handshake waits."""


@dataclass(frozen=True, slots=True)
class Mesh:
    """The parts of the mesh that only the features of this room use.

    Attributes:
        reopen: Set to close the node and open it again, as after a join or a new key.
        arrivals: Both ends of the channel that brings new links to the overlay.
        piped: Both ends of the channel that brings connections from ssh and hole punching to the listener.
    """

    grants: Register
    restore_mark: RestoreMarkFile
    handshakes: HandshakeFactory
    issuer: InviteIssuer
    forwarder: JoinForwarder
    reach: Reachability
    discovery: Discovery | None
    listeners: list[trio.SocketListener]
    boot: bytes
    started: Now
    reopen: trio.Event
    arrivals: tuple[trio.MemorySendChannel[Link], trio.MemoryReceiveChannel[Link]] = field(
        default_factory=lambda: trio.open_memory_channel[Link](ARRIVALS_WAITING_MAX)
    )
    piped: tuple[trio.MemorySendChannel[trio.SocketStream], trio.MemoryReceiveChannel[trio.SocketStream]] = field(
        default_factory=lambda: trio.open_memory_channel[trio.SocketStream](0)
    )

    async def run_links(self, node: Node, *, task_status: trio.TaskStatus[None]) -> None:
        """Accept and dial other machines until cancelled; an error here ends the node."""
        handshakes, joins, overlay = self.handshakes, self.forwarder, node.overlay
        handlers = ListenerHandlers(
            handshakes.responder,
            joins.is_open,
            joins.serve,
            lambda: self.reach.host_names,
            handshakes.leaving_notice,
            self.reach.has_web_server,
        )
        accepted, arrivals = self.arrivals
        async with trio.open_nursery() as nursery:
            await nursery.start(partial(run_listener, self.listeners, handlers, accepted, piped=self.piped[1]))
            nursery.start_soon(overlay.run, arrivals)
            nursery.start_soon(run_member_news, node.replica, overlay.links.keys)
            nursery.start_soon(run_supervised, "finding machines", _run_sightings, self.discovery, handshakes, overlay)
            nursery.start_soon(run_supervised, "finding machines", self.reach.run_look, overlay.network_changed)
            task_status.started()


MESH: Feature[Mesh] = Feature("the mesh", None)


def _identity(home: Home, settings: Settings) -> tuple[Identity, Database]:
    """Finish an interrupted join, create a mesh in a new home, and read this machine's identity."""
    data_dir = Path(home.data_dir)
    finish_move(data_dir)
    if is_fresh(data_dir):
        keep_host_name(home, settings)
        now = read_clock()
        credentials = founding(
            name=machine_name(settings), owner_name=clean_name(user_name()), entropy=secrets.token_bytes, now=now
        )
        decide_move(data_dir, credentials, now.wall_ms)
        finish_move(data_dir)
    database = open_database(home, "mesh.db")
    return read_identity(data_dir, database), database


async def _listen(settings: Settings) -> tuple[list[trio.SocketListener], list[Endpoint]]:
    """Listen on all addresses of the settings; the error for a port in use names the program that uses it."""
    try:
        listeners = await open_listeners([(endpoint.host, endpoint.port) for endpoint in settings.listen])
    except PortTaken as taken:
        for endpoint in settings.listen:
            if endpoint.port == taken.port:
                raise port_taken(endpoint.host, endpoint.port) from None
        raise
    names = [listener.socket.getsockname() for listener in listeners]
    return listeners, [Endpoint(name[0], name[1]) for name in names]


@asynccontextmanager
async def _maybe_discovery(
    settings: Settings, reach: Reachability, handshakes: HandshakeFactory, replica: Replica
) -> AsyncIterator[Discovery | None]:
    if not settings.discovery:
        yield None
        return
    from mesh.discovery.discovery import open_discovery  # With zeroconf and asyncio, it takes 4 MB.

    interfaces = ["127.0.0.1"] if reach.loopback else None
    async with open_discovery(
        reach.port,
        reach.fixed,
        handshakes.tag,
        interfaces=interfaces,
        complete=lambda: all(m.state != "stale" for m in replica.members()),
    ) as discovery:
        yield discovery


async def _run_sightings(discovery: Discovery | None, handshakes: HandshakeFactory, overlay: Overlay) -> None:
    """Pass the addresses of members that announce themselves on the LAN to the overlay; the announced tag
    is not proof.
    """
    if discovery is None:
        return
    async for sighting in discovery.sightings:
        if sighting.instance != discovery.instance and handshakes.knows_tag(sighting.tag):
            overlay.sighted(sighting.instance, tuple(sighting.endpoints))


@contextmanager
def _open_stores(home: Home, mesh_db: Database) -> Iterator[tuple[dict[str, Database], Register]]:
    """Open the databases that the node needs from its start, and the grants."""
    keep_damaged_state_files(home)
    with ExitStack() as stack:
        databases = {"mesh.db": mesh_db, "hive.db": stack.enter_context(closes(open_hive(home, mesh_db)))}
        for name in ("tasks.db", "journal.db"):
            databases[name] = stack.enter_context(closes(open_database(home, name, mesh_db)))
        grants = stack.enter_context(closes(open_with(Register, home, "grants.db", mesh_db)))
        databases["sessions.db"] = stack.enter_context(closes(open_database(home, "sessions.db")))
        yield databases, grants


def _forwards_for(replica: Replica, live: LiveSettings, inviter: NodeId) -> bool:
    member = replica.member(inviter)
    return member is not None and member.is_in and replica.may(Role.RELAY) and live.relays()


def _load(tasks_db: Database, live: LiveSettings) -> tuple[int, int]:
    """Return the number of running tasks, and the number of slots."""
    running = sum(
        task.state == "running" and not task.spec.cluster for task in task_store.TaskStore(tasks_db).live(WORKED)
    )
    return running, live.run_settings().slots


@asynccontextmanager
async def open_mesh(live: LiveSettings, home: Home, guard: CallerGuard, end: Callable[[], None]) -> AsyncIterator[Node]:
    """Open the mesh without its links, and yield a node that has it as its only feature.

    Raises:
        PortTaken, Refused, Damaged, OurFault: A port, a key or a database cannot be used.
    """
    settings, started = live.current, read_clock()
    PROXY.set(read_proxy(os.environ, load_proxy(home)))
    PLAIN_PROXY.set(read_proxy(os.environ, load_proxy(home), scheme="http"))
    identity, database = _identity(home, settings)
    with closes(database), _open_stores(home, database) as (databases, grants):
        stamped = [*stamped_databases(home), *copies_to_stamp(home)]
        mark = RestoreMarkFile(home.mark_file, base32(identity.node_id), stamped)
        listeners, bound = await _listen(settings)
        reach = Reachability(bound, settings.advertise)
        links: dict[NodeId, HeldLink] = {}
        replica = Replica(database, identity, read_clock, links.keys, live.name)
        replica.raise_newest(mark.mark.newest)
        boot = make_boot(max(started.wall_ms, version_ms(replica.newest) + 1), secrets.token_bytes)
        keyring = GroupKeys(database, replica, read_clock, secrets.token_bytes)
        handshakes = HandshakeFactory(identity, keyring, replica, boot)
        sealer = record_readers.make_sealer(keyring, replica)
        addressed = AddressedSealer(
            sealer, identity.node, identity.node_id, replica.member, entropy=secrets.token_bytes
        )
        issuer = InviteIssuer(
            database, identity, replica, read_clock, secrets.token_bytes, keyring, lambda: mark.restored
        )
        presence = LocalPresence(
            live.name, software(), boot, reach.addresses, reach.loopback, partial(_load, databases["tasks.db"], live)
        )
        overlay = Overlay(
            replica,
            database,
            presence,
            handshakes.initiator,
            read_clock,
            secrets.token_bytes,
            links,
            handshakes.responder,
            live,
            keyring,
            partial(refusal, PURPOSES),
        )
        async with (
            open_journal(databases["journal.db"], read_clock) as journal,
            _maybe_discovery(settings, reach, handshakes, replica) as discovery,
        ):
            node = Node(
                home,
                live,
                identity,
                replica,
                overlay,
                OnDemandChannels(overlay, replica),
                keyring,
                sealer,
                addressed,
                journal,
                databases,
                guard,
                lambda: mark.restored,
                end,
                Absences(replica, overlay, reach).explain,
            )
            forwarder = JoinForwarder(issuer, node.channels, partial(_forwards_for, replica, live))
            node.give(
                MESH,
                Mesh(
                    grants,
                    mark,
                    handshakes,
                    issuer,
                    forwarder,
                    reach,
                    discovery,
                    listeners,
                    boot,
                    started,
                    trio.Event(),
                ),
            )
            node.warnings += [
                partial(live.warnings, replica.member),
                partial(record_readers.warnings, keyring, replica),
                journal.warnings,
            ]
            try:
                yield node
            finally:
                # If this fails, the next start is like one after a crash.
                with trio.CancelScope(shield=True), suppress(OurFault, Damaged):
                    await replica.cache.save_at_stop()
