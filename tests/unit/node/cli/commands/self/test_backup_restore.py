"""The passphrase of a backup, the file that it may replace, and the yes before a restore."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import Usage
from node.cli.commands.self import backup_restore
from node.machines.backup import archive
from node.machines.backup.archive import MAGIC
from node.undo.store import list_copies
from tests.support.fakes.desk import refused
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli
from tests.unit.node.machines.backup.homes import PASSPHRASE, founded


def test_a_passphrase_is_no_argument_and_not_short(cli: Dialogue, tmp_path: Path) -> None:
    for command in ("backup", "restore"):
        assert "never an argument" in cli.run("self", command, tmp_path / "file", "--passphrase", "secret").err
    (tmp_path / "short").write_text("short\n")
    with pytest.raises(Usage, match="at least"):
        backup_restore.read_passphrase(cli.console(), str(tmp_path / "short"), new=True)


def test_a_mistyped_passphrase_seals_nothing(cli: Dialogue, monkeypatch: pytest.MonkeyPatch) -> None:
    console, typed = cli.console(), [PASSPHRASE, f"{PASSPHRASE}!"]
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True))
    monkeypatch.setattr("getpass.getpass", lambda _: typed.pop())
    with pytest.raises(Usage, match="differ"):
        backup_restore.read_passphrase(console, None, new=True)


def test_a_backup_replaces_only_a_backup_and_only_after_a_yes(cli: Dialogue, tmp_path: Path) -> None:
    (file := tmp_path / "file").write_text("my thesis, in its only copy")
    with refused("exists"):
        backup_restore._target(cli.console(yes=True), str(file), "laptop")
    file.write_bytes(MAGIC)
    with refused("needs_yes"):
        backup_restore._target(cli.console("\n"), str(file), "laptop")
    assert backup_restore._target(cli.console("y\n"), str(file), "laptop") == file


def test_a_restore_needs_a_yes_and_sets_later_settings_aside(
    cli: Dialogue, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archive, "Cost", partial(archive.Cost, 1, 1))
    cli.home.identity_dir.rmdir()
    founded(cli.home)
    cli.replies["backup"] = {"name": "laptop"}
    run, file = partial(cli.run, "self", HIVEMESH_PASSPHRASE=PASSPHRASE), tmp_path / "file"
    assert "identity/root.key" not in run("backup", file, "--json").out
    cli.home.config_file.write_text("# later\n")
    assert run("restore", file, "--check", "--yes").code == 0
    assert run("restore", file, typed="\n").code == 5
    cli.has_node = True
    assert "the node runs" in run("restore", file, "--yes").err
    cli.has_node = False
    assert cli.home.config_file.read_text() == "# later\n"
    assert run("restore", file, "--yes").code == 0
    assert cli.home.config_file.read_text() == 'name = "laptop"\n'
    assert len(list_copies(str(cli.home.undo_dir))) == 1
