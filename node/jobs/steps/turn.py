"""The handling of one event: the job, the time, and the actions decided so far."""

from __future__ import annotations

from collections.abc import Collection

from mesh.base.printable import first_few
from node.jobs.state.actions import Action, Ask, Cancel, Record, RunAgent
from node.jobs.state.job import LOG_MAX, Check, Entry, Job, Pending, Step, StepState

ENTRY_CHARS_MAX = 240
_TASKS = frozenset({"RunAgent", "RunCommand"})


class Turn:
    """Collects the actions of one event, and keeps ``job.pending`` in step with them."""

    def __init__(self, job: Job, now: float) -> None:
        self.job = job
        self.now = now
        self.actions: list[Action] = []
        self.changes = 0

    def new_id(self, step: str, stage: str) -> str:
        """Make the id of an action; ``step`` is empty for the job's own."""
        self.job.serial += 1
        return f"{self.job.id}/{step or '-'}/{stage}/{self.job.serial}"

    def emit(self, action: Action, *, is_lead: bool = False, check: Check | None = None) -> None:
        """Add an action. An agent's budget is set aside until its task has ended."""
        self.actions.append(action)
        self.changes += 1
        if isinstance(action, Cancel | Record):
            return
        step, stage, _ = action.id.removeprefix(f"{self.job.id}/").rsplit("/", 2)
        self.job.pending[action.id] = Pending(
            kind=type(action).__name__,
            step="" if step == "-" else step,
            stage=stage,
            is_lead=is_lead,
            reserved_usd=(action.budget_usd or 0) if isinstance(action, RunAgent) else 0,
            check=check,
            title=action.title if isinstance(action, Ask) else "",
        )

    def ask(self, stage: str, title: str, text: str, options: tuple[str, ...]) -> None:
        """Put a problem of the whole job into the inbox."""
        self.emit(Ask(id=self.new_id("", stage), kind="problem", step="", title=title, text=text, options=options))

    def cancel(self, action: str) -> None:
        """End an action's task or withdraw its item; its result reaches nobody."""
        pending = self.job.pending.get(action)
        if pending is None or pending.is_dropped:
            return
        unsent = [one for one in self.actions if one.id != action]
        if len(unsent) < len(self.actions):
            self.actions[:] = unsent
            del self.job.pending[action]
            return
        if pending.kind in _TASKS:
            pending.is_dropped = True
        else:
            del self.job.pending[action]
        if pending.kind in _TASKS or pending.kind == "Ask":
            self.emit(Cancel(id=self.new_id(pending.step, "cancel"), action=action))

    def cancel_all(self, step: str) -> None:
        """Cancel a step's actions; never the lead's, nor a move of the branch."""
        for action in awaited(self.job, step):
            if self.job.pending[action].kind != "MoveLine":
                self.cancel(action)

    def log(self, step: str, text: str) -> None:
        """Add a line to the log that ``job show`` prints."""
        self.job.log.append(Entry(self.now, step, brief(text, ENTRY_CHARS_MAX)))
        del self.job.log[:-LOG_MAX]

    def move(self, step: Step, state: StepState, stage: str = "", reason: str = "") -> None:
        """Change a step's state, and log it."""
        reason = brief(reason)
        if state != step.state or (reason and reason != step.reason):
            self.log(step.plan.name, f"{'next turn' if state == 'ready' else state}: {reason}" if reason else state)
        self.changes += (state, stage) != (step.state, step.stage)
        step.state, step.stage, step.reason = state, stage, reason


def awaited(job: Job, step: str, stages: Collection[str] | None = None) -> list[str]:
    """List the ids of a step's actions whose results count, without the lead's."""
    return [
        action
        for action, one in job.pending.items()
        if one.step == step and not one.is_lead and not one.is_dropped and (stages is None or one.stage in stages)
    ]


def is_working(job: Job) -> bool:
    """Tell whether a result is awaited with which the job goes on without a person."""
    # The check of the base only lets steps start, and those wait for the approval anyway.
    awaits_approval = any(one.action for one in job.lead.gates)
    return any(one.kind != "Ask" and not (awaits_approval and one.stage == "base") for one in job.pending.values())


def unused_name(job: Job, stem: str) -> str:
    """Name a step that the engine adds: a stem with the first number that no step has."""
    number = 1
    while f"{stem}-{number}" in job.steps:
        number += 1
    return f"{stem}-{number}"


def brief(text: str, chars_max: int = 400) -> str:
    """Make text fit on one line."""
    text = " ".join(text[: chars_max * 4].split())
    return text if len(text) <= chars_max else text[: chars_max - 1] + "…"


def listed(items: Collection[str], shown: int = 5) -> str:
    """Name the first items, and count the others."""
    return first_few(list(items), shown)
