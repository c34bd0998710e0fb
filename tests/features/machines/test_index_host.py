"""A published index ends with its host's membership, and is called current only while that is known."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet
from tests.process.nodes import Node, git, repository, until


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with open_fleet(tmp_path, 2) as opened:
        yield opened


def publish(source: Node, host: Node) -> Path:
    shop = repository(source)
    source.run("share", "index", "build", str(shop))
    host.run("share", "index", "accept", "shop", "--from", source.name)
    source.run("share", "index", "publish", "shop", "--to", host.name)
    return shop


def test_a_host_loses_what_was_deleted_while_its_source_was_down(fleet: Fleet):
    laptop, mini = fleet.nodes
    shop, hosted = publish(laptop, mini), mini.home / "index/shop.db"
    (shop / "guide.md").write_text("# Boiling\n\nPress the lever.\n\n# Margin\n\nIt is ninety percent.\n")
    git(laptop, shop, "add", "-A")
    git(laptop, shop, "commit", "-qm", "guide")
    laptop.run("share", "index", "build", str(shop))
    until("mini has the guide", lambda: b"ninety" in hosted.read_bytes())

    laptop.end()
    (shop / "guide.md").write_text("# Boiling\n\nPress the lever.\n")
    git(laptop, shop, "commit", "-qa", "--amend", "--no-edit")
    laptop.up(listen=laptop.facts["listen"][0])
    until("mini has lost the passage", lambda: b"ninety" not in hosted.read_bytes())
    assert b"Press the lever" in hosted.read_bytes()
    shop.rename(shop.with_name("away"))
    until("mini serves nothing", lambda: b"lever" not in hosted.read_bytes())
