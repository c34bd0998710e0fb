"""Two machines on networks that are unusual in one way each."""

from __future__ import annotations

from pathlib import Path

from tests.lan.internet import open_internet


def test_ipv6_only(tmp_path: Path) -> None:
    with open_internet(tmp_path) as net:
        laptop, mini = (net.host(name, ipv6_only=True).up("--runs", "mine") for name in ("laptop", "mini"))
        net.pair(laptop, mini)
        assert mini.address in laptop.run("run", "mini", "--no-tree", "--", "ip", "address").out
