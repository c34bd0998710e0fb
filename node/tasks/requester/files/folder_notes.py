"""Formats notes on added and omitted ignored files."""

from __future__ import annotations

import os
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from stat import S_ISDIR

from mesh.base.printable import escaped_exactly, first_few, truncate
from mesh.base.recent import put_newest
from node.base.git.repository import Repository
from node.tasks.requester.files.clone_answer import record_reported_paths
from node.tasks.requester.files.file_consent import DENIED, UNNAMED
from node.tasks.requester.files.ignored_here import settings_first
from node.tasks.requester.files.private_files import is_log
from node.tasks.requester.files.whole_folder import (
    BOUND,
    DECLINED,
    INSTALLED,
    LARGE,
    PARTIAL,
    WITHHELD,
    Part,
    is_build_output,
)
from node.tasks.requester.files.withheld_copies import SECRET
from node.tasks.state.differences import Difference
from node.tasks.state.ignored_files import is_of_editor
from node.tasks.state.left_output import parents
from node.tasks.state.store import TaskStore
from node.tasks.state.task import NOT_SENT_BYTES_MAX, NOT_SENT_MAX, NotSent, Task

IGNORED = "ignored"
"""The reason for an ordinary file that a task does not get, because it does not get the folder."""
NO_IGNORED = "--no-ignored"
"""The reason for any ignored file of a run with that option. Only the hint after a failure names such a file."""
TO_CHANGE = "your user can change that: hivemesh task files"
DENIED_TO_TOOLS = f"{DENIED}; {TO_CHANGE} --send PATH --agents yes"
"""The reason that an agent's command gets for a file under a plain ``Read`` denial."""
BY_RULE = (DECLINED, DENIED, DENIED_TO_TOOLS, UNNAMED)
"""The reasons that a standing answer or rule gives. Such a file is named whatever its kind, but not at each run."""
_BECAUSE = "because of "
_TREES_MAX = 8
_NAMED_MAX = 6
_last_sent: dict[Path, set[str]] = {}
"""What the last run of each work tree sent, so that the store is asked only about other paths."""


def not_sent_rows(reasons: Mapping[str, str]) -> tuple[NotSent, ...]:
    """Choose the left-out paths that may change a result, the most likely first."""

    def may_matter(path: str) -> bool:
        is_noise = reasons[path] not in BY_RULE and (is_log(path) or is_of_editor(path))
        is_inside = any(f"{folder}/" in reasons for folder in parents(path.removesuffix("/")))
        return not (is_noise or is_inside or reasons[path] in (INSTALLED, BOUND))

    paths = sorted(filter(may_matter, reasons), key=settings_first)
    rows = [(escaped_exactly(path), reasons[path]) for path in paths[:NOT_SENT_MAX]]
    if len(paths) > NOT_SENT_MAX:
        rows.append((f"{len(paths) - NOT_SENT_MAX:,} more", "run -v lists them"))
    return tuple(NotSent(truncate(path, NOT_SENT_BYTES_MAX), truncate(why, NOT_SENT_BYTES_MAX)) for path, why in rows)


def not_sent_notes(task: Task) -> list[str]:
    """Return the note that names the files which a task does not get, if there are any."""
    by_reason = defaultdict[str, list[str]](list)
    for row in task.not_sent:
        if row.why != NO_IGNORED:
            by_reason[row.why].append(row.path)
    named = "; ".join(f"{first_few(paths, _NAMED_MAX)} ({why})" for why, paths in by_reason.items())
    return [f"not sent: {named}"] if named else []


def reason_of(path: str, left_out: Mapping[str, str]) -> str:
    """Return why a path is omitted; for a generated folder, the withheld file that causes it."""
    if left_out[path] == PARTIAL and path.endswith("/"):
        for inner, why in sorted(left_out.items()):
            if inner.startswith(path) and why in WITHHELD and inner != path:
                return f"{_BECAUSE}{escaped_exactly(inner)}"
    return left_out[path]


async def record_new_sent_paths(store: TaskStore, repository: Repository, parts: Sequence[Part]) -> list[str]:
    """Record some sent paths, and return the new ones to report: a new folder as one path, and no builds."""
    # A folder whose files all stay here arrives empty, which is no news.
    parts = [
        part for part in parts if not (part.left_out and all(S_ISDIR(state.st_mode) for state in part.files.values()))
    ]
    parts = [part for part in parts if not (part.is_build or part.is_generated)]
    roots = {part.root for part in parts if part.files and part.root.endswith("/")}
    paths = roots.union(*(part.files for part in parts))
    unseen = paths - _last_sent.get(repository.top, set())
    put_newest(_last_sent, repository.top, paths, _TREES_MAX)
    new = await record_reported_paths(store, repository, sorted(unseen))
    folders = roots.intersection(new)
    return [path for path in new if path in folders or not is_among(path, folders)]


def mentioned_hint(not_sent: Sequence[NotSent], output: str, start: str) -> str:
    """Return a hint about the omitted paths that a failed command's output mentions; empty without one."""
    reasons = {}
    for row in not_sent:
        name = os.path.basename(row.path.removesuffix("/"))
        word = re.escape(name)
        # A name that is a plain word counts only in a path or in quotes.
        pattern = rf"(?<![\w.-]){word}(?![\w-]|\.\w)" if "." in name else rf"[/'\"`]{word}[/'\"`:]|\b{word}/"
        if name in output and re.search(pattern, output):
            reasons[shlex.quote(os.path.relpath(f"/{row.path}", f"/{start}"))] = row.why
    hint = ", ".join(f"{typed} was not sent ({why})" for typed, why in reasons.items())
    sendable = (IGNORED, NO_IGNORED, SECRET, LARGE, DECLINED)
    advised = [f"--with {typed}" for typed, why in reasons.items() if why in sendable]
    if builds := [f"--send {typed}" for typed, why in reasons.items() if why.startswith(_BECAUSE)]:
        hint += f"; to send it all the same: hivemesh task files {' '.join(builds)}"
    return f"{hint}; add {' '.join(advised)}" if advised else hint


def is_worth_reporting(difference: Difference, left_out: Mapping[str, str]) -> bool:
    """Check a difference; files that the worker makes itself, and builds that it has updated, do not count."""
    if difference.kind == "not_sent":
        return is_among(difference.path, {path for path, why in left_out.items() if why in WITHHELD})
    return not (difference.kind == "changed_there" and is_build_output(difference.path))


def is_among(path: str, listed: Collection[str]) -> bool:
    """Check whether a path is listed, or a folder above it with a final slash."""
    return path in listed or any(f"{folder}/" in listed for folder in parents(path))
