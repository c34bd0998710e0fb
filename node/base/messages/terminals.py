"""Messages between nodes about terminals: tags 160 to 169. A terminal is opened by the offer of a task."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Range, Registry, Size, added_later
from node.base.messages.agents import LoginName
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.messages.transfer import ResultChunk, ResultTaken

SHELL = "shell"
NAME_BYTES_MAX = 64
"""Bytes of a terminal's name; a longer one is a usage error."""
PATH_BYTES_MAX = 4_096
"""Bytes of the path of a terminal's folder; a longer one is a usage error."""
OPTIONS_MAX = 64
"""Words after ``--`` that ``terminal new`` gives to the agent; more are a usage error."""
OPTIONS_BYTES_MAX = 8 * 1024
"""Bytes of those words together; more are a usage error."""
CELLS_MAX = 10_000
"""Columns, and rows, that a message can contain."""
DIALOG_BYTES_MAX = 100
"""Bytes of a dialog's question in the record of its terminal; the inbox has all of it."""
ANSWERERS_MAX = 20
"""Machines of ``sessions.answer_from`` that are published; with more, every machine is offered the actions and may be
refused.
"""
SET_ASIDE_NAMES_MAX = 32
"""Files that `rm` of a terminal names of those it has set aside; `hivemesh undo` on its machine has all."""

Name = Annotated[str, Size(0, NAME_BYTES_MAX)]
SessionId = Annotated[str, Size(0, 64)]
PathBytes = Annotated[bytes, Size(0, PATH_BYTES_MAX)]
GitName = Annotated[str, Size(0, 256)]
CommitId = Annotated[str, Size(0, 64)]
Cells = Annotated[int, Range(1, CELLS_MAX)]
Text = Annotated[str, Size(0, 1_024)]
_Time = Annotated[int, Range(0, (1 << 47) - 1)]


@dataclass(frozen=True, slots=True)
class TerminalSpec:
    """Description of a terminal to open.

    Attributes:
        agent: ``claude``, ``codex`` or ``shell``.
        name: Its name; empty to have one chosen.
        prompt: First message to the agent, or empty; a restart does not repeat it.
        resume: Id of a session of that machine to continue, or empty.
        fork: Continue that session under a new id.
        own_tree: It works in the task's own tree, inside the sandbox where the machine has one.
        path: Otherwise its folder, absolute or below ``~``; empty for the checkout of the task's repository, or the
            home folder.
        worktree: Branch for a new work tree of that folder's repository, or empty.
        start: Commit at which a new branch starts; empty for HEAD.
        login: Name of one of the machine's logins; empty for its usual one.
        options: The agent's own options, for each of its starts.
        no_setup: The setup script of the new work tree is not run.
        no_guess: Unused.
    """

    agent: Annotated[str, Size(1, 32)]
    name: Name = ""
    prompt: Annotated[str, Size(0, PROMPT_BYTES_MAX)] = ""
    model: Annotated[str, Size(0, 100)] = ""
    effort: Annotated[str, Size(0, 32)] = ""
    resume: SessionId = ""
    fork: bool = False
    own_tree: bool = False
    path: PathBytes = b""
    worktree: GitName = ""
    start: GitName = ""
    login: LoginName = added_later("")
    options: Annotated[tuple[Annotated[str, Size(0, OPTIONS_BYTES_MAX)], ...], Count(OPTIONS_MAX)] = added_later(())
    no_setup: bool = added_later(False)
    no_guess: bool = added_later(False)


@dataclass(frozen=True, slots=True)
class TerminalOrder:
    """Request to act on a terminal.

    Attributes:
        act: ``rename``, ``restart``, ``kill``, ``rm``, ``check`` that it exists, or ``collect`` for the changes in its
            own tree. To the machine that sent that tree: ``waits``, ``dismiss`` or ``branch``.
        name: The new name.
        worktree: Remove its work tree too.
        force: Remove it although it has work that is stored nowhere else.
    """

    terminal: Id16
    act: Annotated[str, Size(1, 16)]
    name: Name = ""
    worktree: bool = False
    force: bool = False


@dataclass(frozen=True, slots=True)
class OrderDone:
    """Reply that an order was carried out.

    Attributes:
        kept: Ref with the uncommitted work of a removed work tree, the new branch, the hash of what waits, or empty.
        copy: Id of the copy of what a removal has set aside, or empty.
        files: The first of its files; for a branch, notes on what it lacks.
    """

    kept: Text = ""
    copy: Annotated[str, Size(0, 64)] = ""
    files: Annotated[tuple[Text, ...], Count(SET_ASIDE_NAMES_MAX)] = ()


@dataclass(frozen=True, slots=True)
class OrderFailed:
    """Reply that an order was not carried out.

    Attributes:
        reason: Code of a refusal; ``usage`` for a mistake in the order; empty for a failure.
    """

    reason: Annotated[str, Size(0, 32)]
    message: Text
    hint: Text = ""


@dataclass(frozen=True, slots=True)
class TerminalBody:
    """Body of the record of a terminal; the fields are those of :class:`node.terminals.terminal.Terminal`."""

    id: Id16
    name: Name
    agent: Annotated[str, Size(1, 32)]
    state: Annotated[str, Size(1, 16)]
    opener: Id16
    project: Name
    cwd: Annotated[str, Size(0, 256)]
    branch: Annotated[str, Size(0, 128)]
    session: SessionId
    has_session: bool
    own_tree: bool
    sandboxed: bool
    by_agent: bool
    attempt: Annotated[int, Range(1, 1 << 32)]
    attached: Annotated[int, Range(0, 1_000)]
    exit_code: Annotated[int, Range(0, 255)] | None
    created_ms: _Time
    since_ms: _Time
    dialog: Annotated[str, Size(0, DIALOG_BYTES_MAX)] = added_later("")


@dataclass(frozen=True, slots=True)
class AccessBody:
    """Body of the record with a machine's ``terminals.allow`` and ``sessions.answer_from``, from which others derive
    the actions that they offer.

    Attributes:
        more: Further machines are named.
    """

    allow: Annotated[str, Size(1, 16)]
    answer_from: Annotated[tuple[Id16, ...], Count(ANSWERERS_MAX)]
    more: bool


TERMINAL_TAGS: dict[int, type] = {
    160: TerminalOrder,
    161: OrderDone,
    162: OrderFailed,
    163: ResultChunk,
    164: ResultTaken,
}
TERMINAL_MESSAGES = Registry(TERMINAL_TAGS)
