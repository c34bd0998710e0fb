"""Two machines on networks that are unusual in one way each."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lan.internet import PORT, Host, Internet, open_internet

RUNS = ("--runs", "mine")


@pytest.fixture
def net(tmp_path: Path) -> Iterator[Internet]:
    with open_internet(tmp_path) as made:
        yield made


def check_run(requester: Host, worker: Host) -> None:
    assert str(worker.home) in requester.run("run", worker.name, "--no-tree", "--", "pwd").out


def test_ipv6_only(net: Internet) -> None:
    laptop, mini = (net.host(name, ipv6_only=True).up(*RUNS) for name in ("laptop", "mini"))
    net.pair(laptop, mini)
    assert laptop.ask("invite")["addresses"][0] == f"[{laptop.address}]:{PORT}"
    check_run(laptop, mini)
