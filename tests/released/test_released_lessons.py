"""The item with several proposed lessons, answered on 0.7.0, which knows no such item."""

from __future__ import annotations

from pathlib import Path

from tests.process.lessons import in_prompt, propose_rules
from tests.process.nodes import open_network, repository, until
from tests.process.prompts import name_answerers, verb
from tests.released.installation import V0_7_0, Installation

RULES = ("Never commit without signing.", "Never use tabs here.")


def test_the_old_machine_shows_every_text_and_its_ticks_accept_only_those(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        new, old = network.node("laptop"), network.node("mini")
        Installation(tmp_path / "installed", V0_7_0).given_to(old)
        network.pair(new.up(), old.up())
        name_answerers(new, old)
        propose_rules(new, repository(new), *RULES)
        (item,) = until("it is listed", lambda: [row for row in verb(old, "inbox") if row["can_answer"]])
        labels = [choice["label"] for choice in item["asked"][0]["choices"]]
        assert sorted(labels) == list(RULES)
        # Its page hides the choice that stands for a usual yes.
        assert not any(action["usual"] for action in item["actions"])
        assert all(rule in old.run("inbox").out for rule in RULES)
        old.run("inbox", "answer", item["id"], "--pick", "2")
        assert in_prompt(new, "shop", *RULES) == labels[1:]
