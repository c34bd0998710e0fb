"""``stop --now`` for a session on a machine whose version can only pause."""

from __future__ import annotations

from pathlib import Path

from tests.browser.fleet import Agent
from tests.process.nodes import open_network, until
from tests.process.prompts import name_answerers, verb
from tests.released.installation import V0_4_0, Installation


def test_the_old_machine_pauses_and_the_new_one_says_so(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        new, old = network.node("laptop"), network.node("mini")
        Installation(tmp_path / "installed", V0_4_0).given_to(old)
        (old.user / ".claude/sessions").mkdir(parents=True, exist_ok=True)
        agent = Agent(old, "/srv/shop", "Build").step("", "Bash", None, command="make").write("busy")
        network.pair(new.up(), old.up())
        name_answerers(old, new)
        until("it is listed", lambda: "Bash make" in [row["doing"] for row in verb(new, "fleet")])
        said = new.run("stop", "--now", agent.id)
        assert "still running: Bash make" in said.out
        assert "mini runs a version that can only pause" in said.err
        until("it is stopping", lambda: verb(new, "fleet")[0].get("stopping"))
        assert "paused" in verb(old, "fleet")[0]["health"]
