"""Declarations of the task system and of its commands."""

from __future__ import annotations

import os
import secrets
from contextlib import AbstractAsyncContextManager
from functools import partial
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.names import NodeId, base32
from mesh.base.ports import Directory
from mesh.link.http_proxy import proxy_variables_in
from node.base import replies
from node.base.features import Feature, Node
from node.base.home.service_proxy import load_proxy
from node.base.journal.journal import Journal
from node.base.operations.operation import Operation
from node.base.projects.of_task import identity_of_task
from node.base.supervisor import Supervisor
from node.base.system.account import user_name
from node.base.system.build import IS_TRIAL
from node.inbox.feature import INBOX
from node.sessions.feature import CALLERS, WATCHER
from node.tasks.agent.task_gate import collect_hook_modules
from node.tasks.handlers import TaskHandlers
from node.tasks.progress import ProgressReporter
from node.tasks.requester.attached_runs import AttachedRuns
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.requester.given_up import GivenUpTasks
from node.tasks.requester.notifier import Notifier
from node.tasks.result_handlers import EditGate
from node.tasks.service import Tasks, open_tasks
from node.tasks.space.declined import drop_everywhere
from node.tasks.state.context import RefStores
from node.tasks.state.task import REQUESTED, Task

SUBMITTING = {
    "allow": "--allow",
    "env": "--env",
    "yes": "--yes",
    "agreed": "--yes",
    "answers": "--yes",
    "ask_setup": "--ask-setup",
}
"""Arguments with which a submitted task gains rights, and which only a person may pass."""
WIDENING = {"as_me": "--as-me", "with": "--with", "reach": "--reach", "gpu": "--gpu"}
"""The same for those that give a task more of this machine or of its worker."""
RUNNING = SUBMITTING | WIDENING
STARTING_AGENT = {**SUBMITTING, "auto": "--auto", "login": "--login", "options": "-- OPTION"}
"""The same for the commands that start an agent."""
_APPLYING = {"yes_executes": "--yes-executes", "ignore_claims": "--ignore-claims"}


def _record_state(journal: Journal, directory: Directory, task: Task, state: str) -> None:
    """Add the row for a state that a task has entered; its command or prompt stays in the task store."""

    def name(node: NodeId) -> str:
        member = directory.member(node)
        return base32(node) if member is None else member.name

    end = {"exit_code": task.exit_code, "reason": task.reason or None} if task.final and state == task.state else {}
    is_arrival = state == "queued" and task.any_machine is not None and task.any_machine.moves > 0
    if task.has_moved or is_arrival:
        end["moved"] = True
    journal.record(
        f"task.{state}",
        task=task.text_id,
        project=task.spec.project or None,
        attempt=task.key.attempt,
        side=task.key.side,
        requester=name(task.key.requester),
        worker=name(task.worker),
        **end,
    )


NOTIFIER: Feature[Notifier] = Feature(
    "notifications", lambda node, _: Notifier(node.live.notify, os.environ, node.replica)
)
"""Desktop notifications for tasks that end while no command follows them."""


async def _collect_when_ready(node: Node) -> None:
    await node.ready.wait()
    await trio.to_thread.run_sync(collect_hook_modules, abandon_on_cancel=True)


def _open(node: Node, nursery: Supervisor) -> AbstractAsyncContextManager[Tasks]:
    nursery.start_soon(_collect_when_ready, node)
    return open_tasks(
        read_settings=node.live.run_settings,
        database=node.databases["tasks.db"],
        journal=node.journal,
        channels=node.channels,
        directory=node.replica,
        records=node.replica,
        signing_key=node.identity.node,
        mesh=node.identity.mesh,
        inbox=node.get(INBOX).core,
        questions=node.get(INBOX).questions,
        add_line=node.live.add_line,
        note_recipient=node.live.note_recipient,
        folder=node.home.resolved().tasks_dir,
        repositories=node.home.resolved().repos_dir,
        data_link=node.home.data_dir if Path(node.home.data_dir).is_symlink() else "",
        environment=os.environ | (proxy_variables_in(os.environ) or load_proxy(node.home)),
        user=user_name(),
        clock=read_clock,
        entropy=secrets.token_bytes,
        explain_absence=node.explain_absence,
        stores=node.get(REF_STORES),
        ended=node.get(NOTIFIER).notify,
        entered=partial(_record_state, node.journal, node.replica),
    )


REF_STORES: Feature[RefStores] = Feature("the ref stores", None)
TASKS: Feature[Tasks] = Feature("tasks", _open)


def _open_attached(node: Node, nursery: Supervisor) -> AttachedRuns:
    tasks, watcher = node.get(TASKS), node.get(WATCHER)
    attached = AttachedRuns(tasks.context, watcher, tasks.cancel)
    tasks.context.callers.attaching = attached.attaching
    tasks.context.callers.stopped = attached.stopped
    tasks.session_extensions.append(watcher.questions.mark)
    if not IS_TRIAL:
        nursery.keep_running("the tasks of agents", attached.run)
    return attached


ATTACHED_RUNS: Feature[AttachedRuns] = Feature("the tasks of agents", _open_attached)


def _refuse_waiting(tasks: Tasks, nursery: Supervisor) -> None:
    """End the tasks that have not started on a machine which may no longer receive them."""
    excluded = excluded_machines(tasks.context, None)
    if excluded:
        tasks.context.space.checked = {}
    for task in tasks.context.store.live(REQUESTED):
        if task.worker in excluded:
            nursery.start_soon(tasks.tracker.refuse_if_declined, task)


def _open_commands(node: Node, nursery: Supervisor) -> TaskHandlers:
    tasks, watcher, notifier = node.get(TASKS), node.get(WATCHER), node.get(NOTIFIER)
    watcher.of_tasks, node.get(CALLERS).task_project = tasks.agent_sessions, tasks.project_of
    node.get(CALLERS).task_repository = lambda name: identity_of_task(tasks.task(name).spec)
    node.live.on_reload(tasks.queue.settings_changed.set)
    node.live.on_reload(partial(_refuse_waiting, tasks, nursery))
    node.warnings.append(tasks.context.warnings)
    tasks.context.space.drop_declined = partial(drop_everywhere, tasks.context, tasks.tracker)
    nursery.keep_running("notifications", notifier.run)
    given_up = GivenUpTasks(tasks.context, node.get(INBOX).questions, tasks.retry)
    tasks.context.store.on_state.append(given_up.observe)
    nursery.keep_running("the inbox", given_up.run)
    gate = EditGate(node.home.gate_dir, watcher, node.journal)
    progress = ProgressReporter(node.replica, tasks, notifier, given_up, node.get(ATTACHED_RUNS))
    return TaskHandlers(node.replica, tasks, progress, watcher.listed, gate)


TASK_COMMANDS: Feature[TaskHandlers] = Feature(
    "tasks",
    _open_commands,
    operations=(
        Operation(replies.RUN, "run", agents="allowed", person_only=RUNNING, shows_presence=True),
        Operation(replies.RUN_WITH_INPUT, "run_with_input", agents="allowed", person_only=RUNNING, shows_presence=True),
        Operation(replies.RUN_WITH_TTY, "run_with_tty", agents="allowed", person_only=RUNNING, shows_presence=True),
        Operation("run.machines", "machines", agents="unchecked"),
        Operation(replies.TASK_FILES, "files", agents="refused"),
        Operation("input", "input", agents="allowed"),
        Operation(
            replies.DELEGATE, "delegate", agents="allowed", person_only=STARTING_AGENT | WIDENING, shows_presence=True
        ),
        Operation(replies.SAY, "say", agents="allowed", person_only=SUBMITTING, shows_presence=True),
        Operation(replies.TASK_RETRY, "retry", agents="allowed", person_only=SUBMITTING, shows_presence=True),
        Operation(replies.CANCEL, "cancel", agents="allowed", shows_presence=True),
        Operation(replies.TASKS, "list_tasks", agents="allowed"),
        Operation(replies.TASK, "task", agents="allowed"),
        Operation(replies.LOGS, "logs", agents="allowed"),
        Operation(replies.WAIT, "wait", agents="allowed"),
        Operation(replies.DIFF, "diff", agents="allowed"),
        Operation(replies.APPLY, "apply", agents="allowed", person_only=_APPLYING, shows_presence=True),
        Operation(
            "apply.artifacts",
            "apply_artifacts",
            agents="allowed",
            person_only=_APPLYING,
            shows_presence=True,
            command="apply",
        ),
    ),
)


SEVERAL_RUNS: Feature[object] = Feature(
    "tasks",
    "node.tasks.several.handlers:SeveralHandlers",
    operations=(
        Operation("run.names", "names", agents="unchecked"),
        Operation("run.several", "run", agents="allowed", person_only=RUNNING, shows_presence=True, command="run"),
        Operation("run.follow", "follow", agents="allowed", command="run"),
        Operation(replies.RUN_WATCH, "watch", agents="refused", shows_presence=True, command="run --watch"),
    ),
)


def _announce_clusters(node: Node, nursery: Supervisor) -> None:
    if named := node.get(TASKS).context.clusters.named:
        node.overlay.announce_clusters(tuple(named))


CLUSTERS: Feature[object] = Feature(
    "clusters",
    "node.tasks.cluster_handlers:ClusterHandlers",
    operations=(
        Operation("machine.cluster.add", "add", agents="refused"),
        Operation("machine.cluster.list", "list", agents="allowed"),
        Operation(replies.MACHINE_CLUSTER_REMOVE, "remove", agents="refused"),
    ),
    prepare=_announce_clusters,
)
