from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from mesh.base.db import Database
from mesh.base.errors import OurFault, Refused
from node.base.config.settings import parse_setting
from node.base.home.files import DATABASES
from node.base.home.paths import Home, find_home
from node.cli.commands import command_parser
from node.hooks.command import SCRIPT
from node.machines.update import databases, swap
from node.machines.update.attempt import LAST, Attempt, read_attempt, short_reason, update_path, write_attempt
from node.machines.update.installation import Installation
from node.machines.update.restart import up_options

ATTEMPT = Attempt("00" * 16, "11" * 16, "laptop", "0.2.0", "0.3.0", state="started")


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return find_home(str(tmp_path), {})


def test_a_record_of_another_version_is_read_and_a_damaged_one_is_none(home: Home) -> None:
    write_attempt(home, ATTEMPT)
    path = update_path(home, LAST)
    written = json.loads(path.read_text())
    path.write_text(json.dumps(written | {"later": 1, "at_ms": "soon"}))
    assert read_attempt(home) == ATTEMPT
    for text in ("", "[]", "{}", "[" * 9999, json.dumps(written | {"offer": "x"})):
        path.write_text(text)
        assert read_attempt(home) is None


def test_a_reason_has_no_password_of_an_index_and_fits_a_message() -> None:
    reason = short_reason("cannot fetch https://ana:hunter2hunter2@index.invalid/simple\n\x1b[2J\udc80" + "ü" * 999)
    assert ("hunter2" in reason, "\x1b" in reason, len(reason.encode()) <= 400) == (False, False, True)


def test_a_restart_keeps_every_option_of_up() -> None:
    parser = command_parser("up")
    given = {
        "name": "-a b",
        "listen": [":1", ":2"],
        "advertise": ["a:3"],
        "runs": "mine",
        "api.listen": "off",
        "discovery": False,
    }
    found = vars(parser.parse_args(up_options(given | {"git.enabled": False, "log.level": "debug", "relay": False})))
    assert (found["name"], found["listen"], found["api"]) == ("-a b", [":1", ":2"], "off")
    assert [name for name, value in found.items() if not value] == ["detach", "api_token_file"], (
        "the token goes by a file"
    )
    assert up_options({}) == []
    others = {
        "tasks.env": ["A", "B"],
        "bell.done": True,
        "git.enabled": True,
        "jobs.parallel": 3,
        "jobs.docs_dir": "",
        "advertise": [],
    }
    pairs = (pair.split("=", 1) for pair in parser.parse_args(up_options(others)).set)
    assert {key: parse_setting(key, text) for key, text in pairs} == others


def test_only_migrated_databases_go_back(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    schema = ("CREATE TABLE a (x)",)
    for path in (home.mesh_db, home.tasks_db):
        Database(path, schema).close()
    databases.save_databases(home)
    Database(home.mesh_db, (*schema, "CREATE TABLE b (x)")).close()
    assert [databases.restore_migrated(home) for _ in range(2)] == [["mesh.db"], []]
    Database(home.mesh_db, schema).close()
    monkeypatch.setattr(databases, "free_bytes", lambda path: 1 << 20)
    with pytest.raises(OurFault, match="MiB free"):
        databases.check_room(home)


def test_a_trial_keeps_a_copy_of_every_database(home: Home) -> None:
    for name in DATABASES:
        Database(Path(home.data_dir, name), ("CREATE TABLE a (x)",)).close()
    databases.save_databases(home)
    for path in (home.keeper_db, home.mail_db):
        Database(path, ("CREATE TABLE a (x)", "CREATE TABLE b (x)")).close()
    assert databases.restore_migrated(home) == ["keeper.db", "mail.db"]


def test_an_installation_has_one_update_at_a_time_and_none_of_a_package_manager(tmp_path: Path) -> None:
    installation = Installation(tmp_path / "hivemesh")
    for path in (installation.root / "packages/a", installation.root / "__main__.py", installation.about / "RECORD"):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    (installation.about / "INSTALLER").write_text("conda\n")
    with pytest.raises(Refused, match="installed by conda"):
        installation.check()
    lock = installation.lock()
    with pytest.raises(Refused, match="under way"):
        installation.lock()
    os.close(lock)


def test_the_script_that_finishes_an_update_runs_without_the_packages_that_it_moves(tmp_path: Path) -> None:
    root = tmp_path / "hivemesh"
    (root / ".update/new/hivemesh/packages").mkdir(parents=True)
    (root / ".update/plan.json").write_text('{"offer": "a", "build": "b"}')
    script = shutil.copy(swap.__file__, root / ".update")
    subprocess.run([sys.executable, "-I", "-S", script], check=True)
    assert [path.name for path in root.iterdir()] == ["packages"]


def test_a_hook_that_loads_while_the_versions_are_exchanged_starts_again(tmp_path: Path) -> None:
    programs = {
        "packages": "import os; os.rename('packages', 'old'); os.rename('new', 'packages'); import node.hooks.moved",
        "new": "class Hook(list):\n    def run(self): print(*self, input())",
    }
    for folder, program in programs.items():
        (hooks := tmp_path / folder / "node/hooks").mkdir(parents=True)
        (hooks / "program.py").write_text(program)
        shutil.copy(SCRIPT, hooks)
        shutil.copy(Path(SCRIPT).with_name("finder.py"), hooks)
    words = [sys.executable, "-I", "-S", str(tmp_path / "packages/node/hooks/start.py"), "PreToolUse"]
    assert subprocess.check_output(words, input="{}", cwd=tmp_path, text=True) == "PreToolUse {}\n"
