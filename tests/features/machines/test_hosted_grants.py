"""A member that serves another machine's index, and can read the labels of its grants."""

from __future__ import annotations

from pathlib import Path

from tests.features.fleet import open_fleet
from tests.process.nodes import until
from tests.support.fakes.query_server import index_files


def test_it_lists_a_grant_once_and_drops_a_source_that_leaves(tmp_path: Path) -> None:
    with open_fleet(tmp_path, 2) as fleet:
        host, source = fleet.nodes
        index_files(source.user / "kettle", {"README.md": "# Kettle\n\nPlug it in.\n"}, source.home / "index")
        host.run("share", "index", "accept", "kettle", "--from", source.name)
        assert f"accepted from {source.name}" in host.run("share", "index", "status").out
        grant = source.ask("share", "add", "--outsider", "kettle", "--label", "acme")["grant"]
        assert source.ask("share", "index", "publish", "kettle", "--to", host.name)["to_rotate"] == []
        until("it is listed", lambda: [row["label"] for row in host.ask("share", "list", "--outsider")] == ["acme"])
        assert f"{host.name} serves kettle" in source.run("share", "audit", "acme").err
        assert host.ask("share", "explain", "acme") == host.ask("share", "explain", grant)
        assert f"is not running on {host.name}" in str(source.ask("status")["warnings"])
        assert host.ask("share", "remove", "--outsider", grant)["state"] == "revoked"
        assert (host.home / "index/kettle.db").exists()
        source.run("machine", "leave", "--yes")
        until("the index is gone", lambda: not (host.home / "index/kettle.db").exists())
