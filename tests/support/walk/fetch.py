"""Fetches contents by the commands that HiveMesh prints or documents. It leaves no second copy behind."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from itertools import accumulate
from pathlib import Path
from typing import Any

from tests.support.walk.ledger import Content, Kind
from tests.support.walk.machines import Machine, Project, settle

_HISTORY = "log --all -p -m"
"""Prints all branches and the stash, and fails if an object is missing."""


class Fetcher:
    """The fetches after one step; each machine's copies are listed once at most."""

    def __init__(self) -> None:
        self._copies: dict[Machine, list[Any]] = {}

    def can_fetch(self, content: Content) -> bool:
        """Try each way, until they have brought all the files together."""
        return any(content.is_in(text) for text in accumulate(self._attempts(content)))

    def _attempts(self, content: Content) -> Iterator[str]:
        if content.copy:
            yield _from_copy(content, content.copy, content.folder)
        if content.source:
            yield _from_source(content)
        if time.time() < content.source_until_s:
            return
        yield from self._search_copies(content)
        if content.is_in_workspace:
            # The workspace has outlived its task, and giving it up saves the output.
            content.holder.run("self", "disk", "--free", "workspaces", "--project", content.project.top.name, "--yes")
            settle()
            del self._copies[content.holder]
            yield from self._search_copies(content)

    def _search_copies(self, content: Content) -> Iterator[str]:
        if content.holder not in self._copies:
            self._copies[content.holder] = content.holder.ask("undo", "--all")
        for copy in self._copies[content.holder]:
            if not _may_hold(copy, content):
                continue
            text = _from_copy(content, copy["id"], Path(copy["path"]))
            if content.is_in(text):
                content.copy = copy["id"]
                content.folder = Path(copy["path"])
                if content.kind != Kind.OUTPUT:  # Later files in the copy of a workspace prolong its time.
                    content.until_s = max(content.until_s, datetime.fromisoformat(copy["expires_at"]).timestamp())
            yield text


def _may_hold(copy: Any, content: Content) -> bool:
    if content.kind == Kind.DELETED and not Path(copy["path"]).is_relative_to(content.project.top):
        return False
    if content.kind in (Kind.DELETED, Kind.OUTPUT):
        names = tuple(content.files)
        return any(f"{copy['path']}/{file}".endswith(names) for file in copy["files"])
    return content.source[:12] in str(copy)


def _from_source(content: Content) -> str:
    project = content.project
    if content.kind == Kind.OUTPUT:
        [path] = content.files
        return _read_new(content, project.top, lambda: project.run("apply", content.source, "--artifact", path))
    if content.kind == Kind.JOB:
        return content.holder.run("--json", "job", "diff", content.source).out
    if content.kind == Kind.RESULT and not content.is_in_ref:
        return project.run("diff", content.source).out
    if content.kind == Kind.RESULT:
        return _read_stores(project)
    # `diff` of a terminal and `apply` of an artifact tell HiveMesh that there is a second copy, so they are steps.
    text = _read_files(_list_paths(content.folder))
    if content.kind == Kind.TERMINAL:
        text += content.holder.shell(f"git -C {content.folder} {_HISTORY} || true")
        text += "" if content.is_in(text) else _read_stores(project)
    return text


def _from_copy(content: Content, copy: str, folder: Path) -> str:
    holder = content.holder
    if content.kind == Kind.OUTPUT:  # Restoring would write over the newer files of the workspace.
        [path] = content.files
        return holder.run("undo", copy, str(folder / path), "--diff").out
    if content.kind != Kind.DELETED:
        return _read_new(content, folder, lambda: holder.run("undo", copy))
    project = content.project
    text = _read_new(content, project.top, lambda: project.run("undo", copy, "--destroyed"))
    if "a.txt" in content.files:
        text += project.shell("cat a.txt; git checkout -q a.txt")
    return text


def _read_new(content: Content, folder: Path, command: Callable[[], object]) -> str:
    """Run a command, read the files and repositories that it has added to a folder, and delete them again."""
    before = _list_paths(folder)
    command()
    added = _list_paths(folder) - before
    text = _read_files(added)
    for repository in {path.rpartition("/refs/")[0] for path in added if "/refs/" in path}:
        text += content.holder.shell(f"git --git-dir={repository} {_HISTORY} || true")
    for path in sorted(added):
        if os.path.isdir(path):
            shutil.rmtree(path)
        else:
            Path(path).unlink(missing_ok=True)
    return text


def _list_paths(folder: Path) -> set[str]:
    paths = set()
    for parent, _, names in os.walk(folder):
        paths.update([parent], (f"{parent}/{name}" for name in names))
    return paths


def _read_files(paths: set[str]) -> str:
    starts = []
    for path in filter(os.path.isfile, paths):
        with open(path, errors="replace") as file:
            starts.append(file.read(100))
    return "\n".join(starts)


def _read_stores(project: Project) -> str:
    """Print the branches of a project, and all that the ref stores of its machine have."""
    stores = f"{project.machine.home}/results/*"
    return project.shell(f"git {_HISTORY} || true; for one in {stores}; do git -C $one {_HISTORY} || true; done")
