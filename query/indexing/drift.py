"""Drift of a repository from its index: the branch that was indexed, and the indexed files that are deleted now."""

from __future__ import annotations

import os
from contextlib import closing
from functools import lru_cache
from pathlib import Path

from mesh.base.errors import MeshError
from query.indexing.git_source import commit_of, git_folder_of, list_tree, run_git
from query.indexing.project_files import ProjectFiles, read_json
from query.search.index import Index, IndexMeta


def indexed_branch(index_dir: Path, meta: IndexMeta, git: Path) -> str | None:
    """Return the full name of the branch from which an index was built; None if there was none, or it is unknown."""
    match read_json(ProjectFiles(index_dir, meta.project).branch):
        case [meta.commit, str() | None as branch]:
            return branch
    # Versions up to 0.5.0 did not store it.
    if not commit_of(git, meta.commit):
        return None
    listing = run_git(git, "for-each-ref", "--count=2", "--format=%(refname)", "--contains", meta.commit, "refs/heads")
    branches = (listing or b"").splitlines()
    return os.fsdecode(branches[0]) if len(branches) == 1 else None


def deleted_files(index_dir: Path, project: str) -> list[str]:
    """List the indexed files that later commits have deleted, or all if the repository is gone. Blocks.

    The list is empty for a host's copy, and if the index or the repository cannot be read.
    """
    files = ProjectFiles(index_dir, project)
    try:
        with closing(Index(files.index)) as index:
            meta = index.meta
            paths = index.paths()
        if meta.repository == os.devnull:
            return []
        git = git_folder_of(Path(meta.repository))
        if git is None:
            return sorted(paths)
        return sorted({path for commit in _later_commits(files, meta, git) for path in _missing(git, commit, paths)})
    except (MeshError, OSError):
        return []


def deleted_warning(project: str, count: int) -> str:
    """Return the warning about deleted files. It has no paths, since agents of other projects can read ``status``."""
    files = "1 file that has" if count == 1 else f"{count} files that have"
    return (
        f"links to {project} still serve {files} since been deleted; "
        f"to fix it, in its repository: hivemesh share index build --project {project}"
    )


def _later_commits(files: ProjectFiles, meta: IndexMeta, git: Path) -> set[str]:
    """Return the tip of the indexed branch, and HEAD unless it is on an older branch, which never had some files."""
    followed = files.followed_branch(meta.repository)
    branch = followed or indexed_branch(files.index_dir, meta, git)
    head = commit_of(git)
    commits = {commit_of(git, branch or "HEAD") or head}
    is_elsewhere = head and head not in commits and not followed and commit_of(git, meta.commit)
    if is_elsewhere and run_git(git, "merge-base", "--is-ancestor", meta.commit, head) is not None:
        commits.add(head)
    return commits - {"", meta.commit}


@lru_cache(16)
def _missing(git: Path, commit: str, paths: frozenset[str]) -> frozenset[str]:
    return paths - {entry.path for entry in list_tree(git, commit)}
