"""Scenes of the README."""

from __future__ import annotations

import sys

from tests.manual.reader import Reader
from tests.manual.scenes import AGENTS, ask_to_deploy, break_login, fleet, scene
from tests.process.nodes import until

NOT_RUN = {
    "-m venv": "the set-up of the test run itself",
    "pip install": "needs a package index; tests/process/cli/test_install.py installs the wheel",
    "-m pytest": "the test run itself",
}


@scene("README.md", "", "Tests", not_run=NOT_RUN)
def demo(read: Reader) -> None:
    (read.machines["laptop"].shop / ".venv").symlink_to(sys.prefix)


@scene("README.md", needs=AGENTS)
def tour(read: Reader) -> None:
    laptop, mini = fleet(read)
    for machine in (laptop, mini):
        machine.sh("hivemesh init --yes --agent claude")
    deployed = ask_to_deploy(laptop)
    read.run("allow")
    until("the agent goes on", deployed.exists)
    read.run("run mini")
    break_login(laptop, mini)
    read.rest()
    laptop.sh("git diff --exit-code login.py")
