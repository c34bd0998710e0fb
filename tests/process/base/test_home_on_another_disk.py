"""Machines whose data is on another disk: behind a symbolic link, or at a mount point."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.lan.lab import missing
from tests.process.nodes import git, open_network, repository
from tests.process.terminals import needs_tmux, open_terminal_network


@pytest.mark.skipif(shutil.which("bwrap") is None, reason="bubblewrap is not installed")
def test_the_link_leads_a_sandboxed_task_only_to_its_own_files(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop").up(), network.node("mini")
        (real := tmp_path / "disk").mkdir(0o700)
        (share := tmp_path / "share").mkdir()
        shown = f'sandbox_read = ["{share}"]\n'
        (real / "config.toml").write_text(f'name = "mini"\n[tasks]\nsandbox = "require"\n{shown}')
        mini.home = share / "home"
        mini.home.symlink_to(real)
        network.pair(laptop, mini.up("--runs", "mine"))
        script = 'cd "$0" && echo * && cd repos/*/*/objects && ! touch new && find "$0" -maxdepth 0 -printf %y'
        ran = laptop.run("run", "mini", "--", "sh", "-c", script, str(mini.home), cwd=repository(laptop))
        assert ran.out.split() == ["repos", "tasks", "l"]


@needs_tmux
def test_a_terminal_gets_a_work_tree(tmp_path: Path) -> None:
    with open_terminal_network(tmp_path) as network:
        laptop = network.node("laptop")
        (real := tmp_path / "disk").mkdir(0o700)
        laptop.home.symlink_to(real)
        top = repository(laptop.up())
        laptop.run("terminal", "new", "--worktree", "fix", cwd=top)
        assert "[fix]" in git(laptop, top, "worktree", "list")


@pytest.mark.skipif(bool(missing()), reason="needs root, to mount")
def test_a_home_that_is_a_mount_point_is_configured_and_uninstalled(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop")
        laptop.home.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=700", "none", laptop.home], check=True)
        try:
            laptop.up().run("down")
            laptop.run("config", "set", "runs", "off")
            assert 'runs = "off"' in (laptop.home / "config.toml").read_text()
            (own := laptop.home / "notes.txt").touch()
            laptop.run("self", "uninstall", "--yes")
            assert list(laptop.home.iterdir()) == [own]
        finally:
            subprocess.run(["umount", "--lazy", laptop.home], check=True)
