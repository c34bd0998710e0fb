"""Machines behind real NATs that have met over a circuit."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.lan.internet import BACKBONE, PORT, Host, Internet, Site, open_internet
from tests.process.nodes import Node, until

Fleet = tuple[Internet, Host, Host, Site]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_internet(tmp_path_factory.mktemp("nat")) as net:
        home = net.site("home")
        vps, mini = net.host("vps").up(), net.host("mini", home).up("--runs", "mine")
        net.pair(vps, mini)
        yield net, vps, mini, home


def echo(asking: Node) -> str:
    return asking.run("run", "mini", "--no-tree", "--", "echo", "across").out


def test_nats_that_keep_ports_give_a_direct_link_and_a_running_task_notices_nothing(fleet: Fleet) -> None:
    net, vps, mini, home = fleet
    cafe = net.site("cafe", "10.5.0")
    laptop = net.host("laptop", cafe).up()
    # Keep the routers apart until the task runs on the circuit.
    block = f"ip saddr {{ {home.address}, {cafe.address} }} ip daddr != {vps.address} drop"
    net.lab.run(
        BACKBONE, "nft", f"table ip apart {{ chain forward {{ type filter hook forward priority 0; {block}; }}; }}"
    )
    net.pair(vps, laptop)
    until("a circuit", lambda: laptop.link_to(mini) == "circuit")
    task = laptop.begin("run", "mini", "--no-tree", "-i", "--", "sh", "-c", "echo before; cat")
    assert task.stdout is not None
    assert task.stdout.readline() == b"before\n"
    net.lab.run(BACKBONE, "nft", "delete table ip apart")
    # On a busy machine the second attempt may be over by now.
    until("a direct link", lambda: laptop.link_to(mini) == mini.link_to(laptop) == "direct", 400)
    ran = laptop.finish(task, stdin="after\n")
    assert ran.out == "after\n"
    assert "reachable" not in ran.err
    assert f"{home.address}:{PORT}".encode() not in b"".join(
        path.read_bytes() for path in laptop.home.rglob("mesh.db*")
    )
    assert f"{cafe.address}:{PORT}".encode() not in b"".join(path.read_bytes() for path in mini.home.rglob("mesh.db*"))
    cafe.rule("forward", f"ip daddr {vps.address} drop")
    assert echo(laptop) == "across\n"
    laptop.end()
