"""Scene of guides/run-and-delegate.md."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import AGENTS, break_login, fleet, scene


@scene("guides/run-and-delegate.md", needs=AGENTS)
def run_and_delegate(read: Reader) -> None:
    laptop, mini = fleet(read)
    break_login(laptop, mini)
    mini.agents.models.scripts["does the logout have the same bug?"] = "SAY No, the logout compares no times."
    read.run("unittest", code=1)
