"""Reads the ref stores of a home with plain git."""

from __future__ import annotations

from pathlib import Path

from tests.support.fakes.trees import git


def store_of(home: Path, top: Path) -> Path:
    """Return the store that a clone names."""
    return home / "results" / (top / ".git/hivemesh-store").read_text()


def result_git(home: Path, top: Path, task: str, *words: str) -> str:
    """Run git in the store of a clone; ``RESULT`` in a word stands for the result of a task."""
    return git(store_of(home, top), *(word.replace("RESULT", f"refs/hivemesh/{task}") for word in words))


def stored_refs(home: Path, top: Path, start: str = "refs/hivemesh") -> list[str]:
    """List the refs in the store of a clone, and check that the clone has none."""
    assert git(top, "for-each-ref", start) == ""
    if not (top / ".git/hivemesh-store").exists() or not store_of(home, top).exists():
        return []
    return git(store_of(home, top), "for-each-ref", "--format=%(refname)", start).split()
