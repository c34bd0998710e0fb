"""Troubles between machines: each is made to happen, ``doctor`` names it, and its advice ends it."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.commands import PYTHONPATH
from tests.fakes.ports import free_port
from tests.process.nodes import PROGRAM, Network, Node, until
from tests.process.troubles import (
    follow,
    gone,
    named,
    open_clinic,
    patient,
    rows_of_node,
    set_clock,
    soon_gone,
    soon_named,
    start,
    up,
)
from tests.released.installation import V0_1_0, Installation

DAY_S = 86_400


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_clinic(tmp_path) as found:
        yield found


def fleet(network: Network, *with_clocks: str) -> tuple[Node, Node]:
    """Make two linked machines; the clocks of the named ones can be set."""
    laptop, mini = patient(network, "laptop"), patient(network, "mini")
    for node in (laptop, mini):
        if node.name in with_clocks:
            set_clock(node, 0)
        up(node)
        node.program = PROGRAM  # Until a clock is wrong, commands can be forked.
    network.pair(laptop, mini)
    await_addresses(laptop, mini)
    return laptop, mini


def await_addresses(*nodes: Node) -> None:
    """Wait for the presences, which follow a link; without one a machine has no address to fail at."""
    until("all addresses are known", lambda: all(peer["addresses"] for node in nodes for peer in node.peers()))


def clock_rows(node: Node) -> list[str]:
    return [row["found"] for row in rows_of_node(node) if row["trouble"] == "clock"]


def test_a_clock_that_is_off_by_minutes_or_a_day(network: Network):
    """The clock of a process stands in for the system's, which a test cannot set."""
    laptop, mini = fleet(network, "mini")
    set_clock(mini, 90)
    assert clock_rows(laptop) == []
    set_clock(mini, 180)
    assert "sudo " in soon_named(laptop, "clock", "the clock of mini is 3m ahead of this machine's")["mend"]
    until("mini sees it too", lambda: clock_rows(mini) == ["the clock of laptop is 3m behind this machine's"])
    set_clock(mini, -DAY_S)
    soon_named(laptop, "clock", "the clock of mini is 1d behind this machine's")
    set_clock(mini, 0)
    until("the clocks agree", lambda: not clock_rows(laptop))


@pytest.mark.parametrize(("error_s", "said"), [(-240, "4m behind"), (3600, "ahead of")])
def test_the_clock_of_a_released_machine_is_read_from_its_presence(network: Network, error_s: int, said: str):
    laptop, mini = patient(network, "laptop"), patient(network, "mini")
    released = Installation(network.folder / "released", V0_1_0)
    set_clock(released.given_to(mini), error_s, released.program)
    up(laptop)
    start(mini)
    network.pair(laptop, mini)
    soon_named(laptop, "clock", "the clock of mini is at least", said)


def test_a_machine_that_is_down_has_moved_or_is_days_off(network: Network):
    laptop, mini = fleet(network)
    mini.run("down")
    follow(soon_named(laptop, "unreachable", "mini is not reached", "connection refused"), "hivemesh up -d", mini)
    soon_gone(laptop, "unreachable")

    for node in (laptop, mini):
        node.run("down")
        node.run("config", "set", "listen", address := f"127.0.0.1:{free_port()}")
    laptop.end(None)
    mini.end(None)
    up(laptop, mini)
    follow(
        soon_named(laptop, "unreachable", "connection refused"),
        "hivemesh machine connect mini HOST:PORT",
        laptop,
        **{"HOST:PORT": address},
    )
    soon_gone(laptop, "unreachable")

    mini.end()
    set_clock(mini, -3 * DAY_S)
    up(mini)
    assert "`date`" in soon_named(laptop, "refused", "mini is not reached")["mend"]
    set_clock(mini, 0)
    soon_gone(laptop, "refused", "unreachable")


def test_a_certificate_that_ends_soon_or_has_ended(network: Network):
    laptop, mini = fleet(network, "laptop", "mini")
    laptop.end()
    for node in (laptop, mini):
        set_clock(node, 80 * DAY_S)
    assert "hivemesh machine key renew mini" in named(mini, "certificate", "ends in 10 days")["mend"]
    for node in (laptop, mini):
        set_clock(node, 300 * DAY_S)
    row = named(mini, "certificate", "expired at")
    up(laptop)
    named(laptop, "certificate", "the certificate of mini")
    follow(row, "hivemesh machine key renew mini", laptop)
    soon_gone(mini, "certificate")


def test_doctor_names_a_copied_home(network: Network):
    laptop, mini = fleet(network)
    mini.end()
    copy = patient(network, "copy")
    shutil.copytree(mini.home, copy.home, ignore=shutil.ignore_patterns("run", "config.toml"), dirs_exist_ok=True)
    up(mini)
    until("they are linked again", lambda: laptop.sees(mini))
    up(copy)
    assert "hivemesh machine leave" in soon_named(copy, "clone", "duplicate identity")["mend"]
    said = copy.run("machine", "leave", "--yes").err
    assert "machine remove" not in said + (copy.home / "log/node.log").read_text()
    assert said.endswith(" join -\n")
    soon_gone(copy, "clone")
    assert copy.id != mini.id
    copy.run("join", "-", stdin=laptop.ask("invite")["link"] + "\n")
    until("both are members", lambda: laptop.sees(mini) and len(laptop.ask("status")["links"]) == 2)


def test_a_node_of_another_version_here_and_there(network: Network):
    laptop, mini = patient(network, "laptop"), patient(network, "mini")
    installation = Installation(network.folder / "released", V0_1_0)
    up(laptop)
    start(installation.given_to(mini))
    network.pair(laptop, mini)
    assert soon_named(laptop, "version", "mini runs version 0.1.0")["mend"] == "hivemesh machine update --ssh USER@HOST"
    mini.program, mini.environ["PYTHONPATH"] = PROGRAM, PYTHONPATH  # What that command installs there.
    follow(named(mini, "outdated", "the node runs 0.1.0"), "hivemesh down && hivemesh up -d", mini)
    gone(mini, "outdated")
    until("they are linked again", lambda: laptop.sees(mini))
    soon_gone(laptop, "version")


DENIED = """
import errno, sys, trio, mesh.link.connector
from node.cli.entry import main
async def denied(*_): raise OSError(errno.EHOSTUNREACH, "No route to host")
trio.open_tcp_stream, mesh.link.connector._DARWIN = denied, True
sys.exit(main())
"""
"""A node whose connections fail as they do on a Mac that denies it the local network."""


def test_a_mac_that_is_denied_the_local_network_says_so(network: Network):
    up(laptop := patient(network, "laptop"), mini := patient(network, "mini"))
    network.pair(laptop, mini)
    await_addresses(laptop, mini)
    for node in (laptop, mini):
        node.end()
    (script := laptop.user / "denied.py").write_text(DENIED)
    laptop.up(through=(str(script),))
    assert (
        "self service install --system"
        in soon_named(laptop, "local network", "mini is not reached", "macOS denies")["mend"]
    )
    assert "Local Network" in laptop.run("machine", "list").err
    assert "Local Network" in laptop.fault("machine", "connect", "mini", "127.0.0.1:1", code=4)["hint"]
