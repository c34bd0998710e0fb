"""A request to run something on another machine, and what it becomes on its way to a task."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path

from mesh.base.names import NodeId
from node.base.git.history import History
from node.base.git.untracked import UntrackedFile
from node.base.messages.access import DEFAULT_ACCESS, Access
from node.base.messages.agents import AgentSpec
from node.base.messages.place import IN_TOP
from node.base.messages.private_paths import USUAL_UMASK
from node.base.messages.tasks import FOLDER_BYTES_MAX, TtySpec
from node.base.messages.terminals import TerminalSpec
from node.base.operations.caller import CallingAgent
from node.base.operations.questions import NO_ANSWERS, Answers
from node.tasks.state.differences import Files
from node.tasks.state.task import Task


class Use(Enum):
    """The kinds of tasks."""

    COMMAND = auto()
    """A command of the person, from a shell, a script or a screen."""
    AGENTS_COMMAND = auto()
    DELEGATE = auto()
    """An agent that the person starts or continues."""
    OTHER = auto()
    """A task that gets no ignored file by the answer, such as a job, or one whose caller may not read them."""


@dataclass(frozen=True, slots=True)
class RunRequest:
    """A user's request to run a command or an agent on another machine.

    Attributes:
        node: Machine that runs the task.
        argv: Command and arguments; surrogates stand for bytes that are not UTF-8.
        cwd: Absolute path of the user's current directory, or None.
        tree: Send the tree of the repository that contains ``cwd``.
        setup: Run the tree's setup script or automatic setup first.
        setup_yes: The user agrees to the content of that setup script.
        ref: Commit to send instead of the work tree; empty sends the work tree.
        timeout_s: 1 second to 30 days, or None for this machine's default; the worker's own limit applies too.
        yes: Send untracked files without asking.
        detach: Wait for the machine for days instead of ten seconds.
        env: Environment variables for the command, with their values.
        takes_input: The command's standard input is sent while it runs.
        agent: Specification of an agent task, which runs instead of a command.
        artifacts: Patterns of further files to return, ignored ones included, relative to ``cwd``.
        calling_agent: Agent that makes the request, whose limits apply; None for a user.
        tty: Gives a command that takes input a pseudo-terminal.
        terminal: Terminal to open; without ``tree``, the repository of ``cwd`` is only named.
        cluster: Name of the cluster of ``node`` that runs it, or empty.
        auto_setup: ``--auto-setup`` is given.
        asks_again: The clone's answer is forgotten first.
        ignored: True for ``--send-ignored``, False for no ignored files, None to follow the clone's answer.
        answers: The caller's answers to questions.
        workspace: ``warm``, ``fresh``, or empty to follow the answer stored for the clone.
        history: How much history goes with the tree.
        access: The task's access to the worker.
        with_paths: Further files and folders to send, absolute or from ``cwd``.
        keep_dirty: Git on the worker shows the branch, index and uncommitted changes that it shows here.
        umask: The person's; files with fewer rights than it gives stay private.
        shard: With ``--split``, the number of this part, from 1, and the count of parts.
        agreed_paths: Further files and folders that the clone's answers send, as absolute paths.
        unreadable: The agreed files that the calling agent may not read, from the top of the work tree.
        compares: The ignored files that are not sent are listed.
        is_repeated: Several tasks follow each other on the machine, so they get a kept workspace without an option.
        without_folder: Where the command starts if the worker lacks its folder.
        where: The requirements, if ``node`` was chosen for ``any`` and the task may move; else None.
        shell: Those of the caller's variables that describe its place.
        git_variables: Those that git sets for a hook.
    """

    node: NodeId
    argv: Sequence[str]
    cwd: Path | None = None
    tree: bool = True
    ref: str = ""
    setup: bool = True
    setup_yes: bool = False
    timeout_s: int | None = None
    yes: bool = False
    detach: bool = False
    env: Mapping[str, bytes] = field(default_factory=dict)
    takes_input: bool = False
    agent: AgentSpec | None = None
    artifacts: tuple[str, ...] = ()
    calling_agent: CallingAgent | None = None
    tty: TtySpec | None = None
    terminal: TerminalSpec | None = None
    cluster: str = ""
    auto_setup: bool = False
    asks_again: bool = False
    ignored: bool | None = False
    answers: Answers = NO_ANSWERS
    workspace: str = ""
    history: History = "auto"
    access: Access = DEFAULT_ACCESS
    with_paths: tuple[str, ...] = ()
    keep_dirty: bool = False
    umask: int = USUAL_UMASK
    shard: tuple[int, int] | None = None
    agreed_paths: tuple[str, ...] = ()
    unreadable: tuple[str, ...] = ()
    compares: bool = False
    is_repeated: bool = False
    without_folder: int = IN_TOP
    shell: Mapping[str, str] = field(default_factory=dict)
    git_variables: Mapping[str, str] = field(default_factory=dict)
    where: tuple[str, ...] | None = None

    @property
    def use(self) -> Use:
        """The kind of its task."""
        is_plain = not (self.cluster or self.ref or self.access.isolated or self.terminal)
        if not is_plain or self.ignored is False or self.answers.is_limited:
            return Use.OTHER
        if self.calling_agent:  # The agent of a task may not read this machine's files.
            return Use.OTHER if self.agent or self.calling_agent.task else Use.AGENTS_COMMAND
        return Use.DELEGATE if self.agent else Use.COMMAND


@dataclass(frozen=True, slots=True)
class SubmittedTask:
    """A recorded task that is being sent.

    Attributes:
        untracked: Untracked files that are sent with it.
        notes: Notes for the user, one line each.
        left_out: The line, if any, that names what its agent has at home and not in the task.
        unsent: The ignored files that it does not get; None if they were not listed.
        not_in_folder: If it gets its folder as it is, the reason for each path that is left out.
    """

    task: Task
    untracked: tuple[UntrackedFile, ...]
    notes: tuple[str, ...]
    left_out: tuple[str, ...] = ()
    unsent: Files | None = None
    not_in_folder: Mapping[str, str] | None = None


def has_files_for_agents(task: Task, caller: CallingAgent) -> bool:
    """Check that a task's further files were chosen for an agent. Those of a person's command may be denied to it."""
    extra = task.spec.extra_files
    if extra is None:
        return True
    if extra.is_whole and extra.names == ["."]:  # The folder as it is, or the agreed builds.
        return bool(task.spec.agent or task.agent_depth)
    is_agents_command = task.agent_depth > 0 and task.spec.agent is None
    return is_agents_command and not caller.task and extra.names == extra.lasting_names


def folder_in(top: Path, cwd: Path) -> bytes:
    """Return the user's current directory relative to the work tree; the top if that path is too long to send."""
    inside = os.path.relpath(os.path.realpath(cwd), os.path.realpath(top))
    folder = b"" if inside.partition("/")[0] in (".", "..") else os.fsencode(inside)
    return folder if len(folder) <= FOLDER_BYTES_MAX else b""
