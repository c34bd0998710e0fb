"""Tests of focusing a window: in a real tmux and a real kitty, and with stand-ins that record what the
others are told.
"""

from __future__ import annotations

import json
from pathlib import Path

import trio

from node.base.system.process_terminal import tty_of
from node.terminals.reach.focus import ITERM_SCRIPT, focus
from tests.process.nodes import until
from tests.support.fakes.agents import needs
from tests.support.fakes.windows import PLAIN, UserTmux, open_user_tmux, open_window

HOSTILE = '" & do shell script "touch canary"; $(touch canary) #(touch canary)'


def stand_in(folder: Path, name: str, answer: str) -> dict[str, str]:
    (folder / f"{name}.answer").write_text(answer)
    (folder / name).write_text('#!/bin/sh\nprintf "%s\\0" "$@" "" >>"$0.calls"\ncat "$0.answer"\n')
    (folder / name).chmod(0o755)
    return PLAIN | {"PATH": f"{folder}:{PLAIN['PATH']}"}


def calls(folder: Path, name: str) -> list[list[str]]:
    path = folder / f"{name}.calls"
    return [call.split("\0") for call in path.read_text().split("\0\0")[:-1]] if path.exists() else []


def shown_pane(tmux: UserTmux) -> str:
    return tmux.run("list-clients", "-F", "#{pane_id}")


@needs("tmux")
def test_inside_the_same_tmux_the_users_client_switches_to_the_pane(tmp_path: Path):
    with open_user_tmux() as tmux:
        _, own = tmux.start("new-session", "-s", "mine", "cat")
        tmux.start("new-session", "-s", "agents", "cat")
        _, first = tmux.start(
            "new-window", "-t", "agents:", "-n", HOSTILE.replace("#", "##"), "-c", str(tmp_path), "cat"
        )
        pid, pane = tmux.start("split-window", "-t", first, "cat")
        with open_window([*tmux.words, "attach", "-t", "mine"]):
            until("the client is there", lambda: shown_pane(tmux) == own and tty_of(pid))
            assert trio.run(focus, pid, PLAIN) == "", "a window of an unknown program cannot be raised"
            assert shown_pane(tmux) == own
            assert trio.run(focus, pid, PLAIN | {"TMUX": f"{tmux.socket},1,0"}) == "tmux"
            assert shown_pane(tmux) == pane
    assert not list(tmp_path.iterdir())


@needs("tmux")
def test_a_pane_is_focused_with_the_window_that_shows_its_session(tmp_path: Path):
    with open_user_tmux() as tmux:
        _, own = tmux.start("new-session", "cat")
        pid, pane = tmux.start("new-window", "cat")
        with open_window([*tmux.words, "attach"]) as window:
            until("the client is there", lambda: shown_pane(tmux) == own and tty_of(pid))
            environ = stand_in(tmp_path, "osascript", "focused\n") | {"TERM_PROGRAM": "iTerm.app"}
            assert trio.run(focus, pid, environ) == "tmux"
            assert shown_pane(tmux) == pane
            assert calls(tmp_path, "osascript") == [["-e", ITERM_SCRIPT, window.tty]]


def test_emulators_get_ids_only(tmp_path: Path):
    with open_window(
        ["cat"], PLAIN | {"KITTY_LISTEN_ON": f"unix:{tmp_path}/{HOSTILE}", "WEZTERM_PANE": HOSTILE}
    ) as window:
        pid = window.process.pid
        until("it has its terminal", lambda: tty_of(pid) == window.tty)
        windows = [{"id": HOSTILE, "pid": pid}, {"id": 3, "pid": 1 << 30}, {"id": 7, "pid": pid, "title": HOSTILE}]
        environ = stand_in(tmp_path, "kitty", json.dumps([{"tabs": [{"windows": windows}]}]))
        assert trio.run(focus, pid, environ) == ""
        assert calls(tmp_path, "kitty") == [], "the address in the agent's environment is no kitty above it"
        assert trio.run(focus, pid, environ | {"KITTY_WINDOW_ID": "1", "SSH_CONNECTION": "from elsewhere"}) == ""
        assert trio.run(focus, pid, environ | {"KITTY_WINDOW_ID": "1"}) == "kitty"
        assert calls(tmp_path, "kitty") == [["@", "ls"], ["@", "focus-window", "--match=id:7"]]
        stand_in(tmp_path, "osascript", "")
        assert trio.run(focus, pid, environ | {"TERM_PROGRAM": "iTerm.app"}) == ""
        stand_in(
            tmp_path,
            "wezterm",
            json.dumps(
                [{"pane_id": HOSTILE, "tty_name": window.tty}, {"pane_id": 4, "tty_name": window.tty, "title": HOSTILE}]
            ),
        )
        assert trio.run(focus, pid, environ) == "wezterm"
        assert calls(tmp_path, "wezterm")[1:] == [["cli", "--no-auto-start", "activate-pane", "--pane-id", "4"]]
