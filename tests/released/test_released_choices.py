"""A question with choices, between this version and one whose items carry no positions."""

from __future__ import annotations

from pathlib import Path

from tests.fakes.agents import needs, open_agents
from tests.process.nodes import open_network, repository, until
from tests.process.prompts import Session, answer, name_answerers, reply, verb
from tests.process.terminals import open_terminal_network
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


@needs("codex", "tmux")
def test_the_old_machine_answers_codex_in_a_terminal_by_a_number(tmp_path: Path) -> None:
    with open_terminal_network(tmp_path) as network, open_agents(new := network.node("laptop")) as agents:
        new.environ |= agents.environ
        Installation(tmp_path / "installed", V0_3_0).given_to(old := network.node("mini"))
        network.pair(new.up(), old.up())
        name_answerers(new, old)
        agents._trust_folder("codex", top := repository(new, "shop"))
        new.run("new", "--agent", "codex", "--prompt", "ESCALATE touch made", cwd=top)
        [item] = until("the dialog is listed", lambda: [one for one in verb(old, "inbox") if one["mode"] == "screen"])
        old.run("inbox", "answer", item["id"], "1")
        until("the command has run", (top / "made").exists)
