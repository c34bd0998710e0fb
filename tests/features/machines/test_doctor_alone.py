"""``doctor`` on a machine whose node runs: its agent, its hooks and its lost data."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from node.base.config.settings import load_settings
from node.cli.console import Console
from node.cli.shared.agents.hook_checks import check_hooks
from tests.features.fleet import open_network
from tests.process.coordination import operate
from tests.process.nodes import Node
from tests.process.troubles import SYSTEM_PATH, program

TOKEN = "sk-ant-oat01-" + "SECRET" * 16


@pytest.fixture(scope="module")
def mini(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with open_network(tmp_path_factory.mktemp("doctor")) as network:
        node = network.node("mini")
        (node.user / "bin").mkdir()
        (node.user / ".claude").mkdir()
        program(node, "claude", "true")
        kept = {key: node.environ[key] for key in ("HOME", "PYTHONPATH", "HIVEMESH_MODEL_PORTS")}
        node.environ = kept | {"PATH": f"{node.user}/bin:{SYSTEM_PATH}"}
        yield node.up("--runs", "mine")


def named(rows: list[dict], trouble: str, *words: str) -> dict:
    """Return the one row that names a trouble with some words."""
    [row] = [one for one in rows if one["trouble"] == trouble and all(word in one["found"] for word in words)]
    return row


def test_a_stored_token_logs_claude_code_in_without_a_restart(mini: Node) -> None:
    rows = operate(mini, "doctor")
    assert "ANTHROPIC_API_KEY" in named(rows, "login", "Claude Code")["mend"]
    mini.run("config", "claude-token", stdin=TOKEN)
    assert operate(mini, "status")["agents"]["claude"] == ""
    holders = [path.name for path in mini.home.rglob("*") if path.is_file() and b"SECRET" in path.read_bytes()]
    assert holders == ["claude.token"]


def test_hooks_that_are_switched_off_or_were_never_heard_are_named(mini: Node) -> None:
    mini.run("init", "--yes", "--no-service", "--agent", "claude")
    settings = mini.user / ".claude/settings.json"
    settings.write_text(json.dumps({"disableAllHooks": True}))
    console = Console(str(mini.home), mini.environ)
    rows = [check._asdict() for check in check_hooks(console, load_settings(console.home, mini.environ))]
    assert "disableAllHooks" in named(rows, "trust", "claude: ", str(settings))["mend"]
    assert "send a prompt" in named(rows, "unheard", "claude: ")["mend"]


def test_a_lost_database_is_named_until_the_loss_is_accepted(mini: Node) -> None:
    mini.end()
    (mini.home / "hive.db").write_bytes(b"garbage" * 999)
    mini.up()
    rows = operate(mini, "doctor")
    assert "doctor --accept-loss" in named(rows, "lost", "hive.db was damaged")["mend"]
    mini.run("doctor", "--accept-loss")
    assert "was damaged" not in " ".join(operate(mini, "status")["warnings"])
