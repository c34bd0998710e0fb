"""Shares on real nodes: Ana has the laptop and mini, Ben the desk. The project is on mini, and Ana types on
the laptop.
"""

from __future__ import annotations

import json
import signal
import sys
from collections.abc import Iterator
from contextlib import suppress

import pytest

from node.cli.client import NodeError
from tests.features.sessions.test_share import (
    DETAIL,
    PROJECT,
    STATUS,
    World,
    asked,
    canaries,
    change,
    fleet,
    make_world,
)
from tests.process.nodes import Node, open_network, until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it reads the memory of a process in /proc")


def is_restored(node: Node) -> bool:
    return json.loads((node.home / "hivemesh.mark").read_text())["restored"]


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("share")) as network:
        yield make_world(network)


@pytest.fixture
def world(running: World) -> Iterator[World]:
    yield running
    with suppress(NodeError):
        change(running, "share.remove")
    assert canaries(running.desk.bytes_at_rest()) == set()


def test_a_watch_follows_share_and_unshare(world: World) -> None:
    watch = world.desk.begin("fleet", "--watch", "--json")
    assert canaries(watch.stdout.readline()) == set()
    change(world, "share.add", person="ben")
    until("it appears", lambda: canaries(watch.stdout.readline()) == STATUS)
    change(world, "share.add", person="ben", see="detail")
    until("it grows", lambda: canaries(watch.stdout.readline()) == DETAIL)
    change(world, "share.remove")
    until("it disappears", lambda: json.loads(watch.stdout.readline())["fleet"] == [])
    watch.kill()


def test_fleet_names_a_machine_that_hangs_and_unshare_one_that_has_not_confirmed(world: World) -> None:
    laptop, mini, desk = world.laptop, world.mini, world.desk
    change(world, "share.add", person="ben")
    until("Ben knows that Ana shares", lambda: fleet(desk))
    mini.process.send_signal(signal.SIGSTOP)
    try:
        assert "no answer from mini" in desk.run("fleet").err
        assert "not confirmed by mini" in laptop.run("share", "remove", PROJECT).err
    finally:
        mini.kill()
    laptop.end()
    mini.up()
    until("mini is back", lambda: desk.sees(mini))
    assert asked(desk)[1] == "not_found", "Ben's own machine has brought the end"
    laptop.up()
    until("the laptop is back", lambda: laptop.sees(mini, desk))
