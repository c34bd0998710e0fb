"""An agent that a released worker does not know."""

from __future__ import annotations

from pathlib import Path

from tests.process.nodes import open_network, repository
from tests.released.installation import V0_3_0, Installation


def test_its_task_and_terminal_are_refused_with_the_remedy(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        new, old = network.node("laptop"), network.node("mini")
        Installation(tmp_path / "installed", V0_3_0).given_to(old)
        network.pair(new.up(), old.up("--runs", "mine"))
        top = repository(new)
        for words, code in ((("delegate", "mini", "fix it"), 125), (("terminal", "new", "mini"), 5)):
            assert "update hivemesh there" in new.run(*words, "--agent", "copilot", cwd=top, code=code).err
