"""Brakes: reasons for which a task waits although it could start, such as a hold or a used-up quota. A brake that fails
holds.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.printable import truncate
from node.base.agents.task_events import Event
from node.base.messages.agents import AgentReport
from node.base.messages.hold import MACHINE, PROJECT, Hold
from node.base.messages.spend import FleetUse
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent
from node.base.supervisor import contained, unfilled
from node.base.wakeup import Wakeup
from node.tasks.state.task import DETAIL_BYTES_MAX, REASON_BYTES_MAX, Task

UNREADABLE = "unreadable"
"""Reason of a task that waits because a brake cannot be read."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Wait:
    """Reason for which a task does not start yet; its requester, who may be another person, sees both fields.

    Attributes:
        reason: Fixed code for scripts, such as ``hold``, ``quota`` or ``limit``.
        detail: Sentence for people that continues "waiting for MACHINE: ".
    """

    reason: str
    detail: str


Brake = Callable[[Task], Wait | None]
"""Returns the reason for which a task must wait, or None. It is called at each change of the queue, so it must be fast.
"""
NODE_STARTING = Wait("starting", "the node is starting")


@dataclass(frozen=True, slots=True)
class ResultCheck:
    """The result of a task or job that is about to be merged.

    Attributes:
        paths: The files that it changes.
        since_ms: Start of the work on it; 0 if only the present counts.
        call: The command that delivers it; None for a job's own merge.
        submitter: Id of the agent that started that job, or empty.
        given_by: The machine that gave it to this one, or empty.
    """

    repository_id: bytes | None
    project: str
    paths: Sequence[str]
    since_ms: int
    until_ms: int
    call: Call | None = None
    submitter: bytes = b""
    given_by: str = ""


class StartConditions:
    """The brakes of this machine. Terminals that a person opens pass them all.

    Every task waits until the brakes of holds, quotas and limits are filled, and :meth:`set_ready` was called.

    Attributes:
        at_start: Asked before a task that this machine accepted moves to ``starting``.
        at_offer: Asked before a task that this machine requested is offered to its worker.
        has_claims: Tells whether this machine has heard of exclusive claims.
        at_result: Asked then before a result is merged; they raise Refused.
        quota_pct: Returns the used percentage of the fullest quota of an agent's login; None without a reading.
        session_left: Returns the cents that a ``limit`` line leaves to a caller's session, and that session's start;
            None without a line.
        job_cents: Returns the cost, or until their end the budget, of the jobs that a caller has started since a time.
        use_elsewhere: Returns the use of all machines but a worker, for a task of a project.
        with_counted: Completes the report of a task whose agent does not state all its use.
        book_run: Counts a run of an agent that is neither task nor session, from its project, model and events.
        cause_of: Returns the hash of the shared count whose limit has paused a running task, or nothing.
        status: Each returns further fields of ``fleet holds``.
    """

    def __init__(self) -> None:
        self.at_start: list[Brake] = []
        self.at_offer: list[Brake] = []
        self.has_claims: Callable[[], bool] = unfilled
        self.at_result: list[Callable[[ResultCheck], Awaitable[None]]] = []
        self.quota_pct: Callable[[str], int | None] = lambda agent: None
        self.session_left: Callable[[CallingAgent], tuple[int, int] | None] = unfilled
        self.job_cents: Callable[[bytes, int], int] = unfilled
        self.use_elsewhere: Callable[[NodeId, str], FleetUse | None] = unfilled
        self.with_counted: Callable[[Task, AgentReport], Awaitable[AgentReport]] | None = None
        self.book_run: Callable[[str, str, list[Event]], Awaitable[None]] | None = None
        self.cause_of: Callable[[Task], bytes] = lambda task: b""
        self.status: list[Callable[[], Mapping[str, object]]] = []
        self._ready = False
        self._unfilled = {"hold", "quota", "limit"}
        self._changed = Wakeup()

    async def check_result(self, check: ResultCheck) -> None:
        """Let a result pass, as always when a person has said ``--ignore-claims``.

        Raises:
            Refused: It must not be merged.
        """
        is_ignored = check.call is not None and check.call.agent is None and check.call.flag("ignore_claims")
        if not is_ignored and self.has_claims():
            for brake in self.at_result:
                await brake(check)

    def fill(self, name: str, brake: Brake) -> None:
        """Add one of the brakes without which no task starts."""
        self._unfilled.remove(name)
        self.at_start.append(brake)

    def set_ready(self) -> None:
        """Declare that all brakes are added."""
        self._ready = True
        self.look_again()

    def look_again(self) -> None:
        """Have the waiting tasks judged again, because the answer of a brake may have changed."""
        self._changed.set()

    def changed(self) -> trio.Event:
        """Return the event that the next :meth:`look_again` sets. Ask the brakes after this call, so that no change is
        missed.
        """
        return self._changed.next()

    def ask(self, brakes: Sequence[Brake], task: Task) -> Wait | None:
        """Return the first reason that some brakes have for a task."""
        if not is_braked(task):
            return None
        if self._unfilled or not self._ready:
            return NODE_STARTING
        with contained("checking holds and limits") as failure:
            wait = next((wait for brake in brakes if (wait := brake(task)) is not None), None)
        if failure.error is not None:
            wait = unreadable(failure.error)
        return wait and Wait(truncate(wait.reason, REASON_BYTES_MAX), truncate(wait.detail, DETAIL_BYTES_MAX))


def is_braked(task: Task) -> bool:
    """Return whether brakes apply to a task: to all but the terminals that a person opens."""
    return task.spec.terminal is None or task.agent_depth > 0


def passes_hold(task: Task) -> bool:
    """Return whether a task starts under a hold, because it continues a job's begun work."""
    return task.spec.step is not None and task.spec.step.is_begun


def unreadable(fault: MeshError | OSError) -> Wait:
    """Log the failure of a brake and return the reason for it, which names no path of this machine."""
    _log.warning("a task waits because a brake failed: %s", fault)
    return Wait(UNREADABLE, "its holds or limits cannot be read, so nothing starts; there: hivemesh doctor")


def wait_for_hold(hold: Hold, *, mine: bool) -> Wait:
    """Return the reason for a task under a hold; only the owner's own machines learn who set it and why."""
    if not mine:
        return Wait("hold", "its owner has put new work on hold")
    what, option = {MACHINE: ("that machine", " --here"), PROJECT: ("this project", " --project NAME")}.get(
        hold.scope, ("the fleet", "")
    )
    by = f"an agent on {hold.by}" if hold.by_agent else hold.by
    reason = f' (its reason: "{hold.reason}")' if hold.reason else ""
    return Wait(
        "hold",
        f"{what} is on hold, set by {by}{reason}; to end it{', there' * (hold.scope == MACHINE)}: "
        f"hivemesh fleet release{option}",
    )
