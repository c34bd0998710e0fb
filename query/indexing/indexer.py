"""Indexer: creates, updates and removes the index of a project, one process at a time.

Every file is counted once in the report, as indexed or with the reason why it was left out.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from mesh.base.db import sync
from mesh.base.errors import MeshError, Usage
from mesh.base.names import typed_project
from mesh.base.readonly_db import remove_leftovers
from query.indexing.approvals import ADDED_LANGUAGES, Approvals, read_approvals
from query.indexing.build import Progress, addable_files, build_index, read_ledger
from query.indexing.extract.formats import is_settings_file
from query.indexing.git_source import commit_of, git_folder_of, head_branch, locate, project_of, pushed_branch
from query.indexing.head import check_stale, read_head, read_meta
from query.indexing.ignore_warnings import unapplied_ignores
from query.indexing.new_text import accepted_text
from query.indexing.outsiders_copy import renew_copy
from query.indexing.project_files import ProjectFiles, read_json, write_json
from query.search.index import IndexMeta
from query.search.stale import Stamp
from query.semantic.extra import refresh_vectors
from query.semantic.vectors import vectors_path


@dataclass(frozen=True, slots=True)
class IndexReport:
    """Report of one indexing run.

    Attributes:
        project: Name of the project.
        commit: Hex id of the indexed commit.
        files_total: Number of entries in the tree; always ``files_indexed`` plus the sum of ``skipped``.
        files_indexed: Number of indexed files.
        spans: Number of spans in the index.
        skipped: Number of files left out, by reason.
        spans_dropped: Number of spans left out of indexed files, by reason (``secret``, ``limit``).
        took_ms: Duration in milliseconds.
        path: The index file.
        files_read: Number of files that this run parsed.
        repository: Folder of the repository.
        branch: Full name of the branch that is checked out; None if HEAD is detached.
        follows: Full name of the branch whose commits the node indexes, or None.
        warning: The reason why the index has no vectors although the models are installed, or None.
    """

    project: str
    commit: str
    files_total: int
    files_indexed: int
    spans: int
    skipped: dict[str, int]
    spans_dropped: dict[str, int]
    took_ms: int
    path: str
    files_read: int
    repository: str
    branch: str | None
    follows: str | None
    warning: str | None = None

    def as_json(self) -> dict[str, Any]:
        """Return the report as ``share index build --json`` prints it."""
        return {name: getattr(self, name) for name in self.__slots__}


def index_repository(
    path: Path,
    project: str | None,
    index_dir: Path,
    progress: Progress | None = None,
    *,
    rebuild: bool = False,
    follow: bool = False,
    as_pushed: bool = False,
    on_wait: Callable[[], None] | None = None,
    vector_progress: Progress | None = None,
    admit: Callable[[str, Path], None] | None = None,
    add_languages: bool = False,
    add_formats: Sequence[str] = (),
    add_files: Sequence[str] = (),
    allow: Sequence[str] = (),
    disallow: Sequence[str] = (),
) -> IndexReport:
    """Index the committed files of a repository.

    Args:
        path: Any folder of the repository; the whole of the followed branch, or else of HEAD, is indexed.
        project: Name of the project. None uses ``hivemesh.project`` from the git config, else the name of the main
            work tree.
        index_dir: Folder of the index files; created with mode 0700 if it does not exist.
        progress: Called after each file that is read.
        rebuild: Reuse nothing of an existing index.
        follow: Let the node index each commit of the current branch from now on.
        as_pushed: With ``follow``, only once a commit is pushed.
        on_wait: Called if another process is changing this index, before waiting for it.
        vector_progress: Called after each vector that is computed.
        admit: Called under the lock with the project and the repository's folder; it raises to keep the index as it is.
        add_languages: Approve ADDED_LANGUAGES. The caller checks that a person asks for this, and for ``allow``.
        add_formats: Approve these of OPTIONAL_FORMATS, likewise.
        add_files: Paths of settings files to index whole, likewise.
        allow: ``PATH:LINE`` of quotes to index although the secret scan dropped them.
        disallow: Paths whose allowed quotes are dropped again, and added files to leave out again.

    Returns:
        The report. The new index is on disk and in use.

    Raises:
        Usage: There is no repository or commit, or the project name is invalid.
        OurFault, StorageFull: Git or the disk failed; an older index stays in use.
    """
    began_s = time.monotonic()
    root, git = locate(path)
    files = ProjectFiles(index_dir, typed_project(project) if project else project_of(git))
    if any("\ud800" <= character <= "\udfff" for character in str(root)):
        raise Usage("the path of the repository is not UTF-8", hint="rename its folder")
    no_commit = Usage(f"the repository {git} has no commits yet", hint="only committed files are indexed: commit first")
    if not files.index_state() and not commit_of(git):
        raise no_commit
    with files.open_lock(on_wait):
        followed = files.followed_branch(str(root)) if files.index_state() else None
        local = head_branch(git) if follow else None
        pushed = pushed_branch(git, local) if as_pushed else None
        if as_pushed and local and not pushed:
            raise Usage(f"the branch {local.removeprefix('refs/heads/')} has not been pushed", hint="push it first")
        branch, stamp = read_head(root, git, (pushed or local) if follow else followed)
        if followed and not follow and not stamp.commit:
            raise Usage(
                f"the index follows the branch {followed.split('/', 2)[-1]}, which is gone",
                hint="to follow the current branch instead, add --follow",
            )
        if not stamp.commit:
            raise no_commit
        if follow and not branch:
            raise Usage("HEAD is detached, so there is no branch to follow", hint="check out a branch first")
        add = (*ADDED_LANGUAGES, *add_formats) if add_languages else add_formats
        change = (read_ledger(files) if allow else None, add, allow, disallow, add_files)
        read_approvals(files).changed(*change)  # A wrong argument must stop the run before anything is revoked.
        _check_addable(git, files, IndexMeta(files.project, stamp.commit, str(root), 0), add_files)
        if admit:
            admit(files.project, root)
        approvals = read_approvals(files).changed(*change)
        if list(approvals) != read_json(files.approvals):
            write_json(files.approvals, approvals, durable=True)
        if not followed:
            _delete(files.follow)
        if follow:
            write_json(files.follow, [str(root), branch, local] if pushed else [str(root), branch], durable=True)
        return _index(git, files, branch, stamp, began_s, progress, rebuild=rebuild, vector_progress=vector_progress)


def catch_up(index_dir: Path, project: str, watched: tuple[str, str] | None = None) -> IndexReport | None:
    """Update an existing index if its chosen branch has moved, the owner has accepted its new text or an ignore file
    has changed, and renew its stamp and its copy for outsiders.

    Args:
        index_dir: Folder of the index files.
        project: Name of the project.
        watched: Folder of the repository and full name of the branch; by default the branch that the node follows.

    Returns:
        The report; None if the index stays at its commit, as it does while the repository is gone.

    Raises:
        Usage: The index was removed, or another repository is in its folder.
        Damaged, OurFault, StorageFull: The index, git or the disk failed.
    """
    began_s = time.monotonic()
    files = ProjectFiles(index_dir, project)
    with files.open_lock(), ExitStack() as finish:
        meta = read_meta(index_dir, project)
        # Last, so that a link that follows gets an edited quote without a gap; and also after a failure.
        finish.callback(renew_copy, files)
        root = Path(meta.repository)
        git = git_folder_of(root)
        if git is None:
            return None
        followed = files.followed_branch(meta.repository)
        branch, stamp = read_head(root, git, followed)
        chosen = watched or (meta.repository, followed)
        if branch and chosen == (meta.repository, branch) and stamp.commit not in ("", meta.commit):
            if not commit_of(git, meta.commit):
                raise Usage(
                    f"{root} lacks the indexed commit, so it may be another repository now; run there: "
                    f"hivemesh share index build --project {project}"
                )
            return _index(git, files, branch, stamp, began_s, None, rebuild=False, is_automatic=True)
        write_json(files.stamp, stamp)
        if accepted_text(files):
            renew_copy(files)  # The yes holds only if the branch has gained nothing else since.
        if new := accepted_text(files):
            branch, tip = read_head(root, git, None if new.branch == "HEAD" else new.branch)
            if tip.commit == new.commit:
                return _index(git, files, branch, tip, began_s, None, rebuild=False, is_automatic=True)
        if has_new_ignores := bool(unapplied_ignores(files)):
            _index_again(git, files, meta)
        if chosen[1] or has_new_ignores:
            refresh_vectors(index_dir, project)
    return None


def add_to_index(index_dir: Path, project: str, formats: Sequence[str] = (), paths: Sequence[str] = ()) -> None:
    """Add some of OPTIONAL_FORMATS, or settings files, to an index. It keeps its commit, since a private branch may be
    checked out.

    The caller checks that a person asks for this. Raises as :func:`catch_up` does.
    """
    files = ProjectFiles(index_dir, project)
    with files.open_lock():
        meta = read_meta(index_dir, project)
        git = locate(Path(meta.repository))[1]
        write_json(files.approvals, read_approvals(files).changed(None, formats, (), (), paths), durable=True)
        _index_again(git, files, meta)
        refresh_vectors(index_dir, project)


def catch_up_main(index_dir: str, project: str) -> str | None:
    """Run :func:`catch_up` as the node's child process, at low priority; returns the argument of ``sys.exit``."""
    os.nice(5)
    try:
        catch_up(Path(index_dir), project)
    except MeshError as error:
        return error.message
    return None


def stop_following(index_dir: Path, project: str, on_wait: Callable[[], None] | None = None) -> None:
    """End the node's updates of an index; raises as :func:`remove_index` does."""
    files = _existing(index_dir, project)
    with files.open_lock(on_wait):
        _delete(files.follow)
        _delete(files.stamp)
        with suppress(MeshError):  # The new stamp is that of HEAD; a damaged index needs none.
            check_stale(index_dir, read_meta(index_dir, files.project))


def remove_index(index_dir: Path, project: str, on_wait: Callable[[], None] | None = None) -> None:
    """Delete a project's index and all that was stored with it.

    Raises:
        Usage: The project has no index.
        OurFault: A file cannot be deleted.
    """
    files = _existing(index_dir, project)
    with files.open_lock(on_wait):
        # Grants outlive the index, so removing it and building it again must not stand in for the owner's approval.
        languages = [name for name in read_approvals(files).languages if name in ADDED_LANGUAGES]
        write_json(files.approvals, Approvals(languages, {}, []), durable=True)
        for path in (
            vectors_path(index_dir, files.project),
            files.outside,
            files.index,
            files.follow,
            files.branch,
            files.stamp,
            files.checked,
            files.drift,
            files.answer,
            files.offered,
            files.ledger,
            files.ignores,
            files.terms,
        ):
            remove_leftovers(path)
            _delete(path)
        if set(languages) >= set(ADDED_LANGUAGES):
            _delete(files.approvals)


def _check_addable(git: Path, files: ProjectFiles, meta: IndexMeta, paths: Sequence[str]) -> None:
    if not paths:
        return
    if others := [path for path in paths if not is_settings_file(path)]:
        raise Usage(
            f"{others[0]} is not a settings file", hint="you can add files such as YAML, TOML, JSON or a Dockerfile"
        )
    if missing := set(paths).difference(addable_files(git, files, meta, paths)):
        raise Usage(
            f"{min(missing)} is not committed, or is excluded", hint="give its path from the top of the repository"
        )


def _existing(index_dir: Path, project: str) -> ProjectFiles:
    files = ProjectFiles(index_dir, typed_project(project))
    if not files.index_state() and not os.path.exists(files.ledger):
        raise Usage(
            f"the project {project} has no index on this machine", hint="list the indexes: hivemesh share index status"
        )
    return files


def _delete(path: Path) -> None:
    if path.exists():
        path.unlink()
        sync(path.parent)


def _index_again(git: Path, files: ProjectFiles, meta: IndexMeta) -> None:
    same_commit = IndexMeta(meta.project, meta.commit, meta.repository, 0)
    build_index(git, files, same_commit, None, rebuild=False, is_automatic=True)
    renew_copy(files)


def _index(
    git: Path,
    files: ProjectFiles,
    branch: str | None,
    stamp: Stamp,
    began_s: float,
    progress: Progress | None,
    *,
    rebuild: bool,
    is_automatic: bool = False,
    vector_progress: Progress | None = None,
) -> IndexReport:
    for path in (files.index, files.ledger):
        remove_leftovers(path)
    ledger, read = build_index(
        git,
        files,
        IndexMeta(files.project, stamp.commit, stamp.repository, 0),
        progress,
        rebuild=rebuild,
        is_automatic=is_automatic,
    )
    write_json(files.stamp, stamp)
    write_json(files.branch, [stamp.commit, files.local_branch(stamp.repository) or branch])
    write_json(files.checked, None)  # The same index may be that of another branch now.
    renew_copy(files)
    warning = refresh_vectors(files.index_dir, files.project, vector_progress)
    follows = files.followed_branch(stamp.repository)
    return IndexReport(
        files.project,
        stamp.commit,
        *ledger.counts(),
        round((time.monotonic() - began_s) * 1000),
        str(files.index),
        read,
        stamp.repository,
        head_branch(git) if follows else branch,
        follows,
        warning,
    )
