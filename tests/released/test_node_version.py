"""This version's command with a released node that still runs, as between an update and the restart."""

from __future__ import annotations

from pathlib import Path

from tests.process.nodes import PROGRAM, ROOT, open_network, repository
from tests.released.installation import RELEASED, Installation, version_of


def test_commands_name_the_restart_and_those_that_stop_or_repair_still_work(tmp_path: Path) -> None:
    wheel = RELEASED[-1]
    with open_network(tmp_path) as network:
        laptop = network.node("laptop")
        Installation(tmp_path / "installed", wheel).given_to(laptop)
        laptop.up()
        laptop.program = PROGRAM
        laptop.environ["PYTHONPATH"] = str(ROOT)
        shop = repository(laptop)

        for words, code in ((("run", "laptop", "--", "true"), 125), (("inbox",), 5), (("fleet",), 5)):
            error = laptop.fault(*words, cwd=shop, code=code)
            assert error["reason"] == "version"
            assert f"{version_of(wheel)} is still running" in error["message"]
            assert "down && hivemesh" in error["hint"]
        assert laptop.ask("status")["node"]["version"] == version_of(wheel)
        assert f"the node runs {version_of(wheel)}" in laptop.run("doctor", code=None).out
        laptop.run("stop", "--all")

        laptop.end()
        laptop.up()
        assert laptop.ask("task", "list") == []
        assert laptop.ask("fleet", "holds")["holds"]
