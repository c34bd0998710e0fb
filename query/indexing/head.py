"""HEAD of an indexed repository: asks git for it, and renews the stamp from which :mod:`query.search.stale` judges."""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from mesh.base.errors import MeshError, OurFault, Usage
from query.indexing.git_source import commit_of, common_folder, git_folder_of, head_branch
from query.indexing.project_files import ProjectFiles, indexed_projects, write_json
from query.search.stale import Stamp, file_states, is_unconfirmed, read_stamp, stamp_path

if TYPE_CHECKING:
    from query.search.index import IndexMeta


def read_head(root: Path, git: Path, followed: str | None = None) -> tuple[str | None, Stamp]:
    """Return the followed branch, or else the one that is checked out, if any, and a stamp with its commit.

    The state of each file is taken before git reads it, so that a change in between outdates the stamp. The commit is
    looked up by the branch's name, so that a checkout in between cannot pass another branch off as this one.
    """
    common = common_folder(git)
    files = file_states(folder / "reftable/tables.list" for folder in (git, common) if (folder / "reftable").is_dir())
    if not followed:
        files |= file_states([git / "HEAD"])
    if (root / ".git").is_file():
        files |= file_states([root / ".git"])
    branch = followed or head_branch(git)
    if branch:
        files |= file_states([common / branch])
        if not files[str(common / branch)]:
            files |= file_states([common / "packed-refs"])
    return branch, Stamp(str(root), commit_of(git, branch or "HEAD"), files)


def check_stale(index_dir: Path, meta: IndexMeta) -> bool | None:
    """Return whether the followed branch, or else HEAD, has left the commit of an index, and renew an outdated stamp.

    Returns:
        True also if the repository is gone; None if git cannot read it, or a host has not heard of the source.
    """
    stamp = read_stamp(index_dir, meta.project)
    if stamp is None or stamp.repository != meta.repository or file_states(stamp.files) != stamp.files:
        root = Path(meta.repository)
        try:
            git = git_folder_of(root)
            if git is None:
                return True
            stamp = read_head(root, git, ProjectFiles(index_dir, meta.project).followed_branch(meta.repository))[1]
        except Usage:
            return True
        except (OurFault, OSError):
            return None
        with suppress(OSError):
            write_json(stamp_path(index_dir, meta.project), stamp)
    if stamp.commit != meta.commit:
        return True
    return None if is_unconfirmed(index_dir, meta) else False


def read_meta(index_dir: Path, project: str) -> IndexMeta:
    """Read the description of a project's index.

    Raises:
        Usage: The project has no index.
        Damaged, OurFault: The index cannot be read.
    """
    from query.search.index import Index, NoIndex, index_path

    try:
        with closing(Index(index_path(index_dir, project))) as index:
            return index.meta
    except NoIndex as error:
        raise Usage(f"the project {project} has no index on this machine", hint=error.hint) from None


def readable_indexes(index_dir: Path) -> list[IndexMeta]:
    """Describe all indexes that can be read."""
    found = []
    for project in indexed_projects(index_dir):
        with suppress(MeshError):
            found.append(read_meta(index_dir, project))
    return found


def renew_stamps(index_dir: Path) -> None:
    """Renew all outdated stamps."""
    for meta in readable_indexes(index_dir):
        check_stale(index_dir, meta)
