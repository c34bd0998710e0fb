"""The arguments of ``run``, ``delegate`` and ``apply``.

A node ignores an argument that it does not know, so a misspelt one would silently drop a limit. mypy checks the senders
against these types, and tests check the node's reads. They reject no request.
"""

from __future__ import annotations

from typing import TypedDict

_Keywords = TypedDict("_Keywords", {"with": list[str]}, total=False)


class TaskArgs(_Keywords, total=False):
    """The arguments of a call that starts a task. Most are named after their option."""

    node: str
    cwd: str | None
    detach: bool
    timeout: str
    where: list[str]
    yes: bool
    # A command, and the place in which it was typed.
    argv: list[str]
    typed: bool
    shell: list[str]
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
    ref: str | None
    history: str
    artifacts: list[str]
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
    # The questions that the caller can ask, and the answers.
    may_ask: bool
    may_offer: bool
    may_ask_as_me: bool
    may_install: bool
    must_not_install: bool
    may_send: bool
    must_not_send: bool
    may_share: bool
    may_set_up: bool
    send_anyway: bool
    empty_folder: bool
    always_with: list[str]
    always_reach: list[str]
    auto_answer: bool
    as_me_answer: bool
    builds: bool
    builds_yes: list[str]
    builds_no: list[str]
    # Only the command of an earlier version sends these.
    always_auto: bool
    always_as_me: bool
    # The notes and events that the caller shows.
    compare: bool
    python_environment: str
    in_words: bool
    once: bool
    live: bool


class ApplyArgs(TypedDict, total=False):
    """The arguments of ``apply``; ``seen`` is the tree that a person has agreed to."""

    task: str
    cwd: str
    undo: bool
    branch: str
    yes: bool
    yes_executes: bool
    ignore_claims: bool
    seen: str
