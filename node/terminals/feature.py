"""Declarations of this machine's terminals and of their commands."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import cache, partial

from hive.redaction.redact import redact
from mesh.base.names import NodeId, base32, unbase32
from mesh.records.kinds import SESSION
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.operations.operation import Operation
from node.base.peers.machine_names import find_machine
from node.base.peers.purposes import PURPOSE_LOOK
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.base.system.processes import start_time
from node.hooks.feature import HOOKS
from node.sessions.feature import FLEET, WATCHER
from node.sessions.fleet.handlers import FleetHandlers
from node.tasks.feature import STARTING_AGENT, TASKS
from node.tasks.requester.agent_limits import caller_id
from node.tasks.state.task import REQUESTED
from node.terminals.checkouts.feature import WORKTREES
from node.terminals.checkouts.remote import answer_look
from node.terminals.copies import Copies
from node.terminals.fleet_git import FleetGit
from node.terminals.handlers import OrderHandlers
from node.terminals.host.host import TerminalHost
from node.terminals.host.job import TerminalJobs
from node.terminals.host.sandbox_hooks import SandboxHooks
from node.terminals.host.server import TmuxServer
from node.terminals.host.sessions import TerminalSessions
from node.terminals.host.start_folder import Places
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.new import NewHandler
from node.terminals.orders import Orders
from node.terminals.panes import Panes, outside_terminal
from node.terminals.records import TerminalRecords
from node.terminals.rights import Access
from node.terminals.rows import Fleet, with_terminals
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal
from node.terminals.tmux import Pane
from node.terminals.user_tmux import find_user_pane


def _open_terminals(node: Node, nursery: Supervisor) -> Terminals:
    live, replica = node.live, node.replica
    terminals = Terminals(
        node.get(TASKS).context,
        lambda: Access(live.current.terminals_allow, live.session_answerers(), live.must_ask(), live.managers()),
        lambda text: find_machine(text, [replica.me, *replica.members()]),
        lambda machine: replica.members_now.current(machine),
    )
    records = TerminalRecords(terminals, replica, node.sealer, redact)
    terminals.remote = records.remote
    terminals.fleet_access = records.access
    node.get(FLEET).extensions.append(partial(_add_terminals, node, terminals, records))
    live.on_reload(terminals.wake)
    nursery.keep_running("terminals", records.run)
    nursery.keep_running("terminals", _wake_watchers, node, terminals)
    return terminals


def _open_host(node: Node, nursery: Supervisor) -> TerminalHost:
    terminals, worktrees = node.get(TERMINALS), node.get(WORKTREES)
    context, live = node.get(TASKS).context, node.live

    def used_for(project: str) -> list[str]:
        latest = sorted((state.body for state in node.get(WATCHER).listed()), key=lambda body: -body.last_active_ms)
        return [
            *(body.cwd for body in latest if body.project == project and body.cwd),
            *(one.cwd for one in terminals.local() if one.project == project and not one.own_tree),
        ]

    hooks = node.get(SANDBOX_HOOKS)
    sessions = TerminalSessions(terminals, node.get(WATCHER), hooks.sessions_of)
    for run in (hooks.run, sessions.run):
        nursery.keep_running("terminals", run)
    return TerminalHost(
        terminals,
        node.get(TASKS).queue,
        TmuxServer(node.home, os.environ),
        TerminalJobs(context, node.home),
        Places(context, used_for),
        worktrees,
        node.journal,
        lambda: live.current.terminals_scrollback,
        sessions.is_running,
        nursery,
        before_kill=sessions.watcher.terminal_closes,
        after_end=sessions.watcher.terminal_ended,
    )


def _add_terminals(
    node: Node, terminals: Terminals, records: TerminalRecords, rows: list[replies.Session]
) -> list[replies.Session]:
    fleet = Fleet(
        node.replica.me, cache(terminals.member), records.access(), redact, _parents(node), terminals.context.now_ms()
    )
    return with_terminals(rows, terminals.all(), fleet)


def _parents(node: Node) -> dict[str, str]:
    context = node.get(TASKS).context
    started = [
        task for task in (*context.store.live(REQUESTED), *context.store.terminals(REQUESTED)) if task.agent_caller
    ]
    sessions = {
        bytes(caller_id(context, CallingAgent(ProcessKey(state.pid, start_time(state.pid))))): state.body.session
        for state in (node.get(WATCHER).listed() if started else ())
        if state.alive and state.pid
    }
    found = {task.text_id: sessions.get(task.agent_caller) or base32(task.agent_caller) for task in started}
    return {id_: parent for id_, parent in found.items() if parent in sessions.values() or context.store.find(parent)}


def _outside(fleet: FleetHandlers, terminals: Terminals) -> Iterator[Terminal]:
    inside = {(one.node, one.session) for one in terminals.all() if one.has_session}
    for row in fleet.rows():
        machine = NodeId(unbase32(row["node"]))
        if row["status"] != "ended" and not row["task"] and (machine, row["session"]) not in inside:
            yield outside_terminal(machine, row["agent"], str(row["session"]), row["project"] or "", row["cwd"] or "")


async def _user_pane(node: Node, terminal: Terminal) -> Pane | None:
    process = node.get(WATCHER).process_of(terminal.agent, terminal.session)
    return (
        await find_user_pane(process.terminal_pid, os.environ) if process is not None and process.terminal_pid else None
    )


async def _wake_watchers(node: Node, terminals: Terminals) -> None:
    """Let ``fleet --watch`` show the changes of this machine's terminals."""
    while True:
        await terminals.changed().wait()
        node.replica.wake({SESSION})


def _open_key_guard(node: Node, nursery: Supervisor) -> KeyGuard:
    guard, terminals, server = KeyGuard(), node.get(TERMINALS), node.get(HOST).server
    terminals.viewers = lambda id_: guard.viewers(server.known_tty(id_))
    guard.on_change = terminals.wake
    nursery.keep_running("terminals", guard.run)
    return guard


def _open_panes(node: Node, nursery: Supervisor) -> Panes:
    terminals = node.get(TERMINALS)
    return Panes(
        terminals, partial(_outside, node.get(FLEET), terminals), node.get(HOST).server.pane, partial(_user_pane, node)
    )


def _open_new(node: Node, nursery: Supervisor) -> NewHandler:
    return NewHandler(
        node.replica,
        node.get(TASKS),
        node.get(TERMINALS),
        node.get(HOST),
        node.get(FLEET).rows,
        lambda: node.live.current.terminals_agent,
    )


def _open_commands(node: Node, nursery: Supervisor) -> OrderHandlers:
    terminals, host = node.get(TERMINALS), node.get(HOST)
    orders = Orders(terminals, host, lambda act, copy: node.get(COPIES).carry_out(act, copy))
    handlers = OrderHandlers(
        terminals, orders, node.get(TASKS), node.get(WORKTREES), node.replica, node.handler(replies.CANCEL)
    )
    node.wrap(replies.CANCEL, handlers.cancel)
    node.wrap(replies.DIFF, handlers.with_changes)
    node.wrap(replies.APPLY, handlers.with_changes)
    node.wrap(replies.TASKS, handlers.list_tasks)
    node.wrap(replies.TASK, handlers.task)
    node.wrap(replies.LOGS, handlers.follow)
    node.wrap(replies.WAIT, handlers.follow)
    if not IS_TRIAL:  # What they write to tasks.db would be lost if the update is taken back.
        host.start(resume_lost=node.live.current.terminals_after_boot == "resume")
        nursery.keep_running("terminals", orders.run)
        nursery.keep_running("terminals", handlers.run)
    return handlers


TERMINALS: Feature[Terminals] = Feature("terminals", _open_terminals)
SANDBOX_HOOKS: Feature[SandboxHooks] = Feature(
    "terminals", lambda node, _: SandboxHooks(node.get(TERMINALS), node.get(HOOKS), node.get(WATCHER))
)
HOST: Feature[TerminalHost] = Feature("terminals", _open_host)
KEY_GUARD: Feature[KeyGuard] = Feature("terminals", _open_key_guard)
PANES: Feature[Panes] = Feature("terminals", _open_panes)
NEW_TERMINAL: Feature[NewHandler] = Feature(
    "terminals",
    _open_new,
    operations=(Operation("terminal.new", "new", agents="allowed", person_only=STARTING_AGENT, shows_presence=True),),
)
TERMINAL_COMMANDS: Feature[OrderHandlers] = Feature(
    "terminals",
    _open_commands,
    operations=(
        Operation("terminal.rename", "rename", agents="refused"),
        Operation("terminal.restart", "restart", agents="refused"),
        Operation("terminal.kill", "kill", agents="allowed"),
        Operation("terminal.remove", "remove", agents="allowed"),
        Operation("terminal.close_all", "close_all", agents="refused", command="down --terminals"),
    ),
    wraps=(replies.CANCEL, replies.DIFF, replies.APPLY, replies.TASKS, replies.TASK, replies.LOGS, replies.WAIT),
)
"""Also resumes the terminals that a reboot ended, so it is opened after ``move``, which knows those that went
elsewhere.
"""
COPIES: Feature[Copies] = Feature(
    "terminals",
    lambda node, _: Copies(
        node.get(TERMINALS), node.get(TERMINAL_COMMANDS).orders, node.get(TASKS).results, node.get(FLEET)
    ),
    operations=(Operation("terminal.branch", "branch", agents="refused", command="making a copy's branch"),),
)


def _open_git(node: Node, nursery: Supervisor) -> FleetGit:
    git, fleet = FleetGit(node, node.get(TERMINALS), nursery), node.get(FLEET)
    fleet.extensions.append(git.extend)
    fleet.on_look = git.look
    node.get(HOOKS).observe(git.observe)
    for run in (git.monitor.run, git.run_publisher, git.run_sessions, git.run_terminals):
        nursery.keep_running("the state of checkouts", run)
    return git


GIT_STATE: Feature[FleetGit] = Feature(
    "the state of checkouts",
    _open_git,
    operations=(Operation("terminal.worktrees", "list_worktrees", agents="allowed"),),
    serves={PURPOSE_LOOK: lambda node, incoming: answer_look(node.get(GIT_STATE).answer, incoming)},
)
