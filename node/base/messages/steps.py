"""Message fields for the tasks of jobs: the terms of a step, the files for its home, and what comes back from there."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Size, added_later
from node.base.messages.agents import COST_MICRO_MAX
from node.base.messages.auto_setup import AutoSetup

FILES_MAX = 256
"""Files that are put into the home of one task."""
FILES_BYTES_MAX = 32 << 20
"""Bytes of these files together; a task with more is not submitted."""
CONTEXT_TOKENS_MAX = 1 << 32
"""Highest number of tokens in a context that a report can contain."""
LETTERS_MAX = 8
"""Files that come back from the home of one task."""
LETTER_BYTES_MAX = 256 * 1024
"""Bytes of a letter; of a larger one, one more byte comes back, so that its reader can tell."""
REPORT_BYTES_MAX = LETTERS_MAX * (LETTER_BYTES_MAX + 1024)
"""Bytes of an encoded :class:`StepReport`."""
CHUNK_BYTES_MAX = 56 * 1024
"""Bytes of a step's files or report in one message."""
COMMANDS_BYTES_MAX = 16 << 10
"""Bytes of all commands in a job that an agent starts; a job with more is refused."""
SETUPS_MAX = 32
"""Other commits whose cached setups may serve a step; for older ones, the setup runs again."""

FileName = Annotated[str, Size(1, 200)]
Seconds = Annotated[int, Range(0, 1 << 22)]


@dataclass(frozen=True, slots=True)
class SecondSandbox:
    """Setup of the sandbox in which a read-only agent can have commands run; the fields are those of a task."""

    setup: Annotated[bytes, Size(0, 32)] = b""
    auto_setup: AutoSetup | None = None


@dataclass(frozen=True, slots=True)
class StepSpec:
    """Terms of a task that belongs to a job.

    Attributes:
        action: Id of the engine's action.
        title: Start of the job's goal or name.
        platform: Platform of the worker, as it told it.
        note: Sentence for the user about the choice of the agent.
        letters: Names of the files in its home that come back.
        read_only: The agent has only programs that read, and no setup script runs.
        is_unproved: Nobody agreed to the command or setup script: it needs a sandbox and gets no carried files.
        drops_changes: It has no result.
        is_begun: It continues begun work, and passes a hold.
        tool_calls: With ``polite_s``, the budget at which the agent is told to finish; 0 for none.
        stall_s: Time without any sign of work after which the agent is ended; 0 for none.
        second_sandbox: None if a read-only agent can have nothing run.
        shares_setup: Its tree is the user's own, so what its setup makes may serve other trees.
        without_cache: The setup runs anew, and the cached one is dropped.
        setup_may_fail: The agent starts even if the setup fails.
        names_test: The agent's report must name its new test.
        has_carry: The worker told that it adds files of its own to trees.
        setups_of: Commits of the same job whose cached setups may serve it, the best first.
        commands: All commands that the agent which started the job has chosen, for a request for approval.
    """

    job: Annotated[str, Size(1, 64)]
    step: Annotated[str, Size(0, 100)] = ""
    action: Annotated[str, Size(0, 300)] = ""
    title: Annotated[str, Size(0, 80)] = ""
    platform: Annotated[str, Size(0, 32)] = ""
    note: Annotated[str, Size(0, 400)] = ""
    letters: Annotated[tuple[FileName, ...], Count(LETTERS_MAX)] = ()
    read_only: bool = False
    is_unproved: bool = False
    drops_changes: bool = False
    is_begun: bool = False
    tool_calls: Annotated[int, Range(0, 1 << 20)] = 0
    polite_s: Seconds = 0
    stall_s: Seconds = 0
    second_sandbox: SecondSandbox | None = added_later(None)
    shares_setup: bool = added_later(False)
    without_cache: bool = added_later(False)
    setup_may_fail: bool = added_later(False)
    has_carry: bool = added_later(False)
    names_test: bool = added_later(False)
    setups_of: Annotated[tuple[Annotated[str, Size(40, 64)], ...], Count(SETUPS_MAX)] = added_later(())
    commands: Annotated[str, Size(0, COMMANDS_BYTES_MAX)] = added_later("")

    @property
    def label(self) -> str:
        """The task's name in lists, since its prompt begins like that of every other step."""
        return ": ".join(filter(None, (self.title or "a job", self.step)))


@dataclass(frozen=True, slots=True)
class HomeFile:
    """A file by its path in a task's home."""

    name: FileName
    data: Annotated[bytes, Size(0, FILES_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class StepFiles:
    """Files for the home of a task."""

    files: Annotated[tuple[HomeFile, ...], Count(FILES_MAX)] = ()


@dataclass(frozen=True, slots=True)
class StepReport:
    """Letters of an agent that has ended, and facts from its conversation.

    Attributes:
        model: Model of its last reply.
        context_pct: Used share of the model's context; None if unknown.
        outside: The first tool call that read text from outside the repository, or empty.
        cost_micro: Cost of its tokens, for an agent that states none; a model without a price counts at the highest, as
            a budget needs.
    """

    letters: Annotated[tuple[HomeFile, ...], Count(LETTERS_MAX)] = ()
    model: Annotated[str, Size(0, 100)] = ""
    context_pct: Annotated[int, Range(0, 100)] | None = None
    outside: Annotated[str, Size(0, 300)] = ""
    cost_micro: Annotated[int, Range(0, COST_MICRO_MAX)] | None = None
    context_tokens: Annotated[int, Range(0, CONTEXT_TOKENS_MAX)] | None = None


@dataclass(frozen=True, slots=True)
class WantStepFiles:
    """Request for the files of an offered step, before its tree. It also shows that the worker knows the terms of
    steps.

    Attributes:
        of_agent: The request is for the configuration of any task's agent, which comes first.
    """

    of_agent: bool = False


@dataclass(frozen=True, slots=True)
class StepFileChunk:
    """Part of an encoded :class:`StepFiles` for the worker, or of a :class:`StepReport` from it; empty data
    is the end.
    """

    data: Annotated[bytes, Size(0, CHUNK_BYTES_MAX)]
