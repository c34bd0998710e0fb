"""A host that is away while its index changes."""

from __future__ import annotations

from pathlib import Path

from tests.features.fleet import open_fleet
from tests.process.coordination import operate
from tests.process.nodes import until
from tests.support.fakes.indexes import write_without_git


def test_the_owner_is_warned_until_the_host_has_the_new_index(tmp_path: Path) -> None:
    with open_fleet(tmp_path) as fleet:
        laptop, mini = fleet.nodes
        (laptop.home / "index").mkdir(exist_ok=True)
        index, hosted = laptop.home / "index/shop.db", mini.home / "index/shop.db"
        write_without_git(index, "shop", {"README.md": "# Export\n\nThe export is faked.\n"})
        mini.run("share", "index", "accept", "shop", "--from", "laptop")
        laptop.run("share", "index", "publish", "shop", "--to", "mini")
        assert b"faked" in hosted.read_bytes()

        def is_warned() -> bool:
            return "mini may serve shop with an old index" in " ".join(operate(laptop, "status")["warnings"])

        mini.end()
        laptop.end()
        write_without_git(index, "shop", {"README.md": "# Export\n\nThe export writes a table.\n"})
        laptop.up(listen=laptop.facts["listen"][0])
        until("it warns", is_warned)
        mini.up(listen=mini.facts["listen"][0])
        until("mini has the new index", lambda: b"faked" not in hosted.read_bytes())
        until("the warning ends", lambda: not is_warned())
