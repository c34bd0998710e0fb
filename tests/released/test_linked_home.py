"""A terminal of a released version whose home is a symbolic link: its repository names paths through that link."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.process.nodes import repository, until
from tests.process.prompts import name_answerers
from tests.process.terminals import needs_tmux, open_terminal_network
from tests.released.installation import V0_2_0, Installation, restart_updated


@needs_tmux
@pytest.mark.skipif(shutil.which("bwrap") is None, reason="bubblewrap is not installed")
def test_its_work_is_applied_and_continued_after_the_update(tmp_path: Path) -> None:
    with open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        (disk := tmp_path / "disk").mkdir(0o700)
        (disk / "config.toml").write_text('name = "mini"\n[tasks]\nsandbox = "require"\n[terminals]\nallow = "mine"\n')
        mini.home.symlink_to(disk)
        old = Installation(tmp_path / "installed", V0_2_0)
        old.given_to(laptop).up()
        old.given_to(mini).up("--runs", "mine")
        network.pair(laptop, mini)
        name_answerers(mini, laptop)
        top = repository(laptop)
        laptop.run("run", "mini", "--", "true", cwd=top)  # The terminal then reads the history from mini's mirror.
        laptop.run("terminal", "new", "mini", "--name", "old", cwd=top)

        def make(name: str) -> None:
            laptop.run("terminal", "type", "old", f"git cat-file -e HEAD && touch {name}", "--enter")
            until(f"git works in the terminal {name} the update", lambda: list(disk.glob(f"tasks/*/tree/{name}")))

        make("before")
        restart_updated(mini, "--runs", "mine")
        restart_updated(laptop)
        until("they are linked", lambda: laptop.sees(mini))
        laptop.let_receive(mini)
        laptop.run("run", "mini", "--", "true", cwd=top)
        laptop.run("apply", "old", cwd=top)
        assert (top / "before").exists()
        laptop.run("terminal", "kill", "old")
        laptop.run("terminal", "restart", "old")
        make("after")
