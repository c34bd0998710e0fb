"""The field ``git`` of a row of ``fleet`` as text, the same in tables and on the full screen."""

from __future__ import annotations

from typing import Literal

from node.base import replies

COUNTS: tuple[tuple[Literal["ahead", "behind", "changed", "untracked", "conflicts"], str, str], ...] = (
    ("ahead", "↑", "ahead"),
    ("behind", "↓", "behind"),
    ("changed", "~", "changed"),
    ("untracked", "?", "untracked"),
    ("conflicts", "!", "in conflict"),
)
"""Field, mark and words of each number."""


def git_branch(git: replies.GitState) -> str:
    """Return the branch, or a text that no branch can be named."""
    return str(git["branch"] or "(detached HEAD)")


def git_marks(git: replies.GitState) -> str:
    """Format the numbers briefly, such as ``↑2 ~3 ?1``."""
    return " ".join(f"{mark}{git[field]}" for field, mark, _ in COUNTS if git[field]) or "clean"


def git_words(git: replies.GitState) -> str:
    """Format the numbers in words, such as ``2 ahead, 3 changed``."""
    return ", ".join(f"{git[field]} {words}" for field, _, words in COUNTS if git[field]) or "clean"
