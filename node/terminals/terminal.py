"""Terminal value, the same for this machine's terminals and those of others, and the names by which users find one."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from itertools import count

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from mesh.base.names import NodeId
from mesh.base.printable import truncate
from node.base.messages.terminals import NAME_BYTES_MAX, SHELL
from node.tasks.state.task import Task

PREFIX_CHARS_MIN = 4
"""Characters of an id that find a terminal, so that a mistyped short name matches none."""


class NoSuchTerminal(Usage):
    """No terminal has the given name or id."""

    kind = "unknown_terminal"


@dataclass(frozen=True, slots=True)
class Terminal:
    """A terminal on one of the owner's machines.

    Attributes:
        id: Id of its task, 26 characters.
        agent: ``claude``, ``codex`` or ``shell``.
        state: State of its task; ``lost`` after a reboot.
        opener: Machine that opened it.
        cwd: Folder in which its program started, on its machine's disk.
        worktree: Path of the work tree that was made for it, or empty.
        branch: Branch of that work tree.
        session: Id of the last agent session in it, or empty.
        has_session: An agent runs in it now, perhaps one that was started in its shell.
        own_tree: It works in a tree that its opener sent.
        attached: Number of its viewers.
        by_agent: An agent opened it.
        attempt: 1, and one more after each restart.
        since_ms: Time of the last change of its state.
        dialog: The question of a dialog that its agent shows and for which no hook waits, or empty.
    """

    id: str
    node: NodeId
    name: str
    agent: str
    state: str
    opener: NodeId
    project: str = ""
    cwd: str = ""
    worktree: str = ""
    branch: str = ""
    session: str = ""
    has_session: bool = False
    own_tree: bool = False
    attached: int = 0
    sandboxed: bool = False
    by_agent: bool = False
    attempt: int = 1
    exit_code: int | None = None
    created_ms: int = 0
    since_ms: int = 0
    dialog: str = ""

    @property
    def alive(self) -> bool:
        """True until its program has ended."""
        return self.state in ("starting", "running")

    def check_alive(self) -> None:
        """Refuse a terminal whose program has ended."""
        if not self.alive:
            hint = f"hivemesh terminal restart {self.id[:12]}"
            raise Refused(f"the program in {self.name} has ended", reason="ended", hint=hint)


def terminal_of(
    task: Task, node: NodeId, opener: NodeId, *, has_session: bool, attached: int = 0, dialog: str = ""
) -> Terminal:
    """Return the terminal of a task that this machine has opened; the machines are given by their present keys."""
    spec, state = task.spec.terminal, task.terminal
    assert spec is not None
    assert state is not None
    return Terminal(
        task.text_id,
        node,
        state.name,
        spec.agent,
        task.state,
        opener,
        project=state.project,
        cwd=os.fsdecode(state.cwd),
        worktree=os.fsdecode(state.worktree),
        branch=state.branch or spec.worktree,
        session=state.session,
        has_session=not task.final and (has_session or spec.agent != SHELL),
        own_tree=spec.own_tree,
        attached=attached,
        sandboxed=state.sandboxed,
        by_agent=task.agent_depth > 0,
        attempt=state.attempt,
        exit_code=task.exit_code,
        created_ms=task.created_ms,
        since_ms=task.hops[-1].at_ms,
        dialog=dialog,
    )


def matching(text: str, terminals: Sequence[Terminal], here: NodeId) -> list[Terminal]:
    """List the terminals that a text may mean. A whole id goes before a name, a name here before one elsewhere, that
    before a prefix.
    """
    typed = text.strip().casefold()
    named = [one for one in terminals if one.name.casefold() == typed]
    running = {one.session for one in named if one.alive and one.session}
    named = [one for one in named if one.alive or one.session not in running]  # A name follows a moved session.
    prefix = typed if len(typed) >= PREFIX_CHARS_MIN else None
    of_session = [one for one in terminals if prefix and one.session.startswith(prefix)]
    of_session = [one for one in of_session if one.alive] or of_session
    return (
        [one for one in terminals if one.id == typed]
        or [one for one in named if one.node == here]
        or named
        or [one for one in terminals if one in of_session or (prefix and one.id.startswith(prefix))]
    )


def free_name(wish: str, taken: Collection[str]) -> str:
    """Make a valid name of a text, with a number if another terminal has it."""
    stem = truncate(re.sub(r"[^\w./-]+", "-", wish).strip("-"), NAME_BYTES_MAX - 4) or SHELL
    folded = {name.casefold() for name in taken}
    return next(
        name for number in count(1) if (name := stem if number == 1 else f"{stem}-{number}").casefold() not in folded
    )


def error_of(reason: str, message: str, hint: str = "") -> MeshError:
    """Convert the reason and text of another machine's failure to the error that it was there."""
    family = {"usage": Usage, NoSuchTerminal.kind: NoSuchTerminal, OurFault.kind: OurFault, "": OurFault}.get(reason)
    return family(message, hint=hint) if family else Refused(message, reason=reason, hint=hint)
