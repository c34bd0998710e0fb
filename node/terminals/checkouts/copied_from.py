"""The identity of the repository from which a checkout was copied, since such a copy has no ``origin``. It blocks."""

from __future__ import annotations

from pathlib import Path

from node.base.projects.identity import identify
from node.base.projects.work_tree import WorkTree
from node.base.system.files import read_plain

_FILE = "hivemesh-copied-from"


def record_source(git_dir: Path, identity: str) -> None:
    """Store the identity in a new checkout's git folder; raises OSError."""
    (git_dir / _FILE).write_bytes(identity.encode())


def source_identity(tree: WorkTree) -> str:
    """Return the stored identity of a copy, and else the repository's own."""
    stored = None if tree.origin() else read_plain(f"{tree.common_dir}/{_FILE}", 64)
    return (stored or b"").decode("ascii", "ignore") or identify(tree)
