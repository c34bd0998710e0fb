"""Replies about rules and lessons, and about a model's reading of a person's messages."""

from __future__ import annotations

from typing import TypedDict

RestoredNote = TypedDict("RestoredNote", {"project": str, "restored": str})
StarterRules = TypedDict("StarterRules", {"id": str})


class MessagesRead(TypedDict):
    """The last run for a project and one login; ``trouble`` says why the latest try gave nothing."""

    project: str
    agent: str
    last_run: str | None
    next_run: str | None
    messages: int
    sessions_left_out: int
    trouble: str | None


class LessonRepeats(TypedDict):
    """The sessions that a model has read, and those in which the person said a lesson.

    ``since`` has only sessions that began with the lesson; ``is_enough`` says that they allow a judgement.
    """

    said_before: int
    read_before: int
    said_since: int
    read_since: int
    is_enough: bool


class ProjectMessages(TypedDict):
    """A project, with the ids of the inbox items that ask for the consent and that hold its proposals."""

    project: str | None
    offer: str | None
    proposals: str | None
    read: list[MessagesRead]
