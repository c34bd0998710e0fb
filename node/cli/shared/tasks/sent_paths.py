"""Formats a list of ignored files that are sent."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from node.base import replies


def sent_lines(rows: Iterable[replies.SentPath]) -> Iterator[str]:
    """Yield a line for each file, and for each folder with the number of its files."""
    for row in rows:
        if row["files"] > 1:
            yield f"{row['path']} ({row['files']:,} files)"
        else:
            yield row["path"]
