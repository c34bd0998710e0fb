"""The arguments of ``run``, ``delegate`` and ``apply``.

A node ignores an argument that it does not know, so a misspelt one would silently drop a limit. mypy checks the senders
against these types, and tests check the node's reads. They reject no request.
"""

from __future__ import annotations

from typing import TypedDict

_Keywords = TypedDict("_Keywords", {"with": list[str]}, total=False)


class QuestionAnswer(TypedDict):
    """The answer to a question: one of its choices, and for ``choose`` the picked paths."""

    choice: str
    paths: list[str]


class _QuestionArgs(TypedDict, total=False):
    """The arguments that answer questions; see :mod:`node.base.operations.questions`."""

    asks: bool
    limited: bool
    answers: dict[str, QuestionAnswer]
    agreed: list[str]


class TaskArgs(_Keywords, _QuestionArgs, total=False):
    """The arguments of a call that starts a task. Most are named after their option."""

    node: str
    cwd: str | None
    detach: bool
    timeout: str
    where: list[str]
    yes: bool
    # A command, and the place in which it was typed.
    argv: list[str]
    shell: list[str]
    git_variables: list[str]
    variables: list[str]
    umask: int
    cols: int
    rows: int
    term: str
    # An agent.
    prompt: str
    agent: str
    model: str | None
    effort: str
    login: str
    budget_usd: str | None
    allow: list[str]
    auto: bool
    # Files and access.
    tree: bool
    ignored: bool
    ref: str | None
    history: str
    artifacts: list[str]
    apply: bool
    warm: bool
    fresh: bool
    keep_dirty: bool
    env: list[str]
    as_me: bool
    isolated: bool
    reach: list[str]
    gpu: bool
    auto_setup: bool
    ask_setup: bool
    no_setup: bool
    # Several machines, or several runs.
    all: bool
    split: bool
    parts: int
    fail_fast: bool
    port: int | None
    local_port: int
    later_part: bool
    # Confirmations.
    send_anyway: bool
    empty_folder: bool
    # The notes and events that the caller shows.
    compare: bool
    python_environment: str
    in_words: bool
    once: bool
    live: bool


class ApplyArgs(_QuestionArgs, total=False):
    """The arguments of ``apply``; ``seen`` is the tree that a person has agreed to."""

    task: str
    cwd: str
    undo: bool
    branch: str
    yes: bool
    yes_executes: bool
    ignore_claims: bool
    markers: bool
    after_run: bool
    seen: str
