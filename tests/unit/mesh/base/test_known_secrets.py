"""Every row of the table of secrets, passed through every user of the table."""

import os
import random
import re
from pathlib import Path
from re import _parser  # type: ignore[attr-defined]
from typing import Any

import pytest

from hive.redaction.redact import redact, redact_secrets
from hive.shell.command_pattern import is_sensitive
from hive.shell.plain_arguments import is_plain_path
from mesh.base import known_secrets as table
from node.base.git.untracked import looks_secret
from node.hooks.gate.call import Call
from node.hooks.gate.danger import find_dangers
from node.hooks.gate.path_patterns import Places
from node.tasks.launcher.mounts import credentials_in
from query.indexing.never_indexed import is_denied
from query.indexing.screen import secret_ranges

BY_NAME = {
    "sending a tree, a diff or a hand-off": looks_secret,
    "the index": is_denied,
    "a lesson's wildcard": is_sensitive,
    "a learned rule": lambda path: not is_plain_path(path),
}


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "shop").mkdir()
    return tmp_path


def plant(path: Path, text: str = "") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def dangers(home: Path, line: str) -> set[str]:
    call = Call(f"{home}/shop", "Bash", {"command": line})
    return {row for row, _, _ in find_dangers(call, Places(call.home, [call.tree.top]), [])}


def is_hidden(home: Path, file: Path) -> bool:
    return str(file) in credentials_in(str(file.parent), str(home))


@pytest.mark.parametrize("user", BY_NAME)
def test_every_name_is_kept_back(user: str):
    names = [pattern.replace("*", "x") for pattern in table.FILE_NAMES]
    names += [*table.HOME_PATHS, *(f"{folder}/x" for folder in table.KEY_FOLDERS)]
    names += [".envrc", ".dev.vars", "prod.tfvars", "AuthKey_X.p8"]
    paths = [path for name in names for path in (name, f"app/{name}", name.upper())]
    assert [path for path in paths if not BY_NAME[user](path)] == []
    assert [
        path for path in ("main.tf", "src/config.json", "docker/run.sh", "library/a.py") if BY_NAME[user](path)
    ] == []


def test_every_path_in_the_home_asks_and_is_hidden_from_a_sandbox(home: Path):
    further = [".claude-work/.credentials.json", ".codex-work/auth.json"]
    for name in (*table.HOME_PATHS, *further):
        assert is_hidden(home, plant(home / name)), name
        for line in (f"cat ~/{name}", f"echo a > ~/{name}", f"cp -r ~/{os.path.dirname(name)} out"):
            assert "read-keys" in dangers(home, line), line


def test_settings_are_secret_when_they_hold_a_login(home: Path):
    for name in (*table.REGISTRY_SETTINGS, *table.TOOL_SETTINGS):
        file = plant(home / name, "index = https://example.org/")
        assert (dangers(home, f"cat ~/{name}"), is_hidden(home, file)) == (set(), name in table.REGISTRY_SETTINGS)
        file.write_text("index = https://me:hunter2@example.org/")
        assert (dangers(home, f"cat ~/{name}"), is_hidden(home, file)) == ({"read-keys"}, True), name


def test_everyday_work_near_a_login_does_not_ask(home: Path):
    for name in table.LOGINS:
        plant(home / name)
    for line in (
        "tar -xf tool.tgz -C ~/.local",
        "rm -rf ~/.cache/huggingface",
        "cat ~/.gemini/GEMINI.md src/config.json",
        "grep -r model ~/.pi",
        "echo a > ~/.claude-notes/settings.json",
    ):
        assert dangers(home, line) == set(), line


def test_the_hooks_of_other_agents_and_logins_are_guarded(home: Path):
    plant(home / ".claude-work/.claude.json")
    plant(home / ".codex-work/auth.json")
    for path in (
        "~/.copilot/hooks/a.json",
        ".github/hooks/a.json",
        "~/.gemini/extensions/a/hooks/hooks.json",
        "~/.config/opencode/plugins/a.js",
        ".opencode/plugins/a.js",
        "~/.pi/agent/extensions/a.js",
        "~/.claude-work/skills/hivemesh/hooks/hooks.json",
        "~/.codex-work/config.toml",
    ):
        assert dangers(home, f"echo a > {path}") == {"agent-settings"}, path


def sample(items: Any, chance: random.Random) -> str:
    """Make a text for a parsed regular expression, ignoring its assertions."""
    text = ""
    for kind, value in items:
        if kind is _parser.LITERAL:
            text += chr(value)
        elif kind is _parser.RANGE:
            text += chr(chance.randint(*value))
        elif kind is _parser.IN:
            weights = [10 if one is _parser.RANGE else 1 for one, _ in value]
            text += sample(chance.choices(value, weights), chance)
        elif kind is _parser.BRANCH:
            text += sample(chance.choice(value[1]), chance)
        elif kind is _parser.MAX_REPEAT:
            least, most, inner = value
            text += "".join(sample(inner, chance) for _ in range(chance.randint(least, min(most, least + 8))))
    return text


def test_every_form_of_token_is_redacted_and_left_out_of_the_index():
    chance = random.Random(1)
    for form in table.TOKEN_FORMS:
        for _ in range(10):
            token = sample(_parser.parse(form), chance)
            text = f"see a?{token} there"
            assert re.search(form, text), form
            for shown in (redact(text), redact_secrets(text)):
                assert re.fullmatch(r"see a\?<[a-z-]+> there", shown), (token, shown)
            assert any(token in text[start:end] for start, end in secret_ranges(text)), token
