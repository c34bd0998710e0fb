"""Pauses, claims, roles and mail while a node is down, and when it starts with damaged files."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.coordination.test_claims import before, edit, pair, project
from tests.features.coordination.test_interrupts import denial, interrupt
from tests.features.coordination.test_mail import restart
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet

STATE_FILES = (
    *(f"gate/{name}" for name in ("roles.json", "claims.json", "work.json", "mail.json", "exclusive.json", "marks")),
    *("keeper.db", "handoffs", "mail"),
)


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with open_fleet(tmp_path, 1) as opened:
        yield opened


def test_without_the_node_a_pause_holds_and_edits_go_on_until_claims_return_with_it(fleet: Fleet) -> None:
    laptop, _, first, second = pair(fleet)
    first.call("claim.take", paths=["a.py"])
    interrupt(laptop, first, "pause")
    second.call("mail.role.bind", role="impl")
    laptop.end()
    assert denial(first)
    assert before(second, edit(second, "a.py")) == ("none", "")
    restart(laptop)
    assert before(second, edit(second, "a.py"))[0] == "ask"
    assert second.call("role.show")["role"] == "impl"
    assert interrupt(laptop, first, "resume")["result"] == "resumed"
    assert not denial(first)


@pytest.mark.parametrize(("are_folders", "code"), [(False, 0), (True, 1)])
def test_a_node_serves_with_damaged_files_and_acknowledges_nothing_that_it_cannot_store(
    fleet: Fleet, are_folders: bool, code: int
) -> None:
    shop = project(laptop := fleet.nodes[0])
    laptop.end()
    for name in STATE_FILES:
        if are_folders:
            (laptop.home / name).mkdir()
        else:
            (laptop.home / name).write_bytes(b"\xffdamaged" * 1000)
    restart(laptop)
    laptop.run("mail", "role", "bind", "impl", "--cwd", str(shop), code=code)
    laptop.run("claim", "add", "a.py", cwd=shop, code=code)
    laptop.run("claim", "add", "b.py", "--mode", "exclusive", cwd=shop, code=code)
    sent = laptop.ask("mail", "send", "impl", "--kind", "handoff", "x", cwd=shop)
    assert [row["message"] for row in laptop.ask("mail", "list", "--sent")] == [sent["message"]]
