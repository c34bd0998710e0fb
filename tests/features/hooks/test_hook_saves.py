"""The inbox's items about work that the hook could not set aside."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.hooks.unsaved import UNSAVED, note_names
from tests.features.fleet import open_network
from tests.process.nodes import ROOT, until
from tests.support.fakes.destroyed import make_busy_tree

UNHURRIED = "save.SAVE_S = save.HUNG_S = 600"


@pytest.fixture
def shop(tmp_path):
    return make_busy_tree(tmp_path.resolve() / "shop")


def event(shop: Path, command: str) -> bytes:
    return json.dumps(
        {"session_id": "1a2b3c4d5e", "cwd": str(shop), "tool_name": "Bash", "tool_input": {"command": command}}
    ).encode()


def hook(home, shop: Path, command: str, agent: str = "claude", name: str = "PreToolUse", change: str = "") -> dict:
    """Run the hook with time limits that no load reaches, and after a change to its code."""
    code = (
        "import sys\nfrom node.hooks import program, save_before_call as save, watchdog\n"
        f"{UNHURRIED}; watchdog.STUCK_S = 600\n{change}\n"
        "program.Hook(sys.argv[1:]).run()"
    )
    words = [sys.executable, "-S", "-c", code, name, "--agent", agent, "--home", home.data_dir]
    done = subprocess.run(
        words, input=event(shop, command), env={"HOME": str(shop.parent)}, cwd=ROOT, capture_output=True, check=True
    )
    assert done.stderr == b""
    return json.loads(done.stdout)["hookSpecificOutput"] if done.stdout else {}


def test_a_deletion_without_a_copy_waits_for_a_yes_and_always_covers_its_folder(tmp_path, shop):
    def verdict(command: str) -> str | None:
        return hook(home, shop, command, "codex").get("permissionDecision")

    for name in ("out/model", "out/deep/model", "outside/model", "film.mov"):
        (shop / name).parent.mkdir(exist_ok=True)
        with open(shop / name, "wb") as file:
            file.truncate(201_000_000)
    with open_network(tmp_path) as network:
        node = network.node("laptop")
        home = find_home(str(node.up().home), {})
        node.end()
        assert verdict("rm film.mov") == "deny"
        node.up()
        until("the inbox has the call", lambda: node.ask("inbox"))
        [item] = node.ask("inbox")
        assert "it discards film.mov" in item["why"]
        node.run("allow", item["id"])
        assert (verdict("rm film.mov"), node.ask("inbox")) == (None, [])

        assert verdict("rm -rf out") == "deny"
        [item] = node.ask("inbox")
        [always] = [action for action in item["actions"] if action["do"] == "always"]
        assert (always["refused"], f"in {shop}/out without" in always["warning"]) == (None, True)
        node.run("allow", item["id"], "--always")
        assert f"waive danger=not-saved path={shop}/out" in node.run("rule").out
        node.end()
        assert [verdict(line) for line in ("rm -rf out", "rm out/deep/model")] == [None, None]
        assert [verdict(line) for line in ("rm -r out outside", "rm film.mov")] == ["deny", "deny"]


def test_what_a_script_has_destroyed_without_a_copy_is_named_in_the_inbox(tmp_path, shop):
    def problems() -> str:
        return json.dumps(node.ask("inbox"))

    for name in ("film.mov", "sound.wav"):
        with open(shop / name, "wb") as file:
            file.truncate(201_000_000)
    with open_network(tmp_path) as network:
        node = network.node("laptop")
        home = find_home(str(node.up().home), {})
        hook(home, shop, "python3 -u clean.py")
        (shop / "film.mov").unlink()
        assert "no copy: film.mov" in hook(home, shop, "python3 -u clean.py", name="PostToolUse")["additionalContext"]
        until("the inbox names the script", lambda: "ran `python3 clean.py`" in problems())
        listed = node.run("undo").out
        assert ("lost: film.mov" in listed, "left out: sound.wav" in listed) == (True, True)
        [item] = node.ask("inbox")
        node.run("allow", item["id"])
        assert note_names(home.gate_dir, UNSAVED) == []
