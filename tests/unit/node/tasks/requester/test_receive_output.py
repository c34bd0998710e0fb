"""Tests of result downloads: chunks are stored once, and a download continues from data that is certainly on disk."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from mesh.base.errors import PeerFault
from node.base.messages.transfer import RESULT_BYTES_MAX, RESULT_CHUNK_BYTES_MAX, ResultChunk
from node.base.system.open_at import open_folder
from node.tasks.requester.receive_output import FLUSH_BYTES, ResultDownload


@pytest.fixture
def at(tmp_path: Path):
    opened = open_folder(tmp_path)
    yield opened
    os.close(opened)


async def test_repeated_and_overlapping_chunks_are_stored_once(tmp_path: Path, at: int):
    download = ResultDownload(at)
    assert not (tmp_path / "result").exists(), "most runs bring nothing"
    for offset, data in [(0, b"abc"), (0, b"xbc"), (2, b"cde")]:
        await download.take_untrusted(ResultChunk(offset, data))
    with pytest.raises(PeerFault):
        await download.take_untrusted(ResultChunk(6, b"g"))
    download.end = RESULT_BYTES_MAX
    with pytest.raises(PeerFault):
        await download.take_untrusted(ResultChunk(RESULT_BYTES_MAX, b"g"))
    download.close()
    assert (tmp_path / "result").read_bytes() == b"abcde"


async def test_after_a_restart_a_download_continues_at_the_last_flushed_position(tmp_path: Path, at: int):
    """After a power cut the end of a file may be lost, but everything before the last flush is complete."""
    whole = os.urandom(FLUSH_BYTES + 3 * RESULT_CHUNK_BYTES_MAX)
    download = ResultDownload(at)
    for start in range(0, len(whole), RESULT_CHUNK_BYTES_MAX):
        await download.take_untrusted(ResultChunk(start, whole[start : start + RESULT_CHUNK_BYTES_MAX]))
    assert download.end == len(whole)
    download.close()
    again = ResultDownload(at)
    assert again.end == FLUSH_BYTES
    await again.take_untrusted(ResultChunk(FLUSH_BYTES, whole[FLUSH_BYTES : FLUSH_BYTES + 9]))
    again.close()
    assert (tmp_path / "result").read_bytes() == whole[: FLUSH_BYTES + 9]
    os.truncate(tmp_path / "result", FLUSH_BYTES)
    last = ResultDownload(at)
    assert last.end == 0, "the mark itself may not have been synced yet"
    last.close()


async def test_a_result_is_not_written_into_a_hard_link_that_appears_meanwhile(tmp_path: Path, at: int):
    download = ResultDownload(at)
    (tmp_path / "key").write_text("mine")
    os.link(tmp_path / "key", tmp_path / "result")
    with pytest.raises(FileExistsError):
        await download.take_untrusted(ResultChunk(0, b"abc"))
    assert (tmp_path / "key").read_text() == "mine"
