"""Words what a folder that is sent as it is has gained, and what it lacks."""

from __future__ import annotations

import os
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Mapping

from mesh.base.printable import escaped_exactly
from node.base.git.repository import Repository
from node.base.messages.extra_files import NAMED_MAX, some_paths
from node.tasks.requester.clone_answer import first_named
from node.tasks.requester.whole_folder import BOUND, FOREIGN, INSTALLED, PARTIAL, WITHHELD, WholeFolder, is_build_output
from node.tasks.state.differences import Difference
from node.tasks.state.left_output import parents
from node.tasks.state.store import TaskStore

_SEARCHED_MAX = 1_000


async def first_notes(store: TaskStore, repository: Repository, whole: WholeFolder) -> tuple[list[str], list[str]]:
    """Name the sent and the left-out paths that are new to a clone; also returns the left-out ones that got a name."""
    notes = []
    roots = [part.root for part in whole.parts if part.root.endswith("/")]
    if sent := await first_named(store, repository, "sent", roots):
        notes.append(f"ignored, and sent from now on: {some_paths(sent)}")
    by_reason = defaultdict[str, list[str]](list)
    names = {f"{why} {path}": path for path, why in sorted(whole.left_out.items())}
    for name in await first_named(store, repository, "left out", names):
        by_reason[whole.left_out[names[name]]].append(names[name])
    if by_reason:
        notes.append("not sent: " + "; ".join(f"{some_paths(paths)} ({why})" for why, paths in by_reason.items()))
    return notes, [path for paths in by_reason.values() for path in paths[:NAMED_MAX]]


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
