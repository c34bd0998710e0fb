"""The records of updates in a home's folder ``update``; one version writes them and another reads them."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, fields, replace
from pathlib import Path

from hive.redaction.redact import redact
from mesh.base.printable import one_line
from node.base.agents.transcript import encodable, fit
from node.base.home.paths import Home
from node.base.messages.update import REASON_BYTES_MAX
from node.base.system.disk import make_folders, replace_file
from node.base.system.files import read_plain

LAST, WAITING, WHEEL, TRIAL_LOG, COPIES = "last.json", "offer.json", "offer.whl", "trial.log", "copies"
"""Names in that folder: the latest attempt; the offer in the inbox and its wheel; the output of a trial; the databases
from before it.
"""
ENDS = ("updated", "taken_back", "failed", "declined")


@dataclass(frozen=True, slots=True)
class Attempt:
    """An offer, and what became of it.

    Attributes:
        offer: Its id, in hex.
        sender: Id of the machine that made it, in hex.
        before: Label of the version that ran then.
        after: Label of the offered version.
        state: ``asked``, ``started``, or one of ``ENDS``.
        noted: Its end is in the journal.
        reported: The sender knows its end.
    """

    offer: str = ""
    sender: str = ""
    name: str = ""
    before: str = ""
    after: str = ""
    digest: str = ""
    state: str = ""
    reason: str = ""
    at_ms: int = 0
    noted: bool = False
    reported: bool = False

    def ended(self, state: str, reason: str, now_ms: int) -> Attempt:
        """Return it with its end."""
        return replace(self, state=state, reason=short_reason(reason), at_ms=now_ms)


def short_reason(text: str) -> str:
    """Make a line without secrets that fits into a message; an installer may print an index's password."""
    return fit(one_line(redact(encodable(text[:4096])), REASON_BYTES_MAX), REASON_BYTES_MAX)


def update_path(home: Home, name: str) -> Path:
    """Return the path of a name in the folder."""
    return Path(home.data_dir, "update", name)


def read_attempt(home: Home, name: str = LAST) -> Attempt | None:
    """Read a record; None if it is missing or invalid."""
    try:
        found = json.loads(read_plain(update_path(home, name), 1 << 16) or b"")
        attempt = Attempt(
            **{one.name: found[one.name] for one in fields(Attempt) if type(found.get(one.name)) is type(one.default)}
        )
        return (
            attempt
            if len(bytes.fromhex(attempt.offer)) == 16
            and bytes.fromhex(attempt.sender)
            and 0 < len(attempt.after) <= 32
            else None
        )
    except (ValueError, AttributeError, RecursionError):
        return None


def write_attempt(home: Home, attempt: Attempt, name: str = LAST) -> None:
    """Write a record durably; raises ``OSError``."""
    write_update_file(home, name, json.dumps(asdict(attempt)).encode())


def write_update_file(home: Home, name: str, content: bytes) -> None:
    """Replace a file of the folder durably; raises ``OSError``."""
    make_folders((path := update_path(home, name)).parent)
    replace_file(path, content, durable=True)
