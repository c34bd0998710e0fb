"""Finds the repository that an index and its grants were made for, so that no other one takes their place
by accident.
"""

from __future__ import annotations

import os
import shlex
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.base.errors import MeshError, OurFault, Refused
from mesh.base.names import project_from
from node.base.config.project_names import NAMELESS, names_of
from node.base.home.paths import Home
from node.base.projects.identity import identify, is_same
from node.base.projects.owners import FILE_NAME, INDEX, Name, change_names, folder_of, named_tree, read_names
from node.base.projects.work_tree import WorkTree


@dataclass(frozen=True, slots=True)
class Source:
    """A repository on this machine.

    Attributes:
        identity: Empty if an older version indexed it, and it is no longer in its folder.
        commit: The indexed commit, if there is an index.
    """

    folder: str
    identity: str
    commit: str = ""

    def is_called(self, name: str) -> bool:
        """Return whether it has or had a project name by itself, and not only by ``share index build --project``;
        blocks.
        """
        own = (project_from(os.path.basename(self.folder).removesuffix(".git")), WorkTree(self.folder).project() or "")
        return any(name in names_of(one) for one in own)

    def is_in(self, other: Source) -> bool:
        """Return whether an existing repository is this one, or a clone of it; blocks."""
        return is_same(self.identity, other.identity) if self.identity else _has_commit(other.folder, self.commit)


def source_at(top: str) -> Source:
    """Describe the repository with this top folder, which may be a bare one; blocks."""
    tree = WorkTree(top)
    if not tree.git_dir:
        tree.git_dir = tree.common_dir = top
    return Source(folder_of(tree), identify(tree))


def index_source(home: Home, project: str) -> Source | None:
    """Return the repository of a project's index, or else that for which its grants were made; blocks."""
    from query.indexing.head import read_meta  # slow to import

    owners = (read_names(home.gate_dir) or {}).get(project, Name({})).owners.get(INDEX, {})
    stored = next((Source(*one) for one in owners.items()), None)
    try:
        meta = read_meta(home.index_dir, project)
    except MeshError:
        return stored
    if meta.repository == os.devnull:  # Another machine has published it; a stored repository is not its own.
        return Source(os.devnull, "", meta.commit)
    return (
        source_at(meta.repository)
        if _has_commit(meta.repository, meta.commit)
        else stored or Source(meta.repository, "", meta.commit)
    )


def keep_source(home: Home, project: str, source: Source | None) -> None:
    """Store the repository of a project's index and grants, or that it is not known.

    Raises:
        OurFault: It cannot be stored.
    """

    def change(names: dict[str, Name]) -> None:
        if source is None:
            names.get(project, Name({})).owners.pop(INDEX, None)
        else:
            names.setdefault(project, Name({})).assign(INDEX, source.folder, source.identity)

    try:
        change_names(home.gate_dir, change, anew=True)
    except OSError as error:
        raise OurFault(
            f"cannot write {home.gate_dir}/{FILE_NAME}: {error.strerror or error}",
            hint="check the folder's permissions and the disk",
        ) from None


def check_grant(home: Home, project: str, folder: str | None, *, is_in_use: bool) -> None:
    """Check that a new grant is for the repository in which it is asked for; the first one keeps the name for that one.
    Blocks.

    Args:
        home: This machine's folders.
        project: The grant's project.
        folder: Working folder of the command, if it is known.
        is_in_use: The name has an index or an active grant.

    Raises:
        Refused: The index is that of another repository with the same name.
    """
    tree = named_tree(folder, project)
    here = source_at(tree.top) if tree else None
    if not is_in_use:
        if here or index_source(home, project):
            keep_source(home, project, here)
    elif here and (source := index_source(home, project)) and not source.is_in(here):
        hint = (
            "run this outside it to grant that one; for this one: "
            f"hivemesh share index build --project {other_name(project, here.folder)}"
        )
        raise Refused(
            f"the index of {project} is for {source.folder}, not for this repository",
            reason="other_repository",
            hint=hint,
        )


def nameless_warnings(home: Home) -> list[str]:
    """Ask about the grants of the name that an older version gave to many folders, until their repository is stored."""
    from query.indexing.head import readable_indexes  # slow to import

    if INDEX in (read_names(home.gate_dir) or {}).get(NAMELESS, Name({})).owners:
        return []
    asked = (
        one.repository
        for one in readable_indexes(home.index_dir)
        if one.project == NAMELESS and not os.path.basename(one.repository).isascii()
    )
    why = "An older version gave that name to every folder without Latin letters, and kept the last index"
    return [
        f"are the grants of {NAMELESS} for {folder}, which they quote? {why}. If not, revoke them. If so: "
        f"hivemesh share index build {shlex.quote(folder)} --project {NAMELESS}"
        for folder in asked
    ]


def other_name(project: str, folder: str) -> str:
    """Propose another project name for a repository, from the folder above it."""
    return project_from(f"{os.path.basename(os.path.dirname(folder))[:20]}-{project[:32]}")


def _has_commit(folder: str, commit: str) -> bool:
    from query.indexing.git_source import commit_of, git_folder_of

    with suppress(MeshError, OSError):
        git = git_folder_of(Path(folder))
        return git is not None and commit.isalnum() and bool(commit_of(git, commit))
    return False
