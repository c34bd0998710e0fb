"""Names the ignored files of a job's repository. Its tasks get none, since a build would be stale after a step."""

from __future__ import annotations

import glob
import os
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path

from mesh.base.errors import MeshError
from node.jobs.branch.base import named
from node.tasks.requester.files.ignored_here import list_ignored, settings_first
from node.tasks.requester.files.private_files import is_log
from node.tasks.state.context import TaskContext
from node.tasks.state.ignored_files import OF_EDITOR, is_of_editor
from node.undo.build_output import TOOL_FOLDERS, is_tool_file, is_tool_folder


async def list_unsent(context: TaskContext, top: Path) -> list[str]:
    """List the ignored files and folders that a check may need, the most likely first."""

    def may_matter(path: str) -> bool:
        is_noise = is_log(path) or is_of_editor(path) or OF_EDITOR.fullmatch(os.path.basename(path))
        if is_noise or is_tool_file(path) or path in context.settings.carry:
            return False
        return TOOL_FOLDERS.isdisjoint(path.split("/")) and not (path.endswith("/") and is_tool_folder(str(top / path)))

    with suppress(MeshError, OSError):  # The copy of another machine's repository has no work tree.
        return sorted(filter(may_matter, await list_ignored(context.own_git, context.own_git, top)), key=settings_first)
    return []


def find_missed(top: Path, unsent: Sequence[str], missing: Collection[str]) -> list[str]:
    """Select the unsent paths that have one of the files or modules which an output calls missing. It blocks."""
    # The output has the worker's paths, or relative ones, so each is tried from each of its parts on.
    ends: dict[str, set[str]] = {}
    for parts in (name.split(separator) for name in missing for separator in "/."):
        for at, part in enumerate(parts):
            ends.setdefault(part, set()).add("/".join(parts[at:]))
    ends.pop("", None)

    def is_missed(path: Path) -> bool:
        named = [path.parent / end for name in (path.name, path.name.partition(".")[0]) for end in ends.get(name, ())]
        return any(os.path.lexists(one) or glob.glob(f"{glob.escape(str(one))}.*") for one in named)

    return [path for path in unsent if is_missed(top / path)]


def unsent_note(unsent: Sequence[str]) -> str:
    """Say which files a job does not get."""
    return f"not sent, since a job gets no ignored files: {named(unsent)}"
