"""Answers the owner's own questions directly from the index, without a grant, budget or server."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from mesh.base.errors import Usage
from mesh.base.names import typed_project
from query.indexing.head import check_stale
from query.search.answer import answer
from query.search.evaluation import Case, Judged, judge
from query.search.index import FILE_SUFFIX, Index, IndexMeta, NoIndex, Reranker, index_path
from query.search.question import BadQuestion, question_untrusted

OnStale = Callable[[str], None] | None
"""Receives a note if an index should be built again. The note has the path of the repository, which is for the owner
only and therefore not part of an answer."""


def ask_local(
    index_dir: Path,
    project: str,
    question: str,
    limit: int,
    *,
    also: Sequence[str] = (),
    on_stale: OnStale = None,
    reranker: Reranker | None = None,
) -> dict[str, Any]:
    """Answer the owner's question from a project's index. Blocks; for commands.

    Args:
        index_dir: Folder of the index files.
        project: Name of the project.
        question: The question, at most 8 KiB.
        limit: Number of answers, 1 to 20.
        also: Other phrasings.
        on_stale: See ``OnStale``.
        reranker: The semantic stage, if it is installed.

    Returns:
        The answer as ``share index ask --json`` prints it. ``stale`` is true if HEAD has moved since indexing or the
        repository is gone, and None if that is unknown.

    Raises:
        Usage: The question or project name is invalid, or the project has no index; the hint says how to create it.
        Damaged, OurFault, ReadTooLong: The index cannot be read.
    """
    began = time.monotonic()
    try:
        asked = question_untrusted(question, limit, also=also)
    except BadQuestion as error:
        raise Usage(error.message, hint=error.hint) from None
    with closing(_index_of(index_dir, project, reranker)) as index:
        return answer(index, asked, began_s=began, stale=_check(index_dir, index.meta, on_stale))


def judge_local(
    index_dir: Path,
    cases: Sequence[Case],
    project: str | None,
    *,
    on_stale: OnStale = None,
    reranker: Reranker | None = None,
) -> list[Judged]:
    """Ask questions with known answers, each of its own project. Blocks.

    Args:
        index_dir: Folder of the index files.
        cases: The questions.
        project: Project of the questions that name none; those that name another one are left out.
        on_stale: See ``OnStale``.
        reranker: The semantic stage, if it is installed.

    Raises:
        Usage: A project is unclear or has no index, or no question is left.
    """
    indexed = [path.stem for path in index_dir.glob(f"*{FILE_SUFFIX}")]
    default = project or (indexed[0] if len(indexed) == 1 else None)
    groups: dict[str, list[Case]] = {}
    for case in cases:
        name = case.project or default
        if name is None:
            raise Usage("the questions do not say which project they are about", hint="add --project NAME")
        if project in (None, name):
            groups.setdefault(name, []).append(case._replace(project=name))
    if not groups:
        raise Usage("every question names another project as its corpus", hint="leave out --project")
    judged = []
    for name, group in groups.items():
        with closing(_index_of(index_dir, name)) as index, closing(_index_of(index_dir, name, reranker)) as reranked:
            _check(index_dir, index.meta, on_stale)
            judged += judge(group, {"lexical": index} | ({"semantic": reranked} if reranker else {}))
    return judged


def _index_of(index_dir: Path, project: str, reranker: Reranker | None = None) -> Index:
    name = typed_project(project)
    try:
        return Index(index_path(index_dir, name), reranker)
    except NoIndex as error:
        raise Usage(f"the project {name} has no index on this machine", hint=error.hint) from None


def _check(index_dir: Path, meta: IndexMeta, on_stale: OnStale) -> bool | None:
    """Return whether an index is stale, and report the command that updates it; it has ``PATH`` if the repository is
    gone.
    """
    stale = check_stale(index_dir, meta)
    if on_stale is not None and (stale or not meta.is_current):
        path = shlex.quote(meta.repository) if Path(meta.repository).is_dir() else "PATH"
        reason = (
            f"of commit {meta.commit[:12]}, but HEAD has changed"
            if stale
            else "from an older version, which finds less"
        )
        on_stale(f"the index is {reason}. To update it: hivemesh share index build {path} --project {meta.project}")
    return stale
