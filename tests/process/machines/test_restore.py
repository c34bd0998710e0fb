"""Real nodes: a home that was copied, a database that came back, a root key that left."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.process.nodes import open_network, until


def test_uninstalling_the_old_computer_leaves_the_new_one_in_the_fleet(tmp_path: Path):
    sealed, backup = {"HIVEMESH_PASSPHRASE": "five random words are good"}, str(tmp_path / "old.backup")
    with open_network(tmp_path) as network:
        witness, old = network.mesh("witness", "old")
        old.end()
        old.run("self", "backup", backup, **sealed)
        new = network.node("new")
        new.run("self", "restore", backup, "--yes", **sealed)

        said = " ".join(old.run("self", "uninstall", "--yes").out.split())
        assert "Leaves the fleet" not in said
        assert "stays in the fleet" in said
        new.up("--runs", "mine")
        until("the new computer is linked", lambda: new.sees(witness) and witness.sees(old))


def test_a_copied_home_is_noticed_by_both_and_nothing_flaps(tmp_path: Path):
    """cp -a of a home, both running: the witness keeps its first link, it and the copy say what to do."""
    with open_network(tmp_path) as network:
        witness, first = network.mesh("witness", "first")
        boot = first.ask("status")["node"]["boot"]
        first.end()
        shutil.copytree(first.home, tmp_path / "copy", symlinks=True, ignore=shutil.ignore_patterns("run"))
        first.up("--runs", "mine")
        until("they are linked again", lambda: witness.sees(first) and first.sees(witness))
        since = next(link["since"] for link in witness.ask("status")["links"])
        copy = network.node("copy")
        copy.up("--runs", "mine")

        def warned(node) -> bool:
            return any(
                "duplicate identity" in line and "hivemesh machine leave" in line
                for line in node.ask("status")["warnings"]
            )

        until("the witness and the copy warn", lambda: warned(witness) and warned(copy) and warned(first), 50)
        (link,) = witness.ask("status")["links"]
        assert link["since"] == since, "the first link stands as it stood"
        for home in (witness.home, copy.home):
            assert "duplicate identity" in (home / "log" / "node.log").read_text()
        assert first.ask("status")["node"]["boot"] != boot

        assert "machine remove" not in " ".join(copy.run("self", "uninstall", "--yes").out.split())
        assert witness.sees(first)
