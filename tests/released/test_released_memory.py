"""A released machine in a fleet that shares Claude Code's notes."""

from __future__ import annotations

from pathlib import Path

from tests.process.nodes import open_network, repository, until
from tests.process.notes import Clone, share_notes
from tests.released.installation import V0_1_0, V0_3_0, Installation


def test_it_is_named_as_too_old_gets_no_notes_and_still_runs_tasks(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = (
            network.node("laptop"),
            Installation(tmp_path / "installed", V0_1_0).given_to(network.node("mini")),
        )
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        share_notes(laptop, mini)
        here = Clone(laptop, repository(laptop, "source"), "shop")
        here.write(cents="pelicans\n")
        until("it is named", lambda: "update hivemesh there" in laptop.run("lesson", "memory", cwd=here.top).out)
        assert laptop.run("run", "mini", "--", "echo", "hello", cwd=here.top).out == "hello\n"
        assert b"pelicans" not in mini.bytes_at_rest()


def test_version_0_3_0_gets_the_merged_index_and_edits_notes_of_subfolders(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop")
        mini = Installation(tmp_path / "installed", V0_3_0).given_to(network.node("mini"))
        network.pair(laptop.up(), mini.up())
        source = repository(laptop, "source")
        here, there = Clone(laptop, source, "shop"), Clone(mini, source, "shop")
        here.write(**{"MEMORY": "## Always\n- lint\n## Never\n- touch prod\n", "topics/tax": "19\n"})
        there.write(MEMORY="## Always\n- test\n## Never\n- force push\n")
        share_notes(mini, laptop)
        there.look()
        share_notes(laptop, mini)
        here.look()
        index = "## Always\n- lint\n- test\n## Never\n- touch prod\n- force push\n"
        flat = "topics\N{DIVISION SLASH}tax"
        there.wait_for(**{"MEMORY": index, flat: "19\n"})
        index = index.replace("- test", "- test twice")
        there.write(**{"MEMORY": index, flat: "7\n"})
        here.wait_for(**{"MEMORY": index, "topics/tax": "7\n"})
