"""Workers in a fleet with released versions, which gave the group key to every role; see
:mod:`node.base.peers.record_readers`.
"""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from tests.process.budgets import Spender
from tests.process.nodes import PROGRAM, Node, open_network, repository, until
from tests.process.terminals import ask
from tests.released.installation import V0_2_0, Installation


def warnings(node: Node, text: str) -> list[str]:
    return [one for one in ask(node, "status")["warnings"] if text in one]


def states(node: Node) -> dict[str, str]:
    return {one["name"]: one["state"] for one in ask(node, "hold.status")["machines"]}


def test_a_worker_that_got_the_key_is_named_and_the_advice_takes_the_key_away(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        old, laptop = Installation(tmp_path / "installed", V0_2_0), network.node("laptop")
        environ = dict(laptop.environ)
        (laptop.user / ".claude/projects").mkdir(parents=True)
        box, mini = network.node("box").up(), old.given_to(network.node("mini")).up()
        old.given_to(laptop).up()
        network.pair(laptop, box, "--role", "worker")
        network.pair(laptop, mini)
        mini.ask("fleet", "hold")
        until("the worker obeys an old member", lambda: states(mini)["box"] == "held")
        laptop.end()
        laptop.program, laptop.environ = PROGRAM, environ
        laptop.up()
        (advice,) = until("the worker is named", lambda: warnings(laptop, "the key"))
        assert warnings(box, "the key")
        expel, invite, leave, join = (shlex.split(words) for words in re.findall(r"hivemesh ([^;]+)", advice))
        laptop.run(*expel, "--yes")
        box.run(*leave)
        box.run(*join, stdin=laptop.ask(*invite)["link"])
        session = Spender(laptop, repository(laptop)).spend(1)
        until(
            "the old member reads on", lambda: any(row["session"] == session.id for row in ask(mini, "fleet", all=True))
        )
        until("the worker obeys again", lambda: states(laptop) == {"laptop": "held", "box": "held", "mini": "held"})
        assert (warnings(laptop, "the key"), warnings(box, "the key"), ask(box, "fleet", all=True)) == ([], [], [])
