"""Beside a machine of the last release: records pass, channels do not, both ends say why, and an update cures it."""

from __future__ import annotations

import json
from pathlib import Path

from tests.process.nodes import PROGRAM, Node, open_network, repository, until
from tests.released.installation import RELEASED, Installation, version_of
from tests.released.updates import status
from tests.support.fakes.commands import PYTHONPATH

LAST = RELEASED[-1]
CURE = "machine update mini"
WAITING = "echo once >> {0}/starts; until [ -e {0}/go ]; do sleep 0.1; done; echo done; echo new > made.txt"


def replace_program(node: Node) -> None:
    """Restart a machine of the released version with the checkout's."""
    node.end()
    node.program = PROGRAM
    node.environ["PYTHONPATH"] = PYTHONPATH
    node.up("--runs", "mine")


def state_of(node: Node, task: str) -> str:
    return node.ask("task", "show", task)["state"]


def test_both_ends_name_the_cause_and_an_update_brings_all_work_home(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        old = Installation(tmp_path / "installed", LAST)
        laptop, mini = (old.given_to(network.node(name)) for name in ("laptop", "mini"))
        network.pair(laptop.up("--runs", "mine"), mini.up("--runs", "mine"))
        shop = repository(laptop)
        try:
            words = ("run", "mini", "--detach", "--", "sh", "-c", WAITING.format(tmp_path))
            running = laptop.ask(*words, cwd=shop)["task"]
            stopped = laptop.ask("run", "mini", "--detach", "--no-tree", "--", "sleep", "600")["task"]
            until("both run", lambda: state_of(laptop, running) == state_of(laptop, stopped) == "running")
            replace_program(laptop)
            until(
                "the laptop knows", lambda: laptop.peer(mini).get("update") == f"hivemesh {CURE}" and mini.sees(laptop)
            )
        finally:
            (tmp_path / "go").touch()

        (warning,) = (text for text in status(laptop)["warnings"] if CURE in text)
        assert version_of(LAST) in warning
        assert running[:12] in warning
        for node in (laptop, mini):
            until("the inbox names it", lambda: "another version runs on mini" in node.run("inbox").out)
        for words in (
            ("run", "mini", "--no-tree", "--", "true"),
            ("run", "any", "--no-tree", "--", "true"),
            ("config", "get", "runs", "--machine", "mini"),
            ("session", "search", "anything"),
            ("terminal", "new", "mini"),
        ):
            ran = laptop.run(*words, code=None, timeout_s=10)
            assert CURE in " ".join((ran.out + ran.err).split()), ran
        assert "was not reached" in laptop.run("stop", stopped, code=4).out
        waiting = laptop.ask("run", "mini", "--no-tree", "--detach", "--", "echo", "late")["task"]

        refused = mini.run(
            "--json", "run", "laptop", "--no-tree", "--", "touch", f"{tmp_path}/ran", code=125, timeout_s=10
        )
        assert CURE in refused.out
        assert not (tmp_path / "ran").exists()
        offered = json.loads(refused.out.splitlines()[-1])["task"]
        assert (state_of(laptop, running), state_of(laptop, waiting)) == ("running", "queued")

        replace_program(mini)  # test_update.py updates this release by the command that both ends name.
        laptop.run("wait", running)
        laptop.run("apply", running, cwd=shop)
        assert (laptop.run("logs", running).out, (shop / "made.txt").read_text()) == ("done\n", "new\n")
        assert (tmp_path / "starts").read_text() == "once\n"
        laptop.run("wait", waiting)
        until("the stop has arrived", lambda: state_of(laptop, stopped) == "cancelled")
        mini.run("task", "retry", offered)
        until("the refused task has run", (tmp_path / "ran").exists)
        until("the item has gone", lambda: "another version" not in laptop.run("inbox").out)


def test_holds_rules_and_removals_reach_the_last_release(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, tower = network.node("laptop").up(), network.node("tower").up()
        mini = Installation(tmp_path / "installed", LAST).given_to(network.node("mini")).up()
        network.pair(laptop, tower)
        network.pair(laptop, mini)

        laptop.run("fleet", "hold")
        until("mini is on hold", lambda: mini.ask("fleet", "holds")["held"])

        laptop.run("rule", "add", 'deny command="make deploy"', "--everywhere", "--yes")
        until("mini denies it", lambda: mini.ask("rule", "test", "Bash", "make deploy", code=None)["verdict"] == "deny")

        laptop.run("machine", "remove", "tower", "--yes")
        until("mini knows", lambda: mini.peer(tower).get("state") == "expelled")
