"""Starts the work of the tools: that of ``run`` as ``hivemesh run`` does, and that of ``submit_task`` as
``delegate`` does, or as a job if it needs a role, a check or this machine.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

import trio

from mesh.base.errors import OurFault, PeerFault, Refused, Unreachable, Usage
from mesh.base.ports import Member
from node.base import replies
from node.base.agents.catalog import JOB_AGENTS, keeps_budget
from node.base.agents.registry import DEFAULT
from node.base.features import Node
from node.base.git.bare import make_bare, quoted, set_work_tree
from node.base.git.join_files import join_files
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.messages.tasks import ARGV_BYTES_MAX, KIND_AGENT, AskCapacity
from node.base.operations.call import Call
from node.base.peers.machine_names import find_machine
from node.base.peers.on_demand import is_reachable
from node.coordination.tools.feature import AGENT_TOOLS
from node.coordination.tools.submissions import Order, Submission
from node.tasks.feature import TASKS
from node.tasks.requester.agent_limits import BUDGET_CENTS, running_task
from node.tasks.requester.attached_runs import approval_text
from node.tasks.requester.capacity import ANSWER_S, request_capacity
from node.tasks.state.agent_spec import check_prompt
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

_FOR_THE_USER = "only your user can confirm that, by running hivemesh delegate in a terminal"

RUN_WAIT_S = 600
"""Time for which the tool ``run`` waits; a longer command goes on, and its end comes as mail."""


def read_order(call: Call) -> Order:
    """Check the arguments of ``submit_task``.

    Raises:
        Usage: One is invalid.
    """
    prompt, budget = call.text("prompt", bytes_max=PROMPT_BYTES_MAX), call.args.get("budget_usd")
    if not prompt.strip():
        raise Usage("the prompt is empty")
    check_prompt(prompt)
    if budget is not None and (
        isinstance(budget, bool) or not isinstance(budget, int | float) or not 0.01 <= budget <= 100_000
    ):
        raise Usage("budget_usd must be a number of dollars from 0.01 on")
    on, role, after, agent = (
        (call.optional_text(name, bytes_max=200) or "").strip() for name in ("on", "role", "after", "agent")
    )
    if agent and agent not in JOB_AGENTS:
        raise Usage(f"agent must be {' or '.join(JOB_AGENTS)}")
    if agent and budget and not keeps_budget(agent):
        raise Usage(
            f"{agent} reports its cost only at the end, so no budget can hold for it",
            hint="leave out budget_usd or agent",
        )
    verify = call.optional_text("verify", bytes_max=4096) or ""
    if any("\ud800" <= char <= "\udfff" for char in on + role + after + verify):
        raise Usage("an argument is not valid UTF-8")
    return Order(prompt, "" if on.lower() == "any" else on, role, after, budget and float(budget), verify, agent)


@dataclass(frozen=True, slots=True)
class Starter:
    """Makes the task or job of a submission, by the operations that the commands use and so within the same limits."""

    node: Node

    def machine(self, order: Order) -> Member | None:
        """Find the machine that an order names; raises Usage, or Refused for another person's."""
        replica = self.node.replica
        member = find_machine(order.on, [replica.me, *replica.members()]) if order.on else None
        if member is not None and not member.mine:
            raise Refused(
                f"{member.label} is another person's machine, and agents submit work only to their user's",
                reason="other_person",
                hint="leave out on",
            )
        return member

    async def start(self, one: Submission, order: Order, ref: str) -> tuple[Submission, list[str]]:
        """Start a submission from its work tree, or from a commit; returns it with its task or job, and notes for the
        caller.
        """
        replica, member, notes = self.node.replica, self.machine(order), list[str]()
        is_here = (
            member.node == replica.me.node if member else not any(other.is_in_fleet for other in replica.members())
        )
        if order.agent and not keeps_budget(order.agent) and self._has_limit(one):
            raise Refused(
                f"this session has a limit, and {order.agent} does not report its cost",
                reason="agent_limit",
                hint="leave out agent",
            )
        try:
            if order.role or order.verify or is_here:
                job = await self._start_job(one, order, ref)
                return replace(one, kind="job", target=job["job"], order=None), job["notes"]
            task = await self._delegate(one, order, member, ref, notes)
        except Refused as refused:
            if refused.reason in ("untracked", "setup"):
                raise Refused(refused.message, reason=refused.reason, hint=_FOR_THE_USER) from None
            if refused.reason == "no_machine":
                raise Refused(
                    refused.message,
                    reason=refused.reason,
                    hint=f'on="{replica.me.name}" runs it on this machine' * (one.party.kind != "task"),
                ) from None
            raise
        return replace(one, target=task["task"], order=None), notes

    def _has_limit(self, one: Submission) -> bool:
        return one.caller is not None and self.node.get(TASKS).context.brakes.session_left(one.caller) is not None

    async def _start_job(self, one: Submission, order: Order, ref: str) -> replies.Job:
        if one.party.kind == "task":
            raise Refused(
                "a delegated task cannot start a job, which role, verify and its own machine need",
                reason="agent_limit",
                hint="leave them out, and name another machine",
            )
        budget_usd = min(order.budget_usd or BUDGET_CENTS / 100, BUDGET_CENTS / 100) if one.caller else order.budget_usd
        given = {
            "on": order.on,
            "role": order.role,
            "verify": order.verify,
            "budget_usd": budget_usd,
            "agent": order.agent or DEFAULT * bool(order.budget_usd or self._has_limit(one)),
        }
        step = {"name": "task", "prompt": order.prompt, **{key: value for key, value in given.items() if value}}
        plan = self.node.get(AGENT_TOOLS).plan_of(order.prompt.strip().split("\n")[0][:80], step)
        args = {"cwd": one.cwd, "plan": plan, "budget_usd": budget_usd, "ref": ref}
        return await self.node.handler(replies.JOB_START)(Call("job.start", args, agent=one.caller))

    async def _delegate(
        self, one: Submission, order: Order, member: Member | None, ref: str, notes: list[str]
    ) -> replies.Task:
        def note(event: Mapping[str, Any]) -> None:
            if event["kind"] == "note":
                notes.append(event["text"])

        budget = None if order.budget_usd is None else f"{order.budget_usd:.2f}"
        args: replies.TaskArgs = {
            "node": order.on or "any",
            "prompt": order.prompt,
            "budget_usd": budget,
            "cwd": one.cwd or None,
            "tree": bool(one.cwd),
            "ref": ref,
            "detach": True,
        }
        *preferred, last = await self._agents(one, order, member)
        delegate = self.node.handler(replies.DELEGATE)
        for agent in preferred:
            args["agent"] = agent
            try:
                return await delegate(Call("delegate", args, agent=one.caller, on_event=note))
            except Refused as refused:
                if refused.reason != "no_machine":
                    raise
        args["agent"] = last
        return await delegate(Call("delegate", args, agent=one.caller, on_event=note))

    async def _agents(self, one: Submission, order: Order, member: Member | None) -> list[str]:
        """List the agents to try: one that can keep a budget if there is one, else the caller's own kind first."""
        context = self.node.get(TASKS).context
        own = running_task(context, one.party.task)
        if (
            order.agent
            or order.budget_usd
            or (own and own.spec.agent and (own.spec.agent.budget_cents or own.caps.cost_cents))
            or self._has_limit(one)
        ):
            return [order.agent or DEFAULT]
        agents = sorted(JOB_AGENTS, key=lambda agent: agent != one.party.agent)
        if member is not None and is_reachable(member):
            with trio.move_on_after(ANSWER_S), suppress(Unreachable, PeerFault):
                there = (
                    await request_capacity(
                        context, member.node, AskCapacity(KIND_AGENT, None, 60, one.party.project, agents[0], True)
                    )
                ).agents
                agents.sort(key=lambda agent: agent not in there)
        return agents[:1] if member else agents


async def first_tree(context: TaskContext, task: Task) -> str:
    """Return a repository of the node's own whose only commit is the tree with which a task began; empty if it has no
    tree.

    The task's own repository is never used, because git would run the commands in its settings outside the sandbox.

    Raises:
        OurFault, Refused: It cannot be written.
    """
    mirror, commit, top = context.mirror_of(task), task.spec.tree, context.folder_of(task.key) / "submitted"
    if mirror is None or commit is None:
        return ""
    if not (top / ".git" / "shallow").exists():
        shutil.rmtree(top, ignore_errors=True)
        try:
            make_bare(top / ".git", sha256=len(commit) == 64, alternates=[mirror.objects])
            set_work_tree(top / ".git", None, sha256=len(commit) == 64)
            config = top / ".git" / "config"
            config.write_bytes(config.read_bytes() + b"[hivemesh]\n\tproject = " + quoted(task.spec.project) + b"\n")
            for name in ("HEAD", "shallow"):
                (top / ".git" / name).write_text(f"{commit}\n")
        except OSError as error:
            raise OurFault(
                f"the tree for the new task cannot be stored: {error.strerror}", hint="check the disk"
            ) from None
    if task.spec.pieces:
        await join_files(context.isolated_git, top / ".git", task.spec.pieces)
    return os.fspath(top)


def read_command(call: Call) -> str:
    """Check the command of the tool ``run``; raises Usage."""
    command = call.text("command", bytes_max=ARGV_BYTES_MAX)
    if not command.strip():
        raise Usage("the command is empty")
    return command


async def run_command(
    node: Node, call: Call, folder: str, deadline: float, on_start: Callable[[str], Awaitable[None]]
) -> tuple[Task, list[str]]:
    """Run the command of a call on a copy of a folder's tree; returns its task, which may still run, and notes.

    If its caller leaves, the task is cancelled, as a shell command is when a person interrupts the agent. If the node
    stops, it goes on.

    Args:
        node: The node.
        call: The call, which may start work.
        folder: The folder of its session.
        deadline: Time on trio's clock until which it waits for the task's end.
        on_start: Gets the id of the task.
    """
    tasks, command = node.get(TASKS), read_command(call)
    machine = (call.optional_text("on", bytes_max=200) or "").strip() or "any"
    args: replies.TaskArgs = {"node": machine, "argv": ["sh", "-c", command], "cwd": folder, "tree": True}
    args |= {"compare": True, "in_words": True, "once": True}
    id_, notes, waiting = "", [], trio.CancelScope()

    async def take(event: Mapping[str, Any]) -> None:
        nonlocal id_
        if event["kind"] == "note":
            notes.append(event["text"])
        elif event["kind"] == "task":
            is_moved, id_ = bool(id_), event["task"]["task"]
            if not is_moved:
                with trio.CancelScope(shield=True):
                    await on_start(id_)
            waiting.deadline = deadline
        elif event["kind"] == "state" and event["state"] == "asking":
            notes.append(approval_text(tasks.machine_name(tasks.task(id_).worker)))
            waiting.cancel()

    try:
        with waiting:
            ended = await node.handler(replies.RUN)(Call("run", args, agent=call.agent, on_event=take))
            notes += ended.get("notes", ())
            if ended.get("hint"):
                notes.append(ended["hint"])
    except Refused as refused:
        if refused.reason not in ("untracked", "setup", "needs_yes"):
            raise
        hint = "only your user can confirm that, by typing hivemesh run in a terminal"
        raise Refused(refused.message, reason=refused.reason, hint=hint) from None
    finally:
        if id_ and call.has_left:
            with trio.CancelScope(shield=True):
                await tasks.cancel(tasks.task(id_).key)
    return tasks.task(id_), notes
