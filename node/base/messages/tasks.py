"""Messages between nodes about tasks: tags 64 to 127, with a range or size limit on every field.

The first message on a channel determines its purpose, so the tag of that message is also the number of the purpose.

A requester has at most 16 channels of :class:`Follow` to one worker. While more than 8 are open they take turns, and a
task without new output returns to the shared channel of :class:`FollowStates`.

For :class:`Withdraw`, the worker stores a task that has not started as ``cancelled`` with the reason ``withdrawn``. In
any case it answers with the task's report. The requester stores that end and the next attempt in one transaction.

Standard input has its own channel. After a lost connection the requester sends again from the offset in
:class:`InputTaken`. Neither side stores input on disk.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Annotated

from mesh.base.codec import Count, Id16, Id32, Range, Registry, Signature, Size, added_later
from node.base.messages.access import DEFAULT_ACCESS, Access
from node.base.messages.agent_config import ConfigOffer
from node.base.messages.agents import AgentReport, AgentSpec, LoginName
from node.base.messages.auto_setup import AutoSetup
from node.base.messages.empty_folders import EMPTY_FOLDERS_BYTES_MAX
from node.base.messages.extra_files import ExtraFiles
from node.base.messages.ignored import IgnoredFiles
from node.base.messages.inbox import ItemAdvice, Picks, QuestionSpans, SessionRequest
from node.base.messages.output import LeftOutput
from node.base.messages.place import NO_PLACE, Place
from node.base.messages.private_paths import PRIVATE_PATHS_BYTES_MAX
from node.base.messages.spend import FleetUse
from node.base.messages.steps import StepFileChunk, StepSpec, WantStepFiles
from node.base.messages.terminals import Cells, TerminalSpec, Text
from node.base.messages.transfer import (
    Boundary,
    PackChunk,
    PackEnd,
    Patterns,
    ResultChunk,
    ResultOffset,
    ResultTaken,
    WantPack,
)
from node.base.messages.workspace import WorkspaceSpec

ARGUMENTS_MAX = 1024
"""Arguments of a command; one with more is a usage error."""
LESSONS_BYTES_MAX = 8_000
"""Bytes of the lessons that go with a task; longer ones stay behind."""
ARGV_BYTES_MAX = 48 * 1024
"""Bytes of all arguments of a command together, because a signed offer must fit into one message; more are a usage
error.
"""
OUTPUT_BYTES_MAX = 48 * 1024
"""Bytes of output in one message, and in one frame of a task's log."""
OFFSET_MAX = 1 << 50
"""Highest position in a task's output, in bytes."""
TIMEOUT_S_MAX = 30 * 86_400
"""Seconds that a task may run; a longer ``--timeout`` is a usage error. The worker's setting ``tasks.timeout_s`` may be
lower.
"""
NO_LIMIT_S = 100 * 365 * 86_400
"""The running time of a task without a time limit; it is in no message."""
ATTEMPT_MAX = 100
"""Attempts at one task that messages allow; each retry and each move makes one."""
PARTITION_S_MAX = 7 * 86_400
"""Seconds that a task may continue without its requester before it is ended."""
QUEUE_MAX = 100_000
"""Highest position in a worker's queue that a message can contain."""
AGENTS_MAX = 8
"""Agents that a machine lists as available; further ones are left out."""
CARDS_MAX = 128
"""GPUs of one machine that tasks get; further ones stay unused."""
OFFER_LIFE_MS_MAX = 10 * 60 * 1000
"""Validity of an offer in milliseconds; one that is valid for longer, or from the future by the worker's clock, is
refused (``clock``)."""
ANSWER_LIFE_MS_MAX = 10 * 60 * 1000
"""Validity of a signed answer in milliseconds; one that is valid for longer is ignored."""
SHOWN_BYTES_MAX = 1_200
"""Bytes of a command in an approval request to other machines; a longer one can only be denied there."""
REASON_BYTES_MAX = 4_096
"""Bytes of the reason for a denial, or of the answer to a question; more are a usage error."""
RECORDS_MAX = 16
"""Answers to requests of one task that are recorded; older ones are dropped."""
RECORD_BYTES_MAX = 240
"""Bytes of a command, and of an answer, in the record of an answer; the rest is cut off."""
GATE_ASKS = "; the task reports: "
"""Stands before the gate's reason in the line that describes an approval request."""
WHAT_BYTES_MAX = 300
"""Bytes of the line that describes an approval request; the rest is cut off."""

INPUT_BYTES_MAX = 56 * 1024
"""Bytes of a command's input in one message; the requester splits more into several."""
VARIABLES_MAX = 32
"""Environment variables sent with one task, and names in the setting ``tasks.env``; more are a usage error."""
VALUES_BYTES_MAX = 48 * 1024
"""Bytes of all values of environment variables sent with one task; more are a usage error."""

KIND_RUN = 1
KIND_AGENT = 2
KIND_INPUT = 3
"""Command whose standard input the requester sends while it runs."""
KIND_TTY = 4
"""Command that runs on a pseudo-terminal, whose keys the requester sends."""
KIND_TERMINAL = 5
"""Terminal: a shell or agent in a pane of the worker, outside the scheduling of runs."""
INPUT_KINDS = (KIND_INPUT, KIND_TTY)

STATES = (
    "queued",
    "offered",
    "asking",
    "accepted",
    "starting",
    "running",
    "done",
    "failed",
    "cancelled",
    "timed_out",
    "refused",
    "lost",
)
"""States of a task; messages contain a state's index in this list."""

Id = Id16
WallMs = Annotated[int, Range(0, (1 << 47) - 1)]
Attempt = Annotated[int, Range(1, ATTEMPT_MAX)]
Offset = Annotated[int, Range(0, OFFSET_MAX)]
StateNumber = Annotated[int, Range(0, len(STATES) - 1)]
Word = Annotated[str, Size(0, 32)]
Sentence = Annotated[str, Size(0, 400)]
VariableName = Annotated[str, Size(1, 64)]
FOLDER_BYTES_MAX = 1024
"""Bytes of the path of the folder in which a command starts; with a longer one it starts at the root of the source
tree.
"""


@dataclass(frozen=True, slots=True)
class TtySpec:
    """Size and type of the terminal from which a task was started."""

    cols: Cells
    rows: Cells
    term: Annotated[str, Size(0, 64)] = ""


@dataclass(frozen=True, slots=True)
class TaskSpec:
    """Complete description of a task; tasks with the same encoded description do the same thing.

    Attributes:
        kind: 1 for a command, 2 for a coding agent, 3 for a command with input, 4 for one on a pseudo-terminal, 5 for a
            terminal.
        argv: The command and its arguments as bytes, without NUL; never passed to a shell. Empty for an agent.
        project: Name of the project at the requester; empty outside a repository.
        repository: 16 bytes, hash of the root commits; None outside a repository.
        tree: Hexadecimal id of the commit whose files the task gets; None for an empty folder.
        timeout_s: Seconds of running time after which the task is ended.
        env: Names of environment variables that the requester wants to send; the values are in another message.
        folder: Folder in which the command starts, relative to the root of the tree; empty for the root.
        partition_s: Seconds without contact to the requester after which the task is ended; 0 lets it continue.
        agent: The task for an agent; None for a command.
        setup: Git's id of the repository's setup script, as bytes; empty if there is none.
        artifacts: Patterns of additional files to return, including ignored ones, in git's syntax relative to
            ``folder``.
        tty: First size of the pseudo-terminal or terminal, or None.
        terminal: The terminal to open, or None. ``argv`` then only names its program, and ``timeout_s`` applies only if
            an agent asks.
        step: Terms of a task that belongs to a job, or None.
        cluster: Name of the worker's cluster that runs it; empty for the worker itself.
        auto_setup: Installs to run first, with the worker's toolchains and mirrors for its owner; or None.
        fleet_use: For the limits of a worker that may not read the ledger; else None.
        lessons: For the agent of a worker that may not read lessons; else empty.
        workspace: The workspace to use and keep; None for a new checkout that is deleted afterwards.
        boundary: Commits in the history of ``tree`` whose parents are not sent.
        access: Its access to the worker.
        git_state: Hexadecimal id of the state commit for ``--keep-dirty``, or empty.
        extra_files: The files of ``--with``, or None.
        agent_config: Announces instructions and settings for its agent; None if there are none.
        identity: Marks of the repository, for a worker of the same owner; see :mod:`node.base.projects.identity`.
        empty_folders: Paths of the tree's empty folders, each followed by a NUL byte.
        private_paths: Its private files and folders, each as a byte with the mask, the path and a NUL byte.
        place: Where its command was given.
        has_chosen_timeout: ``--timeout`` was given. Without it, a ``timeout_s`` of ``TIMEOUT_S_MAX`` means no limit.
        denials_id: Digest of the rules that close files to its agent's commands, or empty. Only tasks with the same
            one share a mirror.
        pieces: Hexadecimal id of the commit in pieces from which the worker makes ``tree``, or empty.
    """

    kind: Annotated[int, Range(1, 255)]
    argv: Annotated[tuple[Annotated[bytes, Size(0, ARGV_BYTES_MAX)], ...], Count(ARGUMENTS_MAX)]
    project: Annotated[str, Size(0, 64)]
    repository: Id | None
    tree: Annotated[str, Size(40, 64)] | None
    timeout_s: Annotated[int, Range(1, TIMEOUT_S_MAX)]
    env: Annotated[tuple[VariableName, ...], Count(VARIABLES_MAX)] = ()
    folder: Annotated[bytes, Size(0, FOLDER_BYTES_MAX)] = b""
    partition_s: Annotated[int, Range(0, PARTITION_S_MAX)] = 0
    agent: AgentSpec | None = None
    artifacts: Patterns = ()
    setup: Annotated[bytes, Size(0, 32)] = b""
    tty: TtySpec | None = added_later(None)
    terminal: TerminalSpec | None = added_later(None)
    step: StepSpec | None = added_later(None)
    cluster: Word = added_later("")
    auto_setup: AutoSetup | None = added_later(None)
    fleet_use: FleetUse | None = added_later(None)
    lessons: Annotated[str, Size(0, LESSONS_BYTES_MAX)] = added_later("")
    workspace: WorkspaceSpec | None = added_later(None)
    boundary: Boundary = added_later(())
    access: Access = added_later(DEFAULT_ACCESS)
    git_state: Annotated[str, Size(0, 64)] = added_later("")
    extra_files: ExtraFiles | None = added_later(None)
    agent_config: ConfigOffer | None = added_later(None)
    identity: Annotated[str, Size(0, 64)] = added_later("")
    empty_folders: Annotated[bytes, Size(0, EMPTY_FOLDERS_BYTES_MAX)] = added_later(b"")
    private_paths: Annotated[bytes, Size(0, PRIVATE_PATHS_BYTES_MAX)] = added_later(b"")
    place: Place = added_later(NO_PLACE)
    has_chosen_timeout: bool = added_later(False)
    denials_id: Annotated[bytes, Size(0, 16)] = added_later(b"")
    pieces: Annotated[str, Size(0, 64)] = added_later("")

    @property
    def wanted_s(self) -> int:
        """The running time that the requester wants; the worker may allow less."""
        return NO_LIMIT_S if self.timeout_s == TIMEOUT_S_MAX and not self.has_chosen_timeout else self.timeout_s

    @property
    def prints_to_caller(self) -> bool:
        """True for a plain command, which its caller may slow. An agent's budget is read from its output."""
        return not (self.agent or self.step or self.terminal)

    @property
    def cache_name(self) -> str:
        """The project's name in the keys of caches; without root commits, with the marks that tell namesakes apart."""
        return self.project if self.repository or not self.identity else f"{self.project} {self.identity}"


@dataclass(frozen=True, slots=True)
class OfferBody:
    """Offer of a task to a worker, to be signed by the requester.

    The signature's context contains the mesh, as in every signature.

    Attributes:
        agent_depth: Number of agents that started one another until the last one submitted the task; 0 if a user did.
        has_caller: A command waits for all of the output; see :class:`OutputNeeded`.
    """

    task: Id
    attempt: Attempt
    requester: Id
    worker: Id
    spec: TaskSpec
    issued_ms: WallMs
    accept_until_ms: WallMs
    agent_depth: Annotated[int, Range(0, 255)] = added_later(0)
    has_caller: bool = added_later(False)


@dataclass(frozen=True, slots=True)
class Offer:
    """Signed offer: the encoded body, and the requester's signature over these bytes."""

    body: Annotated[bytes, Size(1, 56 * 1024)]
    signature: Signature


@dataclass(frozen=True, slots=True)
class Follow:
    """Request for a task's state and output from an offset on, until it ends; then for its result, from
    another offset.
    """

    task: Id
    attempt: Attempt
    offset: Offset
    result_offset: ResultOffset = 0


@dataclass(frozen=True, slots=True)
class FollowStates:
    """Opens the channel that a requester's tasks share. Each :class:`Follow` on it gets that task's reports, and then
    :class:`OutputReady`.
    """


@dataclass(frozen=True, slots=True)
class OutputReady:
    """Report that a task has output beyond the offset, has ended or is unknown, so that it needs its own channel."""

    task: Id
    attempt: Attempt


@dataclass(frozen=True, slots=True)
class Cancel:
    """Request to end a task, or not to start it.

    Attributes:
        forget: The task has ended and its requester deletes it; a worker of the same owner may do that too.
    """

    task: Id
    attempt: Attempt
    forget: bool = False


@dataclass(frozen=True, slots=True)
class Withdraw:
    """Request to end a task only if it has not started. It opens the channel of :class:`Cancel`."""

    task: Id
    attempt: Attempt


@dataclass(frozen=True, slots=True)
class AnswerBody:
    """Answer to an approval request or question, to be signed by the answering machine; valid for a short time.

    Attributes:
        worker: The machine that asked.
        request: Id of the request.
        digest: Hash of everything that was shown.
        decision: 1 to allow, 2 to deny.
        expires_ms: Expiry time, at most ten minutes ahead.
        always: The worker adds a rule to its policy, so that further such requests are allowed without asking.
        reason: Reason for a denial, to be shown to the requester; or the answer to a question; or empty.
        mode: For a yes to a session's plan: one of its item's ``modes``; empty for the first.
        literal: Unused.
        picks: The answer to each question of an item that has ``asked``; ``reason`` then only sums them up.
        also: For a yes: the name of one of its item's ``lasting`` choices, or empty.
        wakes: For an item with ``wakes``: the person may set agents to work from where they have answered.
        is_limited: It is a denial by a phone or token that could not have said yes.
    """

    worker: Id
    request: Id
    digest: Id32
    decision: Annotated[int, Range(1, 2)]
    expires_ms: WallMs
    always: bool = False
    reason: Annotated[str, Size(0, REASON_BYTES_MAX)] = ""
    mode: Annotated[str, Size(0, 16)] = added_later("")
    literal: bool = added_later(False)
    picks: Picks = added_later(())
    also: Annotated[str, Size(0, 16)] = added_later("")
    wakes: bool = added_later(False)
    is_limited: bool = added_later(False)


@dataclass(frozen=True, slots=True)
class Answer:
    """Signed answer: the encoded body, and the answering machine's signature over these bytes."""

    body: Annotated[bytes, Size(1, 4_608)]
    signature: Signature


@dataclass(frozen=True, slots=True)
class Hop:
    """Change of a task's state, with the time by the clock of the machine that made it."""

    state: StateNumber
    at_ms: WallMs


@dataclass(frozen=True, slots=True)
class AnswerRecord:
    """Answer that a request of a task got, for the requester to see.

    Attributes:
        request: Id of the request.
        allowed: False if it was denied.
        machine: Name of the machine on which it was answered; empty if nobody answered in time.
        text: Reason for a denial, or the answer to a question; cut if it is too long.
        asked: The command or question; cut if it is too long. Empty if the task itself waited for approval.
        at_ms: Time of the answer.
        offset: Bytes of the task's output before the answer.
    """

    request: Id
    allowed: bool
    machine: Annotated[str, Size(0, 64)]
    text: Annotated[str, Size(0, RECORD_BYTES_MAX)]
    asked: Annotated[str, Size(0, RECORD_BYTES_MAX)]
    at_ms: WallMs
    offset: Offset = 0


AnswerRecords = Annotated[tuple[AnswerRecord, ...], Count(RECORDS_MAX)]


@dataclass(frozen=True, slots=True)
class TaskReport:
    """State of a task at its worker.

    Attributes:
        reason: Code for the end of the task; while it is accepted, for the brake that keeps it waiting. ``detail`` is
            the sentence.
        ahead: Number of tasks before this one in the queue.
        agent: Report of an agent that has finished, else None.
        result_bytes: Size of the result of a finished task; the requester considers the task finished only when it has
            received all of it.
        answers: The latest answers to requests of the task, oldest first.
        is_warm: The finished task ran in the workspace of an earlier one.
        notes: Lines about the work tree that was made for a terminal.
        limit_s: The task's time limit if the worker has shortened it; else 0.
        is_sandboxed: The task runs in a sandbox.
        left: Files of the finished task that are not in its result, or None.
        ignored: The ignored files with which it started; None without a workspace or install, and from version 0.4.0.
    """

    task: Id
    attempt: Attempt
    state: StateNumber
    exit_code: Annotated[int, Range(0, 255)] | None
    reason: Word
    detail: Sentence
    started_ms: WallMs | None
    ended_ms: WallMs | None
    output_bytes: Offset
    hops: Annotated[tuple[Hop, ...], Count(len(STATES))]
    ahead: Annotated[int, Range(0, QUEUE_MAX)] = 0
    agent: AgentReport | None = None
    result_bytes: ResultOffset = 0
    answers: AnswerRecords = added_later(())
    is_warm: bool = added_later(False)
    notes: Text = added_later("")
    limit_s: Annotated[int, Range(0, TIMEOUT_S_MAX)] = added_later(0)
    is_sandboxed: bool = added_later(False)
    left: LeftOutput | None = added_later(None)
    ignored: IgnoredFiles | None = added_later(None)


@dataclass(frozen=True, slots=True)
class TaskUnknown:
    """Reply that the worker has no such task."""

    task: Id
    attempt: Attempt


@dataclass(frozen=True, slots=True)
class Output:
    """Part of a task's output.

    Attributes:
        offset: Number of bytes of both streams before this part.
        stream: 1 for standard output, 2 for standard error.
        install_bytes: Number of bytes at the start of ``data`` that automatic installs wrote.
        notice_bytes: The same for HiveMesh's own lines, in the first part.
    """

    offset: Offset
    stream: Annotated[int, Range(1, 2)]
    data: Annotated[bytes, Size(1, OUTPUT_BYTES_MAX)]
    install_bytes: Annotated[int, Range(0, OUTPUT_BYTES_MAX)] = 0
    notice_bytes: Annotated[int, Range(0, OUTPUT_BYTES_MAX)] = 0


@dataclass(frozen=True, slots=True)
class OutputGap:
    """Range of a task's output that was discarded because of the size limit."""

    start: Offset
    end: Offset


@dataclass(frozen=True, slots=True)
class OutputNeeded:
    """The requester's repeated report, on the channel of :class:`Follow`, that the worker must not cut the output from
    an offset on; None if the task's caller has gone.
    """

    offset: Offset | None


@dataclass(frozen=True, slots=True)
class Answered:
    """Reply to an answer.

    Attributes:
        reason: Code of the reason why the answer was rejected; empty if it was accepted.
        detail: The reason as a sentence; or the rule that an accepted answer added to the worker's policy, or empty.
        note: Sentence about the effect of an accepted answer, or empty.
    """

    taken: bool
    reason: Word
    detail: Sentence
    note: Sentence = ""


@dataclass(frozen=True, slots=True)
class WaitingBody:
    """Content of a ``waiting`` record: a request for the owner, at most 2 KiB encoded, and encrypted.

    Attributes:
        kind: ``permission``, ``question``, ``task``, ``proposal`` or ``problem``.
        request: 16 bytes, id of the request, for the answer.
        session: Id of the agent's session, or None.
        task: Id of the task, or None.
        requester: Machine that requested the task, or None; it may not answer.
        what: One line that describes the request.
        command: The command to run, with control and bidirectional characters escaped.
        complete: ``command`` is not cut; otherwise other machines may only deny the request.
        digest: Hash of the complete request.
        since_ms: Time of the request.
        of_session: Further fields if an ordinary session asks, else None.
        advice: The hive's advice, or None; only the owner's machines get it.
        cause: Hash of the limit's count for which it waits, or empty. A machine that may speak can accept such a
            proposal.
        asked: Positions of the questions and choices in ``command``, if that is complete.
        dangerous: The gate of a task asks about this call.
        by_own_rules: The gate asks about this call, and only because of the ``ask`` rules of the machine's user.
    """

    kind: Annotated[str, Size(1, 16)]
    request: Id
    session: Annotated[str, Size(1, 64)] | None
    task: Id | None
    requester: Id | None
    what: Annotated[str, Size(0, WHAT_BYTES_MAX)]
    command: Annotated[str, Size(0, SHOWN_BYTES_MAX)]
    complete: bool
    digest: Id32
    since_ms: WallMs
    of_session: SessionRequest | None = added_later(None)
    advice: ItemAdvice | None = added_later(None)
    cause: Annotated[bytes, Size(0, 8)] = added_later(b"")
    asked: QuestionSpans = added_later(())
    dangerous: bool = added_later(False)
    by_own_rules: bool = added_later(False)


@dataclass(frozen=True, slots=True)
class AskCapacity:
    """Question whether a machine would run a task and how busy it is; it does not contain the command.

    Attributes:
        kind: Kind of the task, as in :class:`TaskSpec`.
        repository: 16 bytes, or None.
        timeout_s: Requested running time, in seconds.
        project: Name of the project, because a policy may refer to it; or empty.
        agent: Name of the agent; empty for a command.
        by_agent: An agent submits the task, which may then need approval.
        step: Terms of a task that belongs to a job, or None.
        cluster: Name of the machine's cluster that would run it, or empty.
        login: Name of the agent's login, or empty.
        access: The task's access to the machine.
        has_chosen_timeout: As in :class:`TaskSpec`.
    """

    kind: Annotated[int, Range(1, 255)]
    repository: Id | None
    timeout_s: Annotated[int, Range(1, TIMEOUT_S_MAX)]
    project: Annotated[str, Size(0, 64)] = ""
    agent: Word = ""
    by_agent: bool = False
    step: StepSpec | None = None
    cluster: Word = ""
    login: LoginName = ""
    access: Access = DEFAULT_ACCESS
    has_chosen_timeout: bool = False


ONLY_LOOK = AskCapacity(KIND_RUN, None, 1)
"""The question of a machine that plans no task, for which a worker with a full disk deletes nothing."""


@dataclass(frozen=True, slots=True)
class CardUse:
    """One GPU of a worker, with the number of tasks on it."""

    name: Annotated[str, Size(1, 64)]
    tasks: Annotated[int, Range(0, 10_000)]


@dataclass(frozen=True, slots=True)
class Capacity:
    """Capabilities and load of a machine; a requester that may not run anything there gets only the reason.

    Attributes:
        verdict: ``allow``, ``ask`` or ``deny``.
        detail: Reason for ``deny``.
        system: ``linux`` or ``macos``.
        agents: Available agents.
        gpu: The machine has a GPU for computing.
        slots: Number of tasks that can run at the same time.
        busy: Number of running tasks.
        waiting: Number of tasks in the queue.
        braked: Reason why the task would wait whatever the slots: a hold, a quota or a taken GPU; else empty.
        processors: Number of processors; 0 if the machine tells neither them nor the following.
        idle_pct: Idle processors, in hundredths.
        free_mb: Available memory, in MB; None if unknown.
        quota_pct: Used percentage of the fullest quota of the agent's login; None without a reading.
        has_mirror: The machine has received the repository before.
        has_setup: It has a setup cache for the repository.
        platform: System and processor, such as ``linux-x86_64``; told only to the owner.
        has_sandbox: The task would run in a sandbox; told only to the owner.
        network: The setting ``tasks.network``, for a step.
        brake: Code of ``braked``, for a step.
        has_auto_setup: A step can have automatic setup.
        has_carry: The setting ``tasks.carry`` names files, for a step.
        refusal: Code of the limit at which the machine would refuse the task, such as ``disk_full``; else empty.
            ``detail`` is then the sentence, and ``verdict`` still that of the policy.
        disk_free_mb: Free space for tasks, in MB; told only to the owner.
        allows_others: With ``deny``: the machine runs other tasks of this requester, such as those of one project.
        cards: Its NVIDIA cards for tasks; told only to the owner.
    """

    verdict: Word
    detail: Sentence
    system: Word = ""
    agents: Annotated[tuple[Word, ...], Count(AGENTS_MAX)] = ()
    gpu: bool = False
    slots: Annotated[int, Range(0, 10_000)] = 0
    busy: Annotated[int, Range(0, 10_000)] = 0
    waiting: Annotated[int, Range(0, QUEUE_MAX)] = 0
    braked: Sentence = ""
    processors: Annotated[int, Range(0, 65_535)] = 0
    idle_pct: Annotated[int, Range(0, 6_553_500)] = 0
    free_mb: Annotated[int, Range(0, 1 << 32)] | None = None
    quota_pct: Annotated[int, Range(0, 100)] | None = None
    has_mirror: bool = False
    has_setup: bool = False
    platform: Word = ""
    has_sandbox: bool = False
    brake: Word = ""
    network: Word = ""
    has_auto_setup: bool = False
    has_carry: bool = False
    refusal: Word = ""
    disk_free_mb: Annotated[int, Range(0, 1 << 50)] | None = None
    allows_others: bool = False
    cards: Annotated[tuple[CardUse, ...], Count(CARDS_MAX)] = ()


@dataclass(frozen=True, slots=True)
class Lend:
    """Question whether the worker would accept values for these environment variables, before the task is offered."""

    task: Id
    attempt: Attempt
    names: Annotated[tuple[VariableName, ...], Count(VARIABLES_MAX)]
    as_me: bool = False


@dataclass(frozen=True, slots=True)
class Lent:
    """Reply that the values would be accepted or have been received; or the reason why not."""

    reason: Word = ""
    detail: Sentence = ""


@dataclass(frozen=True, slots=True)
class Values:
    """Values of environment variables, in the order of their names; kept only in memory on both sides."""

    values: Annotated[tuple[Annotated[bytes, Size(0, VALUES_BYTES_MAX)], ...], Count(VARIABLES_MAX)]

    def __repr__(self) -> str:
        return f"Values({len(self.values)} values)"


@dataclass(frozen=True, slots=True)
class Input:
    """Request to send a command's input. The worker answers with :class:`InputTaken` when the command runs."""

    task: Id
    attempt: Attempt


DIRECTIONS_BYTES_MAX = 48 * 1024


@dataclass(frozen=True, slots=True)
class Directions:
    """Words for the running agent of a step. The worker answers with :class:`InputTaken` if it can pass them on."""

    task: Id
    attempt: Attempt
    text: Annotated[str, Size(1, DIRECTIONS_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class InputChunk:
    """Part of a command's input; empty data is its end.

    Attributes:
        offset: Number of bytes of input before this part.
    """

    offset: Offset
    data: Annotated[bytes, Size(0, INPUT_BYTES_MAX)]

    def __repr__(self) -> str:
        return f"InputChunk({self.offset}, {len(self.data)} bytes)"


@dataclass(frozen=True, slots=True)
class InputTaken:
    """Report that the worker needs the input only from an offset on.

    Attributes:
        over: The command gets no more input: it has all, or has closed its standard input.
    """

    offset: Offset
    over: bool = False


@dataclass(frozen=True, slots=True)
class TtyState:
    """Reply to :class:`Input` for a command on a terminal, repeated every second; each :class:`InputChunk` then has
    frames of keys.

    Attributes:
        at_ms: The worker's steady clock.
        drops: Number of times that keys were dropped; later ones pass only if their frame repeats it.
        reason: Reason for the last time.
    """

    at_ms: Annotated[int, Range(0, 1 << 52)]
    drops: Annotated[int, Range(0, (1 << 32) - 1)]
    reason: Word


TASK_TAGS: dict[int, type] = {
    64: Offer,
    65: Follow,
    66: Cancel,
    67: Answer,
    68: TaskReport,
    69: TaskUnknown,
    70: WantPack,
    71: PackChunk,
    72: PackEnd,
    73: Output,
    74: OutputGap,
    75: Answered,
    76: ResultChunk,
    77: ResultTaken,
    78: WantStepFiles,
    79: StepFileChunk,
    80: Withdraw,
    81: FollowStates,
    82: OutputReady,
    83: OutputNeeded,
    92: AskCapacity,
    93: Capacity,
    94: Lend,
    95: Lent,
    96: Values,
    97: Input,
    98: InputChunk,
    99: InputTaken,
    198: TtyState,
    199: Directions,
}
"""Message types by tag. The first four open a channel, so their tags are also the numbers of its purpose."""

TASK_MESSAGES = Registry(TASK_TAGS)

SETUP_PATH = ".hivemesh/setup"
"""Path of a repository's setup script, which runs in a new source tree before the command does."""


def packed_commit(spec: TaskSpec) -> str | None:
    """Return the commit that is sent and cached for a task's tree; it has the tree's files, or their pieces."""
    return spec.git_state or spec.pieces or spec.tree


def has_setup(spec: TaskSpec) -> bool:
    """Return whether a task has a setup script or automatic setup, which count alike for policy, paths and cache."""
    return bool(spec.setup) or spec.auto_setup is not None


def seconds_or_none(limit_s: int) -> int | None:
    """Return a running time, or None for ``NO_LIMIT_S``."""
    return None if limit_s == NO_LIMIT_S else limit_s


def is_trusted_command(spec: TaskSpec) -> bool:
    """Return whether a task is a plain run on the worker itself, without ``--isolated``."""
    return not (spec.agent or spec.step or spec.terminal or spec.cluster or spec.access.isolated)


def leading_assignments(argv: Sequence[bytes]) -> list[bytes]:
    """List the words ``NAME=value`` at the start of a command."""
    return list(takewhile(re.compile(rb"[A-Za-z_]\w*=").match, argv))


def program_words(argv: Sequence[bytes]) -> tuple[bytes, ...]:
    """Return a command from its program on, without a leading ``env NAME=value``."""
    if argv and argv[0] == b"env":
        return tuple(argv[1 + len(leading_assignments(argv[1:])) :] or argv)
    return tuple(argv)


def is_from_plain_folder(spec: TaskSpec) -> bool:
    """Return whether a task's tree comes from a folder without git."""
    return spec.extra_files is not None and spec.extra_files.is_plain_folder


def login_in(spec: TaskSpec) -> str:
    """Return the name of the login that a task or terminal has chosen; empty for the usual one."""
    named = spec.agent or spec.terminal
    return named.login if named else ""


def choice_in(spec: TaskSpec) -> str:
    """Name what a task or terminal chooses that only a person may; empty if there is nothing."""
    return "options after --" if spec.terminal and spec.terminal.options else "--login" if login_in(spec) else ""


def has_result(spec: TaskSpec) -> bool:
    """Return whether a task can have a result at its end; the changes of a terminal are collected on request."""
    return (
        spec.terminal is None
        and not (spec.step and spec.step.drops_changes)
        and (spec.tree is not None or bool(spec.artifacts))
    )
