"""Shares on real nodes: Ana has the laptop and mini, Ben the desk. The project is on mini, and Ana types on
the laptop.
"""

from __future__ import annotations

import json
import shutil
import signal
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from mesh.records.kinds import AUDIT_HEAD, GRANT, GRANT_REVOCATION
from node.cli.client import NodeError
from tests.features.machines.test_circuits import NOWHERE, circuit
from tests.features.sessions.test_share import (
    DETAIL,
    PROJECT,
    QUESTION,
    SESSION,
    STATUS,
    World,
    asked,
    canaries,
    change,
    fleet,
    make_world,
    op,
    records,
)
from tests.process.constants import with_constants
from tests.process.machines.test_circuits import held_in_memory
from tests.process.nodes import Node, open_network, until
from tests.process.sessions.test_fleet import on_terminal
from tests.released.installation import V0_1_0, Installation

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it reads the memory of a process in /proc")


def grants(node: Node) -> list[tuple[str, str, str]]:
    return sorted((row["project"], row["label"], row["state"]) for row in node.ask("share", "list", "--outsider"))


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
        change(running, "unshare")
    assert canaries(running.desk.bytes_at_rest()) == set()


@pytest.fixture
def fresh(tmp_path: Path) -> Iterator[World]:
    with open_network(tmp_path) as network:
        made = make_world(network)
        change(made, "share", person="ben")
        yield made


def test_a_share_lets_a_person_look_and_ask_but_not_answer_say_or_read(world: World) -> None:
    laptop, desk = world.laptop, world.desk
    assert "from all your machines" in laptop.run("share", "add", PROJECT, "--with", "Ben", "--see", "cost").out
    assert laptop.run("share", "list").out.splitlines()[1].split()[2:4] == ["cost", "active"]
    table = until("the table", lambda: "mini~" in (text := on_terminal(desk, "fleet")) and text)
    assert ("shared by" in table, "1 shared" in table, "answer" in table) == (True, True, False), table
    assert canaries(until("the session", lambda: desk.run("session", "show", "canary-s", code=None).out)) == DETAIL
    for words in (("session", "show", SESSION, "--turns"), ("say", SESSION, "hello")):
        until(
            "a refusal",
            lambda words=words: (
                json.loads(desk.run("--json", *words, code=None).out)["error"].get("reason") == "shared"
            ),
        )
    assert op(desk, "inbox") == op(desk, "share.list") == []
    local = world.mini.ask("share", "index", "ask", PROJECT, QUESTION) | {"took_ms": 0}
    assert desk.ask("share", "index", "ask", PROJECT, QUESTION, "--machine", "mini") | {"took_ms": 0} == local
    assert "no longer shared with ben~" in laptop.run("share", "remove", PROJECT).out
    until("mini has it", lambda: op(world.mini, "share.list") == [])
    assert "canary-quote" in laptop.run("share", "index", "ask", "vault", QUESTION, "--machine", "mini").out


def test_a_watch_follows_share_and_unshare(world: World) -> None:
    watch = world.desk.begin("fleet", "--watch", "--json")
    assert canaries(watch.stdout.readline()) == set()
    change(world, "share", person="ben")
    until("it appears", lambda: canaries(watch.stdout.readline()) == STATUS)
    change(world, "share", person="ben", see="detail")
    until("it grows", lambda: canaries(watch.stdout.readline()) == DETAIL)
    change(world, "unshare")
    until("it disappears", lambda: json.loads(watch.stdout.readline())["fleet"] == [])
    watch.kill()


def test_fleet_names_a_machine_that_hangs_and_unshare_one_that_has_not_confirmed(world: World) -> None:
    laptop, mini, desk = world.laptop, world.mini, world.desk
    change(world, "share", person="ben")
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


def test_a_share_survives_a_kill_and_new_keys_and_its_end_a_backup(fresh: World, tmp_path: Path) -> None:
    laptop, mini, desk = fresh.laptop, fresh.mini, fresh.desk
    op(mini, "share", project=PROJECT, person="ben", see="detail")
    mini.kill()
    mini.up()
    until("mini is back", lambda: mini.sees(laptop, desk))
    rotation = mini.begin("machine", "key", "rotate", "--yes")
    until(
        "the new key is approved", lambda: laptop.run("machine", "key", "approve", "mini", "--yes", code=None).code == 0
    )
    mini.finish(rotation)
    until(
        "it is shared", lambda: mini.sees(laptop, desk) and canaries(fleet(desk)) == DETAIL and op(laptop, "share.list")
    )
    op(mini, "share", project="vault", person="ben")
    mini.end()
    desk.end()
    shutil.copy(mini.home / "mesh.db", tmp_path / "backup")
    mini.up()
    change(fresh, "unshare")
    for node in (laptop, mini):
        node.end()
    shutil.copy(tmp_path / "backup", mini.home / "mesh.db")
    desk.up().run("machine", "connect", "mini", mini.up().facts["listen"][0])
    until("it resumes by Ben's machine, which lacks the end", lambda: not is_restored(mini))
    assert (fleet(desk), asked(desk)[1]) == ([], "not_found")
    assert "suspended" in mini.run("share", "list").out
    laptop.up().run("machine", "connect", "mini", mini.facts["listen"][0])
    until("Ana's other machine settles it", lambda: [row["project"] for row in fleet(desk)] == ["vault"])


def test_a_relay_sees_nothing_a_namesake_gets_nothing_and_expulsion_ends_it(fresh: World) -> None:
    laptop, mini, desk = fresh.laptop, fresh.mini, fresh.desk
    relay = laptop.network.node("relay")
    relay.may_fork = False  # A fork has the arguments of earlier commands in its memory.
    relay.up()
    laptop.network.pair(laptop, relay, "--for", "ben")
    until("all are linked", lambda: relay.sees(mini, desk))
    assert "2 people" in laptop.fault("share", "add", "vault", "--with", "ben", code=2)["message"]
    for node in (laptop, mini, desk):
        node.end()
    for node in (mini, desk):
        node.up("--advertise", NOWHERE)
    until("a circuit stands", lambda: circuit(desk, mini))
    assert canaries([fleet(desk), asked(desk)]) == STATUS | {"canary-quote"}
    assert not held_in_memory(relay.process.pid, b"canary-")
    assert (fleet(relay), asked(relay)[1], canaries(relay.bytes_at_rest())) == ([], "not_found", set())
    laptop.up().run("machine", "remove", "desk", "--yes")
    until("the share has ended", lambda: op(mini, "share.list") == op(laptop, "share.list") == [])
    assert canaries([op(desk, "fleet"), asked(desk)]) == set()


def test_a_released_version_carries_the_end_of_a_share(fresh: World, tmp_path: Path) -> None:
    laptop, old = fresh.laptop, fresh.laptop.network.node("old")
    Installation(tmp_path / "installed", V0_1_0).given_to(old)
    laptop.run("share", "add", PROJECT, "--with", "ben")
    assert canaries(fleet(fresh.desk)) == STATUS
    laptop.network.pair(laptop, old.up())
    until("it lists the grant, and no share", lambda: grants(old) == [("(encrypted)", "", "active")])
    for node in (fresh.desk, fresh.mini, laptop):
        node.end()
    shutil.copy(laptop.home / "mesh.db", tmp_path / "backup")
    laptop.up()
    until("they are linked", lambda: laptop.sees(old))
    laptop.run("share", "remove", PROJECT)
    until("it has both revocations", lambda: len(records(old, GRANT_REVOCATION)) == 2)
    laptop.end()
    shutil.copy(tmp_path / "backup", laptop.home / "mesh.db")
    laptop.up()
    until("it resumes by the released version", lambda: not is_restored(laptop))
    assert op(laptop, "share.list") == []


def test_a_released_version_lists_and_revokes_grants_without_their_names(tmp_path: Path) -> None:
    released = Installation(tmp_path / "installed", V0_1_0)
    with open_network(tmp_path) as network:
        laptop, old, desk = (
            network.node("laptop").up(through=with_constants("node.machines.access.audit_anchor:ANCHOR_S=2")),
            released.given_to(network.node("old")).up(),
            network.node("desk").up(),
        )
        grant = laptop.ask("share", "add", "--outsider", PROJECT, "--no-index", "--label", "canary-label")["grant"]
        laptop.ask("share", "rotate", grant)
        network.pair(laptop, old)
        until("it has the rotation", lambda: records(old, GRANT_REVOCATION))
        link = laptop.ask("invite", "--for", "ben")["link"]
        assert canaries(records(laptop, GRANT)) == set()
        until("it lists the grant", lambda: grants(old) == [("(encrypted)", "", "active")])
        desk.ask("join", link)
        laptop.ask("share", "add", PROJECT, "--with", "ben")
        until("all have the audit head", lambda: records(old, AUDIT_HEAD) and records(desk, AUDIT_HEAD))
        until("all have the share", lambda: len(records(old, GRANT)) > 1 and len(records(desk, GRANT)) > 1)
        assert (len(records(old, GRANT)), len(records(desk, GRANT)), grants(old)) == (
            2,
            2,
            [("(encrypted)", "", "active")],
        )
        old.ask("share", "remove", "--outsider", grant)
        until("it is revoked", lambda: grants(laptop) == [(PROJECT, "canary-label", "revoked")])
        assert canaries(desk.bytes_at_rest()) == set()


def test_shares_end_when_their_machine_leaves_and_do_not_come_back_with_it(fresh: World) -> None:
    laptop, mini = fresh.laptop, fresh.mini
    op(mini, "share", project="vault", person="ben")
    until("the laptop has both", lambda: len(op(laptop, "share.list")) == 2)
    mini.run("machine", "leave", "--yes")
    until("its share has ended", lambda: [row["project"] for row in op(laptop, "share.list")] == [PROJECT])
    assert mini.ask("share", "list") == []
    laptop.network.pair(laptop, mini)
    until("Ben sees the laptop's share", lambda: [row["project"] for row in fleet(fresh.desk)] == [PROJECT])
    laptop.run("machine", "leave", "--yes")
    until("that has ended too", lambda: op(mini, "share.list") == [])
    assert (fleet(fresh.desk), asked(fresh.desk)[1]) == ([], "not_found")
