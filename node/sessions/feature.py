"""Declarations of the features around sessions: their watcher, the check of callers, and their commands."""

from __future__ import annotations

from functools import partial

from hive.redaction.redact import redact
from mesh.base.clock import read_clock
from mesh.records.kinds import SESSION
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.hooks.plugins.logins import named_folders
from node.sessions.callers import Callers
from node.sessions.conversations import Conversations
from node.sessions.delivery.service import Delivery, start_delivery
from node.sessions.fleet.handlers import FleetHandlers
from node.sessions.fleet.last_look import LastLook
from node.sessions.handlers import SessionHandlers
from node.sessions.publishing.publisher import SessionPublisher
from node.sessions.publishing.session_records import gist_of
from node.sessions.say.handlers import SayHandlers, open_say
from node.sessions.service import run_sessions
from node.sessions.share.client import ShareClient
from node.sessions.share.handlers import ShareHandlers
from node.sessions.share.projects import Projects, lessons_of_share
from node.sessions.share.table import ShareTable
from node.sessions.shared_home import SharedHome
from node.sessions.watcher import Watcher


def _open_watcher(node: Node, nursery: Supervisor) -> Watcher:
    settings = node.live.current
    return Watcher(
        node.databases["sessions.db"],
        settings.agent_folders,
        settings.sessions_listed_h,
        redact,
        read_clock,
        node.home.tasks_dir,
        SharedHome(node.home, named_folders(settings)),
    )


WATCHER: Feature[Watcher] = Feature("sessions", _open_watcher)


def _open_callers(node: Node, nursery: Supervisor) -> Callers:
    callers = Callers(node.get(WATCHER), node.guard, node.operations, node.home.gate_dir)
    nursery.keep_running("sessions", callers.run)
    return callers


CALLERS: Feature[Callers] = Feature("sessions", _open_callers)


def _open_share_table(node: Node, nursery: Supervisor) -> ShareTable:
    table = ShareTable(node.databases["mesh.db"], node.replica, node.sealer, node.is_restored)
    node.on_resume.append(table.suspend)
    table.coverage = partial(lessons_of_share, node.home.gate_dir)
    return table


SHARE_TABLE: Feature[ShareTable] = Feature("shares", _open_share_table)


DELIVERY: Feature[Delivery] = Feature(
    "delivery to sessions", lambda node, _: start_delivery(node.home, node.live, node.get(WATCHER), node.get(HOOKS))
)


SAY: Feature[SayHandlers] = Feature(
    "messages to sessions",
    lambda node, _: open_say(node, node.get(WATCHER), node.get(HOOKS), node.get(DELIVERY)),
    operations=(
        Operation("say.session", "_say", agents="refused", command="say to a session", shows_presence=True),
        Operation("say.list", "_list", agents="refused"),
        Operation("say.drop", "_drop", agents="refused"),
    ),
)


def _open_fleet(node: Node, nursery: Supervisor) -> FleetHandlers:
    watcher, replica, sealer = node.get(WATCHER), node.replica, node.sealer
    last_look = LastLook(node.databases["mesh.db"], replica, sealer)
    shared = ShareClient(replica, node.channels, node.get(SHARE_TABLE).sharing_people)
    nursery.start_soon(run_sessions, watcher, node.get(HOOKS), node.journal, node.home, read_clock)
    nursery.keep_running("sessions", last_look.run, watcher.list_since)
    replica.cache.gists[SESSION] = partial(gist_of, sealer)
    nursery.keep_running("sessions", SessionPublisher(replica, watcher, sealer, read_clock, watcher.of_tasks).run)
    return FleetHandlers(
        replica,
        watcher,
        sealer,
        read_clock,
        last_look,
        shared,
        watcher.of_tasks,
        lambda: node.live.current.rules_in_force,
    )


FLEET: Feature[FleetHandlers] = Feature(
    "sessions",
    _open_fleet,
    operations=(
        Operation(replies.FLEET, "fleet", agents="allowed"),
        Operation("fleet.looked", "looked", agents="refused"),
    ),
)


def _open_shares(node: Node, nursery: Supervisor) -> ShareHandlers:
    table, fleet = node.get(SHARE_TABLE), node.get(FLEET)
    projects = Projects(node.home, node.live, node.get(WATCHER), table)
    nursery.keep_running("sessions", projects.run_noting, node.replica, fleet.bodies)
    handlers = ShareHandlers(
        node.replica,
        node.overlay,
        table,
        fleet.shared,
        fleet.rows,
        fleet.listed_here,
        node.journal,
        projects,
        node.get(CALLERS).task_project,
    )
    node.warnings += [handlers.warnings, projects.warnings]
    nursery.keep_running("sessions", handlers.run)
    return handlers


SHARES: Feature[ShareHandlers] = Feature(
    "shares",
    _open_shares,
    operations=(
        Operation("share.add", "share", agents="refused"),
        Operation(replies.SHARE_REMOVE, "remove", agents="refused"),
        Operation(replies.SHARE_LIST, "list_shares", agents="allowed"),
        Operation("share.index.ask", "ask", agents="allowed"),
        Operation("rule.assign", "projects.assign", agents="refused"),
    ),
)


def _open_details(node: Node, nursery: Supervisor) -> SessionHandlers:
    watcher = node.get(WATCHER)
    conversations = Conversations(watcher.database, watcher, redact)
    handlers = SessionHandlers(node.get(FLEET), conversations, node.channels, node.get(SAY).delivery)
    node.get(HOOKS).observe(conversations.hook_rows.observe)
    nursery.keep_running("sessions", handlers.run, node.live.rights)
    return handlers


SESSION_DETAILS: Feature[SessionHandlers] = Feature(
    "sessions",
    _open_details,
    operations=(
        Operation(replies.SESSION_SHOW, "show", agents="allowed"),
        Operation("session.recent", "recent", agents="allowed"),
        Operation("session.turns", "turns", agents="allowed"),
        Operation("session.changes", "changes", agents="allowed"),
        Operation(replies.SESSION_WAIT, "wait", agents="allowed"),
    ),
)
