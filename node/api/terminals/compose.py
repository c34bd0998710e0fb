"""Connects terminals to the node's tasks, sessions, hooks and inbox."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager
from functools import cache, partial
from pathlib import Path

from hive.redaction.redact import redact
from mesh.base.names import NodeId, base32, unbase32
from mesh.records.kinds import SESSION
from node.agents.catalog import KNOWN
from node.api.fleet import FleetHandlers
from node.api.fleet_filter import FleetRow
from node.api.learning import NodeParts
from node.api.terminals.attach import start_attach
from node.api.terminals.checkouts import start_checkouts
from node.api.terminals.move import start_move
from node.api.terminals.new import NewHandler
from node.api.terminals.orders import OrderHandlers
from node.api.terminals.parts import TerminalParts
from node.api.terminals.reach import start_reach, with_window
from node.api.terminals.screen import start_screen
from node.api.terminals.worktrees import open_worktrees
from node.checkouts.worktrees import Worktrees
from node.control.caller import CallingAgent, ProcessKey
from node.control.server import VerbHandler
from node.daemon.machine_names import find_machine
from node.supervisor import Supervisor, open_supervisor
from node.system.processes import start_time
from node.tasks.requester.agent_limits import caller_id
from node.tasks.state.task import REQUESTED
from node.terminals.host.host import TerminalHost
from node.terminals.host.job import TerminalJobs
from node.terminals.host.place import Places
from node.terminals.host.sandbox_hooks import SandboxHooks
from node.terminals.host.server import TmuxServer
from node.terminals.host.sessions import TerminalSessions
from node.terminals.key_guard import KeyGuard
from node.terminals.orders import Orders
from node.terminals.panes import Panes, outside_terminal
from node.terminals.records import TerminalRecords
from node.terminals.rights import Access
from node.terminals.rows import Fleet, with_terminals
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal
from node.terminals.tmux import Pane
from node.terminals.user_tmux import find_user_pane


@asynccontextmanager
async def open_terminals(
    node: NodeParts, fleet: FleetHandlers, of_tasks: Mapping[str, VerbHandler], has_message: Callable[[str, str], bool]
) -> AsyncIterator[tuple[TerminalParts, dict[str, VerbHandler]]]:
    """Serve this machine's terminals during the block, and yield their parts and the handlers of their operations.

    Args:
        node: The other parts.
        fleet: Gets the rows of terminals.
        of_tasks: Handlers of the commands of tasks; those that also apply to terminals are among the yielded ones.
        has_message: Tells whether a message of ``say`` waits for a session.
    """
    terminals, guard, worktrees = _open_directory(node), KeyGuard(), open_worktrees(node)
    records = TerminalRecords(terminals, node.replica, node.sealer, redact)
    terminals.remote = records.remote
    fleet.extensions.append(partial(_add_terminals, node, terminals, records))
    async with open_supervisor("terminals") as nursery:
        host = _start_host(node, terminals, worktrees, nursery)
        terminals.viewers = lambda id_: guard.viewers(host.server.known_tty(id_))
        guard.on_change = terminals.wake
        orders = Orders(terminals, host)
        handlers = OrderHandlers(terminals, orders, node.runs, worktrees, node.replica, of_tasks)
        new = NewHandler(node.replica, node.runs, terminals, host, fleet.rows, lambda: node.live.current.terminals_agent)
        panes = Panes(terminals, partial(_outside, fleet, terminals), host.server.pane, partial(_user_pane, node))
        parts = TerminalParts(node, fleet, terminals, panes, guard, worktrees, host, has_message)
        verbs = {"terminal.new": new.new, **handlers.by_name()}
        for start in (start_attach, start_screen, start_reach, start_move, start_checkouts):
            verbs |= start(parts, nursery)
        verbs["terminal.attach"] = partial(with_window, parts, verbs["terminal.attach"])
        host.start(resume_lost=node.live.current.terminals_after_boot == "resume")
        for run in (records.run, guard.run, orders.run, handlers.run, partial(_wake_watchers, node, terminals)):
            nursery.keep_running("terminals", run)
        yield parts, verbs


def _open_directory(node: NodeParts) -> Terminals:
    live, replica = node.live, node.replica
    terminals = Terminals(
        node.runs.context,
        lambda: Access(live.current.terminals_allow, live.session_answerers()),
        lambda text: find_machine(text, [replica.me, *replica.members()]),
        lambda machine: replica.members_now.current(machine),
    )
    live.on_reload(terminals.wake)
    return terminals


def _start_host(node: NodeParts, terminals: Terminals, worktrees: Worktrees, nursery: Supervisor) -> TerminalHost:
    context, live = node.runs.context, node.live

    def agent_folder(agent: str) -> Path:
        known, environ = KNOWN[agent], context.environment
        return Path(environ.get(known.folder_variable) or os.path.join(environ.get("HOME") or os.path.expanduser("~"), known.folder))

    def used_for(project: str) -> list[str]:
        latest = sorted((state.body for state in node.watcher.listed()), key=lambda body: -body.last_active_ms)
        return [*(body.cwd for body in latest if body.project == project and body.cwd), *(one.cwd for one in terminals.local() if one.project == project and not one.own_tree)]

    hooks = SandboxHooks(terminals, node.hooks, node.watcher)
    live.on_reload(hooks.update_rules)
    sessions = TerminalSessions(terminals, node.watcher, hooks.sessions_of)
    for run in (hooks.run, sessions.run):
        nursery.keep_running("terminals", run)
    return TerminalHost(
        terminals, node.runs.queue, TmuxServer(node.home, os.environ), TerminalJobs(context, node.home, agent_folder), Places(context, agent_folder, used_for),
        worktrees, node.journal, lambda: live.current.terminals_scrollback, sessions.is_running, nursery,
    )  # fmt: skip


def _add_terminals(node: NodeParts, terminals: Terminals, records: TerminalRecords, rows: list[FleetRow]) -> list[FleetRow]:
    fleet = Fleet(node.replica.me, cache(terminals.member), records.access(), redact, _parents(node), terminals.context.now_ms())
    return with_terminals(rows, terminals.all(), fleet)


def _parents(node: NodeParts) -> dict[str, str]:
    context = node.runs.context
    started = [task for task in (*context.store.live(REQUESTED), *context.store.terminals(REQUESTED)) if task.agent_caller]
    sessions = {
        bytes(caller_id(context, CallingAgent(ProcessKey(state.pid, start_time(state.pid))))): state.body.session
        for state in (node.watcher.listed() if started else ())
        if state.alive and state.pid
    }
    found = {task.text_id: sessions.get(task.agent_caller) or base32(task.agent_caller) for task in started}
    return {id_: parent for id_, parent in found.items() if parent in sessions.values() or context.store.find(parent)}


def _outside(fleet: FleetHandlers, terminals: Terminals) -> Iterator[Terminal]:
    inside = {(one.node, one.session) for one in terminals.all() if one.has_session}
    for row in fleet.rows():
        machine = NodeId(unbase32(row["node"]))
        if row["status"] != "ended" and not row["task"] and (machine, row["session"]) not in inside:
            yield outside_terminal(machine, row["agent"], row["session"], row["project"] or "", row["cwd"] or "")


async def _user_pane(node: NodeParts, terminal: Terminal) -> Pane | None:
    process = node.watcher.process_of(terminal.agent, terminal.session)
    return await find_user_pane(process.terminal_pid, os.environ) if process is not None and process.terminal_pid else None


async def _wake_watchers(node: NodeParts, terminals: Terminals) -> None:
    """Let ``fleet --watch`` show the changes of this machine's terminals."""
    while True:
        await terminals.changed().wait()
        node.replica.wake({SESSION})
