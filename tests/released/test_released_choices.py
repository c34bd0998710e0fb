"""A question with choices, between this version and one whose items carry no positions."""

from __future__ import annotations

from pathlib import Path

from tests.process.nodes import open_network
from tests.process.prompts import Session, answer, name_answerers, reply
from tests.released.installation import V0_3_0, Installation

KEEP = "Yes: keep the table"
OPTIONS = [{"label": "Yes: drop the table", "description": "for good"}, {"label": KEEP, "description": "safer"}]


def test_each_answers_the_other(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        new, old = network.node("laptop"), network.node("mini")
        Installation(tmp_path / "installed", V0_3_0).given_to(old)
        network.pair(new.up(), old.up())
        for asking, answering, word, more in ((old, new, "choose", {"choices": ["2"]}), (new, old, KEEP, {})):
            name_answerers(asking, answering)
            session = Session(asking, asking.user)
            hook = session.prompt("AskUserQuestion", questions=[{"question": "Go on?", "options": OPTIONS}])
            answer(answering, session.item(answering), word, **more)
            assert reply(hook)["updatedInput"]["answers"] == {"Go on?": KEEP}
