"""The table of a home's files, and the manual's table of their fates."""

from __future__ import annotations

import re

from node.backup.contents import SAVED_NAMES, is_saved, part_of
from node.home.files import CARRY, DATABASES, FILES, PARTS, REWRITE, DataFile, InBackup
from node.home.paths import Home, find_home
from tests.fakes.commands import ROOT

IN_BACKUP = {InBackup.SAVED: "yes", InBackup.ASKED: "on request"}


def table_of_fates() -> list[str]:
    """Make the rows of the manual; files with the same entries share one."""
    rows: dict[str, list[str]] = {}
    for part, file in ((part, one) for part in PARTS for one in part.members if isinstance(one, DataFile)):
        rows.setdefault(f"{file.if_damaged.value} | {file.lost} | {IN_BACKUP.get(part.in_backup, 'no')}", []).append(f"`{file.name}`")
    order = [fate.value for fate in type(REWRITE)]
    return [f"| {', '.join(rows[entries])} | {entries} |" for entries in sorted(rows, key=lambda entries: order.index(entries.partition(" |")[0]))]


def test_the_manual_states_the_fate_of_every_file() -> None:
    lines, rows = (ROOT / "docs/OPERATING.md").read_text().splitlines(), table_of_fates()
    first = lines.index("| file | if damaged | what is lost | in a backup |") + 2
    assert lines[first : first + len(rows) + 1] == [*rows, ""], "\n".join(rows)


def test_every_database_and_every_file_of_a_backup_is_declared() -> None:
    home = find_home("/home", {})
    assert {getattr(home, name).name for name in vars(Home) if re.fullmatch(r"[a-z]+_db", name)} == set(DATABASES)
    assert set(SAVED_NAMES) - FILES.keys() == {CARRY}
    assert [name for name in DATABASES if (name in SAVED_NAMES) != bool(FILES[name].schema)] == []


def test_work_that_was_set_aside_and_damaged_files_are_in_no_backup() -> None:
    for name in ("undo/1-2-a/files/.env", "damaged/mail.db.20260101-000000/mail.db"):
        assert (is_saved(name), getattr(part_of(name), "in_backup", None)) == (False, InBackup.LEFT)
