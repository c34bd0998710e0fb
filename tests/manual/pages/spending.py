"""The scene of the guide to spending."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import fleet, past_session, scene


@scene("guides/spending.md")
def spending(read: Reader) -> None:
    for machine in (machines := fleet(read)):
        machine.sh("hivemesh init --yes --agent claude")
    past_session(machines[0])
