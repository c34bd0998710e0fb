"""The table of a home's files, and the manual's table of their fates."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

from node.base.home.files import CARRY, DATABASES, FILES, PARTS, REWRITE, DataFile, InBackup
from node.base.home.paths import Home, find_home
from node.machines.backup.contents import SAVED_NAMES, is_saved, part_of
from tests.support.fakes.commands import ROOT

IN_BACKUP = {InBackup.SAVED: "yes", InBackup.ASKED: "on request"}


def table_of_fates() -> list[str]:
    """Make the rows of the manual; files with the same entries share one."""
    rows: dict[str, list[str]] = {}
    for part, file in ((part, one) for part in PARTS for one in part.members if isinstance(one, DataFile)):
        entries = f"{file.if_damaged.value} | {IN_BACKUP.get(part.in_backup, 'no')}"
        rows.setdefault(entries, []).append(f"`{file.name}`")
    order = [fate.value for fate in type(REWRITE)]
    return [
        f"| {', '.join(rows[entries])} | {entries} |"
        for entries in sorted(rows, key=lambda entries: order.index(entries.partition(" |")[0]))
    ]


def test_the_files_of_a_home_and_their_order_of_copying_are_frozen() -> None:
    """Installed versions have these files, and their backups too. Edit the fixture only to change that on purpose."""
    declared = [
        {
            "name": name,
            "in_backup": part.in_backup.value,
            "if_damaged": FILES[name].if_damaged.value if name in FILES else None,
        }
        for part in PARTS
        for name in part.names
    ]
    assert declared == json.loads((ROOT / "tests/support/vectors/home_files.json").read_text()), (
        "edit that file by hand"
    )


def test_a_backup_of_0_2_0_deletes_no_file_that_was_added_later() -> None:
    in_0_2_0 = (
        "config.toml prices.txt profiles.json gate/learned.json carry/ identity/node.key identity/next.key "
        "identity/owner.key identity/root.key sessions.db gate/pauses.json gate/roles.json hive.db spend.db tasks.db "
        "grants.head grants.pepper grants.db hivemesh.revoked serve/certificate.pem serve/key.pem journal.db mesh.db "
        "hivemesh.mark"
    )
    # It belongs to the rules and grants that such a backup replaces, and is made anew as after an update.
    later = set(SAVED_NAMES) - {*in_0_2_0.split(), "gate/projects.json"}
    assert later == {name for name, file in FILES.items() if file.newly_saved}, "declare it with newly_saved=True"


def test_the_manual_states_the_fate_of_every_file() -> None:
    lines, rows = (ROOT / "docs/reference/files.md").read_text().splitlines(), table_of_fates()
    first = lines.index("| file | if damaged | in a backup |") + 2
    assert lines[first : first + len(rows) + 1] == [*rows, ""], "\n".join(["docs/reference/files.md needs:", *rows])


def test_every_database_and_every_file_of_a_backup_is_declared() -> None:
    home = find_home("/home", {})
    assert {getattr(home, name).name for name in vars(Home) if re.fullmatch(r"[a-z]+_db", name)} <= set(DATABASES)
    assert set(SAVED_NAMES) - FILES.keys() == {CARRY}


def test_a_new_database_takes_one_declaration(tmp_path: Path) -> None:
    """In a process of its own, since the lists are derived when their modules are imported."""
    program = Path(__file__).with_name("made_up_database.py")
    subprocess.run([sys.executable, program, tmp_path], env={"PYTHONPATH": str(ROOT)}, check=True)


def test_work_that_was_set_aside_and_damaged_files_are_in_no_backup() -> None:
    for name in ("undo/1-2-a/files/.env", "damaged/mail.db.20260101-000000/mail.db"):
        assert (is_saved(name), getattr(part_of(name), "in_backup", None)) == (False, InBackup.LEFT)
