"""A project that is shared through a relay, removed, and shared again."""

from __future__ import annotations

from pathlib import Path

from tests.fakes.ports import free_port
from tests.features.fleet import open_network
from tests.process.nodes import git, repository


def test_a_second_share_of_the_same_commit_is_current_on_its_host(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, vps = network.node("laptop").up(), network.node("vps").up()
        network.pair(laptop, vps, "--role", "relay")
        shop = repository(laptop)
        (shop / "README.md").write_text("# Shop\n\nPrices are whole cents.\n")
        git(laptop, shop, "add", "-A")
        git(laptop, shop, "commit", "-qm", "Describe the shop")
        share = ("shop", "--outsider", "--via", "vps", "--yes")
        for _ in range(2):
            url = f"https://127.0.0.1:{free_port()}"
            assert "older index" not in laptop.run("share", "add", *share, "--self-signed", "--url", url, cwd=shop).err
            assert [row["host_is_current"] for row in laptop.ask("share", "index", "status")] == [True]
            laptop.run("share", "remove", *share)
