"""Composition of the node: creates all parts, connects them and starts them in order.

``run_node`` keeps the control socket open as long as the process runs. All other parts are closed and opened again when
the machine joins another mesh or gets a new key.
"""

from __future__ import annotations

import logging
import os
import secrets
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from contextlib import closing as closes
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from hive.knowledge.curator import FIRST_SYNC_S, Curator, Keeping, open_curator
from hive.redaction.redact import redact
from mesh.base.clock import read_clock, version_ms
from mesh.base.db import Database
from mesh.base.errors import PortTaken
from mesh.base.names import NodeId, base32, clean_name
from mesh.join.invite_issuer import InviteIssuer
from mesh.join.pipe import JoinPipe
from mesh.link.dial import open_join
from mesh.link.link import Link
from mesh.link.listener import ListenerHandlers, open_listeners, run_listener
from mesh.overlay.overlay import HeldLink, Overlay
from mesh.overlay.presence_publisher import LocalPresence
from mesh.records.clone_proof import make_boot
from mesh.records.kinds import SESSION, WAITING
from mesh.records.sealing import AddressedSealer, FleetSealer
from mesh.replica import store
from mesh.replica.forgotten import ForgottenMachines
from mesh.replica.group_keys import GroupKeys
from mesh.replica.join_credentials import decide_move, finish_move, founding, is_fresh
from mesh.replica.keystore import Identity, read_identity
from mesh.replica.kind_watchers import KindWatchers
from mesh.replica.promotion import PURPOSE as PROMOTION_PURPOSE
from mesh.replica.promotion import OwnerKeyReceiver
from mesh.replica.replica import Replica
from mesh.replica.rotate_key import PURPOSE as ROTATION_PURPOSE
from mesh.replica.rotate_key import KeyRotation
from node import VERSION
from node.api.access import AccessHandlers
from node.api.callers import Callers
from node.api.events import EventHandlers, record_task
from node.api.fleet import FleetHandlers
from node.api.inbox import open_inbox
from node.api.invites import InviteHandlers
from node.api.key_rotation import KeyRotationHandlers
from node.api.learning import NodeParts, open_learning
from node.api.limits.compose import open_limits
from node.api.limits.parts import LimitParts
from node.api.machines import MachineHandlers
from node.api.members import MemberHandlers
from node.api.move import MeshMove
from node.api.node import NodeHandlers
from node.api.operate.compose import start_facts
from node.api.operate.parts import OperateParts
from node.api.operate.web import remove_api_files
from node.api.pair import PairHandlers
from node.api.projects import Projects
from node.api.promote import PromoteHandlers
from node.api.results import EditGate
from node.api.rules import RuleHandlers
from node.api.say import open_say
from node.api.services import start_services
from node.api.session_diff import session_diff
from node.api.sessions import SessionHandlers
from node.api.share import ShareHandlers
from node.api.tasks import TaskHandlers, busy
from node.api.terminals.compose import open_terminals
from node.config.addresses import Endpoint
from node.config.file import Value
from node.config.live import LiveSettings, keep_host_name, machine_name
from node.config.settings import Settings, load_settings
from node.control.caller import CallerGuard
from node.control.server import Admit, VerbHandler, open_control_socket, run_control
from node.daemon import readers
from node.daemon.audit_anchor import AuditAnchor
from node.daemon.credentials import HandshakeFactory
from node.daemon.databases import open_hive, open_kept, open_renewable
from node.daemon.index_updates import IndexUpdates
from node.daemon.last_look import LastLook
from node.daemon.reachability import Reachability
from node.daemon.restore import RestoreRecovery, latest_signed
from node.daemon.restore_mark import RestoreMarkFile
from node.daemon.state_files import keep_damaged_state_files
from node.home.lock import choose_control_address
from node.home.paths import Home
from node.hooks.rules_file import RulesFile
from node.hooks.server import open_hooks
from node.journal import store as journal_store
from node.journal.journal import Journal, open_journal
from node.messages.purposes import refusal
from node.notices.notices import Notices
from node.peers.news import MEMBER_CHANGED, run_member_news
from node.peers.on_demand import OnDemandChannels
from node.sessions.conversations import Conversations
from node.sessions.service import run_sessions
from node.sessions.sharing.publisher import SessionPublisher
from node.sessions.transcripts import store as sessions_store
from node.sessions.watcher import Watcher
from node.share.client import ShareClient
from node.share.lessons import LessonSharing
from node.share.table import ShareTable
from node.supervisor import Supervisor, collect_failures, open_supervisor, run_supervised
from node.system.account import user_name
from node.system.build import software
from node.system.port_owner import port_taken
from node.tasks.api import Tasks, open_tasks
from node.tasks.inbox.notify import Notifier
from node.tasks.state import store as task_store
from node.tasks.state.task import WORKED, Task
from query.access.grant_store import Register

if TYPE_CHECKING:
    from mesh.discovery.discovery import Discovery

ARRIVALS_WAITING_MAX = 16
"""Accepted links that wait for the overlay; if there are more, the next handshake waits."""
_ANY_TASK = (0,)

log = logging.getLogger(__name__)


@dataclass(slots=True)
class Inside:
    """The opened parts of the node.

    Attributes:
        verbs: Handlers of the control socket by the name of their operation.
        admit: Checks the callers of operations.
        facts: Returns the fields that ``up`` prints.
        over: Set when the parts must be closed, to open them again or to stop the node.
    """

    verbs: Mapping[str, VerbHandler]
    admit: Admit
    facts: Callable[[], dict[str, object]]
    over: trio.Event


async def run_node(
    home: Home,
    settings: Settings,
    overrides: Mapping[str, Value],
    *,
    guard: CallerGuard,
    on_ready: Callable[[dict[str, object]], None],
) -> None:
    """Run the node until SIGTERM, SIGINT, a closed terminal or ``down``.

    Args:
        home: The node's directories, locked by this process.
        settings: The settings at the start.
        overrides: Settings for this run only.
        guard: Checks the callers of privileged operations.
        on_ready: Called once when the node is ready, with the fields that ``up`` prints.

    Raises:
        PortTaken: A port is in use.
        Refused, Damaged, OurFault: The home cannot be used.
    """
    ending = trio.Event()
    ready = False
    async with open_control_socket(choose_control_address(home, os.environ)) as control, trio.open_nursery() as nursery:
        await nursery.start(_run_signals, ending)
        try:
            while not ending.is_set():
                async with open_node(home, settings, overrides, guard, ending) as inside, trio.open_nursery() as serving:
                    if not ready:
                        on_ready(inside.facts())
                        ready = True
                    listener = trio.SocketListener(control.socket.dup())
                    serving.start_soon(run_control, listener, inside.verbs, inside.admit)
                    await inside.over.wait()
                    serving.cancel_scope.cancel()
                settings = load_settings(home, os.environ, overrides)
        finally:
            remove_api_files(home)
        nursery.cancel_scope.cancel()


async def _run_signals(ending: trio.Event, *, task_status: trio.TaskStatus[None]) -> None:
    wanted = [signal.SIGTERM, signal.SIGINT]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        wanted.append(signal.SIGHUP)  # A closed terminal stops a node in the foreground, but not under nohup.
    with trio.open_signal_receiver(*wanted) as received:
        task_status.started()
        async for _ in received:
            ending.set()
            return


def _identity(home: Home, settings: Settings) -> tuple[Identity, Database]:
    """Finish an interrupted join, create a mesh in a new home, and read this machine's identity."""
    data_dir = Path(home.data_dir)
    finish_move(data_dir)
    if is_fresh(data_dir):
        keep_host_name(home, settings)
        now = read_clock()
        credentials = founding(name=machine_name(settings), owner_name=clean_name(user_name()), entropy=secrets.token_bytes, now=now)
        decide_move(data_dir, credentials, now.wall_ms)
        finish_move(data_dir)
    database = Database(home.mesh_db, store.SCHEMA)
    return read_identity(data_dir, database), database


async def _dial_join(address: str, converse: Callable[[JoinPipe], Awaitable[None]]) -> None:
    async with open_join(address) as pipe:
        await converse(pipe)


async def _listen(settings: Settings) -> tuple[list[trio.SocketListener], list[Endpoint]]:
    """Listen on all addresses of the settings; the error for a port in use names the program that uses it."""
    try:
        listeners = await open_listeners([(endpoint.host, endpoint.port) for endpoint in settings.listen])
    except PortTaken as taken:
        for endpoint in settings.listen:
            if str(endpoint.port) in taken.message:
                raise port_taken(endpoint.host, endpoint.port) from None
        raise
    names = [listener.socket.getsockname() for listener in listeners]
    return listeners, [Endpoint(name[0], name[1]) for name in names]


@asynccontextmanager
async def _maybe_discovery(settings: Settings, reach: Reachability, gatehouse: HandshakeFactory, replica: Replica) -> AsyncIterator[Discovery | None]:
    if not settings.discovery:
        yield None
        return
    from mesh.discovery.discovery import open_discovery  # With zeroconf and asyncio, it takes 4 MB.

    interfaces = ["127.0.0.1"] if reach.loopback else None
    async with open_discovery(reach.port, reach.fixed, gatehouse.tag, interfaces=interfaces, complete=lambda: all(m.state != "stale" for m in replica.members())) as discovery:
        yield discovery


async def _run_sightings(discovery: Discovery | None, gatehouse: HandshakeFactory, overlay: Overlay) -> None:
    """Pass the addresses of members that announce themselves on the LAN to the overlay; the announced tag is not proof."""
    if discovery is None:
        return
    async for sighting in discovery.sightings:
        if sighting.instance != discovery.instance and gatehouse.knows_tag(sighting.tag):
            overlay.sighted(sighting.instance, tuple(str(Endpoint(host, port)) for host, port in sighting.addresses))


async def _run_ending(ending: trio.Event, over: trio.Event) -> None:
    await ending.wait()
    over.set()


@dataclass(frozen=True, slots=True)
class _Stores:
    """The open databases."""

    mesh: Database
    hive: Database
    tasks: Database
    journal: Database
    grants: Register
    sessions: Database

    def databases(self) -> tuple[Database, ...]:
        return self.mesh, self.hive, self.tasks, self.journal, self.sessions


@contextmanager
def _open_stores(home: Home, mesh_db: Database) -> Iterator[_Stores]:
    keep_damaged_state_files(home)
    with ExitStack() as stack:

        def kept(path: Path, schema: Sequence[str]) -> Database:
            return stack.enter_context(closes(open_kept(mesh_db, path, partial(Database, path, schema, check_later=True))))

        sessions = partial(Database, home.sessions_db, sessions_store.SCHEMA, durable=False, check_later=True)
        yield _Stores(
            mesh=mesh_db,
            hive=stack.enter_context(closes(open_hive(mesh_db, home.hive_db))),
            tasks=kept(home.tasks_db, task_store.SCHEMA),
            journal=kept(home.journal_db, journal_store.SCHEMA),
            grants=stack.enter_context(closes(open_kept(mesh_db, home.grants_db, partial(Register, home.grants_db)))),
            sessions=stack.enter_context(closes(open_renewable(home.sessions_db, sessions))),
        )


@dataclass(frozen=True, slots=True)
class _Base:
    """The parts from which the systems of tasks and of sessions are built; it is not passed beyond this module."""

    home: Home
    live: LiveSettings
    stores: _Stores
    identity: Identity
    replica: Replica
    overlay: Overlay
    channels: OnDemandChannels
    sealer: FleetSealer
    addressed: AddressedSealer
    shares: ShareTable
    keyring: GroupKeys
    task_changes: KindWatchers = field(default_factory=KindWatchers)
    on_resume: list[Callable[[], Awaitable[None]]] = field(default_factory=list)


@asynccontextmanager
async def open_node(
    home: Home, settings: Settings, overrides: Mapping[str, Value], guard: CallerGuard, ending: trio.Event
) -> AsyncIterator[Inside]:
    """Open all parts of the node in start order, and close them in reverse order.

    Args:
        home: The node's directories.
        settings: The present settings.
        overrides: Settings for this run only.
        guard: Checks the callers of privileged operations.
        ending: Set when the process must end.

    Yields:
        The opened parts.

    Raises:
        Refused, Damaged, OurFault: A part cannot be opened.
    """
    over, started = trio.Event(), read_clock()
    live = LiveSettings(home, settings, overrides)
    identity, database = _identity(home, settings)
    with closes(database), _open_stores(home, database) as stores, collect_failures() as failures:
        keeper = RestoreMarkFile(home.mark_file, base32(identity.node_id), [home.mesh_db, home.hive_db, home.tasks_db, home.grants_db])
        listeners, bound = await _listen(settings)
        reach = Reachability(bound, settings.advertise)
        links: dict[NodeId, HeldLink] = {}
        replica = Replica(database, identity, read_clock, links.keys, live.name)
        replica.raise_newest(keeper.mark.newest)
        boot = make_boot(max(started.wall_ms, version_ms(replica.newest) + 1), secrets.token_bytes)
        keyring = GroupKeys(database, replica, read_clock, secrets.token_bytes)
        gatehouse = HandshakeFactory(identity, keyring, replica, boot)
        sealer = readers.make_sealer(keyring, replica)
        addressed = AddressedSealer(sealer, identity.node, identity.node_id, replica.member, entropy=secrets.token_bytes)
        pairing = InviteIssuer(database, identity, replica, read_clock, secrets.token_bytes, keyring, lambda: keeper.restored)
        place = LocalPresence(live.name, software(), boot, reach.addresses, reach.loopback, partial(_load, stores.tasks, live))
        overlay = Overlay(replica, database, place, gatehouse.initiator, read_clock, secrets.token_bytes, links, gatehouse.responder, live.relays, keyring, refusal)
        doors = ListenerHandlers(gatehouse.responder, pairing.is_open, pairing.serve, lambda: reach.host_names, gatehouse.leaving_notice)
        base = _Base(home, live, stores, identity, replica, overlay, OnDemandChannels(overlay, replica), sealer, addressed, ShareTable(database, replica, sealer, lambda: keeper.restored), keyring)
        async with (
            open_journal(stores.journal, read_clock) as journal,
            _maybe_discovery(settings, reach, gatehouse, replica) as discovery,
            open_curator(stores.hive, replica, replica, sealer, read_clock, _lesson_sharing(base), _keeping(live, keeper, replica, links)) as curator,
            _open_runs(base, journal) as (runs, notices),
            _open_sessions(base, journal, runs, notices, curator) as sessions,
            trio.open_nursery() as links_nursery,
            open_supervisor("a service of the node") as nursery,
        ):
            arrivals_in, arrivals = trio.open_memory_channel[Link](ARRIVALS_WAITING_MAX)
            await links_nursery.start(partial(run_listener, listeners, doors, arrivals_in))
            links_nursery.start_soon(overlay.run, arrivals)
            links_nursery.start_soon(run_member_news, replica, links.keys)
            nursery.keep_running("finding machines", _run_sightings, discovery, gatehouse, overlay)
            nursery.keep_running("finding machines", reach.run_look, overlay.network_changed)
            links_nursery.start_soon(_run_ending, ending, over)
            access = AccessHandlers(replica, stores.grants, sealer, home, pairing.open)
            recovery = RestoreRecovery(keeper, replica, stores.grants, links, partial(latest_signed, replica, boot, started), partial(_resume, access, base.shares, base.on_resume))
            promotion = _start_promotion(nursery, home, database, identity, replica, overlay, addressed)
            rotation = _start_rotation(nursery, home, database, identity, replica, overlay, runs, over)
            indexes = IndexUpdates(home.index_dir)
            warnings: list[Callable[[], Sequence[str]]] = [partial(live.warnings, replica.member), partial(readers.warnings, keyring, replica), *(part.warnings for part in (failures, recovery, access, pairing, rotation, journal, sessions, indexes, runs.context))]
            machines = MachineHandlers(
                identity, replica, overlay, database, discovery, gatehouse.knows_tag, boot, started, VERSION, reach.addresses,
                reach.listening, _joined(warnings), live.runs, runs.worker_json, read_clock, ForgottenMachines(database, replica), live.rights,
            )  # fmt: skip
            move = MeshMove(identity, replica, keyring, overlay, partial(decide_move, Path(home.data_dir))).move
            letting_in = InviteHandlers(
                identity.mesh, replica, pairing, discovery, reach.addresses, busy(runs), read_clock, _dial_join, move, over.set, access.try_publish,
            )  # fmt: skip
            membership = MemberHandlers(
                identity, replica, keyring, overlay, database, runs, read_clock, busy(runs), move, over.set,
            )  # fmt: skip
            for run in (AuditAnchor(replica, stores.grants, sealer).run, machines.forgotten.run, recovery.run, access.run, membership.run_fleet_epochs, membership.run_renewals, indexes.run):
                nursery.keep_running("the upkeep of members and grants", run)
            itself = NodeHandlers(home, machines, partial(live.reload, overlay.speak), ending.set, live.overridden)
            verbs = _verbs(machines, letting_in, PairHandlers(letting_in), access, membership, rotation, promotion, itself, recovery)
            parts = OperateParts(
                sessions.parts, sessions.fleet, machines, partial(sessions.parts.callers.admit, guard), ending.set, {**verbs, **sessions.verbs}, warnings, sessions.limits, stores.databases(),
                partial(base.task_changes.watch, _ANY_TASK), lambda: keeper.restored, base.on_resume,
            )  # fmt: skip
            await start_services(parts, nursery)
            yield Inside(parts.verbs, parts.admit, partial(start_facts, parts), over)
            overlay.close_nowait("the node is stopping")
            links_nursery.cancel_scope.cancel()


def _keeping(live: LiveSettings, keeper: RestoreMarkFile, replica: Replica, links: dict[NodeId, HeldLink]) -> Keeping:
    """Hold lessons back after a restore. A home that was restored as a whole shows that only at its first synchronisation."""
    until_s = trio.current_time() + (FIRST_SYNC_S if replica.members() else 0)

    def may_be_restored() -> bool:
        nonlocal until_s
        if any(held.exchange.level.is_set() for held in links.values()):
            until_s = 0
        return keeper.restored or trio.current_time() < until_s

    return Keeping(lambda: live.current.hive_max_units, may_be_restored, listeners_follow=True, supervise=partial(run_supervised, "lessons"))


def _lesson_sharing(base: _Base) -> LessonSharing:
    def settings() -> tuple[tuple[str, ...], tuple[str, ...]]:
        return base.live.current.hive_share_categories, base.live.current.hive_exclude_tools

    return LessonSharing(base.replica, base.shares, base.identity.node, settings)


async def _resume(access: AccessHandlers, shares: ShareTable, others: Sequence[Callable[[], Awaitable[None]]]) -> None:
    """Prepare grants, shares and tokens for the end of the suspension after a restore."""
    await access.apply()
    await shares.suspend()
    for prepare in others:
        await prepare()


def _joined(sources: Sequence[Callable[[], Sequence[str]]]) -> Callable[[], tuple[str, ...]]:
    return lambda: tuple(text for source in sources for text in source())


def _load(tasks_db: Database, live: LiveSettings) -> tuple[int, int]:
    """Return the number of running tasks, and the number of slots."""
    running = sum(task.state == "running" and not task.spec.cluster for task in task_store.TaskStore(tasks_db).live(WORKED))
    return running, live.run_settings().slots


@asynccontextmanager
async def _open_runs(base: _Base, journal: Journal) -> AsyncIterator[tuple[Tasks, Notifier]]:
    """Open the task system, with desktop notifications for tasks that end while no command follows them."""
    home, live, identity, replica = base.home, base.live, base.identity, base.replica
    notices = Notifier(live.notify, os.environ, replica)

    def entered(task: Task, state: str) -> None:
        record_task(journal, replica, task, state)
        base.task_changes.wake(_ANY_TASK)

    async with (
        open_tasks(
            read_settings=live.run_settings,
            database=base.stores.tasks,
            journal=journal,
            channels=base.channels,
            directory=replica,
            records=replica,
            signing_key=identity.node,
            mesh=identity.mesh,
            sealer=base.addressed,
            add_line=live.add_line,
            folder=home.tasks_dir,
            repositories=home.repos_dir,
            environment=os.environ,
            user=user_name(),
            clock=read_clock,
            entropy=secrets.token_bytes,
            ended=notices.notify,
            entered=entered,
        ) as runs,
        open_supervisor("notifications") as nursery,
    ):
        nursery.keep_running("notifications", notices.run)
        yield runs, notices


def _start_rotation(
    nursery: Supervisor, home: Home, database: Database, identity: Identity, replica: Replica, overlay: Overlay, runs: Tasks, over: trio.Event
) -> KeyRotationHandlers:
    """Start acknowledging the new keys of other machines, and return the handlers of key rotation."""
    rotating = KeyRotation(Path(home.data_dir), database, identity, replica, read_clock, secrets.token_bytes)
    nursery.keep_running("key rotation", rotating.run_acknowledging, overlay.incoming(range(ROTATION_PURPOSE, ROTATION_PURPOSE + 1)))
    return KeyRotationHandlers(Path(home.data_dir), identity, replica, overlay, rotating, busy(runs), over.set)


def _start_promotion(
    nursery: Supervisor, home: Home, database: Database, identity: Identity, replica: Replica, overlay: Overlay, sealer: AddressedSealer
) -> PromoteHandlers:
    """Start receiving the owner's key from a promotion, and return the handlers of ``mesh promote``."""
    folder = Path(home.data_dir)
    nursery.keep_running("promotion", OwnerKeyReceiver(folder, database, identity, replica, sealer).run, overlay.incoming(range(PROMOTION_PURPOSE, PROMOTION_PURPOSE + 1)))
    return PromoteHandlers(folder, database, identity, replica, OnDemandChannels(overlay, replica), sealer)


@dataclass(frozen=True, slots=True)
class _Sessions:
    """The opened parts around agents' sessions."""

    parts: NodeParts
    fleet: FleetHandlers
    limits: LimitParts
    verbs: Mapping[str, VerbHandler]
    warnings: Callable[[], tuple[str, ...]]


@asynccontextmanager
async def _open_sessions(base: _Base, journal: Journal, runs: Tasks, notices: Notifier, curator: Curator) -> AsyncIterator[_Sessions]:
    """Open the watcher of this machine's sessions, and all that builds on it."""
    settings, replica, channels = base.live.current, base.replica, base.channels
    watcher = Watcher(
        base.stores.sessions, settings.sessions_claude_dir, settings.sessions_codex_dir, settings.sessions_listed_h, redact, read_clock,
        settings.sessions_gemini_dir, settings.sessions_opencode_dir,
    )  # fmt: skip
    rules_file = RulesFile(base.home, lambda: base.live.current)
    base.live.on_reload(rules_file.write)
    async with (
        open_hooks(base.home, journal, read_clock) as hooks,
        open_say(base.home, base.live, replica, channels, watcher, hooks, journal) as say,
        open_inbox(base.home, base.live, replica, channels, base.sealer, watcher=watcher, hooks=hooks, journal=journal, runs=runs) as inbox,
        open_supervisor("sessions") as nursery,
    ):
        nursery.start_soon(run_sessions, watcher, hooks, journal, base.home, read_clock)
        last_look = LastLook(base.stores.mesh, replica, base.sealer)
        shared = ShareClient(replica, channels, base.shares.sharing_people)
        fleet = FleetHandlers(replica, watcher, base.sealer, read_clock, last_look, shared, runs.agent_sessions, lambda: base.live.current.rules)
        shown = SessionHandlers(fleet, Conversations(base.stores.sessions, watcher, redact), channels, say.delivery, partial(session_diff, base.home, watcher))
        hooks.observe(shown.conversations.hook_rows.observe)
        callers = Callers(watcher, replica, runs.task)
        sharing = ShareHandlers(replica, base.overlay, base.shares, fleet, journal, Projects(base.home, base.live, watcher, base.shares), callers.task_project)
        for run in (shown.run, callers.run, sharing.run, partial(last_look.run, watcher.list_since)):
            nursery.keep_running("sessions", run)
        nursery.keep_running("sessions", SessionPublisher(replica, watcher, base.sealer, read_clock, runs.agent_sessions).run)
        sender = Notices(base32(replica.me.node), base.home.notices_file, fleet.rows, say.delivery.queue, os.environ, read_clock)
        nursery.keep_running("notifications", sender.run, watcher.changes, partial(replica.changes, {SESSION, MEMBER_CHANGED, WAITING}))
        verbs = {
            "fleet": fleet.fleet,
            "fleet.looked": fleet.looked,
            **shown.by_name(),
            **TaskHandlers(replica, runs, notices, watcher.listed, EditGate(base.home.gate_dir, watcher, journal)).by_name(),
            **inbox.by_name(),
            **EventHandlers(journal, replica).by_name(),
            **sharing.by_name(),
            **say.by_name(),
            **RuleHandlers(base.home, base.live, journal, sender).by_name(),
        }
        parts = NodeParts(base.home, base.live, replica, channels, base.sealer, sharing, journal, watcher, hooks, inbox, runs, callers, sender, curator, base.keyring)
        async with (
            open_learning(curator, parts) as learning,
            open_terminals(parts, fleet, verbs, say.delivery.pending) as (terminals, of_terminals),
            open_limits(LimitParts(parts, fleet, terminals, sender, say.delivery)) as limits,
        ):
            warnings = _joined([rules_file.warnings, sender.warnings, sharing.warnings, sharing.projects.warnings, *learning.warnings, *limits.warnings])
            yield _Sessions(parts, fleet, limits, {**verbs, **learning.verbs, **of_terminals, **limits.verbs}, warnings)


def _verbs(
    machines: MachineHandlers, letting_in: InviteHandlers, pair: PairHandlers, access: AccessHandlers,
    membership: MemberHandlers, rotation: KeyRotationHandlers, promotion: PromoteHandlers, itself: NodeHandlers, recovery: RestoreRecovery,
) -> Mapping[str, VerbHandler]:
    return {
        "expel.plan": membership.expel_plan,
        "expel": membership.expel,
        "mesh.renew": membership.renew,
        "mesh.rotate.plan": rotation.rotate_plan,
        "mesh.rotate": rotation.rotate,
        "mesh.approve.plan": rotation.approve_plan,
        "mesh.approve": rotation.approve,
        "mesh.promote.plan": promotion.plan,
        "mesh.promote": promotion.promote,
        "leave": membership.leave,
        "status": machines.status,
        "peers": machines.peers,
        "peers.forget": machines.peers_forget,
        "mesh.show": machines.mesh_show,
        "mesh.identity": machines.mesh_identity,
        "mesh.root.apply": machines.root_apply,
        "invite": letting_in.invite,
        "invite.state": letting_in.invite_state,
        "invite.answer": letting_in.invite_answer,
        "invite.list": letting_in.invite_list,
        "invite.revoke": letting_in.invite_revoke,
        "pair": pair.pair,
        "join": letting_in.join,
        "join.open": letting_in.join_open,
        "discover": machines.discover,
        "connect": machines.connect,
        "access.grant": access.grant,
        "access.list": access.list_grants,
        "access.rotate": access.rotate,
        "access.revoke": access.revoke,
        "config.set": itself.config_set,
        "config.reload": itself.config_reload,
        "doctor.accept_restore": recovery.accept,
        "down": itself.down,
    }
