"""Converts the commits in the answer about a session's changes to JSON."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypedDict

from node.base.messages.sessions import DiffPart


class ShownCommit(TypedDict):
    """A commit of a session, as ``diff --json`` prints it."""

    commit: str
    subject: str
    diff: str
    cut: bool


def commits_json(parts: Iterable[DiffPart]) -> list[ShownCommit]:
    """Join each commit with the pieces of its patch."""
    commits: list[ShownCommit] = []
    for part in parts:
        if part.kind == "commit":
            commit, _, subject = part.text.partition(" ")
            commits.append(ShownCommit(commit=commit, subject=subject, diff="", cut=False))
        elif commits and part.kind == "patch":
            commits[-1]["diff"] += part.text
        elif commits and part.kind == "patch_cut":
            commits[-1]["cut"] = True
    return commits
