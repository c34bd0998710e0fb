"""Scene of start/one-machine.md."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import AGENTS, ask_to_deploy, scene, wait_session


@scene("start/one-machine.md", needs=AGENTS)
def one_machine(read: Reader) -> None:
    laptop = read.machines["laptop"]
    laptop.agents.models.scripts["now tell me what you deployed"] = "SAY I deployed the shop."
    read.run("hivemesh", keys=[(r"\? help", "q")])
    deployed = ask_to_deploy(laptop)
    read.run("allow")
    wait_session(laptop, "your_turn")
    assert deployed.exists()
