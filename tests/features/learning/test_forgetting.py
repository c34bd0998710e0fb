"""Forgetting lessons together with the words that they were learned from."""

from __future__ import annotations

import secrets
import shutil
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import cbor2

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
from node.cli.client import call
from tests.features.fleet import open_network
from tests.process.lessons import accept, curriculum, hook
from tests.process.nodes import Node, repository, until
from tests.process.prompts import Session, answer, reply, verb
from tests.support.fakes.transcripts import Claude


def lessons(node: Node) -> dict[str, Any]:
    return {row["lesson"]: row for row in call(find_home(str(node.home), {}), "hive.lessons")}


def is_erased(node: Node) -> bool:
    return b"Quokkaberg" not in node.bytes_at_rest()


def test_the_words_of_a_deleted_transcript_are_in_no_file_once_its_lesson_is_forgotten(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        nodes = laptop, _ = network.mesh("laptop", "mini")
        made = Claude(
            "878b8a5e-53c6-40b4-abe0-fe7277a0f891", str(repository(laptop)), at_ms=int(time.time() * 1000) - 60_000
        )
        made.prompt("run ./deploy Quokkaberg now")
        made.approved(made.call("Bash", {"command": "./deploy Quokkaberg"}))
        made.reply("Quokkaberg is deployed")
        path = made.write(laptop.user / ".claude")
        verb(laptop, "hive.learn")
        until("both show the title", lambda: all("Quokkaberg" in str(verb(node, "fleet", all=True)) for node in nodes))
        path.unlink()
        until("neither shows it", lambda: not any("Quokkaberg" in str(verb(node, "fleet", all=True)) for node in nodes))
        laptop.ask("lesson", "remove", *lessons(laptop))
        until("it is in no file", lambda: all(map(is_erased, nodes)))


def test_a_lesson_that_was_forgotten_while_a_machine_was_off_leaves_its_journal(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        mini, laptop = network.mesh("mini", "laptop")
        session = Session(laptop, repository(laptop))
        prompt = session.prompt(command="make Quokkaberg")
        answer(laptop, session.item(laptop), "deny")
        reply(prompt)
        (lesson,) = until("mini has it", lambda: verb(mini, "hive.lessons", category="permission"))
        laptop.end()
        verb(mini, "lesson.remove", lesson=lesson["lesson"])
        laptop.up(listen=laptop.facts["listen"][0])
        until("no file has it", lambda: is_erased(laptop) and is_erased(mini))
        assert [row["forgotten"] for row in laptop.ask("rule", "log")] == [True]


def test_the_lessons_of_an_expelled_machine_stay_out_of_prompts_after_a_restore(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        tower, laptop, mini = network.mesh("tower", "laptop", "mini")
        verb(laptop, "lesson.add", text="Feed the ocelot.")
        for node in (tower, mini):
            accept(node, "ocelot")
            assert "ocelot" in curriculum(node, "shop")
        tower.end()
        shutil.copytree(tower.home, tmp_path / "backup", symlinks=True, ignore=shutil.ignore_patterns("run"))
        tower.up(listen=tower.facts["listen"][0]).run("machine", "remove", "laptop", "--yes")
        until("it is gone", lambda: not any("ocelot" in curriculum(node, "shop") for node in (tower, mini)))
        for node in (laptop, tower):
            node.end()
        shutil.rmtree(tower.home)
        shutil.copytree(tmp_path / "backup", tower.home, symlinks=True)
        tower.up(listen=tower.facts["listen"][0])
        until("it is gone again", lambda: "ocelot" not in curriculum(tower, "shop"))
        until("the hook does not tell it", lambda: "ocelot" not in hook(tower, tower.user))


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
                "lesson.add",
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
        verb(laptop, "lesson.distill")
        verb(laptop, "lesson.add", verdict="deny", tool="Bash", subject="make 3")
        mini.up().ask("machine", "connect", "laptop", laptop.facts["listen"][0])
        for node in (laptop, mini):
            until(
                "only valid lessons are listed",
                lambda: {row["pattern"] for row in lessons(node).values()} == {"make kept", "make t0", "make 3"},
            )
            assert node.ask("rule", "test", "--lessons", "Bash", "make t0")["score"] == -5
