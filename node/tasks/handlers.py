"""Handlers of the commands for tasks."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace

import trio

from mesh.base.errors import Refused, Usage
from mesh.base.ports import Member
from mesh.replica.replica import Replica
from node.base import replies
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import OFFSET_MAX, TtySpec, TtyState
from node.base.operations.call import Call
from node.base.operations.questions import answers_of
from node.base.peers.machine_names import find_other
from node.sessions.status.summary import SessionState
from node.sessions.transcripts.workspace import read_place
from node.tasks.arguments import (
    ARGV_BYTES_MAX,
    access_of,
    check_owners,
    forwarded_env_of,
    request_of,
    requirements_of,
    timeout_s_of,
    tty_of,
    words_of,
    workspace_of,
)
from node.tasks.progress import ProgressReporter
from node.tasks.requester.attached_runs import waiting_agent
from node.tasks.requester.files.change_answer import show_or_change
from node.tasks.requester.files.recipients import require_recipient
from node.tasks.requester.files.sent_list import list_sent
from node.tasks.requester.live_runs import LiveRuns
from node.tasks.requester.placement import Choice
from node.tasks.requester.resume import FollowUp
from node.tasks.result_handlers import EditGate, apply_artifacts, apply_change, folder_of_call, show_change
from node.tasks.service import Tasks, may_read_task
from node.tasks.state.agent_spec import AgentRequest, agent_taking, checked_agent_request, last_agent
from node.tasks.state.artifact_folder import unpack_artifacts
from node.tasks.state.part_rows import fold_parts, run_of
from node.tasks.state.task import REQUESTED, Key, Task

REPLY_S = 2.0
"""Longest wait of ``run --detach`` on a terminal for the reply of the worker, which may need approval."""
LIMIT_REPLY_S = 30.0
"""The same with ``--timeout``, also without a terminal: the reply follows the tree, and may refuse that time."""
ANY = "any"
"""MACHINE that lets the node choose one of the owner's machines."""


@dataclass(frozen=True, slots=True)
class TaskHandlers:
    """Handlers of the commands for tasks.

    Attributes:
        sessions: Returns this machine's agent sessions.
        gate: Checks the files that an agent applies; without it agents apply nothing.
        live_runs: The runs in parts that go on.
    """

    replica: Replica
    tasks: Tasks
    progress: ProgressReporter
    sessions: Callable[[], Iterable[SessionState]] = tuple
    gate: EditGate | None = None
    live_runs: LiveRuns = field(default_factory=LiveRuns)

    async def run(self, call: Call) -> replies.Task:
        """Run a command on another machine; returns the finished task, or with ``detach`` the new one."""
        return await self._begin(call, words_of(call, "argv"), None)

    async def run_with_input(self, call: Call) -> replies.Task:
        """Run a command whose input the caller sends with ``input``; otherwise like ``run``."""
        return await self._begin(call, words_of(call, "argv"), None, takes_input=True)

    async def run_with_tty(self, call: Call) -> replies.Task:
        """Run a command on a pseudo-terminal; otherwise like ``run_with_input``."""
        return await self._begin(call, words_of(call, "argv"), None, takes_input=True, tty=tty_of(call))

    async def machines(self, call: Call) -> object:
        """List the names of the owner's other machines that can run tasks."""
        return sorted(peer.name for peer in self.replica.members() if peer.is_in_fleet and not peer.is_mere_relay)

    async def files(self, call: Call) -> replies.CloneFiles:
        """Show or change the answer of a clone."""
        return await show_or_change(self.tasks.context, call, folder_of_call(call))

    async def input(self, call: Call) -> object:
        """Send a command's input; returns false if the connection to its machine was lost, and the input must be sent
        again from the last event on.
        """
        # An agent may send input only to its own tasks, which is stricter than the rule for reading.
        task, offset = self.tasks.task(call.text("task", bytes_max=128)), call.integer("offset", low=0, high=OFFSET_MAX)

        async def report(taken: int, over: bool) -> None:
            await call.event({"kind": "input", "offset": taken, "over": over})

        async def on_tty(state: TtyState) -> None:
            await call.event({"kind": "tty", "at_ms": state.at_ms, "drops": state.drops, "reason": state.reason})

        return await self.tasks.input_sender.send(task.key, offset, call.data, report, call.agent, on_tty)

    async def delegate(self, call: Call) -> replies.Task:
        """Run a coding agent on another machine; returns the finished task, or with ``detach`` the new one."""
        cwd = call.optional_text("cwd", bytes_max=8192)
        agent = call.optional_text("agent", bytes_max=64) or ""
        if not agent:
            project = read_place(cwd).project or ""
            agent, why = last_agent(project, self.used_agents())
            if option := next((name for name in ("allow", "budget_usd") if call.args.get(name)), None):
                agent, why = agent_taking("--" + option.replace("_", "-"), agent, why)
            if not call.args.get("answers"):  # Else the same command has printed it before its question.
                await call.event(
                    {"kind": "note", "text": f"agent: {agent} ({why})", "hint": "to use another, add --agent"}
                )
        agent_request = AgentRequest(
            call.text("prompt", bytes_max=ARGV_BYTES_MAX),
            agent,
            call.optional_text("model") or "",
            call.optional_text("effort") or "",
            call.optional_text("budget_usd") or "",
            words_of(call, "allow"),
            call.optional_text("login") or "",
        )
        return await self._begin(call, [], checked_agent_request(agent_request))

    async def say(self, call: Call) -> replies.Task:
        """Continue the conversation of a finished agent as a new task; returns it when it is finished, or with
        ``detach`` at once.
        """
        self._check_member()
        rules = words_of(call, "allow")
        # Not "yes", which is refused to agents: their `say --yes` has no effect.
        has_agreed = call.flag("send_anyway") and call.agent is None
        notes: list[str] = []
        follow_up = FollowUp(
            call.text("text", bytes_max=ARGV_BYTES_MAX),
            forwarded_env_of(call),
            rules,
            waiting_agent(call),
            workspace_of(call),
            yes=has_agreed,
            answers=answers_of(call),
            note=notes.append,
            detach=call.flag("detach"),
        )
        task = await self.tasks.say(self._task(call), follow_up)
        for note in notes:
            await call.note(note)
        await self.progress.report_task(call, task)
        return self.tasks.json(task) if call.flag("detach") else await self.progress.follow(call, task.key, 0)

    async def _begin(
        self,
        call: Call,
        argv: list[str],
        agent: AgentSpec | None,
        *,
        takes_input: bool = False,
        tty: TtySpec | None = None,
    ) -> replies.Task:
        name = call.text("node", bytes_max=256)
        with self.tasks.placement.choosing(id(call)):
            member, cluster = await self.find_worker(call, name, agent, takes_input=takes_input, is_counted=True)
            check_owners(call, [member], agent)
            wanted = request_of(call, argv, member, cluster, agent)
            if id(call) in self.tasks.placement.chosen and not takes_input:
                wanted = replace(wanted, where=tuple(requirements_of(call)))
            begun = await self.tasks.start(replace(wanted, takes_input=takes_input, tty=tty))
        await self.progress.report_sent(call, begun)
        await self.progress.report_task(call, begun.task)
        if call.flag("detach"):
            if wanted.timeout_s is not None and member.linked and call.agent is None:
                await self.progress.report_approval(call, begun.task.key, LIMIT_REPLY_S)
            elif call.flag("live"):
                await self.progress.report_approval(call, begun.task.key, REPLY_S)
            return self.tasks.json(begun.task)
        if call.flag("apply"):
            self.tasks.context.to_apply.add(begun.task.key.task)
        try:
            return await self.progress.follow(call, begun.task.key, 0)
        finally:
            self.tasks.context.to_apply.discard(begun.task.key.task)

    async def find_worker(
        self,
        call: Call,
        name: str,
        agent: AgentSpec | None = None,
        *,
        takes_input: bool = False,
        is_counted: bool = False,
    ) -> tuple[Member, str]:
        """Find a machine by its name, or a cluster's gateway and that name; for ``any`` choose a machine, and send a
        note with the reasons. With ``is_counted``, later choices count that one, under the call's ``id``.
        """
        has_where = bool(call.args.get("where"))
        if not has_where and (gateway := self.tasks.context.clusters.gateway_of(name, self.replica)):
            await self._ask_about(call, gateway)
            return gateway, name
        if name.strip().lower() != ANY:
            self._check_member()
            if has_where:
                raise Usage("--where needs `any` as the machine", hint="hivemesh run any --where ... -- CMD")
            named = find_other(name, self.replica.me, self.replica.members(), prefer_live=True)
            await self._ask_about(call, named)
            return named, ""
        choice = await self.pick(call, agent, takes_input=takes_input)
        if is_counted:
            self.tasks.placement.chosen[id(call)] = choice.node
        others = f"; not {', '.join(choice.others)}" if choice.others else ""
        if agent is not None or not call.flag("once"):
            await call.note(f"chose {choice.why}{others}")
        member = self.replica.member(choice.node)
        assert member is not None, "only members are chosen"
        return member, ""

    async def _ask_about(self, call: Call, worker: Member) -> None:
        folder = folder_of_call(call) if call.flag("tree") else None
        await require_recipient(self.tasks.context, worker.node, folder, answers_of(call))

    async def pick(
        self, call: Call, agent: AgentSpec | None = None, *, takes_input: bool = False, asks_all: bool = False
    ) -> Choice:
        """Ask the owner's machines whether they would run the task of a call; raises Refused if none would."""
        self._check_member()
        return await self.tasks.placement.pick(
            folder_of_call(call) if call.flag("tree") else None,
            timeout_s_of(call),
            requirements_of(call),
            agent.agent if agent else "",
            takes_input=takes_input,
            caller=call.agent,
            login=agent.login if agent else "",
            access=access_of(call),
            argv=[os.fsencode(word) for word in words_of(call, "argv")],
            asks_all=asks_all,
        )

    def _check_member(self) -> None:
        """Refuse new tasks on an expelled machine, because no other machine would ever accept them."""
        if self.replica.me.state == "expelled":
            raise Refused(
                "this machine was expelled from its mesh, so no other machine accepts its tasks",
                reason="expelled",
                hint="to join again with a new invite: hivemesh join --leave-current -",
            )

    def used_agents(self) -> Iterator[tuple[int, str, str]]:
        """List the time, project and agent of this machine's sessions and of the agent tasks that it requested; those
        of jobs are left out, since no person chose their agent.
        """
        for session in self.sessions():
            yield session.body.last_active_ms, session.body.project, session.body.agent
        for task in self.tasks.listed(all_=True):
            if task.spec.agent is not None and task.spec.step is None and task.key.side == REQUESTED:
                yield task.created_ms, task.spec.project, task.spec.agent.agent

    async def logs(self, call: Call) -> replies.Task:
        """Send a task's output from an offset on; with ``follow`` until the task is finished.

        ``is_starter`` marks the ``run`` that started the task, after a restart of this node.
        """
        task = self._task(call)
        since = call.optional_integer("since", low=0, high=1 << 62) or 0
        await self.progress.report_task(call, task)
        if call.flag("follow"):
            return await self.progress.follow(call, task.key, since, is_starter=call.flag("is_starter"))
        await self.progress.report_output(call, task.key, since, wait=False)
        await self.progress.mark_seen(call, task)
        return self.tasks.json(task)

    async def wait(self, call: Call) -> replies.Task:
        """Wait until a task is finished. A part stands for its run, which ends as its row in lists does."""
        task = self._task(call)
        if run_of(task):
            task = await self._wait_for_run(task)
        await self.progress.report_task(call, task)
        # The command waits for these next.
        later = words_of(call, "later") if call.agent is None else []
        with self.progress.given_up.awaiting(later):
            return await self.progress.follow(call, task.key, 0, output=False, is_starter=False)

    async def _wait_for_run(self, part: Task) -> Task:
        if live := self.live_runs.find(part):
            await live.ended.wait()
        of_run = [task for task in self.tasks.listed(all_=True) if run_of(task) == run_of(part)]
        rows, summaries = fold_parts(of_run or [part], self.tasks.machine_name)
        parts = summaries[rows[0].key]["parts"]
        if rows[0].state == "done" and parts["done"] < parts["count"]:
            raise Refused(
                f"the run is incomplete: {parts['done']} of {parts['count']} parts are done", reason="incomplete"
            )
        return rows[0]

    def _task(self, call: Call) -> Task:
        return self.readable_task(call, call.text("task", bytes_max=128))

    def readable_task(self, call: Call, text: str) -> Task:
        """Find a task that the caller may read by the start of its id; raises Usage or Refused."""
        task = self.tasks.task(text, with_expired=call.operation == "apply.artifacts")
        if not may_read_task(call, self.tasks, task):
            call.check_read(None, "this task")
        return task

    async def task(self, call: Call) -> replies.Task:
        """Return one task; with ``ignored``, also the ignored files that it got, ``folded`` or ``all``. With
        ``outcome``, a person also gets the result of its whole conversation.
        """
        task = self._task(call)
        await self.progress.mark_seen(call, task)
        if task.result and task.result.artifacts:
            with suppress(OSError):  # Then the reply names no folder.
                await trio.to_thread.run_sync(unpack_artifacts, self.tasks.context.folder_of(task.key))
        shown, form = self.tasks.json(task), call.optional_text("ignored")
        if call.flag("outcome") and call.agent is None:
            shown["outcome"] = await self.tasks.waiting.outcome(task)
        if form and call.agent is None and task.spec.extra_files and task.spec.extra_files.is_whole:
            return shown | {"ignored_sent": await list_sent(self.tasks.context, task, is_folded=form != "all")}
        return shown

    async def list_tasks(self, call: Call) -> list[replies.Task]:
        """List the tasks, newest first; for an agent, those that it may read. Of the finished ones at most
        ``finished_max``. With ``fold``, the parts of ``run --parts`` are one row, which has the field ``parts``.
        """
        listed = self.tasks.listed(
            all_=call.flag("all"),
            with_kept=call.flag("all") or call.flag("with_kept"),
            with_left=call.flag("with_left"),
        )
        found = [task for task in listed if may_read_task(call, self.tasks, task)]
        summaries: dict[Key, replies.Task] = {}
        if call.flag("fold"):
            found, summaries = fold_parts(found, self.tasks.machine_name)
        finished_max = call.optional_integer("finished_max", low=0, high=1 << 31)
        # The many tasks of a job must not take the places of those that the person started.
        of_jobs = [task.key for task in found if task.final and task.spec.step]
        others = [task.key for task in found if task.final and not task.spec.step]
        kept = {*of_jobs[:finished_max], *others[:finished_max]}
        return [
            self.tasks.json(task) | summaries.get(task.key, {}) for task in found if not task.final or task.key in kept
        ]

    async def cancel(self, call: Call) -> replies.Task:
        """Cancel a task, or the run that it is a part of; returns its present state, which may not be final yet."""
        task = self._task(call)
        live = self.live_runs.find(task)
        if live is None:
            return self.tasks.json(await self.tasks.cancel(task.key))
        with trio.CancelScope(shield=True):  # A stopped run would else wait for parts that were never cancelled.
            await live.cancel()
        parts = [part for part in self.tasks.context.store.live(REQUESTED) if run_of(part) == run_of(task)]
        is_confirmed = all(map(self.tasks.tracker.has_confirmed_cancel, parts))
        return self.tasks.json(self._task(call)) | {"run_cancelled": True, "cancel_confirmed": is_confirmed}

    async def retry(self, call: Call) -> replies.Task:
        """Run a task again; returns the new attempt."""
        self._check_member()
        return self.tasks.json(await self.tasks.retry(self._task(call).key, forwarded_env_of(call), call.agent))

    async def diff(self, call: Call) -> replies.Fields:
        """Return the files that a task changed, and a repository that has its commits."""
        return await show_change(self.tasks, call, self._task(call))

    async def apply(self, call: Call) -> replies.Fields:
        """Apply a task's changes to a work tree, undo them, or create a branch."""
        return await apply_change(self.tasks, call, self._task(call), self.gate)

    async def apply_artifacts(self, call: Call) -> object:
        """Write files of a task, also ignored ones, into a work tree."""
        return await apply_artifacts(self.tasks, call, self._task(call), self.gate)


def busy(tasks: Tasks) -> Callable[[], int]:
    """Return a function that counts the unfinished tasks that this machine requested or runs, and its
    unfinished jobs.
    """
    return lambda: sum(not task.final for task in tasks.listed()) + tasks.context.store.count_jobs()
