"""The choices of the one question about all vanished folders, and the meaning of an answer to it."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from typing import NamedTuple

from node.base.messages.inbox import CHOICES_MAX
from node.inbox.items.choices import Choice
from node.inbox.items.ticks import ALL, read_ticks
from node.learning.distil.history import PastSession

NO_PROJECT = "no project"
NAMED_MAX = 12
"""Folders of a group that are named; the others are counted."""
CANDIDATES_MAX = 8
"""The latest projects that are offered for folders whose paths name none."""


class Guess(NamedTuple):
    """Some folders, and a project to which they may have belonged."""

    folders: tuple[str, ...]
    project: str


def guesses(homeless: Sequence[PastSession], projects: Sequence[str]) -> list[Guess]:
    """Group folders by the project that their paths name. The others are grouped by parent, once for each project."""
    groups: dict[tuple[str, str], list[str]] = {}
    for folder in sorted({session.folder for session in homeless}):
        if named := _project_in(folder, projects):
            groups.setdefault((named, ""), []).append(folder)
        else:
            groups.setdefault(("", os.path.dirname(folder)), []).append(folder)
    found: list[Guess] = []
    for (named, _), folders in sorted(groups.items(), key=lambda group: -len(group[1])):
        candidates = [named] if named else projects[:CANDIDATES_MAX]
        if len(found) + len(candidates) <= CHOICES_MAX:
            found += [Guess(tuple(folders), project) for project in candidates]
    return found


def _project_in(folder: str, projects: Sequence[str]) -> str:
    """Return the project whose name comes last in a path, as in ``trees/shop/kabul`` or ``src/shop-fix``."""
    names = "|".join(map(re.escape, sorted(projects, key=len, reverse=True)))
    found = re.findall(rf"(?<![^\W_])(?:{names})(?![^\W_])", folder)
    return found[-1] if found else ""


def choice_of(guess: Guess) -> Choice:
    """Describe a guess."""
    parent = os.path.commonpath([os.path.dirname(folder) for folder in guess.folders])
    names = ", ".join(os.path.relpath(folder, parent) for folder in guess.folders[:NAMED_MAX])
    if len(guess.folders) > NAMED_MAX:
        names += f" and {len(guess.folders) - NAMED_MAX} more"
    return Choice(guess.project, f"{names} in {parent}")


def assignments(offered: Sequence[Guess], answer: str, projects: Sequence[str]) -> dict[str, str]:
    """Return the project by folder, empty for none. Folders with several ticks are left out, and so are asked again.

    Raises:
        Refused: The answer is neither ticks nor the name of a project.
    """
    folders = [folder for guess in offered for folder in guess.folders]
    if answer == NO_PROJECT:
        return dict.fromkeys(folders, "")
    if answer in projects and answer != ALL:
        return dict.fromkeys(folders, answer)
    ticked: dict[str, list[str]] = {folder: [] for folder in folders}
    for number, other_name in read_ticks(answer, len(offered)).items():
        for folder in offered[number - 1].folders:
            ticked[folder].append(other_name or offered[number - 1].project)
    return {folder: "".join(names) for folder, names in ticked.items() if len(names) <= 1}
