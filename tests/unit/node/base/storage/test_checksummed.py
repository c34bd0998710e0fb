"""Stored objects."""

import os

import pytest

from node.base.storage.checksummed import read_object, write_object


def test_an_object_is_private_and_keeps_any_text(tmp_path):
    write_object(f"{tmp_path}/a", {"text": "é\udcff\0"})
    assert read_object(f"{tmp_path}/a")["text"] == "é\udcff\0"
    assert (tmp_path / "a").stat().st_mode & 0o777 == 0o600


def test_a_failed_write_leaves_no_file(tmp_path):
    (tmp_path / "a").mkdir()
    with pytest.raises(IsADirectoryError):
        write_object(f"{tmp_path}/a", {})
    assert list(tmp_path.iterdir()) == [tmp_path / "a"]


@pytest.mark.parametrize("durable", [True, False])
def test_a_durable_write_syncs_the_file_and_then_its_folder(tmp_path, monkeypatch, durable):
    synced = []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append((os.fstat(fd).st_ino, (tmp_path / "a").exists())))
    write_object(f"{tmp_path}/a", {}, durable=durable)
    assert synced == [((tmp_path / "a").stat().st_ino, False), (tmp_path.stat().st_ino, True)] * durable


def test_a_changed_object_counts_as_damaged_although_it_is_json(tmp_path):
    write_object(f"{tmp_path}/a", {"mode": "ask"})
    (tmp_path / "a").write_text((tmp_path / "a").read_text().replace("ask", "auto"))
    assert read_object(f"{tmp_path}/a") is None
