"""Settings file: changes are written completely or not at all."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.errors import OurFault, Usage
from node.base.config.file import FILE_BYTES_MAX, read_keys, write_key


def test_tables_are_flat_keys_and_no_file_is_empty(tmp_path):
    path = tmp_path / "config.toml"
    assert read_keys(path) == {}
    path.write_text("a = 1\n[b]\nc = 2\nd = {e = 3}\n")
    assert read_keys(path) == {"a": 1, "b.c": 2, "b.d": {"e": 3}}


def test_a_value_in_place_of_a_table_is_reported(tmp_path):
    path = tmp_path / "config.toml"
    path.write_text("tasks = 1\n")
    with pytest.raises(Usage, match="tasks is not a table"):
        write_key(path, "tasks.slots", 2)
    assert path.read_text() == "tasks = 1\n"


def test_a_write_that_fails_leaves_the_old_file_and_no_part_of_a_new_one(tmp_path, monkeypatch):
    path = tmp_path / "config.toml"
    path.write_text("a = 1\n")

    def full(handle: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OurFault, match="No space left"):
        write_key(path, "a", 2)
    assert path.read_text() == "a = 1\n"
    assert [one.name for one in tmp_path.iterdir()] == ["config.toml"]


def test_an_unwritable_disk_is_reported_with_the_reason(tmp_path, monkeypatch):
    def read_only(*args: object, **more: object) -> None:
        raise OSError(30, "Read-only file system")

    monkeypatch.setattr(os, "open", read_only)
    monkeypatch.setattr(Path, "unlink", read_only)
    with pytest.raises(OurFault, match="Read-only file system"):
        write_key(tmp_path / "config.toml", "a", 2)


@pytest.mark.parametrize(
    "change",
    [lambda text: text.replace("\n", "\r"), lambda text: text.replace("\n", "\r\n"), lambda text: "\ufeff" + text],
)
def test_line_ends_and_byte_order_marks_make_no_difference(tmp_path, change):
    file = tmp_path / "config.toml"
    file.write_bytes(change('name = "box"\n[tasks]\nslots = 3\n').encode())
    assert read_keys(file) == {"name": "box", "tasks.slots": 3}
    write_key(file, "tasks.slots", 4)
    assert read_keys(file) == {"name": "box", "tasks.slots": 4}


def test_utf_16_as_windows_shells_write_it_is_read(tmp_path):
    file = tmp_path / "config.toml"
    file.write_bytes('name = "köln"\r\n'.encode("utf-16"))
    assert read_keys(file) == {"name": "köln"}


@pytest.mark.parametrize(
    ("text", "about"),
    [
        ('```toml\nruns = "mine"\n```\n', "line 1 is a Markdown fence"),
        ("\nruns = “mine”\n", "line 2 has a left double quotation mark"),
        ("runs\xa0= 1", "line 1 has a no-break space"),
    ],
)
def test_what_was_copied_along_from_a_page_is_named(tmp_path, text, about):
    file = tmp_path / "config.toml"
    file.write_text(text)
    with pytest.raises(Usage, match=about):
        read_keys(file)


def test_a_file_beyond_the_limit_is_not_read_in_part(tmp_path: Path):
    (tmp_path / "config.toml").write_text("#" * FILE_BYTES_MAX + '\nruns = "off"\n')
    with pytest.raises(Usage, match="larger than"):
        read_keys(tmp_path / "config.toml")
