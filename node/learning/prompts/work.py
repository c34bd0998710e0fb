"""Finds the project, languages and files that a session or a task works on. All functions block."""

from __future__ import annotations

import os
import re
import unicodedata
from collections.abc import Sequence

from hive.advice.curriculum import Work
from mesh.base.errors import Usage
from node.base.projects.identity import identify
from node.base.projects.languages import languages_of
from node.base.projects.work_tree import WorkTree, resolved
from node.sessions.transcripts.workspace import read_place

WORK_FILES_MAX = 64
"""Files of a task by which its lessons are chosen; further ones are ignored, or refused if typed."""
PROMPT_WORDS_MAX = 2000
"""Different words of a prompt that are tested for being a path; further ones are ignored."""

_WORD = re.compile(r"[\w./+-]+")
_FILE_NAME = re.compile(r"[\w-]{2}\.[A-Za-z][A-Za-z0-9]{0,5}\Z")


def session_work(cwd: str, project: str = "", files: Sequence[str] = ()) -> Work:
    """Describe the work in a folder, or in a named project; files are relative to the folder if that is in the project.

    Raises:
        Usage: A file is outside the project.
    """
    place = read_place(cwd)
    is_here = project in ("", place.project)
    paths = [
        os.path.relpath(os.path.join(cwd, file), place.top or cwd) if is_here else os.path.normpath(file)
        for file in files
    ]
    if outside := [file for file, path in zip(files, paths, strict=True) if not _is_inside(path)]:
        raise Usage(f"{outside[0][:80]!r} is not inside the project")
    named = () if "." in paths else tuple(unicodedata.normalize("NFC", path) for path in paths)
    if not is_here:
        return Work(project, (), named)
    repository = identify(WorkTree(resolved(place.top))) if place.top else ""
    return Work(place.project or "", languages_of(cwd), named, repository)


def task_work(project: str, tree: str, folder: str, prompt: str, repository: str = "") -> Work:
    """Describe a task's work: the files that its prompt names, else the folder of the tree in which it starts."""
    files: list[str] = []
    for word in list(dict.fromkeys(word.rstrip(".") for word in _WORD.findall(unicodedata.normalize("NFC", prompt))))[
        :PROMPT_WORDS_MAX
    ]:
        paths = [
            path
            for start in (folder, "")
            if _is_inside(path := os.path.normpath(os.path.join(start, word))) and path != "."
        ]
        exists = os.path.lexists if "/" in word else os.path.isfile  # In "fix the tests", no folder is meant.
        files += [path for path in paths if exists(os.path.join(tree, path))][:1] or (
            paths if _FILE_NAME.search(word) else []
        )
    named = tuple(dict.fromkeys(files))[:WORK_FILES_MAX]
    return Work(project, languages_of(os.path.join(tree, folder)), named or ((folder,) if folder else ()), repository)


def _is_inside(path: str) -> bool:
    return path.partition("/")[0] not in ("", "..")
