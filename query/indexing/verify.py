"""Verification of citations against the git objects of a clone."""

from __future__ import annotations

import hashlib
import itertools
import json
import re
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

from mesh.base.errors import Usage
from query.indexing.approvals import OPTIONAL_FORMATS
from query.indexing.encoding import decode_untrusted
from query.indexing.extract.embedded.prose import unescape
from query.indexing.extract.formats import format_of
from query.indexing.git_source import bytes_max_of, commit_of, list_tree, open_blobs
from query.search.index import Index

INPUT_BYTES_MAX = 1 << 20
"""Bytes of the JSON to verify; more is refused."""
CITATIONS_MAX = 1_000
"""Citations in that JSON; more are refused."""
PROBLEMS = {
    "commit": "this clone does not have the commit",
    "path": "the commit has no such file",
    "blob": "the file has other content in that commit",
    "unreadable": "the file is missing from this clone, too large, or not text",
    "sha256": "the cited bytes have another hash",
    "lines": "the cited bytes are on other lines",
    "text": "the quote differs from the cited bytes",
}
"""Ways in which a citation can fail, with their explanations."""

_HINT = "pass an answer of `hivemesh share index ask --json` or of the server, or one of its citations"


class Citation(NamedTuple):
    """A citation, with the quoted text if that was given."""

    project: str
    commit: str
    path: str
    blob: str
    lines: tuple[int, int]
    bytes: tuple[int, int]
    sha256: str
    text: str | None


def citations_untrusted(data: bytes) -> list[Citation]:
    """Collect the citations of a JSON document: an answer, a document, a quote, a bare citation, or a list of them.

    Raises:
        Usage: The document is too large, not JSON, or has a malformed citation or none.
    """
    if len(data) > INPUT_BYTES_MAX:
        raise Usage(f"the input is larger than {INPUT_BYTES_MAX >> 20} MiB", hint=_HINT)
    try:
        found = list(_collect(json.loads(data)))
    except (ValueError, RecursionError):
        raise Usage("the input is not JSON", hint=_HINT) from None
    if not 0 < len(found) <= CITATIONS_MAX:
        raise Usage(
            f"the input has more than {CITATIONS_MAX} citations" if found else "the input has no citation", hint=_HINT
        )
    return found


def _collect(value: Any) -> Iterator[Citation]:
    if isinstance(value, dict) and ("citation" in value or "sha256" in value):
        yield _citation(value.get("citation", value), value.get("text"))
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _collect(inner)


def _citation(value: Any, text: Any) -> Citation:
    match value:
        case {
            "project": str(project),
            "commit": str(commit),
            "path": str(path),
            "blob": str(blob),
            "lines": [int(first), int(last)],
            "bytes": [int(start), int(end)],
            "sha256": str(digest),
        } if re.fullmatch("[0-9a-f]{40}|[0-9a-f]{64}", commit) and 0 <= start < end and isinstance(text, str | None):
            return Citation(project, commit, path, blob, (first, last), (start, end), digest, text)
    raise Usage("a citation needs a valid project, commit, path, blob, lines, bytes and sha256", hint=_HINT)


def stored_citations(path: Path) -> Iterator[Citation]:
    """Yield the citation and text of every span of an index file."""
    with closing(Index(path)) as index:
        for number, name, blob in _rows(index, "SELECT id, path, sha FROM blob"):
            for l0, l1, b0, b1, digest, text in _rows(
                index, "SELECT l0, l1, b0, b1, sha256, text FROM span WHERE blob = ?", number
            ):
                yield Citation(
                    index.meta.project, index.meta.commit, name, blob, (l0, l1), (b0, b1), digest.hex(), text
                )


def _rows(index: Index, statement: str, *values: int) -> list[Any]:
    return index.read(lambda connection: list(connection.execute(statement, values)))


def verify(git: Path, citations: Iterable[Citation]) -> Iterator[tuple[Citation, str | None]]:
    """Yield each citation with its key of PROBLEMS, or with None if it is right.

    Raises:
        OurFault: Git cannot read the repository.
    """
    with open_blobs(git) as blobs:
        for commit, of_commit in itertools.groupby(citations, lambda one: one.commit):
            tree = {path: sha for _, sha, path in list_tree(git, commit)} if commit_of(git, commit) == commit else None
            for (path, sha), of_file in itertools.groupby(of_commit, lambda one: (one.path, one.blob)):
                problem = (
                    "commit" if tree is None else "path" if path not in tree else "blob" if tree[path] != sha else None
                )
                blob = None if problem else blobs.read(sha, bytes_max_of(path))
                decoded = decode_untrusted(blob) if blob else None
                for one in of_file:
                    yield one, _compare(one, blob, decoded[1]) if blob and decoded else problem or "unreadable"


def _compare(citation: Citation, blob: bytes, encoding: str) -> str | None:
    start, end = citation.bytes
    if end > len(blob) or hashlib.sha256(blob[start:end]).hexdigest() != citation.sha256:
        return "sha256"
    text = blob[start:end].decode(encoding, errors="replace")
    first = blob[:start].decode(encoding, errors="replace").count("\n") + 1
    if citation.lines != (first, first + text[:-1].count("\n")):
        return "lines"
    if citation.text in (None, text):
        return None
    is_decoded = format_of(citation.path) in OPTIONAL_FORMATS and citation.text == unescape(text.encode()).decode()
    return None if is_decoded else "text"
