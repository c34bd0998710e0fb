"""Ledger of an index: the outcome for every file of the indexed commit.

It tells the owner what was left out, and the next run which files it need not read. It names excluded files, so it is
stored where the outsiders' server cannot read.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from query.search.spans import Span

REASONS = {
    "symlink": "a symbolic link",
    "submodule": "a submodule",
    "kind": "not a regular file",
    "path": "the path is not valid text",
    "denied": "the path is on the list of those that are never indexed",
    "format": "not a supported format",
    "unapproved": "in a language that was not added to this index",
    "unapproved_notebooks": "notebooks were not added to this index",
    "unapproved_openapi": "OpenAPI files were not added to this index",
    "test": "test code",
    "secret": "contains a secret",
    "ignored": ".queryignore, or query-ignore in .gitattributes",
    "generated": "linguist-generated in .gitattributes",
    "export_ignored": "export-ignore in .gitattributes",
    "bad_ignore_file": "a .queryignore or .gitattributes above it is unreadable or too large",
    "too_large": "larger than 1 MiB; a notebook may have 16 MiB with its output",
    "missing": "not in this clone",
    "lfs": "stored in Git LFS",
    "binary": "binary data",
    "encoding": "unknown encoding; save it as UTF-8",
    "long_line": "a very long line, as in generated code",
    "unparsable": "cannot be parsed",
    "no_text": "nothing to quote",
    "parser_crashed": "the parser crashed",
    "parser_timeout": "the parser took too long",
    "limit": "more quotes than a file or an index may have",
}
"""Reasons why files and quotes are left out, with their explanations."""


class Screened(NamedTuple):
    """Result of reading one file.

    Attributes:
        reason: A key of REASONS; empty if the file is indexed.
        encoding: Encoding of the blob.
        spans: Quotable parts, as positions in the UTF-8 form of the file.
        secret_lines: First line of each span that was dropped for a secret.
        over_limit: Number of spans that were dropped for a limit.
        cause: Line and kind of the syntax error in a manifest.
        secret_spans: The spans of ``secret_lines``.
    """

    reason: str
    encoding: str = ""
    spans: Sequence[Span] = ()
    secret_lines: Sequence[int] = ()
    over_limit: int = 0
    cause: str = ""
    secret_spans: Sequence[Span] = ()


class Outcome(NamedTuple):
    """Stored form of :class:`Screened`, with the id of the blob and the file's number in the index."""

    sha: str
    reason: str
    number: int = 0
    spans: int = 0
    secret_lines: Sequence[int] = ()
    over_limit: int = 0
    cause: str = ""
    secret_digests: Sequence[str] = ()


class Ledger(NamedTuple):
    """Outcomes of one indexing run, and the conditions under which they can be reused.

    Attributes:
        repository: Folder of the repository.
        commit: Hex id of the indexed commit.
        index_state: State of the index file that the run wrote.
        version: Digest of the indexer's rules and extractors.
        rule_files: Mode and blob id of each ignore and attributes file.
        excluded: Reason for each file that was left out unread.
        read: Outcome for each other file.
        approvals: The owner's approvals that applied, as JSON.
    """

    repository: str
    commit: str
    index_state: str
    version: str
    rule_files: dict[str, str]
    excluded: dict[str, str]
    read: dict[str, Outcome]
    approvals: str = ""

    def left_out(self) -> dict[str, str]:
        """Return the reason for each file that is not in the index."""
        return self.excluded | {path: outcome.reason for path, outcome in self.read.items() if outcome.reason}

    def counts(self) -> Counts:
        """Count the files and spans."""
        skipped, outcomes = Counter(self.left_out().values()), self.read.values()
        total = len(self.excluded) + len(outcomes)
        dropped = Counter(
            limit=sum(one.over_limit for one in outcomes), secret=sum(len(one.secret_lines) for one in outcomes)
        )
        return Counts(
            total,
            total - skipped.total(),
            sum(one.spans for one in outcomes),
            dict(sorted(skipped.items())),
            dict(+dropped),
        )


class Counts(NamedTuple):
    """Sums of a ledger; ``skipped`` counts files by reason, ``spans_dropped`` the spans left out of indexed files."""

    files_total: int
    files_indexed: int
    spans: int
    skipped: dict[str, int]
    spans_dropped: dict[str, int]
