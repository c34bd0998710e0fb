"""Declaration of ``limit`` lines and of the acts of ``when`` lines."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError
from node.base.features import Feature, Node
from node.base.journal.journal import Journal
from node.base.messages.everywhere import Gap
from node.base.operations.caller import CallingAgent
from node.base.supervisor import Supervisor
from node.base.system.processes import boot_id
from node.hooks.feature import HOOKS, RULES_FILE
from node.hooks.protocol import COUNT
from node.inbox.feature import INBOX
from node.inbox.notices.feature import NOTICES, announce
from node.limits.budgets.act_on_sessions import BY_RULE, Acts
from node.limits.budgets.meter import Meter
from node.limits.budgets.overspending import Overspending
from node.limits.budgets.questions import Questions
from node.limits.budgets.sandboxes import Sandboxes
from node.limits.budgets.service import Budgets
from node.limits.budgets.stopped_turns import StoppedTurns
from node.limits.budgets.stored_state import Memory
from node.limits.checkpoints.feature import CHECKPOINTS
from node.limits.everywhere.feature import EVERYWHERE
from node.limits.everywhere.gaps import COMMAND, OUTDATED, gaps_of
from node.limits.feature import PAUSES
from node.limits.quota.feature import QUOTA
from node.limits.spend.feature import SPEND
from node.limits.turns.feature import TURNS
from node.sessions.callers import sessions_of
from node.sessions.feature import SAY, WATCHER
from node.tasks.feature import TASKS
from node.tasks.service import Tasks
from node.tasks.state.events import Overspent
from node.tasks.state.start_conditions import Wait
from node.tasks.state.task import WORKED, Task
from node.terminals.feature import HOST, KEY_GUARD, TERMINALS

_TASK_EVENTS = ("task.running", "task.cancelled", "task.refused")


def _open(node: Node, nursery: Supervisor) -> Budgets:
    ledger, pauses, restarts = node.get(SPEND).ledger, node.get(PAUSES), node.get(CHECKPOINTS)
    gate_dir, context = node.home.gate_dir, node.get(TASKS).context

    everywhere, watcher = node.get(EVERYWHERE), node.get(WATCHER)
    memory = Memory(gate_dir, boot_id(), everywhere.granted)

    meter = Meter(ledger, node.get(QUOTA).used_pct, memory, read_clock)
    meter.names_of = ledger.names_of
    acts = Acts(
        watcher,
        node.get(HOST),
        node.get(KEY_GUARD),
        pauses,
        node.get(TURNS),
        node.journal,
        partial(_end_task, node.get(TASKS)),
        restarts.order,
        partial(announce, node, nursery),
        nursery,
    )
    questions = Questions(
        node.get(INBOX).questions, meter, memory, pauses, everywhere, watcher, context.me, lambda: budgets.wake()
    )
    sandboxes = Sandboxes(context, node.get(TERMINALS), pauses, node.get(TASKS).agent_sessions)
    budgets: Budgets = Budgets(
        gate_dir,
        ledger,
        watcher,
        meter,
        memory,
        sandboxes,
        acts,
        questions,
        Overspending(node.get(INBOX).questions, acts.end),
        context.brakes.look_again,
        StoppedTurns(gate_dir, watcher, memory),
    )

    def wait_of(task: Task) -> Wait | None:
        if (
            task.spec.fleet_use is not None
            and context.is_mine(task.key.requester)
            and not context.directory.me.is_reader
        ):
            ledger.take_told(task.spec.project, task.spec.fleet_use)
        why, line = budgets.why_wait(task)
        return Wait("limit", f"{why}: {line}" if context.is_mine(task.key.requester) else why) if why else None

    def follow_rules() -> None:
        budgets.use(node.live.current.rules_in_force)
        sandboxes.copy_rules()
        context.brakes.look_again()

    def wake_if_used() -> None:
        if budgets.is_used or pauses.listed():
            budgets.wake()

    def session_left(agent: CallingAgent) -> tuple[int, int] | None:
        left = [
            (int(usd * 100 + 1e-6), key)
            for key in sessions_of(watcher, agent)
            if (usd := budgets.session_left_usd(*key)) is not None
        ]
        if not left:
            return None
        cents, key = min(left)
        state = watcher.state_of(key)
        return cents, state.started_ms if state else 0

    def gaps() -> list[Gap]:
        outdated = [id_[:12] for id_ in sandboxes.outdated]
        if node.get(RULES_FILE).warnings():
            outdated.insert(0, "its hooks")
        return [*gaps_of(OUTDATED, outdated), *gaps_of(COMMAND, sandboxes.without_gate())]

    everywhere.gap_sources.append(gaps)
    follow_rules()
    node.live.on_rules(follow_rules)
    nursery.start_soon(_end_pauses, node, budgets)
    node.live.write_on_reload(partial(_end_pauses, node, budgets))
    node.get(HOOKS).respond(COUNT, budgets.count)
    node.get(HOOKS).observe(budgets.observe)
    node.get(TURNS).waits_for_yes = lambda key: budgets.stopped.of(key) is not None
    context.brakes.fill("limit", wait_of)
    context.brakes.cause_of = budgets.cause_of
    context.brakes.session_left = session_left
    everywhere.on_grant.append(budgets.wake)
    ledger.limits = budgets.listed
    node.get(NOTICES).act_by(acts.act)
    watcher.extensions.append(budgets.with_halt)
    restarts.vetoes.append(budgets.veto)
    node.get(SAY).delivery.veto = budgets.veto
    node.get(QUOTA).listeners.append(wake_if_used)
    node.warnings += [budgets.warnings, budgets.holding]
    node.inbox_warnings.append(budgets.holding)
    pauses.listeners.append(budgets.copy_pauses)
    nursery.keep_running("limits", budgets.run)
    nursery.keep_running("limits", _wake_at_tasks, node.journal, budgets.wake)
    nursery.keep_running("limits", _wake_at_sessions, node, wake_if_used)
    nursery.keep_running("limits", _wake_at_terminals, node, wake_if_used)
    return budgets


async def _end_task(tasks: Tasks, id_: str) -> None:
    for task in tasks.context.store.live(WORKED):
        if task.text_id == id_:
            await tasks.queue.advance(task.key, Overspent())


async def _end_pauses(node: Node, budgets: Budgets) -> None:
    """Resume the sessions whose ``when`` line was removed."""
    try:
        for agent, session, source, _ in node.get(PAUSES).listed():
            if source.startswith(BY_RULE) and not node.get(NOTICES).has_line(source.removeprefix(BY_RULE)):
                await node.get(PAUSES).resume(agent, session, source)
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


async def _wake_at_sessions(node: Node, wake: Callable[[], None]) -> None:
    with node.get(WATCHER).changes() as changes:
        async for _ in changes:
            wake()


async def _wake_at_terminals(node: Node, wake: Callable[[], None]) -> None:
    while True:
        await node.get(TERMINALS).changed().wait()
        wake()


BUDGETS: Feature[Budgets] = Feature("limits", _open)
