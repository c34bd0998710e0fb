"""The scene of the guide to stopping an agent."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import fleet, past_session, scene


@scene("guides/stopping.md")
def stopping(read: Reader) -> None:
    for machine in (machines := fleet(read)):
        machine.sh("hivemesh init --yes --agent claude")
    read.values["3f1c9a52"] = past_session(machines[0])
