"""Indexer: reads HEAD of a repository, selects files, extracts quotable text, removes secrets and writes the index.

Every file is counted once in the report, as indexed or with the reason why it was left out.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from mesh.base.errors import OurFault
from mesh.base.names import project_name
from query.indexing import ignore_files
from query.indexing.extract import markdown, python, rst
from query.indexing.git_source import (
    FILE_BYTES_MAX,
    BlobReader,
    Entry,
    common_folder,
    find_repository,
    head_commit,
    list_tree,
    open_blobs,
    project_of,
)
from query.indexing.never_indexed import format_of, is_denied, path_text_untrusted
from query.indexing.secret_scan import has_secret, secret_ranges
from query.indexing.writer import IndexedFile, write_index
from query.search.index import IndexMeta, index_path
from query.search.spans import FILE_SPANS_MAX, Range, Span, hidden_ranges, without

SPANS_MAX = 200_000
"""Spans of one index; further ones are left out, and counted in the report."""
LINE_BYTES_MAX = 4_096
"""Bytes of a line; a file with a longer one counts as data or generated code and is not indexed."""
BINARY_PROBE_BYTES = 8_192

Progress = Callable[[int, int], None]
"""Callback that receives the number of processed files and their total."""


@dataclass(frozen=True, slots=True)
class IndexReport:
    """Report of one indexing run.

    Attributes:
        project: Name of the project.
        commit: Hex id of HEAD.
        files_total: Number of entries in the tree; always ``files_indexed`` plus the sum of ``skipped``.
        files_indexed: Number of indexed files.
        spans: Number of spans in the index.
        skipped: Number of files left out, by reason.
        spans_dropped: Number of spans left out of indexed files, by reason (``secret``, ``limit``).
        took_ms: Duration in milliseconds.
        path: The index file.
    """

    project: str
    commit: str
    files_total: int
    files_indexed: int
    spans: int
    skipped: dict[str, int]
    spans_dropped: dict[str, int]
    took_ms: int
    path: str

    def as_json(self) -> dict[str, Any]:
        """Return the report as ``query index --json`` prints it."""
        return {name: getattr(self, name) for name in self.__slots__}


def index_repository(path: Path, project: str | None, index_dir: Path, progress: Progress | None = None) -> IndexReport:
    """Index the committed files of a repository.

    Args:
        path: Any folder of the repository; the whole HEAD is indexed.
        project: Name of the project. None uses ``hivemesh.project`` from the git config, else the name of the main
            work tree.
        index_dir: Folder of the index files; created with mode 0700 if it does not exist.
        progress: Called after each file.

    Returns:
        The report. The new index is on disk and in use.

    Raises:
        Usage: There is no repository or commit, or the project name is invalid.
        OurFault, StorageFull: Git or the disk failed; an older index stays in use.
    """
    began = time.monotonic()
    git = find_repository(path)
    commit = head_commit(git)
    name = project_name(project) if project else project_of(git)
    try:
        index_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise OurFault(f"the folder {index_dir} cannot be created: {error.strerror}", hint="check the folder's permissions and the disk") from error
    target = index_path(index_dir, name)
    tally = _Tally()
    entries = list_tree(git, commit)
    common = common_folder(git)
    with open_blobs(git) as blobs:
        files = _files(entries, blobs, tally, progress or (lambda done, total: None))
        repository = str(common.parent if common.name == ".git" else common)
        spans = write_index(target, IndexMeta(name, commit, repository, 0), files)
    return IndexReport(
        name, commit, len(entries), tally.indexed, spans, dict(sorted(tally.skipped.items())),
        dict(sorted(tally.dropped.items())), round((time.monotonic() - began) * 1000), str(target),
    )  # fmt: skip


@dataclass(slots=True)
class _Tally:
    indexed: int = 0
    spans: int = 0
    skipped: Counter[str] = field(default_factory=Counter)
    dropped: Counter[str] = field(default_factory=Counter)


def _files(entries: list[Entry], blobs: BlobReader, tally: _Tally, progress: Progress) -> Iterator[IndexedFile]:
    """Yield the files to index, and count the others by reason."""
    exclusions = _exclusions(entries, blobs)
    reasons = [_reason_by_entry(entry, path_text_untrusted(entry.path), exclusions) for entry in entries]
    contents = blobs.read_all(entry.sha for entry, reason in zip(entries, reasons, strict=True) if not reason)
    for done, (entry, reason) in enumerate(zip(entries, reasons, strict=True), 1):
        file = reason or _file(entry, next(contents), tally)
        if isinstance(file, str):
            tally.skipped[file] += 1
        else:
            tally.indexed += 1
            yield file
        progress(done, len(entries))


def _exclusions(entries: list[Entry], blobs: BlobReader) -> ignore_files.Exclusions:
    """Read the ignore and attributes files of the tree; one that cannot be read excludes its whole folder."""
    files: dict[str, str] = {}
    for entry in entries:
        name = entry.path.rpartition(b"/")[2].decode(errors="replace")
        path = path_text_untrusted(entry.path)
        if path and name in (ignore_files.IGNORE_FILE, ignore_files.ATTRIBUTES_FILE) and entry.mode.startswith("100"):
            data = blobs.read(entry.sha)
            files[path] = "\n" * (ignore_files.PATTERNS_MAX + 1) if data is None else data.decode(errors="replace")
    return ignore_files.Exclusions(files)


def _file(entry: Entry, data: bytes | None, tally: _Tally) -> IndexedFile | str:
    """Return a file with its spans, or the reason why its content is left out."""
    path = entry.path.decode()
    if data is None:
        return "missing"
    text = _text(data)
    if isinstance(text, _NotText):
        return text.reason
    format_name = format_of(path)
    spans = _extract(format_name, data, text)
    if not spans:
        return "unparsable" if spans is None else "no_text"
    hidden = hidden_ranges(data) if format_name != "mdx" else sorted([*hidden_ranges(data), *markdown.mdx_hidden_ranges(data)])
    return IndexedFile(path, entry.sha, data, _screened(data, text, spans, hidden, tally))


def _reason_by_entry(entry: Entry, path: str | None, exclusions: ignore_files.Exclusions) -> str | None:
    """Return the reason to leave out an entry that is known before its content is read, or None."""
    kinds = {"120000": "symlink", "160000": "submodule", "100644": None, "100755": None}
    checks: tuple[tuple[bool, str], ...] = (
        (kinds.get(entry.mode, "kind") is not None, kinds.get(entry.mode) or "kind"),
        (path is None, "path"),
        (path is not None and is_denied(path), "denied"),
        (path is not None and format_of(path) is None, "format"),
        (entry.size is None or entry.size > FILE_BYTES_MAX, "too_large"),
        (path is not None and has_secret(path), "secret"),
    )
    reason = next((word for holds, word in checks if holds), None)
    return reason or (exclusions.reason(path) if path else None)


@dataclass(frozen=True, slots=True)
class _NotText:
    reason: str


def _text(data: bytes) -> str | _NotText:
    """Decode a blob as text, or return the reason why it cannot be indexed."""
    if data.startswith(b"version https://git-lfs"):
        return _NotText("lfs")
    if b"\0" in data[:BINARY_PROBE_BYTES]:
        return _NotText("binary")
    if max(map(len, data.replace(b"\r", b"\n").split(b"\n"))) > LINE_BYTES_MAX:
        return _NotText("long_line")
    try:
        return data.decode()
    except UnicodeDecodeError:
        return _NotText("encoding")


def _extract(format_name: str | None, data: bytes, text: str) -> list[Span] | None:
    if format_name in ("markdown", "mdx"):
        return markdown.extract_untrusted(data, text)
    if format_name == "rst":
        return rst.extract_untrusted(data, text)
    return python.extract_untrusted(data, text)


def _screened(data: bytes, text: str, spans: list[Span], hidden: list[Range], tally: _Tally) -> list[Span]:
    """Remove spans with secrets, cut hidden text out of the others, and apply the limits."""
    secrets = _in_bytes(text, secret_ranges(text))
    clean = []
    for span in spans:
        if _touches(span, secrets) or has_secret("\n".join((*span.trail, span.heading))):
            tally.dropped["secret"] += 1
        else:
            clean.append(span)
    kept = list(without(data, clean, hidden))
    room = min(FILE_SPANS_MAX, SPANS_MAX - tally.spans)
    if len(kept) > room:
        tally.dropped["limit"] += len(kept) - room
        kept = kept[:room]
    tally.spans += len(kept)
    return kept


def _in_bytes(text: str, ranges: list[Range]) -> list[Range]:
    """Convert ranges of characters to ranges of bytes."""
    if text.isascii():
        return ranges
    return [(len(text[:low].encode()), len(text[:high].encode())) for low, high in ranges]


def _touches(span: Span, ranges: list[Range]) -> bool:
    return any(low < span.end and span.start < high for low, high in ranges)
