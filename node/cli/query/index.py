"""``query index``: indexes the committed files of a repository."""

from __future__ import annotations

import argparse
import dataclasses
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from node.cli.console import Console, counted, shown
from node.home.lock import make_home

PROGRESS_S = 0.2
"""Seconds between two updates of the progress that ``query index`` shows."""

_LEFT_OUT = {
    "denied": "the name is that of a file with secrets", "format": "not a supported format", "kind": "not a regular file", "path": "the path is not valid text",
    "lfs": "stored in Git LFS", "secret": "contains a secret", "no_text": "nothing to quote", "export_ignored": "export-ignore in .gitattributes",
    "encoding": "not UTF-8",
}  # fmt: skip
"""Plainer words for the reasons why files and quotes are not in an index."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``query index`` and its arguments."""
    index = inner.add_parser("index", help="index the committed files of a repository")
    index.add_argument("path", metavar="PATH", nargs="?", default=".", help="a git repository; default: the current directory")
    index.add_argument("--project", metavar="NAME", help="name of the project; default: that of the repository")
    index.set_defaults(act=_index)


def _index(arguments: argparse.Namespace, console: Console) -> int:
    from query.indexing.indexer import index_repository

    make_home(console.home)
    with _progress(console) as progress:
        report = index_repository(Path(arguments.path), arguments.project, console.home.index_dir, progress)
    if console.as_json:
        console.json(dataclasses.asdict(report) | {"path": str(report.path)})
        return 0
    console.line(f"{shown(report.project)}: {counted(report.spans, 'quote')} from {counted(report.files_indexed, 'file')} at {shown(report.commit)[:12]}")
    for left_out, of in ((report.skipped, "file"), (report.spans_dropped, "quote")):
        for reason, count in sorted(left_out.items()):
            console.note(f"  {counted(count, of)} left out: {_LEFT_OUT.get(reason, shown(reason).replace('_', ' '))}")
    return 0


@contextmanager
def _progress(console: Console) -> Iterator[Callable[[int, int], None] | None]:
    """Show on a terminal how many files are indexed, because a large repository takes minutes."""
    if console.quiet or console.as_json or not sys.stderr.isatty():
        yield None
        return
    next_s = 0.0

    def show(done: int, total: int) -> None:
        nonlocal next_s
        if time.monotonic() >= next_s:
            next_s = time.monotonic() + PROGRESS_S
            sys.stderr.write(f"\rindexing: {done} of {total} files\x1b[K")
            sys.stderr.flush()

    try:
        yield show
    finally:
        sys.stderr.write("\r\x1b[K")
        sys.stderr.flush()
