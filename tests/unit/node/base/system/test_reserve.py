"""The reserve of disk space with which a node starts on a full disk."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.base.system import free_space


def test_the_reserve_lasts_for_four_starts_and_is_filled_only_when_there_is_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "run").mkdir()

    def start_with(free_bytes: int) -> int:
        monkeypatch.setattr(free_space, "free_bytes", lambda _: free_bytes)
        free_space.use_reserve(tmp_path)
        free_space.keep_reserve(tmp_path)
        return (tmp_path / "run/reserve").stat().st_size >> 10

    assert [start_with(free_bytes) for free_bytes in (1 << 30, 10 << 20)] == [2048, 2048]
    assert [start_with(0) for _ in range(5)] == [1536, 1024, 512, 0, 0]
    assert start_with(1 << 30) == 2048
