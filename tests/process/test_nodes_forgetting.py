"""Teaching, accepting and forgetting lessons on real nodes, through crashes, restores and a key rotation."""

from __future__ import annotations

import shutil
import signal
import time
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import call
from node.home.paths import find_home
from node.sessions.sample import write_sample
from tests.process.nodes import Node, open_network, until
from tests.released.installation import RELEASED, Installation

CANARY = "the customer is called Quokkaberg"


def lessons(node: Node) -> dict[str, Any]:
    return {row["lesson"]: row for row in call(find_home(str(node.home), {}), "hive.lessons")}


def counts(node: Node) -> dict[str, tuple[int, int]]:
    return {name: (row["positive"], row["negative"]) for name, row in lessons(node).items()}


def is_erased(node: Node) -> bool:
    return b"Quokkaberg" not in node.bytes_at_rest()


def with_sessions(node: Node) -> Node:
    write_sample(node.user / ".claude", node.user / ".codex", int(time.time() * 1000))
    return node


def test_terminals_d8_lessons_are_approved_rejected_and_forgotten_also_on_a_killed_machine(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        name = mini.ask("hive", "learn", CANARY, "--project", "shop", "--files", "src/")["lesson"]
        other = laptop.ask("hive", "learn", "--deny", "Bash", "make deploy")["lesson"]
        until("the laptop has the lesson", lambda: name in lessons(laptop))
        assert laptop.fault("hive", "accept", name, "--yes", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        assert laptop.fault("hive", "accept", name, code=5)["reason"] == "needs_yes"
        assert f"on mini\n  > {CANARY}\n  file: src\n" in laptop.run("lessons", "approve", name[:6], "--yes").out
        assert [row["state"] for row in laptop.ask("lessons", "list", "--category", "lesson", "--project", "shop")] == ["accepted"]
        assert laptop.ask("lessons", "reject", name)[0]["state"] == "muted"
        mini.kill()
        assert not is_erased(mini)
        assert len(laptop.ask("lessons", "forget", name, other, "--yes")) == 2
        assert (lessons(laptop), is_erased(laptop)) == ({}, True)
        mini.up()
        until("mini has forgotten", lambda: not lessons(mini) and is_erased(mini))


@pytest.mark.soak
@pytest.mark.parametrize("place", ["hive.knowledge.curator:Curator._take_marks", "mesh.base.db:Database.erase_deleted", "hive.knowledge.mark_store:set_erased"])
def test_a_forget_that_is_killed_is_completed_everywhere(tmp_path: Path, place: str) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        (name,) = {node.ask("hive", "learn", CANARY)["lesson"] for node in (laptop, mini)}
        laptop.end()
        laptop.up(crash=(place, "before", 2 if place.endswith("_take_marks") else 1))
        assert laptop.run("hive", "forget", name, code=None).code != 0
        assert laptop.end(None) == -9
        laptop.up()
        until("both have forgotten", lambda: all(not lessons(node) and is_erased(node) for node in (laptop, mini)))


@pytest.mark.soak
def test_terminals_d_check_6_neither_a_backup_nor_a_new_key_revives_or_doubles_anything(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        mini, laptop = network.mesh("mini", "laptop")
        with_sessions(mini).ask("hive", "learn")
        observed, name = next(iter(lessons(mini))), mini.ask("hive", "learn", CANARY)["lesson"]
        mini.end()
        data = find_home(str(mini.home), {}).hive_db.parent
        shutil.copytree(data, tmp_path / "backup")
        mini.up()
        mini.ask("hive", "forget", name, observed)
        mini.ask("hive", "learn", "this is not in the backup")
        expected = counts(mini)
        until("the laptop agrees", lambda: counts(laptop) == expected and laptop.ask("hive", "status")["forgotten"] == 2)
        mini.kill()
        laptop.process.send_signal(signal.SIGSTOP)
        shutil.rmtree(data)
        shutil.copytree(tmp_path / "backup", data, ignore=shutil.ignore_patterns("sessions.db*"))
        expected[mini.up().ask("hive", "learn", "this is from before the first sync")["lesson"]] = (1, 0)
        laptop.process.send_signal(signal.SIGCONT)
        mini.ask("hive", "learn")
        until("the restored machine agrees", lambda: counts(mini) == counts(laptop) == expected and is_erased(mini))
        mini.ask("doctor", "--accept-restore")
        mini.ask("mesh", "rotate-key", "--yes")
        expected[mini.ask("hive", "learn", "this is under the new key")["lesson"]] = (1, 0)
        until("all is counted once", lambda: counts(mini) == counts(laptop) == expected)


@pytest.mark.soak
def test_a_released_machine_sees_only_permissions_and_forgets_once_it_is_updated(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop").up(), with_sessions(network.node("mini"))
        program, environ = mini.program, dict(mini.environ)
        Installation(tmp_path / "installed", RELEASED[0]).given_to(mini).up().ask("hive", "learn")
        network.pair(laptop, mini)
        before = counts(mini)
        until("the laptop has them", lambda: counts(laptop) == before)
        gone = next(iter(lessons(laptop).values()))
        laptop.ask("hive", "forget", gone["lesson"])
        laptop.ask("hive", "learn", CANARY)
        laptop.ask("hive", "learn", "--deny", "Bash", "make old", "--language", "rust")
        name = laptop.ask("hive", "learn", "--deny", "Bash", "make new")["lesson"]
        until("the released one has the permission", lambda: counts(mini) == before | {name: (0, 1)})
        mini.end()
        mini.program, mini.environ = program, environ
        mini.up()
        until("both agree", lambda: counts(mini) == counts(laptop))
        assert before.keys() - counts(mini).keys() == {gone["lesson"]}
        copy = find_home(str(mini.home), {}).hive_db.with_name("hive.db.version-1")
        until("the copy has forgotten", lambda: f"{gone['scope']}permission{gone['tool']}{gone['pattern']}".encode() not in copy.read_bytes())
