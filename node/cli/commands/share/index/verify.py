"""``share index verify``: checks citations, or a whole index, against a clone."""

from __future__ import annotations

import argparse
import itertools
import os
import stat
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from mesh.base.errors import Usage
from node.base.config.project_names import present_name
from node.cli.console import Console, counted, shown

if TYPE_CHECKING:
    from query.indexing.verify import Citation

FAILURES_SHOWN = 20
"""Failed citations that are named without ``--json``."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share index verify`` and its arguments."""
    verify = inner.add_parser("verify")
    about = (
        "an answer or citation as JSON, a file with it, - for stdin, or an indexed project; default: "
        "stdin, else all indexes"
    )
    verify.add_argument("source", metavar="SOURCE", nargs="?", help=about)
    verify.add_argument(
        "--repo", metavar="PATH", help="a clone; default: the indexed repository, else the current directory"
    )
    verify.set_defaults(act=_verify)


def _verify(arguments: argparse.Namespace, console: Console) -> int:
    from query.indexing.git_source import find_repository
    from query.indexing.head import read_meta
    from query.indexing.project_files import indexed_projects
    from query.indexing.verify import PROBLEMS, verify

    folder = console.home.index_dir
    projects = indexed_projects(folder)
    checked = 0
    failed: list[tuple[Citation, str]] = []
    for project, citations in itertools.groupby(
        _citations(arguments.source, folder, projects), lambda one: one.project
    ):
        clone = arguments.repo or (read_meta(folder, project).repository if project in projects else ".")
        try:
            git = find_repository(Path(clone))
        except Usage as error:
            raise Usage(error.message, hint="name a clone of the project with --repo PATH") from None
        for citation, problem in verify(git, citations):
            checked += 1
            if problem:
                failed.append((citation, problem))
    if console.as_json:
        rows = [
            {"project": one.project, "path": one.path, "lines": one.lines, "problem": problem}
            for one, problem in failed
        ]
        console.json({"ok": not failed, "checked": checked, "failed": rows})
    else:
        for one, problem in failed[:FAILURES_SHOWN]:
            console.text(f"{shown(one.path)}:{one.lines[0]}-{one.lines[1]}: {PROBLEMS[problem]}", indent=2)
        console.line(
            f"{len(failed)} of {counted(checked, 'citation')} failed"
            if failed
            else f"{counted(checked, 'citation')} verified"
        )
    return 1 if failed else 0


def _citations(source: str | None, folder: Path, projects: list[str]) -> Iterable[Citation]:
    from query.indexing.verify import INPUT_BYTES_MAX, citations_untrusted, stored_citations
    from query.search.index import index_path

    if source is None and not _has_input():
        if not projects:
            raise Usage("there is nothing to verify", hint="pass an answer: hivemesh share index verify FILE")
        return itertools.chain.from_iterable(stored_citations(index_path(folder, project)) for project in projects)
    if source is None or source == "-":
        return citations_untrusted(sys.stdin.buffer.read(INPUT_BYTES_MAX + 1))
    if (project := present_name(source, projects)) in projects:
        return stored_citations(index_path(folder, project))
    if source.lstrip().startswith(("{", "[")):
        return citations_untrusted(os.fsencode(source))
    try:
        with open(source, "rb") as file:
            return citations_untrusted(file.read(INPUT_BYTES_MAX + 1))
    except OSError as error:
        problem = f"{source[:200]} is neither an indexed project nor a readable file ({error.strerror})"
        raise Usage(problem, hint="hivemesh share index verify --help") from None


def _has_input() -> bool:
    """Return whether stdin is a pipe or file. An empty one counts, so that a failed download does not pass
    as verified.
    """
    return not stat.S_ISCHR(os.fstat(0).st_mode)
