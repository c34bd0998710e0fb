"""Mail while nodes are killed at its commits, and while the disk fails it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest

from mesh.base.errors import MeshError
from tests.effort import soak_only
from tests.process.coordination import open_fleet, operate
from tests.process.nodes import Node, repository, until

COMMITTED = "node.coordination.mail.database:MailDatabase.announce"
CRASHES = (
    *((COMMITTED, "before", number) for number in (1, 2, 3)),
    *(("node.coordination.mail.store:put", "after", number) for number in (1, 2)),
    ("node.coordination.mail.store:dequeue", "after", 1),
)


def start_again(node: Node, crash: tuple[str, str, int] | None = None) -> None:
    node.up("--runs", "mine", listen=node.facts["listen"][0], crash=crash)


@pytest.mark.parametrize(
    ("side", "crashes"), [pytest.param(0, CRASHES[:1], id="sender"), *soak_only(pytest.param(1, CRASHES, id="reader"))]
)
def test_a_node_that_is_killed_in_or_after_a_commit_loses_and_doubles_nothing(tmp_path, side, crashes):
    with open_fleet(tmp_path, "laptop", "mini") as fleet:
        (laptop, mini), victim, deaths = fleet.nodes, fleet.nodes[side], []
        fleet.session(mini, repository(mini), role="impl")

        def despite(what: str, act: Callable[[], Any]) -> Any:
            def attempt() -> Any:
                if victim.process.poll() is not None:
                    deaths.append(victim.end(None))
                    start_again(victim)
                with suppress(MeshError):
                    return act()
                return None

            return until(what, attempt, 120)

        def rows(node: Node, text: str) -> list[dict[str, Any]]:
            return [
                row
                for row in operate(
                    node,
                    "mail.list.sent" if node is laptop else "mail.read",
                    **({} if node is laptop else {"all": True}),
                )["messages"]
                if row["text"] == text
            ]

        def survive(text: str, count: int) -> None:
            id_ = despite("it is sent", lambda: operate(laptop, "mail.send", to="impl", text=text, dedupe=text))[
                "message"
            ]
            despite("it has arrived", lambda: operate(laptop, "mail.show", message=id_)["state"] == "arrived")
            assert [row["message"] for row in despite("it is listed", lambda: rows(mini, text))] == [id_]
            despite("it is acknowledged", lambda: operate(mini, "mail.ack", message=id_, result=text))
            despite("its result is back", lambda: operate(laptop, "mail.show", message=id_)["result"] == text)
            despite("the node was killed", lambda: len(deaths) == count)
            assert [(row["message"], row["state"]) for row in despite("it is listed", lambda: rows(laptop, text))] == [
                (id_, "done")
            ]

        for count, crash in enumerate(crashes, 1):
            victim.end()
            start_again(victim, crash)
            survive(f"message {count}", count)


def test_a_damaged_database_is_set_aside_and_one_that_cannot_be_opened_ends_no_node(tmp_path):
    with open_fleet(tmp_path, "laptop") as fleet:
        (laptop,) = fleet.nodes
        assert not (laptop.home / "mail.db").exists()
        laptop.end()
        (laptop.home / "mail.db").mkdir()
        start_again(laptop)
        assert "mail.db is not a file" in laptop.fault("mail", "send", "impl", "hi", code=1)["message"]
        (laptop.home / "mail.db").rmdir()
        (laptop.home / "mail.db").write_bytes(b"no database" * 1000)
        assert laptop.ask("mail", "send", "impl", "hi")["state"] == "waiting"
        assert any(text.startswith("mail.db was damaged") for text in laptop.ask("status")["warnings"])
