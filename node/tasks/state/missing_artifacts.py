"""Missing artifacts: the matches of ``--artifact`` that do not arrive, each with its cause."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence

from mesh.base.printable import escaped_exactly, first_few
from node.base.messages.output import FILES_MAX
from node.base.messages.transfer import RESULT_BYTES_MAX
from node.tasks.state.artifact_patterns import from_top, matcher

ALL = ""
"""The path for a cause that keeps every match from arriving."""
NAMED_MAX = 3
"""Paths that a sentence names for one cause."""
CAUSES = {
    "too_large": f"together they are larger than {RESULT_BYTES_MAX >> 30} GiB",
    "too_many": f"more than {FILES_MAX:,} files match",
    "worker_full": "the worker's disk is too full for a copy",
    "gone": "the worker has no copy of them",
    "link": "a link arrives only if it is relative and leads to another of these artifacts",
    "special": "a socket, pipe or device",
    "unreadable": "it cannot be read on the worker, or lies too deep",
    "long_name": "the path is too long",
    "git": "nothing named .git is sent",
    "login": "it holds the agent's login",
    "secret": "it looks secret",
    "hard_link": "it has a hard link outside the task's tree",
    "not_fetched": "it is not in the result, and the worker did not send it",
}
"""The causes, with their words for a person."""
UNMATCHED = {"no_match": "no file", "not_written": "no file that this task wrote"}
"""The causes that have a pattern in place of a path."""

Missing = dict[str, str]
"""The cause by path."""


def find_unmatched(typed: Sequence[str], folder: bytes, paths: Collection[str], *, only_written: bool) -> Missing:
    """Return the patterns, typed in a folder, that match none of some paths, which include the missing ones."""
    if ALL in paths:
        return {}
    cause = "not_written" if only_written else "no_match"
    patterns = zip(typed, from_top(typed, folder), strict=True)
    return {one: cause for one, pattern in patterns if not any(map(matcher([pattern]), paths))}


def describe_missing(missing: Mapping[str, str]) -> str:
    """Say which artifacts did not arrive, and why."""
    by_cause = defaultdict[str, list[str]](list)
    for path, cause in sorted(missing.items()):
        by_cause[cause].append(path)
    clauses = []
    for cause, paths in by_cause.items():
        if cause in UNMATCHED:
            clauses.append(f"{UNMATCHED[cause]} matches the artifact {first_few(paths, NAMED_MAX, repr)}")
        elif paths == [ALL]:
            clauses.append(f"no artifact arrived: {CAUSES[cause]}")
        else:
            clauses.append(f"{first_few(paths, NAMED_MAX, escaped_exactly)} did not arrive: {CAUSES[cause]}")
    return "; ".join(clauses)
