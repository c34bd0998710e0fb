"""The workers' load in ``machine list`` and ``doctor``, and ``config`` on other machines."""

from __future__ import annotations

import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from mesh.base.clock import Now, read_clock
from node.machines import peer_clocks
from node.machines.pool import load
from node.tasks.policy import decide
from node.tasks.worker import capacity
from tests.features.fleet import open_network
from tests.process.coordination import operate
from tests.process.nodes import Node, repository, until

Machines = tuple[Node, Node, Node, Node]


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
    with open_network(tmp_path_factory.mktemp("pool")) as network:
        laptop, mini, tower = network.mesh("laptop", "mini", "tower")
        bens = network.node("bens").up()
        network.pair(laptop, bens, "--for", "ben")
        until("all see each other", lambda: bens.sees(mini, tower) and mini.sees(bens) and tower.sees(bens))
        mini.ask("config", "set", "terminals.allow", "mine")
        tower.ask("config", "set", "terminals.allow", "ask")
        yield laptop, mini, tower, bens


def row_of(node: Node, name: str) -> dict:
    return next(row for row in node.ask("machine", "list") if row["name"] == name)


def setting(node: Node, key: str) -> object:
    return node.ask("config", "get", key)["value"]


def reasons(node: Node, *words: str, code: int) -> dict[str, str | None]:
    return {row["name"]: row["reason"] for row in node.ask("config", *words, code=code)}


def test_the_list_has_slots_and_disk_and_a_colleague_sees_only_slots(machines: Machines, monkeypatch) -> None:
    laptop, mini, _, bens = machines
    task = laptop.ask("run", "mini", "--detach", "--", "sleep", "300")["task"]
    until("its slot is counted", lambda: row_of(laptop, "mini")["slots_used"] == 1)
    free_mb = until("it tells its disk", lambda: row_of(laptop, "mini")["disk_free_mb"])
    assert free_mb == pytest.approx(shutil.disk_usage(mini.home).free / 1e6, rel=0.2)
    until("the table has it", lambda: " 1/2 " in laptop.run("machine", "list").out)
    assert laptop.run("machine", "list").out.splitlines()[0].split()[-3:] == ["SLOTS", "FREE", "DISK"]

    # Only a machine with a sandbox is lent, and those of these tests have none.
    monkeypatch.setattr(capacity, "decide", lambda *facts, **_: decide(*facts, sandbox=True))
    assert row_of(bens, "mini")["slots"] is None
    laptop.run("config", "add", "policy", "allow owner=ben", "--machine", "mini")
    until("the colleague sees it", lambda: row_of(bens, "mini")["slots_used"] == 1)
    assert row_of(bens, "mini")["disk_free_mb"] is None
    assert "mini: allow owner=ben~" in laptop.run("config", "get", "policy", "--machine", "mini").out
    laptop.run("config", "remove", "policy", "allow owner=ben", "--machine", "mini")
    assert setting(mini, "policy") == []
    laptop.ask("task", "cancel", task)


def test_a_silent_worker_does_not_hold_up_the_list(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    async def silent(*_: object) -> None:
        await trio.sleep_forever()

    monkeypatch.setattr(load, "request_capacity", silent)
    assert row_of(machines[0], "mini")["slots"] is None


def test_doctor_names_a_full_worker(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    laptop, mini, *_ = machines
    disk_usage = shutil.disk_usage

    def usage(path):
        if Path(path).is_relative_to(mini.home):
            return disk_usage(path)._replace(free=1_000_000)
        return disk_usage(path)

    def refusals() -> list[dict]:
        return [row for row in operate(laptop, "doctor") if row["check"] == "workers"]

    assert refusals() == []
    monkeypatch.setattr(shutil, "disk_usage", usage)
    [check] = until("it is named", refusals)
    assert (check["state"], check["found"]) == (
        "warn",
        "mini refuses tasks: the disk of mini has less than 200 MB free",
    )
    assert "hivemesh self disk" in check["mend"]


def test_doctor_names_a_worker_whose_clock_is_ahead(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_shifted() -> Now:
        now = read_clock()
        is_mini = threading.current_thread().name == "mini"
        return Now(now.wall_ms + 180_000 * is_mini, now.steady_s)

    monkeypatch.setattr(peer_clocks, "read_clock", read_shifted)
    found = [row["found"] for row in operate(machines[0], "doctor") if row["trouble"] == "clock"]
    assert found == ["the clock of mini is 3m ahead of this machine's"]


def test_all_changes_only_machines_with_the_right_and_names_the_others(machines: Machines) -> None:
    laptop, mini, tower, bens = machines
    ran = laptop.run("config", "set", "tasks.slots", "5", "--all", code=5)
    assert (ran.out, "tower: this needs the right to open a shell" in ran.err) == ("mini: 5\n", True)
    assert [setting(node, "tasks.slots") for node in machines] == [2, 5, 2, 2]
    until("it applies", lambda: row_of(laptop, "mini")["slots"] == 5)
    assert reasons(laptop, "get", "tasks.slots", "--machine", "mini,tower", code=5) == {
        "mini": None,
        "tower": "refused",
    }
    assert reasons(bens, "set", "tasks.slots", "1", "--machine", "mini", code=5) == {"mini": "refused"}
    mini.run("machine", "trust", "tower", "--must-ask", "yes")
    assert reasons(tower, "set", "tasks.slots", "1", "--machine", "mini", code=5) == {"mini": "refused"}
    assert laptop.run("config", "unset", "tasks.slots", "--machine", "mini").out == "mini: 2\n"


def test_this_machine_can_be_named_among_the_others(machines: Machines) -> None:
    laptop = machines[0]
    assert laptop.run("config", "set", "tasks.slots", "3", "--machine", "laptop,mini").out == "laptop: 3\nmini: 3\n"
    assert [setting(node, "tasks.slots") for node in machines] == [3, 3, 2, 2]
    assert reasons(laptop, "unset", "rules", "--machine", "laptop", code=5) == {"laptop": "refused"}
    laptop.run("config", "unset", "tasks.slots", "--machine", "mini", "--machine", "laptop")
    assert [setting(node, "tasks.slots") for node in machines] == [2, 2, 2, 2]


@pytest.mark.parametrize(
    ("words", "code"),
    [
        (("set", "runs", "off"), 5),
        (("get", "rules"), 5),
        (("set", "policy", "allow owner=ben"), 5),
        (("unset", "policy"), 5),
        (("add", "policy", "allow role=member"), 5),
        (("add", "policy", "allow owner=ME"), 5),
        (("add", "policy", "allow owner=ben\nallow role=member"), 2),
        (("add", "policy", "allow owner=nobody"), 2),
        (("set", "tasks.slots", "many"), 2),
        (("get", "tasks.nothing"), 2),
        (("add", "tasks.env", "TOKEN=secret"), 2),
        (("add", "tasks.keep", "\udcff"), 5),
        (("set", "tasks.slots", "3", "--all"), 2),
    ],
)
def test_other_keys_lines_and_values_change_nothing(machines: Machines, words: tuple[str, ...], code: int) -> None:
    laptop, mini, *_ = machines
    owner, before = row_of(laptop, "mini")["owner"], (mini.home / "config.toml").read_text()
    laptop.run("config", *(word.replace("=ME", f"={owner}") for word in words), "--machine", "mini", code=code)
    assert (mini.home / "config.toml").read_text() == before


def test_the_limit_of_caches_deletes_no_output(machines: Machines) -> None:
    laptop, mini, *_ = machines
    top = repository(laptop, "trained")
    (top / ".gitignore").write_text("dist/\n")
    script = "mkdir dist; printf only > dist/model; kill -9 $$"
    laptop.run("run", "mini", "--warm", "--", "sh", "-c", script, cwd=top, code=137)
    task = operate(laptop, "tasks", all=False)[0]["task"]
    laptop.run("config", "set", "tasks.kept_bytes_max", "0", "--machine", "mini")
    until("the caches are gone", lambda: not list(mini.home.glob("repos/*/*.git")))
    laptop.run("apply", task, "--artifact", "dist", cwd=top)
    assert (top / "dist/model").read_text() == "only"


def test_a_stopped_machine_is_named(machines: Machines) -> None:
    laptop, _, tower, _ = machines
    tower.end()
    until("it is away", lambda: row_of(laptop, "tower")["state"] != "live")
    assert reasons(laptop, "set", "tasks.slots", "3", "--all", code=4) == {"mini": None, "tower": "away"}
