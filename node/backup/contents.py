"""Table of the files of a home: which are in a backup, and why the others are not. No I/O."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import Enum

NAME_BYTES_MAX = 1_024
"""Bytes of a file's name in a backup, with its folders."""


class Fate(Enum):
    """Treatment of a file by ``backup`` and ``restore``."""

    SAVED = "saved"
    """In every backup; a restore replaces it."""
    ASKED = "asked"
    """In a backup only on request."""
    LEFT = "left"
    """In no backup; a restore does not touch it."""
    VOID = "void"
    """In no backup; a restore deletes it."""


@dataclass(frozen=True, slots=True)
class Part:
    """Files with one purpose.

    Attributes:
        about: The words by which the commands name it.
        names: Paths in a home of one folder. One that ends in a slash stands for all below it that no other part names.
    """

    fate: Fate
    about: str
    names: tuple[str, ...]


NODE_KEY, NEXT_KEY, OWNER_KEY, ROOT_KEY = (f"identity/{stem}.key" for stem in ("node", "next", "owner", "root"))
CARRY = "carry/"

# In the order of copying. What records progress comes before what it refers to (read positions before lessons and spending, the head of
# the audit log before the log), so that work which goes on during the backup is repeated after a restore, and not skipped.
PARTS = (
    Part(Fate.SAVED, "settings and rules", ("config.toml", "prices.txt", "profiles.json", "gate/learned.json", "gate/projects.json")),
    Part(Fate.SAVED, "private files for tasks", (CARRY,)),
    Part(Fate.SAVED, "this machine's key", (NODE_KEY, NEXT_KEY)),
    Part(Fate.ASKED, "the owner's key", (OWNER_KEY,)),
    Part(Fate.ASKED, "the root key", (ROOT_KEY,)),
    Part(Fate.SAVED, "sessions", ("sessions.db", "gate/pauses.json", "gate/roles.json")),
    Part(Fate.SAVED, "lessons", ("hive.db",)),
    Part(Fate.SAVED, "spending", ("spend.db",)),
    Part(Fate.SAVED, "holds and the list of tasks", ("tasks.db",)),
    Part(Fate.SAVED, "grants", ("grants.head", "grants.pepper", "grants.db", "hivemesh.revoked", "serve/certificate.pem", "serve/key.pem")),
    Part(Fate.SAVED, "the journal", ("journal.db",)),
    Part(Fate.SAVED, "members and shares", ("mesh.db", "hivemesh.mark")),
    Part(Fate.VOID, "exclusive claims", ("keeper.db", "keeper.db-wal", "keeper.db-shm")),
    Part(Fate.VOID, "tokens of dashboards, phones and watch links", ("tokens/",)),
    Part(Fate.LEFT, "output and work trees of tasks and terminals", ("tasks/", "repos/", "checkouts/", "put/", "jobs/")),
    Part(Fate.LEFT, "indexes (`query index` makes them again)", ("index/", "index-models/", "index-private/")),
    Part(Fate.LEFT, "the agents' transcripts, with checkpoints and waiting messages", ("checkpoints/", "handoffs/", "say.db", "mail.db", "mail/", "moves/", "claude-changes/")),
    Part(Fate.LEFT, "hooks (`init` installs them)", ("plugins.json", "gate/")),
    Part(Fate.LEFT, "set-aside work", ("undo/",)),
    Part(Fate.LEFT, "logs", ("log/",)),
    # Of use only on this disk and for a while; the commands do not list them.
    Part(Fate.LEFT, "", ("run/", "restore/", "update/", "identity/", "serve/", "clusters/", "moving/", "moved/", "notices.json", "quota.json", "attendance.json", "idle.json", "claude.token")),
)

SAVED_NAMES = tuple(name for part in PARTS if part.fate in (Fate.SAVED, Fate.ASKED) for name in part.names)
_CARRIED = re.compile(r"carry(?:/(?!\.\.?(?:/|\Z))[^/\0]+)+")


def is_saved(name: str) -> bool:
    """Return whether a backup may have a file of this name; such a name never leads out of the home."""
    if name.startswith(CARRY):
        return len(name.encode(errors="replace")) <= NAME_BYTES_MAX and name.isprintable() and _CARRIED.fullmatch(name) is not None
    return name in SAVED_NAMES


def part_of(name: str) -> Part | None:
    """Find the part that a file belongs to; None for one that is not in the table."""
    folder = f"{name.partition('/')[0]}/"
    return next((part for key in (name, folder) for part in PARTS if key in part.names), None)


def summary(names: list[str]) -> tuple[list[str], list[str]]:
    """Describe a backup with these files: the parts in it, and the parts left out."""
    found = {part_of(name) for name in names}
    return [part.about for part in PARTS if part in found], [part.about for part in PARTS if part.fate not in (Fate.SAVED, Fate.ASKED) and part.about]
