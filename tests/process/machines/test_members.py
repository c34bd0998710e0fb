"""Tests of expelling and leaving with real nodes: during tasks, through a third machine, and with old backups."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from mesh.base.errors import MeshError
from node.base.home.paths import find_home
from node.cli.client import call
from node.cli.commands.machine.remove_leave import namesake_notes
from tests.fakes.ports import free_port
from tests.fakes.screens import Terminal
from tests.process.nodes import Network, Node, open_network, until


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("members")) as found:
        yield found


def state(here: Node, there: Node) -> str:
    return str(here.peer(there).get("state"))


def status(node: Node) -> dict[str, Any]:
    """What ``status`` says, asked over the socket itself; empty while nothing answers."""
    with suppress(MeshError):
        return dict(call(find_home(str(node.home), {}), "status", timeout_s=10))
    return {}


def warned(node: Node, word: str) -> bool:
    return any(word in warning for warning in status(node).get("warnings", ()))


def test_an_expulsion_ends_links_and_tasks_at_once_and_holds_through_everything(network: Network) -> None:
    """With a task streaming; the third machine was down meanwhile; restarts of all; an old backup."""
    boss, away, bad = network.mesh("boss", "away", "bad")
    away.end()
    backup = network.folder / "bad-backup"
    bad.end()
    shutil.copytree(bad.home, backup)
    bad.up("--runs", "mine")
    until("linked", lambda: boss.sees(bad) and bad.sees(boss))
    run = boss.begin("run", "bad", "--no-tree", "--", "sh", "-c", "while :; do echo x; sleep 0.1; done")
    until("it streams", lambda: [t for t in boss.ask("task", "list") if t["state"] == "running"])
    assert bad.fault("machine", "remove", "boss", "--yes", code=5)["reason"] == "role"
    assert boss.fault("machine", "remove", "bad", code=5)["reason"] == "needs_yes"
    assert state(boss, bad) == "live"
    plan = boss.ask("machine", "remove", "bad", "--yes")
    assert (plan["name"], plan["mine"], len(plan["keys"]), len(plan["tasks"])) == ("bad", True, 1, 1)
    until("the link is closed", lambda: boss.peer(bad)["link"] is None and not status(bad)["links"])
    assert state(boss, bad) == "expelled"
    ended = boss.finish(run, code=125)
    assert "removed from this mesh" in ended.err
    until("it knows", lambda: warned(bad, "was expelled"))
    until(
        "its task was ended there too",
        lambda: all(t["state"] not in ("running", "starting") for t in bad.ask("task", "list")),
    )
    assert boss.fault("run", "bad", "--no-tree", "--", "true", code=125)["kind"] in ("unknown_machine", "usage")

    # The third machine hears of it from whoever knows, and the expelled one finds no way in through it.
    boss_listen = status(boss)["listen"][0]
    away.up("--runs", "mine")
    until("away knows", lambda: state(away, bad) == "expelled")
    for node, listen in ((boss, boss_listen), (away, "127.0.0.1:0")):
        node.end()
        node.up("--runs", "mine", listen=listen)
    until("linked again", lambda: boss.sees(away) and away.sees(boss))
    bad.end()

    # An old backup of the expelled machine does not know; it is told at its first dial, by proof, and stays out.
    shutil.rmtree(bad.home)
    shutil.copytree(backup, bad.home)
    bad.up("--runs", "mine")
    until("it is told", lambda: warned(bad, "was expelled"))
    assert not status(bad)["links"]
    assert {state(boss, bad), state(away, bad)} == {"expelled"}
    assert all(peer["link"] is None for peer in bad.peers())
    assert "this machine was expelled from its mesh by boss" in bad.run("machine", "list").err
    assert bad.fault("run", "boss", "--no-tree", "--", "true", code=125)["reason"] == "expelled"
    invite = boss.ask("invite", "--trust")["link"]
    bad.ask("join", "--leave-current", "--yes", invite)
    until(
        "with a new key it may",
        lambda: boss.sees(bad) or [p for p in boss.peers() if p["name"] == "bad" and p["state"] == "live"],
    )


def test_forgotten_machines_leave_the_lists_of_all_own_machines(network: Network) -> None:
    """Also of one that was off; a restart does not bring them back, and a member cannot be forgotten."""
    desk, shelf, ghost, thief = network.mesh("desk", "shelf", "ghost", "thief")
    shelf.end()
    ghost.ask("machine", "leave", "--yes")
    desk.ask("machine", "remove", "thief", "--yes")
    until("both are out", lambda: (state(desk, ghost), state(desk, thief)) == ("gone", "expelled"))
    until("links are closed", lambda: not status(desk)["links"])
    assert desk.fault("machine", "forget", "nobody", code=2)["kind"] == "unknown_machine"
    assert desk.fault("machine", "forget", code=2)
    assert [row["name"] for row in desk.ask("machine", "forget", "ghost")] == ["ghost"]
    assert [row["name"] for row in desk.ask("machine", "forget", "--gone")] == ["thief"]
    assert {peer["name"] for peer in desk.peers()} == {"shelf"}
    shelf.up("--runs", "mine")
    until("linked", lambda: desk.sees(shelf) and shelf.sees(desk))
    until("they left the other machine's list", lambda: {peer["name"] for peer in shelf.peers()} == {"desk"})
    assert desk.fault("machine", "forget", "shelf", code=5)["reason"] == "not_gone"
    desk.end()
    desk.up("--runs", "mine")
    assert {peer["name"] for peer in desk.peers()} == {"shelf"}
    assert {member["name"] for member in desk.ask("machine", "key", "list")["members"]} == {"desk", "shelf"}


def test_a_machine_that_was_off_learns_at_the_next_contact_that_another_one_left(network: Network) -> None:
    """From the machine that left, since no other member can hand the record over."""
    sleeper, goer = network.node("sleeper").up(), network.node("goer").up(listen=f"127.0.0.1:{free_port()}")
    network.pair(sleeper, goer)
    until("it knows where to connect", lambda: sleeper.peer(goer)["addresses"])
    sleeper.end()
    assert "list this machine as stale until they can connect" in goer.run("machine", "leave", "--yes").err
    sleeper.up()
    until("it is gone", lambda: state(sleeper, goer) == "gone")
    assert goer.peers() == []


def test_a_machine_leaves_in_order_and_stays_gone(network: Network) -> None:
    """The others see it gone at once, one that was away too, and an old copy of it finds no way in."""
    host, guest, late = network.mesh("host", "guest", "late")
    address = status(host)["listen"][0]
    late.end()
    guest.end()
    backup = network.folder / "guest-backup"
    shutil.copytree(guest.home, backup)
    guest.up("--runs", "mine")
    until("linked", lambda: host.sees(guest) and guest.sees(host))
    before = guest.ask("machine", "key", "show")
    assert guest.fault("machine", "leave", code=5)["reason"] == "needs_yes"
    left = guest.ask("machine", "leave", "--yes")
    assert (left["left"], left["told"]) == (before["mesh"], 1)
    until("it is gone", lambda: state(host, guest) == "gone" and host.peer(guest)["link"] is None)
    after = guest.ask("machine", "key", "show")
    assert (after["mesh"], guest.ask("machine", "list")) == (left["mesh"], [])
    assert after["node"] != before["node"]
    assert status(host)["mesh"]["members"] == 2
    assert "left this mesh" in host.fault("machine", "connect", "guest", "127.0.0.1:1", code=2)["message"]
    late.up("--runs", "mine")
    until("late knows", lambda: late.sees(host) and state(late, guest) == "gone")
    guest.end()
    shutil.rmtree(guest.home)
    shutil.copytree(backup, guest.home)
    guest.up("--runs", "mine")
    until("late and host are level", lambda: host.sees(late))
    assert address == status(host)["listen"][0]
    until(
        "the copy was turned away",
        lambda: guest.peer(host) and guest.fault("machine", "connect", "host", address, code=5)["reason"] == "left",
    )
    assert {state(host, guest), state(late, guest)} == {"gone"}


def test_a_machine_that_joins_under_the_name_of_an_absent_one_is_told_from_it(network: Network) -> None:
    admin, old = network.mesh("admin", "third")
    older = f"third~{old.id[:4]}"
    old.end()
    until("it is missed", lambda: admin.peers()[0]["state"] == "stale")
    new = network.node("again")
    new.up()
    new.run("config", "set", "name", "third")

    def typed(*words: str) -> str:
        with Terminal(admin.words(*words), admin.environ, columns=80) as screen:
            screen.say("\n")
            screen.end()
            return " ".join(screen.text.split()).replace(f" --home {admin.home}", "")

    invite = admin.ask("invite")
    new.ask("join", invite["link"])
    until("it is live", lambda: "live" in [peer["state"] for peer in admin.peers()])
    newer = f"third~{new.id[:4]}"
    (note,) = namesake_notes(call(find_home(str(admin.home), {}), "invite.state", {"id": invite["id"]}))
    assert f"{older}, last seen 2" in note
    assert f"`hivemesh machine remove {older}`" in note
    assert f"if {newer} (live) has replaced it: hivemesh machine remove {older};" in typed("machine", "list")
    assert f"not reached: {older} (stale)" in typed("inbox")
    assert f"no answer from {older} (stale)" in typed("job", "list")
    assert f"no answer from {older} (stale)" in typed("session", "search", "wombat")
    for words in (("self", "disk"), ("fleet", "hold"), ("spend", "limit", "5", "--per", "day")):
        said = typed(*words)
        assert f"{older} (stale)" in said
        assert "third" not in said.replace("third~", "")
    assert f"Remove {newer} (live) permanently?" in typed("machine", "remove", newer)
    assert f"{older} (stale)" in typed("machine", "trust")
    assert "(stale)" not in admin.run("machine", "trust").out
    assert [peer["name"] for peer in admin.peers()] == ["third", "third"]
    new.run("config", "set", "name", "fourth")
    until("the new name is known", lambda: "fourth" in [peer["name"] for peer in admin.peers()])
    assert "third~" not in typed("machine", "trust")
    assert admin.run("machine", "remove", f"{older} (stale)", "--yes").out == "removed third\n"
    new.run("config", "set", "name", "third")
    until("it has the name again", lambda: "fourth" not in [peer["name"] for peer in admin.peers()])
    assert not warned(admin, "the same name"), "a machine that is out is no namesake"


def test_leaving_cancels_the_requests_of_the_former_fleet_that_wait(network: Network) -> None:
    """Such a request would keep the machine from pairing, and could still be allowed."""
    asker, leaver = network.mesh("asker", "leaver")
    leaver.run("machine", "trust", "asker", "--must-ask", "yes")
    task = asker.ask("run", "leaver", "--detach", "--", "true")["task"]
    until("it is in the inbox", lambda: "wants to run" in leaver.run("inbox").out)
    leaver.run("machine", "leave", "--yes")
    until("it is cancelled", lambda: leaver.ask("show", task)["state"] == "cancelled")
    assert "wants to run" not in leaver.run("inbox").out
