"""The bounds on what a worker keeps of broken transfers."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio

from node.tasks.worker.receive_pack import KEEP_S, PARTS_MAX, PartialPacks, open_partial


async def test_few_parts_are_kept_for_their_own_requester_and_not_for_long(tmp_path: Path, autojump_clock, nursery):
    assert open_partial(tmp_path) is None
    (tmp_path / "objects/pack").mkdir(parents=True)
    (tmp_path / "objects/pack/tmp_pack_x").write_bytes(b"PACK")
    kept, parts = PartialPacks(), [open_partial(tmp_path) for _ in range(PARTS_MAX + 1)]
    nursery.start_soon(kept.run)
    for number, part in enumerate(parts):
        kept.put((b"laptop", str(number)), part)
    await trio.sleep(KEEP_S - 1)
    assert kept.take((b"laptop", "0")) is kept.take((b"tower", "1")) is None
    os.close(kept.take((b"laptop", "1")).file)
    await trio.sleep(2)
    for part in parts:
        with pytest.raises(OSError, match="Bad file descriptor"):
            os.fstat(part.file)
