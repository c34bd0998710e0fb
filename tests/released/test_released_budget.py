"""The homes of 0.4.0 and 0.5.0 open whole, and all their copies restore."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from node.undo.deleted import list_deleted
from tests.fakes.destroyed import shell
from tests.process.nodes import PROGRAM, PYTHONPATH, Network, Node, git, open_network, repository, until
from tests.process.troubles import set_clock
from tests.released.installation import V0_4_0, V0_5_0, Environment, Installation, restart_updated, uncompiled

UNHURRIED = """import sys
from node.hooks import program, save_before_call as save, watchdog
save.SAVE_S = save.HUNG_S = watchdog.STUCK_S = 600
program.Hook(sys.argv[1:]).run()
"""


def fill_home(network: Network, old: Environment) -> tuple[Node, Node, Path, dict[Path, bytes]]:
    """Let an old worker save output and deleted files; returns the nodes, the built project and those files."""
    laptop, mini = old.given_to(network.node("laptop")).up(), old.given_to(network.node("mini")).up("--runs", "mine")
    network.pair(laptop, mini)
    built, shop = repository(laptop, "built"), repository(mini, "shop")
    (built / ".gitignore").write_text("dist/\n")
    git(laptop, built, "add", "-A")
    for number in range(3):
        script = f"mkdir dist; seq {number} 500000 > dist/app"
        laptop.run("run", "mini", "--fresh", "--yes", "--", "sh", "-c", script, cwd=built)
    wanted = {name: os.urandom(3_000_000) for name in ("named1", "named2", "hidden1", "hidden2")}
    for name, content in wanted.items():
        (shop / name).write_bytes(content)
        command = f"rm {name}" if name.startswith("named") else "./tidy.sh"
        event = {"session_id": "1a2b3c4d", "cwd": str(shop), "tool_name": "Bash", "tool_use_id": name}
        for hook in ("PreToolUse", "PostToolUse"):
            subprocess.run(
                [sys.executable, "-S", "-c", UNHURRIED, hook, "--agent", "claude", "--home", mini.home],
                input=json.dumps(event | {"tool_input": {"command": command}}).encode(),
                env={"HOME": str(mini.user), "PATH": os.environ["PATH"]},
                cwd=old.packages / "hivemesh/packages",
                capture_output=True,
                check=True,
            )
            (shop / name).unlink(missing_ok=True)
    return laptop, mini, built, {shop / name: content for name, content in wanted.items()}


def test_copies_of_0_4_0_keep_their_term_while_new_ones_and_caches_go(tmp_path: Path):
    old = Installation(tmp_path / "old", V0_4_0)
    with open_network(tmp_path) as network:
        _, mini, _, wanted = fill_home(network, old)
        before = [row["id"] for row in mini.ask("undo", "--all")]
        assert len(before) == 6
        mini.end()

        mini.program, mini.environ["PYTHONPATH"] = PROGRAM, PYTHONPATH
        set_clock(mini, 3 * 86_400)
        mini.ask("config", "set", "disk.bytes_max", "5MB", "--yes")
        mini.up("--runs", "mine")
        until("it says so", lambda: any("more than its budget" in line for line in mini.ask("status")["warnings"]))
        until("the caches are gone", lambda: not list(mini.home.glob("repos/*/*.[wg]*")))
        # The copy is made after the tree has left its place, and must be older than the next step of the clock.
        until("their output is saved", lambda: len(mini.ask("undo", "--all")) > len(before))
        set_clock(mini, 5 * 86_400)
        mini.ask("config", "set", "disk.bytes_max", "4MB", "--yes")
        [new] = until("the copy that this version made goes", lambda: list_deleted(f"{mini.home}/undo"))
        assert (new.files, new.id in before, len(mini.ask("task", "list", "--all"))) == (["dist/app"], False, 3)
        assert mini.ask("status")["disk"]["used_bytes"] > 15_000_000
        outputs = []
        for row in mini.ask("undo", "--all"):
            assert mini.ask("undo", row["id"])["not_restored"] == []
            if row["id"] in before and row["files"] == ["dist/app"]:
                outputs.append(shell(Path(row["path"]), "head -1 dist/app").strip())
        assert sorted(outputs) == ["0", "1"]
        assert {path: path.read_bytes() for path in wanted} == wanted


def test_copies_of_0_5_0_restore_and_its_saved_output_outlasts_a_later_run(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini, built, wanted = fill_home(network, uncompiled(V0_5_0))
        before = mini.ask("undo", "--all")
        assert len(before) == 5
        mini.end()

        mini.program, mini.environ["PYTHONPATH"] = PROGRAM, PYTHONPATH
        mini.up("--runs", "mine")
        assert [row["id"] for row in mini.ask("undo", "--all")] == [row["id"] for row in before]
        restart_updated(laptop)
        until("they are linked", lambda: laptop.sees(mini))
        laptop.let_receive(mini)
        third, second, _ = (row["task"] for row in laptop.ask("task", "list", "--all"))
        [saved] = laptop.ask("run", "mini", "--fresh", "--yes", "--", "true", cwd=built)["output_set_aside"]
        assert saved["id"] in [row["id"] for row in before]
        for task, line in ((second, "1\n"), (third, "2\n")):
            laptop.run("apply", task, "--artifact", "dist", cwd=built)
            assert shell(built, "head -1 dist/app") == line
        outputs = {}
        for row in mini.ask("undo", "--all"):
            assert mini.ask("undo", row["id"])["not_restored"] == []
            if row["files"] == ["dist/app"]:
                outputs[row["id"]] = shell(Path(row["path"]), "head -1 dist/app")
        assert outputs == {saved["older_id"]: "1\n", saved["id"]: "2\n"}
        assert {path: path.read_bytes() for path in wanted} == wanted
