"""The format of a backup, its passphrase, and the table of what is in it."""

from __future__ import annotations

import io
import os
import re
import zlib
from collections import deque
from pathlib import Path

import pytest

from mesh.base.codec import encode
from mesh.base.errors import Refused, Usage
from node.cli.commands.self.backup_restore import first_line_untrusted
from node.machines.backup import archive
from node.machines.backup.archive import PIECE_BYTES, ArchiveWriter, Entry, read_archive_untrusted, read_key, verify
from node.machines.backup.contents import is_saved, part_of
from node.machines.upkeep import purge
from tests.unit.node.machines.backup.homes import KEY, MANIFEST, PASSPHRASE


def sealed(*files: tuple[str, bytes]) -> bytes:
    file = io.BytesIO()
    writer = ArchiveWriter(file, KEY, MANIFEST)
    for name, data in files:
        writer.add(Entry(name, len(data)), io.BytesIO(data))
    writer.finish()
    return file.getvalue()


def refusal(data: bytes, passphrase: str = PASSPHRASE) -> str:
    file = io.BytesIO(data)
    with pytest.raises(Refused) as refused:
        verify(file, KEY if passphrase == PASSPHRASE and data.startswith(KEY.header) else read_key(file, passphrase))
    return refused.value.reason


@pytest.mark.parametrize("size", [0, 1, PIECE_BYTES, 2 * PIECE_BYTES + 1])
def test_a_file_that_does_not_compress_comes_back(size: int) -> None:
    data = os.urandom(size)
    manifest, entry, *pieces = read_archive_untrusted(io.BytesIO(sealed(("mesh.db", data))), KEY)
    assert (manifest, entry) == (MANIFEST, Entry("mesh.db", size))
    assert b"".join(piece for piece in pieces if isinstance(piece, bytes)) == data


def test_every_changed_missing_or_added_byte_is_refused() -> None:
    whole = sealed(("config.toml", b'runs = "off"\n'), ("mesh.db", b"x" * 99))
    assert b"runs" not in whole
    assert b"laptop" not in whole
    high_memory = len(archive.MAGIC) + 2
    for at in range(len(whole)):
        refusal(whole[:at] + bytes([whole[at] ^ (0x80 if at == high_memory else 2)]) + whole[at + 1 :])
        refusal(whole[:at])
    assert refusal(whole + b"\0") == "damaged_backup"
    assert refusal(whole, "another passphrase") == "passphrase"


@pytest.mark.parametrize(
    "name",
    [
        "../config.toml",
        "/etc/passwd",
        "carry/../identity/root.key",
        "carry/a/..",
        "carry/./a",
        "carry//a",
        "carry/",
        "carry",
        "carry/a\n",
        "identity/../mesh.db",
        "mesh.db-wal",
        "gate/rules.json",
        "tokens/tokens.json",
        "run/makers",
        "plugins.json",
        "MESH.DB",
    ],
)
def test_only_known_names_are_taken(name: str) -> None:
    assert refusal(sealed((name, b"x"))) == "unknown_file"


def test_a_file_twice_and_a_piece_larger_than_stated_are_refused() -> None:
    assert refusal(sealed(("config.toml", b"a"), ("config.toml", b"b"))) == "damaged_backup"
    with pytest.raises(Refused):
        deque(
            archive.parse_frames_untrusted(
                iter([encode(MANIFEST), encode(Entry("mesh.db", 1)), zlib.compress(bytes(1 << 20))])
            )
        )


def test_a_newer_format_and_a_cost_beyond_the_limit_are_refused_before_any_work() -> None:
    whole, at = sealed(), len(archive.MAGIC)
    assert refusal(whole[:at] + b"\x02" + whole[at + 1 :]) == "newer_backup"
    assert refusal(whole[: at + 1] + b"\xff\xff\xff" + whole[at + 4 :]) == "damaged_backup"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("form", ["{}", "{}\n", "{}\r\n", "\n {} \n\n", "{}\rnote"])
def test_a_passphrase_file_is_read_as_any_editor_saves_it(encoding: str, form: str) -> None:
    assert first_line_untrusted(form.format("grüne Äpfel 12").encode(encoding)) == "grüne Äpfel 12"


@pytest.mark.parametrize("data", [b"gr\xfcne \xc4pfel essen", b"a\0b", b"x" * 2_000])
def test_a_passphrase_that_would_be_misread_is_refused(data: bytes) -> None:
    with pytest.raises(Usage):
        first_line_untrusted(data)


def test_every_file_of_a_home_is_classified() -> None:
    """A new file or folder needs its row in ``node.base.home.files``. The real home of a node is checked in
    ``tests/process``.
    """
    page = (
        (Path(__file__).parents[5] / "docs/reference/files.md")
        .read_text()
        .partition("## Files in the data folder")[2]
        .partition("\n## ")[0]
    )
    names = [
        name
        for row in page.splitlines()
        if row.startswith("| `")
        for name in re.findall("`([^`]+)`", row.split("|")[1])
    ]
    names += [f"{folder}/" for folder in (*purge._FOLDERS_OF_INIT, *purge._FOLDERS_OF_NODE)]
    assert len(names) > 30
    assert [name for name in names if part_of(name) is None] == []
    assert part_of("new.db") is None
    assert is_saved("carry/shop/config/.env")


def test_a_file_that_becomes_shorter_while_it_is_saved_fails_the_backup() -> None:
    with pytest.raises(Refused, match=r"mesh\.db changed during the backup"):
        ArchiveWriter(io.BytesIO(), KEY, MANIFEST).add(Entry("mesh.db", 3), io.BytesIO(b"ab"))


def test_a_header_that_changes_after_the_key_was_derived_is_refused() -> None:
    with pytest.raises(Refused, match="changed while it was read"):
        verify(io.BytesIO(b"?" + sealed()[1:]), KEY)


@pytest.mark.parametrize("length", [0, archive.FRAME_BYTES_MAX + 1])
def test_a_frame_of_an_impossible_length_is_not_read(length: int) -> None:
    start = sealed()[: len(KEY.header) + archive.FILE_HEADER_BYTES] + archive._LENGTH.pack(length)
    file = io.BytesIO(start + bytes(length))
    with pytest.raises(Refused, match="it was changed"):
        verify(file, KEY)
    assert file.tell() == len(start)
