"""Words what a folder that is sent as it is has gained, and what it lacks."""

from __future__ import annotations

import os
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from mesh.base.printable import escaped_exactly
from node.base.git.repository import Repository
from node.base.messages.extra_files import NAMED_MAX, some_paths
from node.base.recent import put_newest
from node.tasks.requester.clone_answer import first_named
from node.tasks.requester.whole_folder import (
    BOUND,
    FOREIGN,
    INSTALLED,
    PARTIAL,
    WITHHELD,
    Part,
    WholeFolder,
    is_build_output,
)
from node.tasks.state.differences import Difference
from node.tasks.state.left_output import parents
from node.tasks.state.store import TaskStore

_SEARCHED_MAX = 1_000
_TREES_MAX = 8
_last_sent: dict[Path, set[str]] = {}
"""What the last run of each work tree sent, so that the store is asked only about other paths."""


async def first_notes(store: TaskStore, repository: Repository, whole: WholeFolder) -> tuple[list[str], list[str]]:
    """Name the sent and the left-out paths that are new to a clone; also returns the left-out ones that got a name."""
    notes = []
    if sent := await first_sent(store, repository, whole.parts):
        notes.append(f"ignored, and sent from now on: {some_paths(sent)}; to choose, add --ask-setup")
    by_reason = defaultdict[str, list[str]](list)
    names = {f"{why} {path}": path for path, why in sorted(whole.left_out.items())}
    for name in await first_named(store, repository, "left out", names):
        by_reason[reason_of(names[name], whole.left_out)].append(names[name])
    if by_reason:
        notes.append("not sent: " + "; ".join(f"{some_paths(paths)} ({why})" for why, paths in by_reason.items()))
    return notes, [path for paths in by_reason.values() for path in paths[:NAMED_MAX]]


def reason_of(path: str, left_out: Mapping[str, str]) -> str:
    """Say why a path is left out; for a generated folder, which file keeps it here."""
    if left_out[path] == PARTIAL and path.endswith("/"):
        for inner, why in sorted(left_out.items()):
            if inner.startswith(path) and why in WITHHELD and inner != path:
                return f"because of {escaped_exactly(inner)}"
    return left_out[path]


async def first_sent(store: TaskStore, repository: Repository, parts: Sequence[Part]) -> list[str]:
    """Return the sent paths that are new to a clone. A new folder stands for its files, a build for later ones too."""
    roots = {part.root for part in parts if part.files and part.root.endswith("/")}
    paths = roots.union(*(part.files for part in parts if not (part.is_build or part.is_generated)))
    unseen = paths - _last_sent.get(repository.top, set())
    put_newest(_last_sent, repository.top, paths, _TREES_MAX)
    new = await first_named(store, repository, "sent", sorted(unseen))
    folders = roots.intersection(new)
    return [path for path in new if path in folders or not is_among(path, folders)]


def mentioned_hint(left_out: Mapping[str, str], output: str, start: str) -> str:
    """Name a left-out path that the output of a failed command mentions; empty without one."""
    # The worker has its own of the others, so that every traceback names them.
    paths = [path for path, why in left_out.items() if why not in (INSTALLED, BOUND)]
    for path in sorted(paths, key=lambda path: left_out[path] in (FOREIGN, PARTIAL))[:_SEARCHED_MAX]:
        name = os.path.basename(path.removesuffix("/"))
        word = re.escape(name)
        # A name that is a plain word counts only in a path or in quotes.
        pattern = rf"(?<![\w.-]){word}(?![\w-]|\.\w)" if "." in name else rf"[/'\"`]{word}[/'\"`:]|\b{word}/"
        if name in output and re.search(pattern, output):
            typed = escaped_exactly(shlex.quote(os.path.relpath(f"/{path}", f"/{start}")))
            advice = "" if left_out[path] in (FOREIGN, PARTIAL) else f"; add --with {typed}"
            return f"{typed} was not sent ({left_out[path]}){advice}"
    return ""


def is_news_in_folder(difference: Difference, left_out: Mapping[str, str]) -> bool:
    """Rule out what the worker makes itself, and a build that it has kept up to date."""
    if difference.kind == "not_sent":
        return is_among(difference.path, {path for path, why in left_out.items() if why in WITHHELD})
    return not (difference.kind == "changed_there" and is_build_output(difference.path))


def is_among(path: str, listed: Collection[str]) -> bool:
    """Check whether a path is listed, or a folder above it with a final slash."""
    return path in listed or any(f"{folder}/" in listed for folder in parents(path))
