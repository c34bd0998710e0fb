"""Scene of the guide on keeping HiveMesh running."""

from __future__ import annotations

from node import VERSION
from tests.manual.machines import Machine
from tests.manual.reader import Reader
from tests.manual.scenes import scene
from tests.released.installation import Installation
from tests.released.updates import BRIEF, saved, variant


def install_earlier_build(machine: Machine) -> None:
    """Give a machine a real installation, since a checkout takes no update."""
    wheel = saved(variant(VERSION, BRIEF), machine.user)
    installed = Installation(machine.user / "venv", wheel)
    (machine.programs / "hivemesh").symlink_to(installed.program)


@scene("guides/operating.md")
def operating(read: Reader) -> None:
    laptop, mini = read.machines["laptop"], read.machines["mini"]
    read.to("machine update")
    install_earlier_build(mini)
    mini.join(laptop)
    mini.ask("config.set", key="updates", value="mine")
    before = mini.ask("status")["node"]["build"]
    read.run("machine update")
    assert mini.ask("status")["node"]["build"] != before
