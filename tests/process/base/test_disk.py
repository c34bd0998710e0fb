"""Tests of a home with a full or read-only disk or damaged files: the message is clear, and no acknowledged data is
lost.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from node.base.system.free_space import RESERVE_STARTS
from tests.process.nodes import Network, Node, git, open_network, repository, until

SMALL_BYTES = 256 << 20
"""Above what a run wants to be free, and small enough to be filled in a moment."""


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("disk")) as found:
        yield found


@contextmanager
def private_disk(node: Node) -> Iterator[None]:
    """Put a node's home on a small, empty disk of its own."""
    node.home.mkdir(mode=0o700)
    words = ["mount", "-t", "tmpfs", "-o", f"size={SMALL_BYTES},mode=0700", "none", node.home]
    mounted = subprocess.run(words, capture_output=True, text=True, check=False)
    if mounted.returncode:
        pytest.skip(f"no disk of one's own can be mounted here: {mounted.stderr.strip()}")
    try:
        yield
        if node.process is not None:
            node.end()
    finally:
        subprocess.run(["umount", "--lazy", node.home], check=True)


def up(node: Node, *options: str) -> None:
    """Start a node whose home has no settings."""
    node.up(*options, "--name", node.name)


def on_disk(node: Node, *words: str) -> str:
    return subprocess.run([*node.prefix, *words], capture_output=True, text=True, timeout=20, check=True).stdout


def fill(node: Node, name: str = "ballast") -> Path:
    """Leave not one block free."""
    ballast = node.home / name
    subprocess.run(["sh", "-c", f"cat /dev/zero > {ballast}"], capture_output=True, timeout=20, check=False)
    return ballast


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount a small disk")
def test_a_full_disk_is_said_loses_nothing_and_is_over_when_there_is_room(network: Network) -> None:
    """What was acknowledged is there afterwards, also after a kill in between."""
    node, friend = network.node("small"), network.node("friend").up("--runs", "mine")
    with private_disk(node):
        up(node, "--runs", "mine")
        kept = node.ask("invite", "--trust", "--uses", "2")["link"]
        friend.ask("join", kept)
        until("linked", lambda: node.sees(friend) and friend.sees(node))
        folder = repository(node)
        git(node, folder, "status")
        granted = node.ask("share", "add", "--outsider", "shop", "--no-index", "--expires", "1h")["grant"]
        ballast = fill(node)
        refused = 0
        for words in (
            ("invite",),
            ("share", "add", "--outsider", "shop", "--no-index"),
            ("config", "set", "name", "other"),
            ("run", "friend", "--", "true"),
            ("share", "remove", "--outsider", granted),
        ):
            ran = node.run("--json", *words, code=None)
            found = json.loads(ran.out.splitlines()[-1])
            if ran.code:
                refused += 1
                error = found.get("error") or {"message": found["reason"]}
                assert "\n" not in error["message"]
                assert "an error in the node" not in error["message"], error
        assert refused >= 4
        assert node.ask("status")["node"]["name"] == "small"
        assert node.ask("machine", "list")[0]["name"] == "friend"
        assert friend.run("run", "small", "--", "true", code=None).code in (0, 125)
        listed = {grant["grant"]: grant["state"] for grant in node.ask("share", "list", "--outsider")}
        node.kill()
        ballast.unlink()
        up(node, "--runs", "mine")
        assert {
            grant["grant"]: grant["state"] for grant in node.ask("share", "list", "--outsider")
        }.items() >= listed.items()
        until("linked again", lambda: node.sees(friend) and friend.sees(node))
        node.ask("invite")
        node.ask("share", "add", "--outsider", "shop", "--no-index", "--expires", "1h")
        assert friend.run("run", "small", "--", "echo", "again").out == "again\n"
        ballast = fill(node)
        ballast.unlink()
        assert node.ask("invite", "--trust")["link"], "no restart is needed"
        friend.end()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount a small disk")
def test_output_and_result_wait_for_room_on_the_requester(network: Network, tmp_path: Path) -> None:
    node, worker = network.node("cramped"), network.node("roomy").up("--runs", "mine")
    with private_disk(node):
        up(node)
        worker.ask("join", node.ask("invite", "--trust")["link"])
        until("linked", lambda: node.sees(worker) and worker.sees(node))
        wait = f"until [ -e {tmp_path}/go ]; do sleep 0.05; done"
        scripts = (f"{wait}; seq 50000", f"{wait}; head -c 300000 /dev/urandom > made")
        top = repository(node)
        tasks = [node.ask("run", "roomy", "--detach", "--", "sh", "-c", one, cwd=top)["task"] for one in scripts]
        until("both run", lambda: [row["state"] for row in node.ask("task", "list")] == ["running"] * 2)
        ballast = fill(node)
        (tmp_path / "go").touch()
        until("both say so", lambda: node.run("task", "list").out.count("running, disk full") == 2)
        ballast.unlink()
        printed, changed = (node.ask("wait", task) for task in tasks)
        assert changed["result"], changed
        assert (printed["state"], changed["state"], changed["result"]["files_changed"]) == ("done", "done", 1)
        assert node.run("logs", tasks[0]).out.endswith("".join(f"{number}\n" for number in range(1, 50_001)))
        worker.end()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount a small disk")
def test_a_first_start_on_a_full_and_on_a_read_only_disk_says_so_and_a_later_one_is_whole(network: Network) -> None:
    node = network.node("tiny")
    with private_disk(node):
        ballast = fill(node)
        assert refused_start(node)["message"]
        ballast.unlink()
        on_disk(node, "mount", "-o", "remount,ro", str(node.home))
        assert str(node.home) in refused_start(node)["message"]
        node.fault("status", code=3)
        on_disk(node, "mount", "-o", "remount,rw", str(node.home))
        up(node)
        assert node.ask("status")["mesh"]["members"] == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount a small disk")
def test_a_node_starts_on_a_full_disk_and_frees_space(network: Network) -> None:
    node, worker = network.node("filled"), network.node("printer").up("--runs", "mine")
    with private_disk(node):
        up(node)
        worker.ask("join", node.ask("invite", "--trust")["link"])
        until("linked", lambda: node.sees(worker) and worker.sees(node))
        node.run("run", "printer", "--", "head", "-c", "3000000", "/dev/zero")
        node.run("run", "printer", "--", "true")  # It is deleted first, and frees too little for its own record.
        worker.end()
        until("it has a reserve", lambda: on_disk(node, "find", str(node.home), "-name", "reserve", "-size", "2048k"))
        for number in range(RESERVE_STARTS):
            node.end()
            fill(node, f"start-{number}")
            up(node)
        fill(node, "more")
        [machine] = node.ask("self", "disk")["machines"]
        assert {row["kind"]: row["bytes"] for row in machine["stored"]}["tasks"] >= 3_000_000
        node.run("self", "disk", "--free", "tasks", "--yes")
        assert int(on_disk(node, "df", "-k", "--output=avail", str(node.home)).split()[-1]) >= 2_000
        assert node.ask("task", "list", "--all") == []
        fill(node, "again")
        assert node.ask("status")["disk"]["free_bytes"] < 1_000_000


@pytest.fixture(scope="module")
def settled(network: Network) -> Node:
    """A home that was used and whose node was ended in order."""
    node = network.node("settled").up()
    network.secrets.add(node.ask("invite", "--trust")["link"])
    node.end()
    return node


@contextmanager
def damaged(node: Node) -> Iterator[None]:
    """Let the block damage the home, and put it back afterwards."""
    aside = node.home.with_name("aside")
    shutil.copytree(node.home, aside, ignore=shutil.ignore_patterns("*.sock"))
    try:
        yield
    finally:
        if node.process is not None and node.process.poll() is None:
            node.end()
        shutil.rmtree(node.home)
        aside.rename(node.home)


def refused_start(node: Node) -> dict:
    node.up(wait=False)
    found = node.first_line()
    assert node.end(None) == 1, found
    return found["error"]


KEY_DAMAGE = {
    "owner.key: missing": ("owner.key", lambda path: path.unlink()),
    "node.key: short": ("node.key", lambda path: path.write_bytes(path.read_bytes()[:16])),
}
"""The others are in the test of mesh.replica.keystore; these show what a person sees of them."""


@pytest.mark.parametrize("damage", KEY_DAMAGE)
def test_a_key_that_is_not_what_it_was_stops_the_node_and_is_left_alone(settled: Node, damage: str) -> None:
    """Never a new identity beside old data; the file is named and untouched."""
    name, act = KEY_DAMAGE[damage]
    path = settled.home / "identity" / name
    with damaged(settled):
        act(path)
        before = path.read_bytes() if path.is_file() else None
        error = refused_start(settled)
        assert error["kind"] == "damaged"
        assert str(path) in error["message"]
        assert (path.read_bytes() if path.is_file() else None) == before
        assert not (settled.home / "moved").exists()


def _overwrite(path: Path, start: int, count: int) -> None:
    with path.open("r+b") as file:
        file.seek(start)
        file.write(os.urandom(count))


DATABASE_DAMAGE = {
    "mesh.db: its first bytes": ("mesh.db", lambda path: _overwrite(path, 0, 16)),
    "mesh.db: half of it": ("mesh.db", lambda path: os.truncate(path, path.stat().st_size // 2)),
    "grants.db: a folder": ("grants.db", lambda path: (path.unlink(), path.mkdir())),
}


@pytest.mark.parametrize("damage", DATABASE_DAMAGE)
def test_a_damaged_database_stops_the_node_with_its_name(settled: Node, damage: str) -> None:
    """The pairings are hurt, so no quiet empty start; what is there is kept."""
    name, act = DATABASE_DAMAGE[damage]
    path = settled.home / name
    with damaged(settled):
        act(path)
        before = path.read_bytes() if path.is_file() else None
        error = refused_start(settled)
        assert name in error["message"]
        assert error["hint"]
        if before:
            assert path.read_bytes() == before
        assert (settled.home / "identity" / "node.key").exists()


def test_a_lost_journal_index_is_no_damage(settled: Node) -> None:
    """A killed node leaves -wal and -shm; without -shm it starts as if nothing had been. Wide rights are
    mended.
    """
    with damaged(settled):
        settled.up()
        invite = settled.ask("invite")
        settled.kill()
        for leftover in settled.home.glob("*.db-shm"):
            leftover.unlink()
        key = settled.home / "identity" / "node.key"
        key.chmod(0o644)
        settled.up()
        assert key.stat().st_mode & 0o777 == 0o600
        assert settled.ask("status")["node"]["name"] == "settled"
        assert invite["link"]
