"""Events and actions of the task state machine (:mod:`node.tasks.state.state_machine`)."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto

from node.base.messages.agents import AgentReport
from node.base.messages.ignored import IgnoredFiles
from node.base.messages.output import LeftOutput
from node.base.messages.tasks import AnswerRecord, TaskReport
from node.tasks.policy import Verdict
from node.tasks.state.result import ImportedResult


@dataclass(frozen=True, slots=True)
class OfferSending:
    """Requester: the signed offer is about to reach the worker completely. From here on the task may be running."""

    offer: bytes


@dataclass(frozen=True, slots=True)
class WorkerReported:
    """Requester: the worker reported its state, while this many payload bytes of output are stored here.

    Attributes:
        imported: Imported result, once it was downloaded completely.
    """

    report: TaskReport
    stored_bytes: int
    imported: ImportedResult | None = None


@dataclass(frozen=True, slots=True)
class OfferUnsent:
    """Requester: there was no link after all, and the first attempt to send the offer sent nothing."""


@dataclass(frozen=True, slots=True)
class TaskLost:
    """Requester: the end of the task will never be known, for example because the worker has no record of it or was
    expelled.
    """

    reason: str
    detail: str


@dataclass(frozen=True, slots=True)
class OfferRefused:
    """Requester: the worker refused the offer, or the offer cannot be made."""

    reason: str
    detail: str


@dataclass(frozen=True, slots=True)
class GaveUp:
    """Requester: the worker could not be reached in time; ``cause`` says why, and what to do."""

    cause: str = ""


@dataclass(frozen=True, slots=True)
class Superseded:
    """Requester: the lease has expired and another attempt replaces this one. Later reports about it are ignored."""

    attempt: int


@dataclass(frozen=True, slots=True)
class CancelAsked:
    """Either side: cancellation was requested; with a ``refusal``, because the task's files may no longer be sent."""

    refusal: str = ""


@dataclass(frozen=True, slots=True)
class WithdrawAsked:
    """Worker: the requester wants a task back for another machine, unless it has started."""


@dataclass(frozen=True, slots=True)
class PolicyDecided:
    """Worker: the policy decided about a complete and valid offer.

    Attributes:
        request: Id of the approval request, if a person must be asked.
        until_ms: Time at which an unanswered request is refused.
    """

    verdict: Verdict
    request: bytes
    until_ms: int


@dataclass(frozen=True, slots=True)
class PersonDecided:
    """Worker: a person allowed or denied the task, and may have given a reason.

    Attributes:
        machine: Name of the machine on which the person answered.
    """

    allowed: bool
    reason: str = ""
    machine: str = ""


@dataclass(frozen=True, slots=True)
class PromptAnswered:
    """Worker: a request of the task's agent got an answer."""

    record: AnswerRecord


@dataclass(frozen=True, slots=True)
class AskExpired:
    """Worker: nobody answered the approval request in time."""


@dataclass(frozen=True, slots=True)
class SlotFree:
    """Worker: a slot is free for the task."""


@dataclass(frozen=True, slots=True)
class Started:
    """Worker: the executor reported that the command runs, with these ignored files in its workspace."""

    ignored: IgnoredFiles | None = None


@dataclass(frozen=True, slots=True)
class Exited:
    """Worker: the executor has ended and left an exit file.

    Attributes:
        outcome: Outcome as in the exit file.
        code: Exit code as a shell reports it.
        note: Further sentence for the user, or empty.
        signalled: A signal ended the command; a command may also exit with such a code by itself.
        agent: Report about an agent's work; None for a command.
        final_state: State, reason and detail according to the agent's own report; None to derive them from outcome
            and code.
        result_bytes: Size of the collected result.
        is_warm: It ran in the workspace of an earlier task.
        left: Its files that are not in its result, or None.
        ignored: The ignored files with which it started in its workspace, or None.
        cause: Sentence that explains a failure, or empty.
    """

    outcome: str
    code: int
    started_ms: int
    ended_ms: int
    output_bytes: int
    note: str
    signalled: bool = False
    agent: AgentReport | None = None
    final_state: tuple[str, str, str] | None = None
    result_bytes: int = 0
    is_warm: bool = False
    left: LeftOutput | None = None
    ignored: IgnoredFiles | None = None
    cause: str = ""


@dataclass(frozen=True, slots=True)
class ExecutorLost:
    """Worker: neither the executor nor an exit file exists; ``agent`` has the cost of a step's agent."""

    output_bytes: int
    detail: str = "the task was killed, or that machine was restarted; it is not run again by itself"
    reason: str = "interrupted"
    agent: AgentReport | None = None


@dataclass(frozen=True, slots=True)
class CannotStart:
    """Worker: the command could not be started because of this machine or the tree."""

    reason: str
    detail: str


@dataclass(frozen=True, slots=True)
class RequesterUnreachable:
    """Worker: the requester was unreachable for so long that its task must not continue."""

    wait_s: int


@dataclass(frozen=True, slots=True)
class Overspent:
    """Worker: an agent continued although its budget was used up: that of money, or a step's ``effort``; or it has
    ``stalled``.
    """

    reason: str = "budget"


class Action(Enum):
    """Actions that a transition asks for.

    Attributes:
        DELIVER: Requester: send the rest of the offer now.
        WATCH: Requester: follow the task's state and output at the worker.
        SEND_CANCEL: Requester: send the cancellation, now or when the worker is reachable again.
        ASK_PERSON: Worker: ask the people who may allow the task.
        WITHDRAW_REQUEST: Worker: withdraw that request.
        QUEUE: Worker: let the task wait for a slot.
        LAUNCH: Worker: check out the tree and start the executor. Given exactly once in a task's life.
        END_PROCESSES: Worker: have the executor end the task's processes; its exit file settles the task.
        SETTLE: Either side: the task is over; wake those who wait for it and free what it held.
    """

    DELIVER = auto()
    WATCH = auto()
    SEND_CANCEL = auto()
    ASK_PERSON = auto()
    WITHDRAW_REQUEST = auto()
    QUEUE = auto()
    LAUNCH = auto()
    END_PROCESSES = auto()
    SETTLE = auto()


RequesterEvent = (
    OfferSending | OfferUnsent | WorkerReported | TaskLost | OfferRefused | GaveUp | Superseded | CancelAsked
)
WorkerEvent = (
    PolicyDecided
    | PersonDecided
    | PromptAnswered
    | AskExpired
    | SlotFree
    | Started
    | Exited
    | ExecutorLost
    | CannotStart
    | RequesterUnreachable
    | Overspent
    | CancelAsked
    | WithdrawAsked
)
