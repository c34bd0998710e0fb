"""Version 0.8.0 kept ``managed`` on when a machine changed fleets. The update ends it; a guess is told."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.features.machines.test_fleet_changes import id_of, join, runs_unasked, wait_for_link
from tests.process.nodes import open_network, until
from tests.process.terminals import ask
from tests.released.installation import V0_8_0, restart_updated, uncompiled


@pytest.mark.parametrize(
    ("past", "keeps_rights", "warns"), [("joined", True, False), ("left", False, False), ("removed", False, True)]
)
def test_after_the_update(tmp_path: Path, past: str, keeps_rights: bool, warns: bool) -> None:
    with open_network(tmp_path) as network:
        old = uncompiled(V0_8_0)
        admin, box = (old.given_to(network.node(name)).up() for name in ("ana", "box"))
        join(box, admin, "--managed")
        if past == "removed":
            admin.run("machine", "remove", id_of(box), "--yes")
            until("it knows", lambda: "expelled" in " ".join(ask(box, "status")["warnings"]))
        if past != "joined":
            admin = old.given_to(network.node("ben")).up()
            join(box, admin)
            assert runs_unasked(admin, box, "--as-me")
        wait_for_link(restart_updated(box), restart_updated(admin))
        assert runs_unasked(admin, box, "--as-me") == keeps_rights
        assert ("managed was switched off" in box.run("inbox").out) == warns
