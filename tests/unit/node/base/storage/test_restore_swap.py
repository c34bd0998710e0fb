"""The last step of a restore, and the files that it has replaced."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.base.storage.replaced_files import delete_old_replaced, erase_in_replaced
from node.base.storage.restore_swap import REPLACED_TIME, copy_private, finish_restore, names_below
from tests.support.fakes.trees import write

REPLACED = "replaced-20260101-120000"


def test_a_decided_restore_keeps_the_old_files_and_leaves_no_old_log_or_token(tmp_path: Path):
    write(tmp_path, dict.fromkeys(("hive.db", "hive.db-wal", "tokens/tokens.json"), "old"))
    write(
        tmp_path / "restore/ready", {"new/hive.db": "new", "gone/tokens/tokens.json": "", f"{REPLACED}/hive.db": "old"}
    )
    write(tmp_path / "restore/staged", {"new/mesh.db": "undecided"})
    finish_restore(find_home(str(tmp_path), {}))
    found = {name: (tmp_path / name).read_text() for name in names_below(str(tmp_path))}
    assert found == {"hive.db": "new", f"restore/{REPLACED}/hive.db": "old"}


def test_a_copy_is_private(tmp_path: Path):
    write(tmp_path, {"key": "secret"})
    copy_private(str(tmp_path / "key"), str(tmp_path / "copy"))
    assert (tmp_path / "copy").read_text() == "secret"
    assert (tmp_path / "copy").stat().st_mode & 0o777 == 0o600


def test_replaced_files_stay_for_their_term_and_the_keys_of_owner_and_root_for_good(tmp_path: Path):
    home, folder = find_home(str(tmp_path), {}), tmp_path / "restore" / REPLACED
    names = ["hive.db", "identity/owner.key", "identity/root.key"]
    write(folder, dict.fromkeys(names, "old"))
    replaced_s = time.mktime(time.strptime("20260101-120000", REPLACED_TIME))
    delete_old_replaced(home, replaced_s + 86_400)
    assert names_below(str(folder)) == names
    delete_old_replaced(home, replaced_s + 365 * 86_400)
    assert names_below(str(folder)) == names[1:]


async def test_a_forgotten_lesson_stays_in_no_replaced_database(tmp_path: Path):
    folder = tmp_path / "restore" / REPLACED
    write(folder, dict.fromkeys(("hive.db", "journal.db", "sessions.db-wal", "spend.db"), "the lesson"))
    await erase_in_replaced(find_home(str(tmp_path), {}), frozenset({b"lesson"}))
    assert names_below(str(folder)) == ["spend.db"]


def test_a_private_copy_is_not_written_through_a_link(tmp_path: Path):
    (tmp_path / "key").write_text("private")
    (tmp_path / "outside").write_text("kept")
    (tmp_path / "copy").symlink_to(tmp_path / "outside")
    with pytest.raises(OSError, match="symbolic links"):
        copy_private(str(tmp_path / "key"), str(tmp_path / "copy"))
    assert (tmp_path / "outside").read_text() == "kept"
