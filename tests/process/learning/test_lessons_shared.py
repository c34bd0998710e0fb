"""Lessons between people on real nodes: Ana has the laptop, Ben the desk."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from mesh.records.kinds import ACCEPTANCE, GRANT
from tests.features.learning.test_lessons_shared import PROJECT, teach, two_people, wait_for
from tests.features.sessions.test_share import op, records
from tests.process.nodes import Network, open_network, until
from tests.process.sessions.test_share import is_restored


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as opened:
        yield opened


def test_a_restored_backup_does_not_share_again(network: Network, tmp_path: Path) -> None:
    files = ("mesh.db", "hive.db", "hivemesh.mark")
    laptop, desk = two_people(network)
    kept, hidden, forgotten = (teach(laptop, word) for word in ("kept", "hidden", "forgotten"))
    op(laptop, "share.add", project=PROJECT, person="ben", see="detail")
    wait_for(desk, kept, hidden, forgotten)
    laptop.end()
    for name in files:
        shutil.copy(laptop.home / name, tmp_path / name)
    op(laptop.up(), "lesson.share.remove", lesson=hidden)
    op(laptop, "lesson.remove", lesson=forgotten)
    op(laptop, "share.remove", project=PROJECT)
    wait_for(desk)
    until(
        "the desk has all records",
        lambda: all(records(desk, kind) == records(laptop, kind) for kind in (GRANT, ACCEPTANCE)),
    )
    laptop.end()
    for name in files:
        shutil.copy(tmp_path / name, laptop.home / name)
    laptop.up()
    wait_for(laptop, kept, hidden)
    until("it has resumed", lambda: b"can join again" in laptop.bytes_at_rest() and not is_restored(laptop))
    assert op(laptop, "lesson.share.list")["people"] == op(desk, "hive.lessons") == []
    op(laptop, "share.add", project=PROJECT, person="ben", see="detail")
    wait_for(desk, kept)
