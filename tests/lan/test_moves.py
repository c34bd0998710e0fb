"""A laptop moves between home and a café, and a public member relays: work goes on, and new commands succeed."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from tests.lan.internet import Host, open_internet
from tests.process.nodes import git, repository, until
from tests.process.terminals import enter, needs_tmux, new, power_off
from tests.process.windows import open_windows

WAIT_S = 120
TREE_BYTES = 4_000_000


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SimpleNamespace]:
    with open_internet(tmp_path_factory.mktemp("moves")) as net:
        home, cafe = net.site("home"), net.site("cafe", "10.5.0", random_ports=True)
        vps, laptop = net.host("vps").up(), net.host("laptop", home).up()
        mini = net.host("mini", home).up("--runs", "mine")
        for host in (mini, laptop):
            net.pair(vps, host)
        try:
            yield SimpleNamespace(lab=net.lab, home=home, cafe=cafe, vps=vps, mini=mini, laptop=laptop)
        finally:
            power_off(mini)


@pytest.fixture
def laptop(world: SimpleNamespace) -> Host:
    """The laptop at home."""
    if not world.laptop.address.startswith(world.home.subnet):
        world.laptop.move(world.home)
    until("all are linked", lambda: world.laptop.sees(world.mini, world.vps), WAIT_S)
    return world.laptop


def test_the_first_run_after_waking_in_a_cafe_succeeds(world: SimpleNamespace, laptop: Host):
    laptop.process.send_signal(signal.SIGSTOP)
    laptop.move(world.cafe)
    laptop.process.send_signal(signal.SIGCONT)
    assert laptop.run("run", "mini", "--", "echo", "hi", cwd=repository(laptop)).out == "hi\n"
    assert laptop.link_to(world.mini) == "circuit"


def test_a_tree_that_was_long_on_its_way_goes_on_after_a_move(world: SimpleNamespace, laptop: Host):
    def sent_bytes() -> int:
        return int(
            subprocess.check_output(world.lab.command("laptop", "cat", "/sys/class/net/eth0/statistics/tx_bytes"))
        )

    def arrived_bytes() -> int:
        return sum(one.stat().st_size for one in world.mini.home.glob("tasks/*/repo/objects/pack/tmp_pack_*"))

    folder = repository(laptop, "large")
    (folder / "large").write_bytes(os.urandom(TREE_BYTES))
    git(laptop, folder, "add", "large")
    # At this rate, half of the tree takes longer than a run has for reaching its worker.
    world.lab.run(
        "laptop",
        "tc",
        "qdisc",
        "add",
        "dev",
        "eth0",
        "root",
        "tbf",
        "rate",
        "1500kbit",
        "burst",
        "16k",
        "latency",
        "100ms",
    )
    running = laptop.begin("run", "mini", "--", "wc", "-c", "large", cwd=folder)
    until("half has arrived", lambda: arrived_bytes() > TREE_BYTES / 2, WAIT_S)
    before = sent_bytes()
    laptop.move(world.cafe)
    world.lab.run("laptop", "tc", "qdisc", "del", "dev", "eth0", "root")
    assert laptop.finish(running).out == f"{TREE_BYTES} large\n"
    assert sent_bytes() - before < 0.9 * TREE_BYTES


@needs_tmux
def test_a_run_and_attach_go_on_through_both_moves(world: SimpleNamespace, laptop: Host):
    world.vps.end()  # It accepts only six connections of one machine a minute.
    world.vps.up()
    world.mini.run("machine", "trust", "--terminals", "mine")
    running = laptop.begin("run", "mini", "-i", "--no-tree", "--", "sh", "-c", "cat; exit 7")
    with open_windows() as windows:
        window = windows.attach(laptop, terminal := new(laptop, "mini"))
        for number, (site, link) in enumerate(((None, "direct"), (world.cafe, "circuit"), (world.home, "direct"))):
            if site is not None:
                laptop.move(site)
            os.write(running.stdin.fileno(), line := b"line %d\n" % number)
            assert running.stdout.readline() == line
            until(f"the link is {link}", lambda link=link: laptop.link_to(world.mini) == link, WAIT_S)
            enter(world.mini, terminal, f"echo $(({number}+700))")
            window.wait(f"70{number}")
            window.type(b"echo $((%d+400))\r" % number, f"40{number}")
    laptop.finish(running, code=7)


def test_the_first_run_after_a_restart_of_the_relay_succeeds(world: SimpleNamespace, laptop: Host):
    laptop.move(world.cafe)
    until("the link is relayed", lambda: laptop.link_to(world.mini) == "circuit", WAIT_S)
    world.vps.end()
    world.vps.up()
    assert laptop.run("run", "mini", "--no-tree", "--", "echo", "hi").out == "hi\n"
