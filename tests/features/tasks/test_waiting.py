"""Tasks for a machine that is away (``node.tasks.requester.given_up``), and one whose certificate has expired."""

from __future__ import annotations

import dataclasses
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from mesh.replica.replica import Replica
from tests.features.fleet import open_network
from tests.process.nodes import Node, repository, until

WEEK_S = 7 * 86_400


def wait_s(node: Node, task: dict) -> int:
    with closing(sqlite3.connect(f"file:{node.home}/tasks.db?mode=ro", uri=True)) as database:
        query = "SELECT (until_ms - created_ms) / 1000 FROM task WHERE text_id = ? ORDER BY attempt DESC"
        return database.execute(query, (task["task"],)).fetchone()[0]


def test_a_task_waits_a_week_unless_a_limit_was_typed_and_the_inbox_names_one_that_gave_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        mini.end()
        until("mini is gone", lambda: laptop.peer(mini)["link"] is None)
        for options, wanted_s in (((), WEEK_S), (("--timeout", "4h"), 4 * 3600), (("--timeout", "20d"), WEEK_S)):
            task = laptop.ask("run", "mini", "--detach", *options, "--", "true")
            assert wait_s(laptop, task) == wanted_s
            laptop.run("task", "cancel", task["task"])
            laptop.run("task", "retry", task["task"], "--detach")
            assert wait_s(laptop, task) == wanted_s

        task = laptop.ask("run", "mini", "--detach", "--timeout", "1s", "--", "make", "report")
        until("the inbox says so", lambda: laptop.ask("inbox"))
        laptop.end()
        laptop.up()
        [item] = until("it outlives a restart", lambda: laptop.ask("inbox"))
        shown = " ".join(laptop.run("inbox", "show", item["id"]).out.split())
        for part in ("gave up waiting for mini", "make report", f"hivemesh task retry {task['task'][:12]}"):
            assert part in shown
        laptop.run("deny", item["id"])
        other = laptop.ask("run", "mini", "--detach", "--timeout", "1s", "--", "make", "other")
        [item] = until("the inbox says so", lambda: laptop.ask("inbox"))
        assert (other["task"][:12] in str(item), task["task"][:12] in str(item)) == (True, False)

        def expired(member):
            return dataclasses.replace(member, state="expired") if member and member.name == "mini" else member

        member, members = Replica.member, Replica.members
        monkeypatch.setattr(Replica, "member", lambda self, node: expired(member(self, node)))
        monkeypatch.setattr(Replica, "members", lambda self: list(map(expired, members(self))))
        assert "mini (its certificate has expired)" in laptop.run("run", "any", "--", "true", code=None).err
        for line in ("run mini -- true", f"task retry {other['task']}", "terminal new mini"):
            said = " ".join(laptop.run(*line.split(), code=None).err.split())
            assert "certificate of mini has expired" in said, line
            assert "machine key renew mini" in said, line


def test_a_waiting_task_outlives_its_clone_but_not_a_no_in_the_moved_one(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        mini.end()
        until("mini is gone", lambda: laptop.peer(mini)["link"] is None)

        def send(top: Path) -> str:
            (top / "draft").write_text(f"of {top.name}")
            return laptop.ask("run", "mini", "--detach", "--", "cat", "draft", cwd=top)["task"]

        declined = send(top := repository(laptop, "moved"))
        laptop.run("task", "files", "--keep", "draft", cwd=top.rename(top.with_name("elsewhere")))
        assert laptop.ask("show", declined)["state"] == "refused"

        waiting = send(top := repository(laptop, "deleted"))
        top.rename(tmp_path / "trash")
        laptop.end()
        laptop.up(listen=laptop.facts["listen"][0])
        mini.up("--runs", "mine", listen=mini.facts["listen"][0])
        assert laptop.run("logs", "--follow", waiting).out == "of deleted"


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
