"""Which files of a conversation are moved, and where they are written."""

from __future__ import annotations

import json
from itertools import pairwise
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.agents.claude.move import ClaudeFolders
from node.base.agents.codex.move import FORKS_MAX, CodexFolders
from node.base.agents.move_files import FILES_MAX, MAIN, check_size, read_lines

SESSION = "00000000-0000-4000-8000-000000000000"


def rollout(folder: Path, session: str, text: str = "{}\n", ending: str = "jsonl") -> Path:
    path = folder / f"archived_sessions/rollout-1-{session}.{ending}"
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    return path


def test_a_conversation_with_too_many_files_is_not_moved():
    check_size(FILES_MAX, 0)
    with pytest.raises(Refused, match=f"more than {FILES_MAX} files"):
        check_size(FILES_MAX + 1, 0)


def test_a_missing_or_compressed_transcript_is_not_moved(tmp_path: Path):
    folders = CodexFolders([tmp_path])
    with pytest.raises(Refused, match="no transcript yet"):
        folders.files(SESSION, ())
    packed = rollout(tmp_path, SESSION, ending="jsonl.zst")
    with pytest.raises(Refused, match="has compressed"):
        folders.files(SESSION, ())
    plain = packed.rename(packed.with_suffix(""))
    assert folders.files(SESSION, ()) == {MAIN: plain}


def test_a_link_is_not_read_as_a_transcript(tmp_path: Path):
    (link := tmp_path / "link.jsonl").symlink_to(rollout(tmp_path, SESSION))
    assert list(read_lines(link.resolve())) == [b"{}\n"]
    with pytest.raises(Refused, match="not a readable file"):
        next(read_lines(link))


def test_forks_of_forks_are_followed_only_so_far(tmp_path: Path):
    ids = [f"{number:08x}{SESSION[8:]}" for number in range(FORKS_MAX + 2)]
    paths = [rollout(tmp_path, ids[0], "{}\nfirst\n")]
    for parent, fork in pairwise(ids):
        base = {"thread_id": parent, "end_byte_offset": 1000}
        paths.append(rollout(tmp_path, fork, json.dumps({"payload": {"history_base": base}}) + "\n"))
    assert b"first\n" in CodexFolders([tmp_path]).read(paths[-2])
    with pytest.raises(Refused, match="a fork of more than"):
        list(CodexFolders([tmp_path]).read(paths[-1]))


@pytest.mark.parametrize(
    ("name", "link"),
    [("subagents/agent-a.jsonl", "subagents/agent-a.jsonl"), ("tool-results/a.txt", "tool-results/.a.txt.partial")],
)
def test_a_received_file_is_not_written_through_a_link(tmp_path: Path, name: str, link: str):
    planted = tmp_path / "projects/-shop" / SESSION / link
    planted.parent.mkdir(parents=True)
    planted.symlink_to(tmp_path / "outside")
    (tmp_path / "received").write_text("{}\n")
    with pytest.raises(OSError, match="symbolic links"):
        ClaudeFolders([tmp_path]).install(SESSION, Path("/shop"), {name: tmp_path / "received"}, {})
    assert not (tmp_path / "outside").exists()
