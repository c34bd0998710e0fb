"""Validation of a terminal's description, on the machine where it is typed and on the one that opens it."""

from __future__ import annotations

import re

from mesh.base.errors import BAD_NAME, Usage
from node.base.agents.catalog import TERMINAL_AGENTS, terminal_part
from node.base.agents.registry import refusal
from node.base.messages.tasks import KIND_TERMINAL, TaskSpec
from node.base.messages.terminals import (
    NAME_BYTES_MAX,
    OPTIONS_BYTES_MAX,
    OPTIONS_MAX,
    PATH_BYTES_MAX,
    SHELL,
    TerminalSpec,
)
from node.tasks.state.agent_spec import AgentRequest, check_choices

TERMINALS_MAX = 64
"""Terminals of one machine, ended ones included; a further one is refused."""


def is_session_id(text: str) -> bool:
    """Return whether a text can be given to an agent as the id of a session."""
    return re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_-]{0,63}", text) is not None


def agent_of(spec: TaskSpec) -> str:
    """Return the agent that a task or terminal starts; empty for a command or a shell."""
    named = spec.agent or spec.terminal
    return "" if named is None or named.agent == SHELL else named.agent


def check_name(name: str) -> None:
    """Check the name of a terminal.

    Raises:
        Usage: It could not be shown, or not be typed as an ID.
    """
    if (
        not name
        or not name.isprintable()
        or name != name.strip()
        or name[0] == "-"
        or ":" in name
        or len(name.encode()) > NAME_BYTES_MAX
    ):
        hint = f"use up to {NAME_BYTES_MAX} bytes of text without a colon, and begin with neither a dash nor a space"
        raise Usage(f"{name[:40]!r} cannot be the name of a terminal", hint=hint)


def check_terminal(spec: TerminalSpec) -> None:
    """Check the description of a terminal.

    Raises:
        Usage: A value is invalid, or does not go with another one.
    """
    if spec.name:
        check_name(spec.name)
    of_agents = {"--prompt": spec.prompt, "--model": spec.model, "--effort": spec.effort, "--resume": spec.resume}
    of_agents |= {"--login": spec.login, "what follows --": " " * len(spec.options)}
    if spec.agent != SHELL:
        if spec.agent not in TERMINAL_AGENTS:
            raise Usage(refusal(spec.agent, "terminal"))
        request = AgentRequest(spec.prompt or "-", spec.agent, spec.model, spec.effort, login=spec.login)
        check_choices(request, takes_effort=terminal_part(spec.agent).takes_effort)
    elif option := next((option for option, value in of_agents.items() if value), ""):
        raise Usage(f"{option} is for an agent, not for a shell", hint="use --agent claude or --agent codex")
    if re.search("[\0\ud800-\udfff]", options := "".join(spec.options)):
        raise Usage("the agent's options are not UTF-8 text")
    if len(spec.options) > OPTIONS_MAX or len(options.encode()) > OPTIONS_BYTES_MAX:
        raise Usage(
            f"the agent's options have more than {OPTIONS_MAX} words or {OPTIONS_BYTES_MAX >> 10} KiB",
            hint="put them into the agent's settings",
        )
    if spec.resume and not is_session_id(spec.resume):
        raise Usage(
            f"{spec.resume[:40]!r} is not the id of a session", reason=BAD_NAME, hint="see hivemesh fleet --all"
        )
    if b"\0" in spec.path or len(spec.path) > PATH_BYTES_MAX or spec.path[:1] not in (b"", b"/", b"~"):
        raise Usage("that is not the path of a folder", hint="begin it with / or ~")
    if not (spec.worktree + spec.start).isprintable():
        raise Usage("the name of a branch or commit contains a character that is not allowed")
    if spec.start and not spec.worktree:
        raise Usage("--from needs a new work tree", hint="add --worktree BRANCH")


def is_valid_terminal(spec: TaskSpec) -> bool:
    """Return whether a received specification is either no terminal, or a valid one whose approval request shows all
    that it does.
    """
    terminal = spec.terminal
    if terminal is None:
        return spec.kind != KIND_TERMINAL
    try:
        check_terminal(terminal)
    except Usage:
        return False
    if terminal.own_tree != (spec.tree is not None) or (
        terminal.own_tree and (terminal.path or terminal.worktree or terminal.resume)
    ):
        return False
    return spec.kind == KIND_TERMINAL and not (
        spec.env or spec.artifacts or spec.partition_s or (spec.setup and not spec.tree)
    )
