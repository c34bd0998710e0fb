"""Tells which stored things are of one repository. Each answer is True, False, or None if that is not known."""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import cache

from node.base.projects.identity import differs, identify, is_same, origin_of
from node.base.projects.work_tree import WorkTree


class SameRepository:
    """Compares with the repository of a project's name and identity.

    Args:
        project: Its name.
        identity: Its marks; empty for a folder without git.
        known: The identity and the name of each repository that this machine has seen.
    """

    def __init__(self, project: str, identity: str, known: Iterable[tuple[str, str]]) -> None:
        self.project = project
        self._identity = identity
        self._known = set(known)
        self.by_name = cache(self._by_name)
        self.by_folder = cache(self._by_folder)

    def by_identity(self, identity: str, project: str) -> bool | None:
        """Judge by marks. Projects from one template share their first commit, so that alone is not enough."""
        has_name = project == self.project
        if any(mark[0] in "po" for mark in set(identity.split()) & set(self._identity.split())):
            return True
        if is_same(identity, self._identity):
            has_other_origin = origin_of(identity) and origin_of(self._identity)
            return True if has_name and not has_other_origin else None
        if not has_name or differs(identity, self._identity):
            return False
        return None if identity or self._identity else True

    def _by_name(self, project: str) -> bool | None:
        """Judge what a task has left, which has only its project's name."""
        identities = [identity for identity, name in self._known if name == project]
        answers = {self.by_identity(identity, project) for identity in identities or [""]}
        return answers.pop() if len(answers) == 1 else None

    def _by_folder(self, top: str, project: str, git_dir: str = "") -> bool | None:
        """Judge a work tree, which may be gone while its repository is not."""
        tree = WorkTree(top)
        if not tree.git_dir and git_dir.endswith("/.git"):
            tree = WorkTree(os.path.dirname(git_dir))
        if tree.git_dir:
            return self.by_identity(identify(tree), project)
        return False if self.by_name(project) is False else None
