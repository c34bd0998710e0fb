"""The reading of a memory folder: secrets in prose, links and bounds."""

from pathlib import Path

import pytest

from node.learning.memory import folders
from node.learning.memory.folders import NO_ROOM, listing, read_folder


@pytest.mark.parametrize(
    ("text", "is_held"),
    [
        ("The staging database password is Tr0ub4dor-x91", True),
        ("**Password:** `hunter22`", True),
        ("The token for the staging API is ab12cd34.", True),
        ('The passphrase is "mysecret42"', True),
        ("the password is stored in 1Password", False),
        ("the password is 1Password-managed", False),
        ("Design token: --color-primary-500", False),
        ("The lexer's token is IDENT2 <!-- no secret -->\r\n", False),
        ("The lexer's token is IDENT2 <!-- no secret -->\nPassword: hunter22", True),
        ("-----BEGIN PRIVATE KEY----- <!-- no secret -->\nMIIEvQIBADANBgkqhkiG9w0BAQEFAASC", True),
        ("token is base64-encoded.", False),
        ("the secret is 32-byte hex, and the token is HS256-signed", False),
        ("the secret is `$S3_SECRET`", False),
    ],
)
def test_a_value_is_held_back_but_not_its_description(tmp_path: Path, text: str, is_held: bool) -> None:
    (tmp_path / "a.md").write_text(text)
    assert bool(read_folder(tmp_path, {}).held) == is_held


def test_a_listing_tells_nothing_of_what_is_behind_a_link(tmp_path: Path) -> None:
    folder, outside = tmp_path / "memory", tmp_path / "outside"
    folder.mkdir()
    outside.mkdir()
    (outside / "private.md").write_text("private")
    (folder / "more").symlink_to(outside)
    (folder / "a.md").symlink_to(outside / "private.md")
    before = listing(folder)
    (outside / "private.md").write_text("private and longer")
    assert (set(before), listing(folder)) == ({"more", "a.md"}, before)


def test_no_further_note_is_read_once_the_room_is_used_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(folders, "TEXT_BYTES_MAX", 1)
    for name in ("a.md", "b.md"):
        (tmp_path / name).write_text("a note\n")
    reading = read_folder(tmp_path, {})
    assert (list(reading.data), reading.held) == (["a.md"], {"b.md": NO_ROOM})


@pytest.mark.parametrize(("count", "held"), [(3, {}), (4, {"MEMORY.md": NO_ROOM})])
def test_an_index_with_too_many_lines_is_held_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, count: int, held: dict[str, str]
) -> None:
    monkeypatch.setattr(folders, "ENTRIES_MAX", 3)
    (tmp_path / "MEMORY.md").write_text("- a\n" * count)
    reading = read_folder(tmp_path, {})
    assert (reading.held, bool(reading.texts)) == (held, not held)
