"""Connects limit lines and the acts of ``when`` lines to the hooks, the ledger, the tasks and the inbox."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError
from node.api.callers import sessions_of
from node.api.limits.parts import LimitParts
from node.control.caller import CallingAgent
from node.hooks.protocol import COUNT
from node.journal.journal import Journal
from node.limits.budgets.acts import BY_RULE, Acts
from node.limits.budgets.memory import Memory
from node.limits.budgets.meter import Meter
from node.limits.budgets.questions import Questions
from node.limits.budgets.sandboxes import Sandboxes
from node.limits.budgets.service import Budgets
from node.supervisor import Supervisor
from node.system.processes import boot_id
from node.tasks.api import Tasks
from node.tasks.state.brakes import Wait
from node.tasks.state.events import Overspent
from node.tasks.state.task import WORKED, Task

_TASK_EVENTS = ("task.running", "task.cancelled", "task.refused")


def start_budgets(parts: LimitParts, nursery: Supervisor) -> None:
    """Start the services, and add their handlers."""
    node, ledger, pauses = parts.node, parts.ledger, parts.pauses
    assert ledger is not None
    assert parts.quota is not None
    gate_dir, context = node.home.gate_dir, node.runs.context

    announce = partial(parts.announce, nursery)
    memory = Memory(gate_dir, boot_id())
    meter = Meter(ledger, parts.quota.used_pct, memory, read_clock)
    acts = Acts(node.watcher, parts.terminals.host, parts.terminals.guard, pauses, node.journal, partial(_end_task, node.runs), parts.life.restart, announce, nursery)
    questions = Questions(node.inbox.sessions.proposals, meter, pauses, lambda: budgets.wake())
    sandboxes = Sandboxes(context, parts.terminals.terminals, pauses, node.runs.agent_sessions)
    budgets: Budgets = Budgets(gate_dir, ledger, node.watcher, meter, memory, sandboxes, acts, questions, read_clock, context.brakes.look_again)

    def wait_of(task: Task) -> Wait | None:
        if task.spec.fleet_use is not None and context.is_mine(task.key.requester) and not context.directory.me.is_reader:
            ledger.take_told(task.spec.project, task.spec.fleet_use)
        why, line = budgets.why_wait(task)
        return Wait("limit", f"{why}: {line}" if context.is_mine(task.key.requester) else why) if why else None

    def follow_rules() -> None:
        budgets.use(node.live.current.rules)
        context.brakes.look_again()
        nursery.start_soon(_end_pauses, parts, budgets)

    def wake_if_used() -> None:
        if budgets.is_used or pauses.listed():
            budgets.wake()

    def session_left(agent: CallingAgent) -> tuple[int, int] | None:
        left = [(int(usd * 100 + 1e-6), key) for key in sessions_of(node.watcher, agent) if (usd := budgets.session_left_usd(*key)) is not None]
        if not left:
            return None
        cents, key = min(left)
        return cents, next((state.started_ms for state in node.watcher.listed() if (state.body.agent, state.body.session) == key), 0)

    follow_rules()
    node.live.on_reload(follow_rules)
    node.hooks.respond(COUNT, budgets.count)
    context.brakes.at_start.append(wait_of)
    parts.left_usd, parts.compact = budgets.left_usd, acts.compact
    context.brakes.session_left = session_left
    ledger.limits = budgets.listed
    parts.notices.act_by(acts.act)
    parts.life.vetoes.append(budgets.veto)
    parts.quota.listeners.append(wake_if_used)
    parts.warnings.append(budgets.warnings)
    pauses.listeners.append(budgets.copy_pauses)
    nursery.keep_running("limits", budgets.run)
    nursery.keep_running("limits", _wake_at_tasks, node.journal, budgets.wake)
    nursery.keep_running("limits", _wake_at_sessions, parts, wake_if_used)
    nursery.keep_running("limits", _wake_at_terminals, parts, wake_if_used)


async def _end_task(runs: Tasks, id_: str) -> None:
    for task in runs.context.store.live(WORKED):
        if task.text_id == id_:
            await runs.queue.advance(task.key, Overspent())


async def _end_pauses(parts: LimitParts, budgets: Budgets) -> None:
    """Resume the sessions whose ``when`` line was removed."""
    try:
        for agent, session, source, _ in parts.pauses.listed():
            if source.startswith(BY_RULE) and not parts.notices.has_line(source.removeprefix(BY_RULE)):
                parts.pauses.resume(agent, session, source)
    except MeshError as error:
        budgets.trouble = f"a session stays paused by a removed line: {error.message}"


async def _wake_at_tasks(journal: Journal, wake: Callable[[], None]) -> None:
    """Wake when a task begins to run, since its tree may bring a limit."""
    seen = 0
    while True:
        if (count := sum(journal.counts[event] for event in _TASK_EVENTS)) != seen:
            seen = count
            wake()
        await journal.wait_written()


async def _wake_at_sessions(parts: LimitParts, wake: Callable[[], None]) -> None:
    with parts.node.watcher.changes() as changes:
        async for _ in changes:
            wake()


async def _wake_at_terminals(parts: LimitParts, wake: Callable[[], None]) -> None:
    while True:
        await parts.terminals.terminals.changed().wait()
        wake()
