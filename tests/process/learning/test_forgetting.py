"""Teaching, accepting and forgetting lessons on real nodes, through crashes, restores and a key rotation."""

from __future__ import annotations

import secrets
import shutil
import signal
import time
from contextlib import closing
from pathlib import Path

import cbor2
import pytest

from hive.knowledge import store as hive_store
from hive.sharing import pages
from hive.unit import COUNT_MAX
from mesh.base.clock import read_clock
from mesh.base.db import Database
from mesh.records.kinds import ACCEPTANCE, LESSON
from mesh.records.record import make
from mesh.records.sealing import FleetSealer
from mesh.replica import store as mesh_store
from mesh.replica.group_keys import GroupKeys
from mesh.replica.keystore import read_identity
from mesh.replica.replica import Replica
from node.base.home.paths import find_home
from node.sessions.sample import write_sample
from tests.features.learning.test_forgetting import is_erased, lessons
from tests.features.learning.test_review import answered, learn
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import Session, answer, proposals, reply, verb
from tests.released.installation import V0_1_0, Installation

CANARY = "the customer is called Quokkaberg"


def counts(node: Node) -> dict[str, tuple[int, int]]:
    return {name: (row["positive"], row["negative"]) for name, row in lessons(node).items()}


def with_sessions(node: Node) -> Node:
    write_sample(node.user / ".claude", node.user / ".codex", int(time.time() * 1000))
    return node


def test_lessons_are_approved_rejected_and_forgotten_also_on_a_killed_machine(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        name = mini.ask("lesson", "add", CANARY, "--project", "shop", "--files", "src/")["lesson"]
        other = laptop.ask("lesson", "add", "--deny", "Bash", "make deploy")["lesson"]
        until("the laptop has the lesson", lambda: name in lessons(laptop))
        assert laptop.fault("lesson", "accept", name, "--yes", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        assert laptop.fault("lesson", "accept", name, code=5)["reason"] == "needs_yes"
        assert f"on mini\n  > {CANARY}\n  file: src\n" in laptop.run("lesson", "accept", name[:6], "--yes").out
        assert [row["state"] for row in laptop.ask("lesson", "list", "--category", "lesson", "--project", "shop")] == [
            "accepted"
        ]
        assert laptop.ask("lesson", "reject", name)[0]["state"] == "muted"
        mini.kill()
        assert not is_erased(mini)
        assert len(laptop.ask("lesson", "remove", name, other, "--yes")) == 2
        assert (lessons(laptop), is_erased(laptop)) == ({}, True)
        mini.up()
        until("mini has forgotten", lambda: not lessons(mini) and is_erased(mini))


def test_a_forget_that_is_killed_is_completed_everywhere(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        (name,) = {node.ask("lesson", "add", CANARY)["lesson"] for node in (laptop, mini)}
        laptop.end()
        laptop.up(crash=("mesh.base.db:Database.erase_deleted", "before", 1))
        assert laptop.run("lesson", "remove", name, code=None).code != 0
        assert laptop.end(None) == -9
        laptop.up()
        until("both have forgotten", lambda: all(not lessons(node) and is_erased(node) for node in (laptop, mini)))


def test_neither_a_backup_nor_a_new_key_revives_or_doubles_anything(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        mini, laptop = network.mesh("mini", "laptop")
        with_sessions(mini).ask("lesson", "add")
        observed, name = next(iter(lessons(mini))), mini.ask("lesson", "add", CANARY)["lesson"]
        mini.end()
        data = find_home(str(mini.home), {}).hive_db.parent
        shutil.copytree(data, tmp_path / "backup")
        mini.up()
        mini.ask("lesson", "remove", name, observed)
        mini.ask("lesson", "add", "this is not in the backup")
        expected = counts(mini)
        until(
            "the laptop agrees", lambda: counts(laptop) == expected and laptop.ask("lesson", "status")["forgotten"] == 2
        )
        mini.kill()
        laptop.process.send_signal(signal.SIGSTOP)
        shutil.rmtree(data)
        shutil.copytree(tmp_path / "backup", data, ignore=shutil.ignore_patterns("sessions.db*"))
        expected[mini.up().ask("lesson", "add", "this is from before the first sync")["lesson"]] = (1, 0)
        laptop.process.send_signal(signal.SIGCONT)
        mini.ask("lesson", "add")
        until("the restored machine agrees", lambda: counts(mini) == counts(laptop) == expected and is_erased(mini))
        mini.ask("doctor", "--accept-restore")
        mini.ask("machine", "key", "rotate", "--yes")
        expected[mini.ask("lesson", "add", "this is under the new key")["lesson"]] = (1, 0)
        until("all is counted once", lambda: counts(mini) == counts(laptop) == expected)


def test_a_released_machine_forgets_once_it_is_updated(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop").up(), with_sessions(network.node("mini"))
        program, environ = mini.program, dict(mini.environ)
        Installation(tmp_path / "installed", V0_1_0).given_to(mini).up().ask("lesson", "add")
        network.pair(laptop, mini)
        before = counts(mini)
        until("the laptop has them", lambda: counts(laptop) == before)
        gone = next(iter(lessons(laptop).values()))
        laptop.ask("lesson", "remove", gone["lesson"])
        laptop.ask("lesson", "add", CANARY)
        laptop.ask("lesson", "add", "--deny", "Bash", "make old", "--language", "rust")
        laptop.ask("lesson", "add", "--deny", "Bash", "make new")
        mini.end()
        mini.program, mini.environ = program, environ
        mini.up()
        until("both agree", lambda: counts(mini) == counts(laptop))
        assert before.keys() - counts(mini).keys() == {gone["lesson"]}
        copy = find_home(str(mini.home), {}).hive_db.with_name("hive.db.version-1")
        until(
            "the copy has forgotten",
            lambda: f"{gone['scope']}permission{gone['tool']}{gone['pattern']}".encode() not in copy.read_bytes(),
        )


@pytest.mark.parametrize("command", ["./deploy Quokkaberg", "cargo test Quokkaberg"])
def test_a_command_that_went_through_transcript_inbox_and_gate_is_in_no_file_once_forgotten(
    tmp_path: Path, command: str
) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        laptop.ask("config", "add", "sessions.answer_from", "mini")
        verb(laptop, "gate.mode", mode="auto")
        session = Session(laptop, repository(laptop))
        learn(laptop, answered(session.cwd, command, 10))
        hook = session.prompt(command=command)
        answer(mini, session.item(mini), "allow")
        assert reply(hook)["behavior"] == "allow"
        answer(laptop, until("a line is proposed", lambda: proposals(laptop, "shop"))[0], "allow")
        assert reply(session.prompt(command=command))["behavior"] == "allow"
        mini.ask(
            "lesson",
            "remove",
            *until("mini has it", lambda: [name for name, row in lessons(mini).items() if row["pattern"] == command]),
        )
        until("it is in no file", lambda: is_erased(laptop) and is_erased(mini))
        for node in (laptop, mini):
            node.end()
            node.up().ask("lesson", "add")
            assert is_erased(node)
        assert laptop.fault("lesson", "remove", "--reset", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        assert laptop.ask("lesson", "remove", "--reset") == {"reset": 1}


def poison(author: Node, *victims: Node) -> None:
    """Write signed and sealed records of a stopped machine into the stores of stopped machines; only one unit in them
    is valid.
    """
    home, now_ms = find_home(str(author.home), {}), read_clock().wall_ms
    with closing(Database(home.mesh_db, mesh_store.SCHEMA)) as database:
        identity = read_identity(Path(home.data_dir), database)
        keys = GroupKeys(database, Replica(database, identity, read_clock, tuple, str), read_clock, secrets.token_bytes)
        seal = FleetSealer(identity.node_id, keys.fleet, bool, entropy=secrets.token_bytes).seal
    numbers = [
        (COUNT_MAX, now_ms),
        (-3, now_ms),
        (1 << 31, now_ms),
        (True, now_ms),
        (float("nan"), now_ms),
        (1, 4_733_510_400_000),
        (1, -1),
    ]
    units = [
        cbor2.dumps(["global", "permission", "Bash", f"make t{n}", "deny", 0, *pair]) for n, pair in enumerate(numbers)
    ]
    bodies = {(LESSON, pages.slot(series, 1)): seal(b"\x9f" * 99) for series in pages.SERIES}
    bodies |= {
        (LESSON, pages.slot(pages.OWN, 0)): seal(pages.encode_page(units)),
        (LESSON, bytes(16)): seal(units[1]),
        (LESSON, b"x"): b"x",
    }
    bodies |= {(ACCEPTANCE, b"f0"): seal(cbor2.dumps([[[bytes(16), -1, 1 << 63]]])), (ACCEPTANCE, b"t0"): seal(b"\xff")}
    records = [
        make(identity.node, identity.mesh, *place, (now_ms << 16) + n, body)
        for n, (place, body) in enumerate(bodies.items())
    ]
    for victim in victims:
        with closing(Database(victim.home / "mesh.db", mesh_store.SCHEMA)) as database:
            database.write_now(lambda connection: mesh_store.put_records(connection, records, now_ms))


def test_a_node_starts_on_poisoned_databases(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        changes = (
            "positive=-3, floor_positive=-3",
            "negative=1<<62",
            "last_observed_ms=1<<62",
            "positive='x'",
            "category='x'",
            "pattern=x'ff'",
        )
        for name in ("kept", *range(len(changes))):
            verb(
                laptop,
                "hive.teach",
                verdict="deny",
                tool="Bash",
                subject=f"make {name}",
                **{"class": "" if name == "kept" else "personal"},
            )
        for node in (laptop, mini):
            node.end()
        poison(mini, laptop, mini)
        script = "".join(
            f"UPDATE units SET class='', {change} WHERE pattern='make {n}';" for n, change in enumerate(changes)
        )
        with closing(Database(laptop.home / "hive.db", hive_store.SCHEMA)) as database:
            database.write_now(
                lambda connection: connection.execute(script + "INSERT INTO imported VALUES(x'00', x'ff')")
            )
        assert {row["name"] for row in laptop.up().ask("lesson", "status")["rejected"]} == {"mini"}
        verb(laptop, "hive.distill")
        verb(laptop, "hive.teach", verdict="deny", tool="Bash", subject="make 3")
        mini.up().ask("machine", "connect", "laptop", laptop.facts["listen"][0])
        for node in (laptop, mini):
            until(
                "only valid lessons are listed",
                lambda: {row["pattern"] for row in lessons(node).values()} == {"make kept", "make t0", "make 3"},
            )
            assert node.ask("rule", "test", "--lessons", "Bash", "make t0")["score"] == -5
