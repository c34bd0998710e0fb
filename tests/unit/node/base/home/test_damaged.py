"""The folder of damaged files: nothing in it is overwritten, and its bounds are those that are stated."""

from __future__ import annotations

import time
from pathlib import Path

from mesh.base.db import COPY_KEPT_S
from node.base.home.damaged import KEPT_MAX, damages, delete_old_damaged, end_warnings, keep_damaged, loss_warnings
from node.base.home.files import FILES


def keep(folder: Path, name: str, text: str) -> Path:
    (path := folder / Path(name).name).write_text(text)
    return keep_damaged(folder, FILES[name], [path])


def test_the_first_and_the_latest_damages_of_a_file_are_kept(tmp_path: Path) -> None:
    for number in range(KEPT_MAX + 3):
        keep(tmp_path, "mail.db", str(number))
    assert [int(path.read_text()) for one in damages(tmp_path) for path in one.kept()] == [0, *range(4, KEPT_MAX + 3)]
    (warning,) = loss_warnings(tmp_path)
    assert warning.startswith(f"mail.db was damaged {KEPT_MAX} times")


def test_an_accepted_loss_stays_kept_and_a_further_one_warns_again(tmp_path: Path) -> None:
    first = keep(tmp_path, "say.db", "one")
    assert (end_warnings(tmp_path, ["say.db"]), loss_warnings(tmp_path), (first / "say.db").read_text()) == (
        ["say.db"],
        [],
        "one",
    )
    second = keep(tmp_path, "say.db", "two")
    (warning,) = loss_warnings(tmp_path)
    assert f"days in {second}. " in warning
    assert "restore" not in warning, "no backup has that file"


def test_age_deletes_neither_a_key_nor_what_a_person_put_there(tmp_path: Path) -> None:
    mail, key = keep(tmp_path, "mail.db", "x"), keep(tmp_path, "identity/root.key", "x")
    (mine := tmp_path / "damaged/hive.db").touch()
    delete_old_damaged(tmp_path, time.time() + COPY_KEPT_S - 86_400)
    assert mail.exists()
    delete_old_damaged(tmp_path, time.time() + COPY_KEPT_S + 86_400)
    assert (mail.exists(), (key / "root.key").exists(), mine.exists(), loss_warnings(tmp_path)) == (
        False,
        True,
        True,
        [],
    )


def test_nothing_is_deleted_through_a_link(tmp_path: Path) -> None:
    folder = keep(tmp_path, "mail.db", "kept")
    folder.symlink_to(folder.rename(tmp_path / "elsewhere"))
    delete_old_damaged(tmp_path, time.time() + 2 * COPY_KEPT_S)
    assert (tmp_path / "elsewhere/mail.db").read_text() == "kept"
