"""State that is held in memory and stored with a checksum."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio

from mesh.base.errors import OurFault
from node.base.storage.checksummed import write_object
from node.base.storage.state_file import StateFile


def counter(path: Path, **words: str) -> StateFile[int]:
    return StateFile(str(path), 0, lambda fields: int(fields["n"]), lambda n: {"n": n} if n else None, **words)


async def test_changes_follow_each_other_and_outlast_a_cancellation(tmp_path: Path) -> None:
    file = counter(path := tmp_path / "gate/a.json")
    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(file.change, lambda n: n + 1)
        nursery.cancel_scope.cancel()
    assert (file.state, counter(path).state) == (3, 3)


@pytest.mark.parametrize("fields", [None, {}, {"n": "x"}, {"n": []}])
async def test_a_damaged_file_counts_as_empty_until_it_is_written(
    tmp_path: Path, fields: dict[str, object] | None
) -> None:
    path = tmp_path / "a.json"
    assert not counter(path).damaged
    path.write_text('{"n": 1}') if fields is None else write_object(str(path), fields)
    file = counter(path)
    await file.save(0, if_changed=True)
    assert (file.state, file.damaged) == (0, True)
    await file.save(2)
    assert (file.damaged, counter(path).state) == (False, 2)


def test_a_deletion_is_durable_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (file := counter(tmp_path / "a.json")).write(1)
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append(os.fstat(handle).st_ino))
    for _ in range(2):
        file.write(0)
    assert (list(tmp_path.iterdir()), synced) == ([], [tmp_path.stat().st_ino])


def test_after_a_failed_write_the_old_state_holds(tmp_path: Path) -> None:
    file = counter(tmp_path / "a.json", failure="the count cannot be stored", hint="check the disk")
    (tmp_path / "a.json").mkdir()
    with pytest.raises(OurFault, match="the count cannot be stored: Is a directory") as failed:
        file.write(1)
    assert (file.state, failed.value.hint) == (0, "check the disk")
