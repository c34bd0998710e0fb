"""Tasks for a machine that is away, and one whose certificate has expired."""

from __future__ import annotations

import dataclasses
import sqlite3
from collections.abc import Iterator
from contextlib import closing

import pytest

from mesh.replica.replica import Replica
from tests.features.fleet import open_network
from tests.process.nodes import Node, repository, until

WEEK_S = 7 * 86_400


def wait_s(node: Node, task: dict) -> int:
    with closing(sqlite3.connect(f"file:{node.home}/tasks.db?mode=ro", uri=True)) as database:
        query = "SELECT (until_ms - created_ms) / 1000 FROM task WHERE text_id = ? ORDER BY attempt DESC"
        return database.execute(query, (task["task"],)).fetchone()[0]


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A laptop whose worker, mini, is away."""
    with open_network(tmp_path_factory.mktemp("waiting")) as network:
        laptop, mini = network.mesh("laptop", "mini")
        mini.end()
        until("mini is gone", lambda: laptop.peer(mini)["link"] is None)
        yield laptop


@pytest.mark.parametrize(
    ("options", "wanted_s"), [((), WEEK_S), (("--timeout", "4h"), 4 * 3600), (("--timeout", "20d"), WEEK_S)]
)
def test_a_task_and_its_retry_wait_a_week_unless_a_shorter_limit_was_typed(
    laptop: Node, options: tuple[str, ...], wanted_s: int
) -> None:
    task = laptop.ask("run", "mini", "--detach", *options, "--", "true")
    assert wait_s(laptop, task) == wanted_s
    laptop.run("task", "cancel", task["task"])
    laptop.run("task", "retry", task["task"], "--detach")
    assert wait_s(laptop, task) == wanted_s


def test_a_no_in_a_moved_clone_reaches_its_waiting_task(laptop: Node) -> None:
    top = repository(laptop, "moved")
    (top / "draft").write_text("private")
    task = laptop.ask("run", "mini", "--detach", "--", "cat", "draft", cwd=top)["task"]
    laptop.run("task", "files", "--keep", "draft", cwd=top.rename(top.with_name("elsewhere")))
    assert laptop.ask("show", task)["state"] == "refused"


def test_an_expired_certificate_is_named_with_its_renewal(laptop: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def expired(member):
        return dataclasses.replace(member, state="expired") if member and member.name == "mini" else member

    member, members = Replica.member, Replica.members
    monkeypatch.setattr(Replica, "member", lambda self, node: expired(member(self, node)))
    monkeypatch.setattr(Replica, "members", lambda self: list(map(expired, members(self))))
    assert "mini (its certificate has expired)" in laptop.run("run", "any", "--", "true", code=None).err
    for line in ("run mini -- true", "terminal new mini"):
        said = " ".join(laptop.run(*line.split(), code=None).err.split())
        assert "certificate of mini has expired" in said, line
        assert "machine key renew mini" in said, line
