"""Holds on whole nodes: nothing new starts anywhere, whatever happens to the machines."""

from __future__ import annotations

import resource
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from mesh.base.errors import MeshError
from tests.features.limits.test_hold import AGENT, mesh, reaches, states, submit, up
from tests.process.nodes import Network, Node, repository, until
from tests.process.terminals import ask, open_terminal_network


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_terminal_network(tmp_path_factory.mktemp("hold")) as network:
        yield mesh(network, "laptop", "mini")


@pytest.fixture
def fleet(pair: list[Node]) -> Iterator[list[Node]]:
    yield pair
    for node in pair:
        until(f"{node.name} is free", lambda node=node: not ask(node, "fleet.release")["holds"])
    until("both are free", lambda: states(pair[0]) == {"laptop": "free", "mini": "free"})


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_terminal_network(tmp_path) as found:
        yield found


def hold_all(node: Node, *others: Node, **options: object) -> None:
    ask(node, "hold.on", **options)
    until("all have confirmed", lambda: all(states(node)[one.name] == "held" for one in others))


def test_a_release_that_cannot_be_saved_is_refused(fleet):
    laptop, mini = fleet
    hold_all(laptop, mini)
    laptop.home.chmod(0o500)
    try:
        with pytest.raises(MeshError, match="read-only, so the hold stays"):
            ask(laptop, "fleet.release")
    finally:
        laptop.home.chmod(0o700)
    assert states(laptop) == states(mini) == {"laptop": "held", "mini": "held"}


@pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit")
def test_a_disk_that_refuses_the_write_keeps_the_hold(network):
    laptop, mini = mesh(network, "laptop", "mini")
    hold_all(laptop, mini)
    before = resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE)
    size = (laptop.home / "tasks.db-wal").stat().st_size
    for database in ("mesh.db", "journal.db"):
        with closing(apsw.Connection(str(laptop.home / database))) as connection:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, (size, before[1]))
    assert "tasks.db" in laptop.fault("fleet", "release", code=1)["message"]
    resource.prlimit(laptop.process.pid, resource.RLIMIT_FSIZE, before)
    assert states(laptop) == {"laptop": "held", "mini": "held"}


def test_a_persons_terminal_passes_and_an_agents_waits(network):
    laptop, mini = network.node("laptop"), network.node("mini")
    mini.settings = '[terminals]\nallow = "mine"\n'
    up(laptop, mini)
    network.pair(laptop, mini)
    if ask(mini, "status")["sandbox"] == "none":
        pytest.skip("no sandbox works here")
    shop = repository(laptop)
    assert laptop.ask("fleet", "hold", **AGENT)["holds"][0]["by_agent"]
    laptop.run("terminal", "new", "mini", cwd=shop)
    mini.run("terminal", "new")
    opening = laptop.begin("terminal", "new", "mini", cwd=shop, **AGENT)
    until("it says why", lambda: b"on hold" in (line := opening.stderr.readline()) or not line)
    until("it is accepted", lambda: ask(mini, "fleet.holds", here=True)["waiting"] == 1)
    assert ask(mini, "fleet.release")["starting"] == 1
    laptop.finish(opening)


def test_kill_a_restored_store_and_a_damaged_one(network):
    laptop, mini = mesh(network, "laptop", "mini")
    hold_all(mini, mini, here=True)
    task = submit(laptop, mini)
    reaches(laptop, task, "accepted", "hold")
    laptop.kill()
    mini.kill()
    up(mini)
    reaches(mini, task, "accepted", "hold")
    mini.end()
    with closing(apsw.Connection(str(mini.home / "tasks.db"))) as connection:
        connection.execute("DELETE FROM hold")  # As in a backup from before the hold.
    up(mini)
    reaches(mini, task, "accepted", "hold")
    mini.end()
    store = mini.home / "tasks.db"
    store.write_bytes(store.read_bytes()[:4096] + b"\xff" * 30_000)
    assert "tasks.db is damaged" in mini.up(wait=False).first_line()["error"]["message"]
    mini.end(None)
    assert any(one["state"] == "fail" and "no task starts" in one["found"] for one in mini.ask("doctor", code=1))
