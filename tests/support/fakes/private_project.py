"""A repository with everything that is sent along with work and must reach no commit. Each such text has CANARY."""

from __future__ import annotations

from pathlib import Path

from tests.support.fakes.trees import git, make_repository, write

CANARY = "CANARY"
LINES = "".join(f"line {number}\n" for number in range(20))
_ROT13 = "tr A-Za-z N-ZA-Mn-za-m"


def make_private(top: Path) -> None:
    """Give a repository a filter, a submodule, two hidden edits, an unfinished edit and untracked notes."""
    library = make_repository(top.with_name(f"{top.name}-library"), {"source.c": f"{CANARY} of the submodule\n{LINES}"})
    git(top, "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(library), "library")
    for direction in ("clean", "smudge"):
        git(top, "config", f"filter.crypt.{direction}", _ROT13)
    write(top, {".gitattributes": "private/** filter=crypt\n", "private/pay.csv": f"{CANARY} of the filter\n{LINES}"})
    write(top, dict.fromkeys(("code.py", "assumed.ini", "skipped.ini", "unfinished.py"), LINES))
    git(top, "add", "-A")
    git(top, "commit", "-qm", "private parts")
    git(top, "update-index", "--assume-unchanged", "assumed.ini")
    git(top, "update-index", "--skip-worktree", "skipped.ini")
    for name in ("assumed.ini", "skipped.ini", "unfinished.py", "notes.txt"):
        write(top, {name: f"{CANARY} of {name}\n{LINES}"})
