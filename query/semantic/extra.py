"""Entry points of the extra for searching and indexing. Without installed models they load no library."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from mesh.base.errors import MeshError
from query.search.index import Reranker
from query.semantic.model_files import is_installed
from query.semantic.models import Models
from query.semantic.vectors import Progress, remove_vectors, update_vectors


def load_reranker(index_dir: Path, warn: Callable[[str], None], *, is_timed: bool = True) -> Reranker | None:
    """Load the models for all indexes of a folder; None if they are not installed or do not work.

    Args:
        index_dir: Folder of the index files.
        warn: Tells the owner why answers are lexical, now or during a search. The text may contain paths.
        is_timed: Limit the time of a search. A measurement does not, so that its result is the same on a busy machine.
    """
    if not is_installed(index_dir):
        return None
    try:
        models = Models(index_dir)
    except MeshError as error:
        warn(_warning(error))
        return None
    from query.semantic.reranker import SemanticReranker

    return SemanticReranker(index_dir, models, lambda error: warn(_warning(error)), is_timed=is_timed)


def refresh_vectors(index_dir: Path, project: str, progress: Progress | None = None) -> str | None:
    """Make a project's vectors agree with its index; the caller holds its lock. Returns a warning if that failed."""
    try:
        if is_installed(index_dir):
            update_vectors(index_dir, project, lambda: Models(index_dir, embed_only=True).embed, progress)
        else:
            remove_vectors(index_dir, project)
    except MeshError as error:
        return _warning(error)
    except OSError as error:
        return _warning(
            MeshError(f"the vectors of {project} cannot be written ({error.strerror})", hint="check the disk")
        )
    return None


def _warning(error: MeshError) -> str:
    return f"ranking by words only: {error.message}; {error.hint}".removesuffix("; ")
