"""Drift of a branch from its index: the quotes that the branch has lost, and whether it has new ones."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Generator, Mapping
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from query.indexing.approvals import read_approvals
from query.indexing.build import preview_files, read_ledger
from query.indexing.extract.embedded.prose import unescape
from query.indexing.git_source import bytes_max_of, list_tree, open_blobs
from query.indexing.parser_pool import ParserPool
from query.indexing.project_files import ProjectFiles
from query.search.index import IndexMeta
from query.search.quotes import TRAIL_MARK


class StoredQuote(NamedTuple):
    """A span of an index, with the path and the blob id of its file."""

    row: int
    path: str
    sha: str
    trail: str
    heading: str
    text: str


def lost_rows(git: Path, files: ProjectFiles, quotes: list[StoredQuote], tip: str) -> set[int]:
    """Return the rows of the quotes that a commit does not have in the same file and under the same headings.

    The indexed commit is not read, since git may have deleted it after an amend or a reset.
    """
    tree = {entry.path: entry.sha for entry in list_tree(git, tip)}
    changed = [quote for quote in quotes if tree.get(quote.path) != quote.sha]
    shas = {quote.path: tree[quote.path] for quote in changed if quote.path in tree}
    sections = defaultdict[tuple[str, str, str], str](str)
    for path, trail, heading, text in _read_quotes(git, files, shas):
        sections[path, trail, heading] += f" {text}"
    return {one.row for one in changed if _one_line(one.text) not in sections[one.path, one.trail, one.heading]}


def has_new_quotes(git: Path, files: ProjectFiles, meta: IndexMeta, quotes: list[StoredQuote], tip: str) -> bool:
    """Tell whether an index of a commit would show outsiders a quote that this index lacks."""
    ledger = read_ledger(files)
    indexed = {(path, outcome.sha) for path, outcome in ledger.read.items()} if ledger else set()
    shown = set(preview_files(git, files, replace(meta, commit=tip)))
    shas = {path: sha for _, sha, path in list_tree(git, tip) if path in shown and (path, sha) not in indexed}
    known = {(one.path, one.trail, one.heading, _one_line(one.text)) for one in quotes if one.path in shas}
    with closing(_read_quotes(git, files, shas)) as found:
        return not known.issuperset(found)


def _read_quotes(git: Path, files: ProjectFiles, shas: Mapping[str, str]) -> Generator[tuple[str, str, str, str]]:
    """Yield the path, trail, heading and text of each quote in some blobs."""
    approvals = read_approvals(files)
    with closing(ParserPool()) as pool, open_blobs(git) as blobs:
        contents = ((path, blobs.read(sha, bytes_max_of(path)) or b"") for path, sha in shas.items())
        for path, blob, screened in pool.screen_all(contents):
            found, _ = approvals.restore(path, blob, screened)
            data = blob.decode(found.encoding).encode() if found.spans else b""
            for span in found.spans:
                raw = data[span.start : span.end]
                text = (unescape(raw) if span.is_escaped else raw).decode()
                yield path, TRAIL_MARK.join(span.trail), span.heading, _one_line(text)


def _one_line(text: str) -> str:
    """Drop the layout, since a paragraph that was wrapped anew is not lost."""
    return " ".join(text.split())
