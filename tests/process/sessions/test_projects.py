"""Repositories with one name on real nodes: Ana has the laptop and mini, Ben the desk."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from node.cli.client import NodeError
from tests.features.sessions.test_projects import clone, make, questions
from tests.process.coordination import Fleet, open_fleet, operate
from tests.process.nodes import Node, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("projects"), "laptop", "mini") as opened:
        yield opened


def test_a_share_shows_its_repository_and_its_clones_and_status_asks_if_it_has_none(fleet):
    laptop, mini = fleet.nodes
    desk = laptop.network.node("desk").up()
    laptop.network.pair(laptop, desk, "--for", "ben")
    until("all are linked", lambda: mini.sees(desk) and desk.sees(mini))
    acme, globex, far = make(laptop, "acme/wiki"), make(laptop, "globex/wiki"), make(mini, "initech/wiki")
    places = ((laptop, acme), (mini, clone(mini, acme, "wiki")), (laptop, globex), (mini, far))
    sessions = [fleet.session(*place).id for place in places]
    laptop.run("share", "index", "build", str(acme))
    mini.run("share", "index", "build", str(far))

    def seen() -> set[str]:
        return {row["session"] for row in operate(desk, "fleet", all=True)}

    def ask(node: Node, name: str = "wiki") -> Any:
        return operate(desk, "query.ask", project=name, question="what is the secret word?", limit=5, node=node.name)

    warning = laptop.run("share", "add", "wiki", "--with", "ben").err
    assert f" rule assign {acme} --project wiki" in " ".join(warning.split())
    until("mini asks too", lambda: questions(mini, "wiki"))
    assert seen() == set()
    assert laptop.ask("rule", "assign", str(acme)) == {
        "project": "wiki",
        "repository": str(acme),
        "lines": 0,
        "shares": 1,
    }
    until("Ben sees the repository and its clone", lambda: seen() == set(sessions[:2]))
    assert "acme/wiki" in str(ask(laptop))
    with pytest.raises(NodeError):
        ask(mini)
    assert questions(laptop, "wiki") == questions(mini, "wiki") == []
    laptop.run("share", "add", "wiki", "--with", "ben", "--see", "detail", cwd=globex)
    until("Ben sees the other one", lambda: seen() == {sessions[2]})

    laptop.run("share", "index", "build", str(make(laptop, "acme/plans")))
    mini.run("share", "index", "accept", "plans", "--from", "laptop")
    laptop.run("share", "index", "publish", "plans", "--to", "mini")
    mini.run("share", "add", "plans", "--with", "ben", cwd=make(mini, "initech/plans"))
    with pytest.raises(NodeError, match="shares no index"):
        ask(mini, "plans")
