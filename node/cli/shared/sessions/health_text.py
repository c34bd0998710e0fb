"""Health of a session in words, for ``session show`` and the inspector."""

from __future__ import annotations

from collections.abc import Iterator

from node.base import replies
from node.cli.shared.sessions.fleet_table import unfinished


def health_fields(row: replies.Session) -> Iterator[tuple[str, str]]:
    """Yield the heading and the text of each line: the words and the score, then each of its parts with its
    evidence.
    """
    words, findings = ", ".join([*row["health"], *unfinished(row)]).replace("_", " "), row.get("findings") or ()
    score = f"score {min(100, sum(one['score'] for one in findings))} of 100 (0 is best)" if findings else ""
    yield "health" if words or not findings else "hint", "; ".join(part for part in (words, score) if part)
    for one in findings:
        yield "", f"+{one['score']} {one['check'].replace('_', ' ')}: {one['text']}"
