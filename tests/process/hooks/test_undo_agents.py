"""The real agents, in a mode without approvals, destroy uncommitted work; ``hivemesh undo`` brings it back."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.hooks.command import SCRIPT, hooks_config
from node.undo.history import list_entries
from tests.process.nodes import ROOT, Node, open_network, repository
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.destroyed import shell

UNASKED = {"claude": ("--permission-mode", "bypassPermissions"), "codex": ("--sandbox", "danger-full-access")}
UNHURRIED = f"""import sys
sys.path.append({str(ROOT)!r})
from node.hooks import program, save_before_call as save
save.SAVE_S = save.HUNG_S = 25
program.Hook(sys.argv[1:]).run()
"""
"""The hook's script, with time to save on a busy machine."""


def install(node: Node, agents: Agents, agent: str) -> None:
    agents.environ["IS_SANDBOX"] = "1"  # Else Claude Code refuses this mode to root.
    (script := node.user / "start.py").write_text(UNHURRIED)
    config = json.dumps(hooks_config(find_home(str(node.home), {}), agent))
    agents.install_hooks(agent, json.loads(config.replace(SCRIPT, str(script))))


@pytest.mark.parametrize("agent", [pytest.param(agent, marks=needs(agent)) for agent in UNASKED])
def test_a_data_folder_a_failed_script_and_a_discarded_work_tree_come_back(tmp_path: Path, agent: str):
    with open_network(tmp_path) as network, open_agents(node := network.node("laptop")) as agents:
        top = repository(node)
        shell(
            top,
            "echo data > .gitignore; mkdir data; echo mine | tee data/labels.csv a.txt; echo ': > a.txt; false' > x",
        )
        (top / "data/set").write_bytes(bytes(12_000_000))
        with open(top / "film", "wb") as file:
            file.truncate(60_000_000)
        node.home.mkdir(0o700, parents=True, exist_ok=True)
        install(node, agents, agent)
        steps, wanted = ["DO rm -r data", "DO sh x"], ["data/labels.csv", "a.txt"]
        if agent == "claude":
            wanted.append(".claude/worktrees/idea/new")
            steps += ['TOOL EnterWorktree {"name": "idea"}', f"WRITE {top}/{wanted[-1]} mine"]
            steps.append('TOOL ExitWorktree {"action": "remove", "discard_changes": true}')

        assert agents.headless(agent, top, "\n".join(steps) + "\n", *UNASKED[agent]).out == "done\n"

        assert agents.models.heard("film (too large)")
        rows = [row for row in node.ask("undo", "--all") if agents.models.heard(f"undo {row['id']} --destroyed")]
        assert [bool(row["changed"]) for row in rows] == [True] * len(wanted)
        for row in rows:
            node.run("undo", row["id"], "--destroyed")
        assert {(top / name).read_text().strip() for name in wanted} == {"mine"}
        assert (top / "data/set").stat().st_size == 12_000_000


@needs("claude")
def test_a_deletion_without_a_copy_does_not_run_while_the_node_is_down(tmp_path: Path):
    agent = "claude"
    with open_network(tmp_path) as network, open_agents(node := network.node("laptop")) as agents:
        top = repository(node)
        shell(top, "echo out > .gitignore; mkdir out; echo mine > out/notes")
        with open(top / "out/model", "wb") as file:
            file.truncate(250_000_000)
        node.home.mkdir(0o700, parents=True, exist_ok=True)
        install(node, agents, agent)

        agents.headless(agent, top, "DO rm -r out\nDO git clean -fX out/notes\n", *UNASKED[agent])

        assert sorted(os.listdir(top / "out")) == ["model", "notes"]
        assert agents.models.heard("it discards out/model, and no copy can be kept")


@pytest.mark.parametrize("agent", [pytest.param(agent, marks=needs(agent, "tmux")) for agent in UNASKED])
def test_an_edit_made_while_the_agent_s_own_dialog_waits_comes_back(tmp_path: Path, agent: str):
    with open_network(tmp_path) as network, open_agents(node := network.node("laptop")) as agents:
        top, store = repository(node.up()), find_home(str(node.home), {}).undo_dir
        install(node, agents, agent)
        terminal = agents.terminal(agent, top, *(["--no-daemon"] if agent == "codex" else []))
        terminal.prompt("ESCALATE git reset --hard", "SAY over")
        terminal.wait_dialog()
        (top / "a.txt").write_text("meanwhile\n")
        terminal.until("the snapshot has the edit", lambda: any("a.txt" in one.files for one in list_entries(store)))
        terminal.answer()
        terminal.wait_said("over")
        [row] = [row for row in node.ask("undo", "--all") if "git reset" in row["what"]]
        assert node.ask("undo", row["id"], "--changed")["restored"] == row["changed"] == ["a.txt"]
        assert (top / "a.txt").read_text() == "meanwhile\n"
