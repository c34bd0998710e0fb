"""Lessons between people on real nodes: Ana has the laptop, Ben the desk."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from hive.sharing.pages import PAGE_UNITS_MAX
from mesh.records.kinds import ACCEPTANCE, GRANT, LESSON
from tests.features.learning.test_lessons_shared import PROJECT, teach, two_people, wait_for
from tests.features.sessions.test_share import op, records
from tests.process.machines.test_circuits import held_in_memory
from tests.process.nodes import Network, open_network, until
from tests.process.sessions.test_share import is_restored
from tests.released.installation import V0_1_0, Installation


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as opened:
        yield opened


def test_a_released_node_of_a_third_person_carries_lessons_and_their_end_while_the_author_is_off(
    network: Network, tmp_path: Path
) -> None:
    laptop, desk = two_people(network)
    mini, old = (
        network.node("mini").up(),
        Installation(tmp_path / "installed", V0_1_0).given_to(network.node("old")).up(),
    )
    network.pair(laptop, mini)
    network.pair(laptop, old, "--for", "cy")
    until("all are linked", lambda: desk.sees(old, mini) and mini.sees(old))
    desk.end()
    lessons = [teach(laptop, f"t{number}") for number in range(2 * PAGE_UNITS_MAX + 1)]
    op(laptop, "hive.share", project=PROJECT, person="ben")
    wait_for(mini, *lessons)
    until("the released node has all records", lambda: records(old, LESSON) == records(laptop, LESSON))
    for node in (laptop, mini):
        node.end()
    wait_for(desk.up(), *lessons)
    wire = b"".join(record for kind in (LESSON, ACCEPTANCE, GRANT) for record in records(old, kind))
    assert (
        old.ask("lesson", "list"),
        b"canary-" in wire + old.bytes_at_rest(),
        held_in_memory(old.process.pid, b"canary-"),
    ) == ([], False, False)
    wait_for(mini.up(), *lessons)
    op(mini, "hive.hide", lesson=lessons[0])
    op(mini, "hive.forget", lesson=lessons[1])
    wait_for(desk, *lessons[2:])
    op(mini, "unshare", project=PROJECT)
    wait_for(desk)


@pytest.mark.parametrize("files", [("mesh.db", "hive.db"), ("mesh.db", "hive.db", "hivemesh.mark")])
def test_a_restored_backup_does_not_share_again(network: Network, tmp_path: Path, files: tuple[str, ...]) -> None:
    laptop, desk = two_people(network)
    kept, hidden, forgotten = (teach(laptop, word) for word in ("kept", "hidden", "forgotten"))
    op(laptop, "share", project=PROJECT, person="ben", see="detail")
    wait_for(desk, kept, hidden, forgotten)
    laptop.end()
    for name in files:
        shutil.copy(laptop.home / name, tmp_path / name)
    op(laptop.up(), "hive.hide", lesson=hidden)
    op(laptop, "hive.forget", lesson=forgotten)
    op(laptop, "unshare", project=PROJECT)
    wait_for(desk)
    until(
        "the desk has all records",
        lambda: all(records(desk, kind) == records(laptop, kind) for kind in (GRANT, ACCEPTANCE)),
    )
    laptop.end()
    for name in files:
        shutil.copy(tmp_path / name, laptop.home / name)
    laptop.up()
    wait_for(laptop, kept, hidden)
    until("it has resumed", lambda: b"can join again" in laptop.bytes_at_rest() and not is_restored(laptop))
    assert op(laptop, "hive.preview")["people"] == op(desk, "hive.lessons") == []
    op(laptop, "share", project=PROJECT, person="ben", see="detail")
    wait_for(desk, kept)


def test_lessons_outlast_new_keys_and_a_restart_and_end_with_an_expulsion(network: Network) -> None:
    laptop, desk = two_people(network)
    anas, bens = teach(laptop, "ana"), teach(desk, "ben")
    op(laptop, "hive.share", lesson=anas, person="ben")
    op(desk, "hive.share", lesson=bens, person=desk.peer(laptop)["owner"])
    wait_for(desk, anas, bens)
    laptop.run("machine", "key", "rotate", "--yes")
    until("it runs again", lambda: laptop.run("status", code=None).code == 0)
    content = json.loads(desk.run("lesson", "export").out)
    content["lessons"][0]["pattern"] = "make imported"
    desk.run("lesson", "import", "-", stdin=json.dumps(content))
    desk.end()
    desk.up()
    until("it has all three", lambda: [row["negative"] for row in op(desk, "hive.lessons")] == [1] * 3)
    assert desk.ask("lesson", "import", "--clear") == {"removed": 1}
    wait_for(laptop, anas, bens)
    until("they are linked", lambda: laptop.sees(desk))
    laptop.run("machine", "remove", "desk", "--yes")
    wait_for(laptop, anas)
    wait_for(desk, bens)
