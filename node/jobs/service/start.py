"""The request for a new job, and the limits of one that an agent starts."""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
from msgspec import Struct

from mesh.base.errors import Refused
from node.base.messages.steps import COMMANDS_BYTES_MAX
from node.base.operations.caller import RUN_IT_YOURSELF, CallingAgent
from node.base.operations.questions import NO_ANSWERS, Answers
from node.jobs.plan.plan import Plan
from node.jobs.state.actions import RunAgent, RunCommand
from node.jobs.state.job import Settings
from node.jobs.state.stack import Stack
from node.tasks.requester.agent_limits import BUDGET_CENTS, OPEN_MAX, TIMEOUT_S
from node.tasks.requester.caller_rights import check_caller
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED

UNFINISHED_MAX = 32
"""Unfinished jobs of one machine; a further one is refused."""
PARALLEL_MAX = 32
"""Steps of one job that can run at the same time."""
AGENT_BUDGET_USD = OPEN_MAX * BUDGET_CENTS / 100
"""Budget of a job that an agent starts: that of all the tasks that it may have at one time."""


class Brief(Struct, frozen=True, omit_defaults=True):
    """All that a person says about a new job; it is also what another machine gets with ``--on``.

    Attributes:
        text: The goal, or the name of the plan.
    """

    text: str
    plan: Plan | None = None
    parallel: int | None = None
    budget_usd: float | None = None
    settings: Settings = msgspec.field(default_factory=Settings)

    @property
    def is_planned(self) -> bool:
        """True if it has a goal."""
        return self.plan is None or bool(self.plan.goal)


@dataclass(frozen=True, slots=True)
class StartRequest:
    """A request for a job on the repository around a folder.

    Attributes:
        name: Shown for a plan that has neither a goal nor a name.
        text: The goal, if there is no plan.
        tag: Stored for ``Jobs.hold_by``.
        agent: The agent that asks; None for a person.
        answers: Those about untracked files and the setup script, which open no gate.
        ref: Commit to start from instead of the work tree, or empty.
        stack: The empty stack of a job that is delivered as pull requests.
    """

    cwd: Path
    plan: Plan | None = None
    name: str = ""
    text: str = ""
    parallel: int | None = None
    budget_usd: float | None = None
    settings: Settings = field(default_factory=Settings)
    tag: str = ""
    agent: CallingAgent | None = None
    answers: Answers = NO_ANSWERS
    ref: str = ""
    stack: Stack | None = None

    def brief(self) -> Brief:
        """Return its content, within the limits of its agent; raises Refused if an agent's plan has a profile."""
        plan, parallel, budget_usd = self.plan, self.parallel, self.budget_usd
        if self.agent is not None:
            if plan is not None and plan.profile:
                raise Refused(
                    "an agent's job is held to the repository's profile, and this file has a [profile]",
                    reason="agent_caller",
                    hint=f"remove that table, or {RUN_IT_YOURSELF}",
                )
            parallel = min(parallel or (plan and plan.parallel) or OPEN_MAX, OPEN_MAX)
            budget_usd = min(budget_usd or (plan and plan.budget_usd) or AGENT_BUDGET_USD, AGENT_BUDGET_USD)
        return Brief(
            self.text if plan is None else plan.goal or plan.name or self.name or "a task file",
            plan,
            parallel,
            budget_usd,
            self.settings,
        )


def check_agent(context: TaskContext, agent: CallingAgent, project: str | None, *, has_job: bool) -> None:
    """Check that an agent may start a job in a project.

    Raises:
        Refused: It works in another project or in a delegated task, or its last job has not ended.
    """
    own = (task for task in context.store.find(agent.task) if task.key.side == WORKED and not task.final)
    if any(task.spec.terminal is None or task.agent_depth for task in own):
        raise Refused(
            "a delegated task cannot start a job",
            reason="agent_limit",
            hint="do the work in this task, or ask your user to start the job",
        )
    if project is not None and project != agent.project:
        whose = (
            f"this is not {agent.project}" if agent.project else "that of the calling one is not certain at the moment"
        )
        raise Refused(
            f"an agent starts jobs only in its own project, and {whose}", reason="agent_caller", hint=RUN_IT_YOURSELF
        )
    if has_job:
        raise Refused(
            "a job that this agent started has not ended, and one is the limit",
            reason="agent_limit",
            hint="wait for it or cancel it: hivemesh job list",
        )


async def check_commands(context: TaskContext, request: StartRequest) -> str:
    """Hold an agent's job to its session's rights; returns its commands as one line.

    Raises:
        Refused: The agent may not start it.
    """
    if request.agent is None:
        return ""
    commands = []
    for step in request.plan.steps if request.plan else ():
        commands += [step.run, *(check.text for check in step.verify if check.kind == "run")]
    commands = list(dict.fromkeys(filter(None, commands)))
    line = "; ".join(shlex.join(["sh", "-c", command]) for command in commands)
    if len(line.encode()) > COMMANDS_BYTES_MAX:
        raise Refused(
            f"the commands of an agent's job may have {COMMANDS_BYTES_MAX >> 10} KiB in all",
            reason="agent_limit",
            hint="put them into a script",
        )
    # Only submit_task gives an address, and a hook has read its check.
    await check_caller(context, request.agent, str(request.cwd), commands, is_unseen=not request.agent.address)
    return line


def within_agent_limits(action: RunAgent | RunCommand) -> RunAgent | RunCommand:
    """Lower the running time and the budget of a task to those that an agent may give."""
    action = msgspec.structs.replace(action, timeout_s=min(action.timeout_s or TIMEOUT_S, TIMEOUT_S))
    if isinstance(action, RunAgent) and action.budget_usd is not None:
        return msgspec.structs.replace(action, budget_usd=min(action.budget_usd, BUDGET_CENTS / 100))
    return action
