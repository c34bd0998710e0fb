"""Answers the owner's own questions directly from the index, without a grant, budget or server."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from mesh.base.errors import Usage
from mesh.base.names import project_name
from query.indexing.head import check_stale
from query.search.answer import envelope
from query.search.index import Index, IndexMeta, NoIndex, index_path
from query.search.question import BadQuestion, question_untrusted


def ask_local(
    index_dir: Path, project: str, question: str, limit: int, *, on_stale: Callable[[str], None] | None = None
) -> dict[str, Any]:
    """Answer the owner's question from a project's index. Blocks; for commands.

    Args:
        index_dir: Folder of the index files.
        project: Name of the project.
        question: The question, at most 8 KiB.
        limit: Number of answers, 1 to 20.
        on_stale: Called if the index should be rebuilt, because HEAD has moved or an older version built it, with the
            command that does it. The command contains the path of the repository, which is for the owner only and
            therefore not part of the answer.

    Returns:
        The answer as ``query ask --json`` prints it. ``stale`` is true if HEAD has moved since indexing or the
        repository is gone, and None if that is unknown.

    Raises:
        Usage: The question or project name is invalid, or the project has no index; the hint says how to create it.
        Damaged, OurFault, ReadTooLong: The index cannot be read.
    """
    began = time.monotonic()
    try:
        asked = question_untrusted(question, limit)
    except BadQuestion as error:
        raise Usage(error.message, hint=error.hint) from None
    name = project_name(project)
    try:
        index = Index(index_path(index_dir, name))
    except NoIndex as error:
        raise Usage(f"the project {name} has no index on this machine", hint=error.hint) from None
    try:
        quotes = index.search(asked)
        stale = check_stale(index_dir, index.meta)
        if (stale or not index.meta.is_current) and on_stale is not None:
            on_stale(_rebuild_command(index.meta))
        return envelope(index.meta, quotes, began, stale=stale, budget=None)
    finally:
        index.close()


def _rebuild_command(meta: IndexMeta) -> str:
    """Return the command that rebuilds an index; it contains ``PATH`` if the repository is gone."""
    path = shlex.quote(meta.repository) if Path(meta.repository).is_dir() else "PATH"
    return f"hivemesh query index {path} --project {meta.project}"
