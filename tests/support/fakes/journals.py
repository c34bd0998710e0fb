"""Journals with decisions of every kind, as the gate writes them."""

import random
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

from mesh.base.db import Database
from node.base.journal import store
from node.base.journal.store import Entry

_KINDS = (
    ("allow", "rule", "config.toml"),
    ("deny", "repository", "rules:1"),
    ("ask", "danger", "force-push"),
    ("ask", "danger", "publish"),
    ("ask", "danger", "unclear"),
    ("allow", "evidence", "line"),
    ("deny", "model", "model"),
    ("none", "evidence", "lesson"),
    ("none", None, ""),
)


def history(count: int, start_ms: int, step_ms: int, *, calls: int = 10) -> Iterator[Entry]:
    """Make the rows of some decisions in the project ``acme``, about a number of different calls."""
    chance = random.Random(7)
    for number in range(count):
        at_ms, (verdict, source, cause) = start_ms + number * step_ms, chance.choice(_KINDS)
        head = {"decision": f"{chance.getrandbits(64):016x}", "session": f"s{number % 5}", "project": "acme"}
        row = {
            "agent": "claude",
            "tool": "Bash",
            "subject": f"make part{number % calls}",
            "verdict": verdict,
            "source": source,
            "took_ms": 3,
        }
        row |= {
            "confidence": source and 1.0,
            "because": [{"id": cause, "text": "a reason in a few words"}] if source else [],
        }
        if source not in ("rule", "repository"):
            row |= {
                "prompt": True,
                "cwd": "/srv/acme",
                "advice": {"evidence": "allow", "model": "deny"}.get(source, "none"),
            }
        yield Entry(at_ms, "gate.decided", head | row)
        if verdict in ("ask", "none") and chance.random() < 0.9:
            answer = {"person": chance.choice(["allow", "allow", "deny"]), "answer_ms": chance.randrange(500, 9000)}
            yield Entry(at_ms, "gate.amended", head | answer)
        if chance.random() < 0.2:
            yield Entry(at_ms, "gate.amended", head | {"person": chance.choice(["allow", "deny"]), "reviewed": True})


def write_journal(path: Path, entries: Iterable[Entry], version: int | None = None) -> Path:
    """Add rows to a journal's file."""
    with closing(Database(path, store.SCHEMA[:version])) as database:
        database.write_now(lambda connection: store.append(connection, entries))
    return path
