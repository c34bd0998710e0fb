"""Scene of the guide on working with a colleague."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import past_session, paste, scene


@scene("guides/team.md", needs=("bwrap",))
def team(read: Reader) -> None:
    mini, read.people["ana"] = read.machines["mini"], "mini"
    read.run("join", keys=paste(read.run("invite")))
    mini.wait_linked(read.machines["tower"])
    past_session(mini)
    mini.sh("hivemesh lesson add 'Prices are whole cents.' --project shop")
    read.run("lesson share list", repeat=True)
