"""``attach`` between this version and a released one."""

from __future__ import annotations

from pathlib import Path

from tests.process.nodes import until
from tests.process.prompts import name_answerers
from tests.process.terminals import ask, needs_tmux, open_terminal_network, row_of
from tests.process.windows import open_windows
from tests.released.installation import V0_2_0, Installation


@needs_tmux
def test_each_enters_the_terminals_of_the_other(tmp_path: Path) -> None:
    with open_terminal_network(tmp_path) as network, open_windows() as windows:
        new = network.node("laptop").up()
        old = Installation(tmp_path / "installed", V0_2_0).given_to(network.node("mini")).up()
        network.pair(new, old)
        new.run("config", "set", "terminals.clipboard", "on")
        windows.tmux("set", "-g", "window-style", "fg=#102030,bg=#f0e0d0")
        for viewer, host, enter in ((new, old, b"\x1b[13;2u"), (old, new, b"\r")):
            name_answerers(host, viewer)
            terminal = ask(host, "terminal.new", cwd=str(tmp_path), agent="shell")["terminal"]
            until("the terminal is known", lambda viewer=viewer, terminal=terminal: row_of(viewer, terminal))
            window = windows.attach(viewer, terminal)
            window.type(b"echo $((4200+42))" + enter, "4242")
            assert "rgb" not in window.screen()
            window.leave()
