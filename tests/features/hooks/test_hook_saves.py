"""The inbox's item about work that the hook could not set aside."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.hooks.unsaved import UNSAVED, note_names
from tests.fakes.destroyed import make_busy_tree
from tests.features.fleet import open_network
from tests.process.nodes import ROOT, until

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


def test_too_much_work_of_an_unattended_call_is_named_in_the_inbox_also_after_a_start(tmp_path, shop):
    def problems() -> str:
        return json.dumps(node.ask("inbox"))

    for name in ("film.mov", "sound.wav"):
        with open(shop / name, "wb") as file:
            file.truncate(201_000_000)
    with open_network(tmp_path) as network:
        node = network.node("laptop")
        home = find_home(str(node.up().home), {})
        assert "permissionDecision" not in hook(home, shop, "rm film.mov", "codex")
        until("the inbox names the file", lambda: "not saved: film.mov" in problems())
        node.end()
        assert "permissionDecision" not in hook(home, shop, "rm sound.wav", "codex")
        node.up()
        until(
            "the inbox names both", lambda: "not saved: film.mov" in problems() and "not saved: sound.wav" in problems()
        )
        hook(home, shop, "python3 -u clean.py")
        (shop / "film.mov").unlink()
        assert "no copy: film.mov" in hook(home, shop, "python3 -u clean.py", name="PostToolUse")["additionalContext"]
        until("the inbox names the script", lambda: "ran `python3 clean.py`" in problems())
        listed = node.run("undo").out
        assert ("lost: film.mov" in listed, "left out: sound.wav" in listed) == (True, True)
        [item] = node.ask("inbox")
        node.run("allow", item["id"])
        assert note_names(home.gate_dir, UNSAVED) == []
