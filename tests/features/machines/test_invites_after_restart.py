"""Open and revoked invites after a restart of the machine that gave them out."""

from __future__ import annotations

from pathlib import Path

from tests.features.fleet import open_network
from tests.process.nodes import until


def test_an_invite_outlasts_it_and_a_revoked_one_stays_so(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        mini, desk = network.node("mini").up(), network.node("desk").up()
        kept, revoked = mini.ask("invite", "--for", "ben"), mini.ask("invite")
        mini.run("invite", "revoke", revoked["id"])
        mini.end()
        mini.up(listen=mini.facts["listen"][0])
        assert "was revoked" in desk.run("join", revoked["link"], code=5).err
        desk.ask("join", kept["link"])
        until("they are linked", lambda: desk.sees(mini))
