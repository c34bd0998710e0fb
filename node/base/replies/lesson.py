"""Replies about a model's reading of a person's messages."""

from __future__ import annotations

from typing import TypedDict


class MessagesRead(TypedDict):
    """The last run for a project and one login; ``trouble`` says why the latest try gave nothing."""

    project: str
    agent: str
    last_run: str | None
    next_run: str | None
    messages: int
    sessions_left_out: int
    trouble: str | None


class ProjectMessages(TypedDict):
    """A project, with the ids of the inbox items that ask for the consent and that hold its proposals."""

    project: str | None
    offer: str | None
    proposals: str | None
    read: list[MessagesRead]
