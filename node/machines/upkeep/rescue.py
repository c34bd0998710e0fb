"""Copies what exists nowhere else out of a home before it is deleted, in a form that needs no HiveMesh."""

from __future__ import annotations

import errno
import json
import os
import re
import shutil
import stat
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from node.base.git.command import Git
from node.base.home.paths import Home
from node.tasks.state.ref_store import clone_of, list_stores
from node.tasks.state.result import REFS
from node.tasks.state.task import FOLDER_PATTERN
from node.tasks.worker.home_files import find_home_files
from node.tasks.worker.left_work import bundle_start, has_artifacts, has_files, has_work, parts_with_work
from node.tasks.worker.standalone import bundle_result, detach_repository
from node.tasks.worker.workspace.discard import DISCARDED, output_in
from node.tasks.worker.workspace.state import read_state
from node.tasks.worker.workspace_parts import WORKSPACE
from node.undo.databases import POSTGRES_FOLDERS, is_database_folder
from node.undo.history import list_entries
from node.undo.loss import NotSaved
from node.undo.save import TASK_MARK
from node.undo.store import list_copies

HOW_TO_USE = {
    ("task-*/tree", "undo-*/files/repo"): """\
A task's `tree` has its files; copy those that you need. It is a git work tree,
and the task may have changed the git settings in `repo`.
""",
    ("*/files",): """\
`files` has the saved files as they were; to put them back:

    cp -a files/. WORK_TREE
""",
    ("*.bundle", "*/*.bundle", "*/files/changes.bundle"): """\
To get all files of any ref in a bundle, in the repository that it came from:

    git fetch FILE.bundle 'refs/*:refs/rescued/*'
    git for-each-ref refs/rescued
    git worktree add --detach NEW_FOLDER REF

For a ref named `artifacts`, the last step is `git archive -o artifacts.zip REF`.
""",
    ("results-*",): """\
A `results-` folder is a git repository. To get its refs, in the repository that they are for:

    git fetch FOLDER 'refs/hivemesh/*:refs/rescued/*'
""",
    ("*/changes.patch", "*/files/changes.patch"): """\
If your repository lacks the commits that a task's bundle builds on, its changes are also a patch:

    git apply changes.patch
""",
    ("*/*.pack",): """\
A `.pack` has the versions that were only staged, and commits that were on no branch.
`manifest.json` names them under "staged" and "head":

    git unpack-objects < 0.pack && git show OBJECT
""",
}
"""Instructions for each kind of saved file, by the patterns that find it."""
_GIT_S = 600.0


@dataclass(frozen=True, slots=True)
class OnlyCopy:
    """A file or folder of a home whose content may exist nowhere else.

    Attributes:
        name: Its name in the folder to which it moves.
        about: What it is, for a person.
        base: The commit that its task was sent, if that is known.
    """

    path: Path
    name: str
    about: str
    base: str | None = None


def work_trees(home: Home) -> list[Path]:
    """List the git work trees that the node has made and that exist."""
    links = Path(home.data_dir, "checkouts").glob("tree-*")
    return sorted(path for link in links if link.is_symlink() and (path := link.readlink()).is_dir())


def list_only_copies(home: Home, deleted: Sequence[Path]) -> list[OnlyCopy]:
    """List the only copies at and below the paths that a purge deletes. No database is asked, since it may
    be damaged.
    """
    data = Path(home.data_dir)
    tasks = [
        folder for folder in deleted if re.fullmatch(FOLDER_PATTERN, folder.name) and folder.parent != home.tasks_dir
    ]
    tasks += [folder for folder in sorted(home.tasks_dir.glob("*")) if re.fullmatch(FOLDER_PATTERN, folder.name)]
    found = [
        OnlyCopy(folder, f"task-{folder.name}", "the work of a terminal or task")
        for folder in tasks
        if has_work(folder) or has_artifacts(folder) or _home_files(folder)
    ]
    workspaces = [path for end in (".ws", DISCARDED) for path in home.repos_dir.glob(f"*/*{end}")]
    workspaces += [folder / WORKSPACE for folder in tasks if has_files(folder, WORKSPACE)]
    for path in filter(output_in, sorted(workspaces)):
        state = read_state(path)
        name = path.parent.name if path.name == WORKSPACE else path.stem
        project = state.project if state and state.project else "a project"
        found.append(OnlyCopy(path, f"output-{name}", f"output that tasks of {project} left in their workspace"))
    found += [
        OnlyCopy(path, f"work-tree-{number}-{path.name}", "a work tree")
        for number, path in enumerate(work_trees(home), 1)
    ]
    found += [
        OnlyCopy(top, f"job-{top.parent.name}", "jobs that another machine gave, under refs/hivemesh/job")
        for top in sorted(data.glob("jobs/*/*"))
        if (top / ".git").is_dir()
    ]
    found += [
        OnlyCopy(store.parent, f"results-{store.parent.name}", f"results for {clone_of(store)}, under {REFS}")
        for store in list_stores(data)
    ]
    found += [
        OnlyCopy(path, path.name, "a session's changes for a job")
        for path in sorted(Path(home.handoffs_dir).glob("*.patch"))
    ]
    found += [
        OnlyCopy(Path(copy.folder), f"undo-{copy.id}", f"saved from {copy.path} before: {copy.what}")
        for copy in list_copies(str(home.undo_dir))
    ]
    found += [
        OnlyCopy(Path(entry.records[0].store.folder), f"snapshot-{about.id}", f"saved from {about.path} {about.what}")
        for entry in list_entries(str(home.undo_dir))
        if (about := entry.about) and entry.only_in_snapshots()
    ]
    return [one for one in found if any(one.path.is_relative_to(path) and not path.is_symlink() for path in deleted)]


def rescue_one(home: Home, copy: OnlyCopy, target: Path) -> None:
    """Copy an only copy to a path, and make it usable there; raises OSError."""
    if copy.name.startswith("task-"):
        git = Git(os.environ, time_limit_s=_GIT_S, trusted_home=False)
        trio.run(bundle_result, git, copy.path, home.repos_dir, copy.base)
        _rescue_task(home, copy.path, target)
    elif copy.name.startswith("snapshot-"):
        for entry in list_entries(str(home.undo_dir), copy.name.removeprefix("snapshot-")):
            entry.export(f"{target}/files")
    elif copy.name.startswith("output-"):
        for name, path in output_in(copy.path).items():
            (target / "files" / name).parent.mkdir(parents=True, exist_ok=True)
            link_tree(path, target / "files" / name)
    else:
        link_tree(copy.path, target)
    if copy.name.startswith(("undo-", "snapshot-", "output-")):
        _complete_postgres(target / "files")
    if copy.name.startswith("undo-"):
        _bundle_refs(target)
        if (target / "files" / TASK_MARK).exists():  # An earlier version saved no borrowed objects.
            detach_repository(target / "files", home.repos_dir)


def _complete_postgres(files: Path) -> None:
    """Give each saved PostgreSQL folder the mode and the empty folders without which it does not start."""
    for top, _, names in os.walk(files):
        if "PG_VERSION" in names and is_database_folder(top):
            os.chmod(top, 0o700)
            for folder in (Path(top, name) for name in POSTGRES_FOLDERS.split()):
                with suppress(FileExistsError, NotADirectoryError):
                    if not folder.parent.is_symlink():
                        folder.mkdir(0o700, parents=True)


def _home_files(folder: Path) -> list[Path]:
    """List the work in a task's temporary home and its ``/tmp``, relative to its folder; raises OSError."""
    real = folder.parent.resolve() / folder.name
    try:
        found = find_home_files(real, with_conversation=True)
    except NotSaved as failed:
        raise OSError(errno.EIO, f"{folder}: {failed.why}") from None
    return [Path(path).relative_to(real) for path in (*found.files, *found.left_out)]


def _rescue_task(home: Home, folder: Path, target: Path) -> None:
    target.mkdir(mode=0o700)
    for name in parts_with_work(folder):
        link_tree(folder / name, target / name)
    for inner in _home_files(folder):
        (target / inner).parent.mkdir(parents=True, exist_ok=True)
        link_tree(folder / inner, target / inner)
    detach_repository(target, home.repos_dir)


def _bundle_refs(copy: Path) -> None:
    """Turn the packs of set-aside branches and stashes into bundles."""
    with suppress(ValueError, KeyError, TypeError, FileNotFoundError):  # A damaged description; the packs stay.
        for number, part in enumerate(json.loads((copy / "manifest.json").read_bytes())["repositories"]):
            refs = {
                name if name.startswith("refs/") else f"refs/stashes/{place}": commit
                for place, (name, commit, _) in enumerate(part["refs"])
            }
            if refs:
                with (copy / f"{number}.pack").open("rb") as pack, (copy / f"{number}.bundle").open("wb") as bundle:
                    bundle.write(bundle_start(refs))
                    shutil.copyfileobj(pack, bundle)
                (copy / f"{number}.pack").unlink()


def link_tree(source: Path, target: Path) -> None:
    """Copy a file or folder, by hard links where possible; no symbolic link is followed."""
    with suppress(FileNotFoundError):  # A node that still runs deletes the tree of a task that has just ended.
        mode = source.lstat().st_mode
        if stat.S_ISDIR(mode):
            target.mkdir()
            for inner in source.iterdir():
                link_tree(inner, target / inner.name)
        elif stat.S_ISLNK(mode):
            target.symlink_to(source.readlink())
        elif stat.S_ISREG(mode):
            try:
                os.link(source, target, follow_symlinks=False)
            except OSError:  # Another file system, or one without links.
                shutil.copy2(source, target, follow_symlinks=False)
