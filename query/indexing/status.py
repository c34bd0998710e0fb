"""Status of an index for its owner, with the files that were left out."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from query.indexing.approvals import read_approvals
from query.indexing.build import VERSION, read_ledger
from query.indexing.head import check_stale, read_meta
from query.indexing.ignore_warnings import index_warnings
from query.indexing.ledger import Counts, Ledger
from query.indexing.project_files import ProjectFiles
from query.indexing.screen import secret_ranges
from query.search.asked import count_asked
from query.search.index import Index


def index_status(index_dir: Path, project: str, *, with_files: bool) -> dict[str, Any]:
    """Describe an index as ``share index status --json`` prints it; without its ledger the counts are None.

    Raises:
        Usage: The project has no index.
        Damaged, OurFault: The index cannot be read.
    """
    files = ProjectFiles(index_dir, project)
    meta, ledger = read_meta(index_dir, project), read_ledger(files)
    if ledger and (ledger.commit, ledger.counts().spans) != (meta.commit, meta.spans):
        ledger = None
    stat = files.index.stat()
    with closing(Index(files.index)) as index:
        with_terms = index.read(count_asked)
    found = {
        "project": project,
        "commit": meta.commit,
        "stale": check_stale(index_dir, meta),
        "outdated": ledger is None or ledger.version != VERSION,
        "repository": meta.repository,
        "follows": files.followed_branch(meta.repository),
        "indexed_at": datetime.fromtimestamp(stat.st_mtime, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "path": str(files.index),
        "bytes": stat.st_size,
        **(ledger.counts()._asdict() if ledger else dict.fromkeys(Counts._fields)),
        "spans": meta.spans,
        "not_indexed": list(meta.not_indexed),
        "quotes_with_terms": with_terms,
        "allowed": sorted(read_approvals(files).quotes),
        "added_files": read_approvals(files).paths,
        "warnings": index_warnings(index_dir, project),
    }
    return found | {"left_out": _left_out(ledger) if ledger else None} if with_files else found


def _left_out(ledger: Ledger) -> list[dict[str, Any]]:
    """List whole files, and then the quotes that are missing from indexed files."""
    rows: list[dict[str, Any]] = []
    for path, reason in sorted(ledger.left_out().items()):
        cause = ledger.read[path].cause if path in ledger.read else ""
        rows.append({"path": _printable(path), "reason": reason} | ({"cause": cause} if cause else {}))
    for path, outcome in sorted(ledger.read.items()):
        if outcome.secret_lines:
            rows.append(
                {"path": path, "reason": "secret", "spans": len(outcome.secret_lines), "lines": outcome.secret_lines}
            )
        if outcome.over_limit:
            rows.append({"path": path, "reason": "limit", "spans": outcome.over_limit, "lines": []})
    return rows


def _printable(path: str) -> str:
    """Hide secrets in a path, and escape bytes that are not UTF-8."""
    for low, high in reversed(secret_ranges(path)):
        path = f"{path[:low]}[secret]{path[high:]}"
    return path.encode(errors="surrogateescape").decode(errors="backslashreplace")
