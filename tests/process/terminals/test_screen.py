"""``screen`` and the terminal widget, with real nodes: ``laptop`` looks at the terminals of ``mini``."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import subprocess
import termios
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, suppress
from pathlib import Path
from typing import Any

import pytest
from textual import events

from node.base.home.paths import find_home
from node.base.system.late_keys import PAUSE_MS, steady_ms
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.terminal import TerminalPane
from tests.process.nodes import Node, repository, until
from tests.process.terminals import ask, enter, needs_tmux, open_terminal_network, picture, row_of, tmux, wait_for
from tests.support.fakes.commands import call_here
from tests.support.fakes.pane_host import Host, hosting, in_asyncio

pytestmark = needs_tmux
RAW = "stty raw -echo; printf 'ready\\r\\n'; exec cat -v"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_terminal_network(tmp_path_factory.mktemp("screen")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings += '[terminals]\nallow = "mine"\n'
        for node in (laptop, mini):
            node.environ["SHELL"] = "/bin/sh"
            node.up(wait=False)
        for node in (laptop, mini):
            node.facts = node.first_line()
        network.pair(laptop, mini)
        yield laptop, mini


def opened(fleet: tuple[Node, Node], script: str = "", *, cwd: Path | None = None, name: str | None = None) -> str:
    """Open a shell on ``mini``, run a script in it, and wait until ``laptop`` knows it."""
    laptop, mini = fleet
    terminal = ask(mini, "terminal.new", cwd=str(cwd or mini.user), agent="shell", name=name, cols=80, rows=24)[
        "terminal"
    ]
    until("the shell prompts", lambda: picture(mini, terminal).strip())
    if script:
        enter(mini, terminal, f"printf '\\033[H\\033[2J\\033[3J'; {script}")
    until("laptop knows it", lambda: row_of(laptop, terminal))
    return str(terminal)


def screen(node: Node, *words: str) -> Any:
    return call_here(node.home, "terminal", "screen", *words)


def viewing(node: Node, terminal: str, size: tuple[int, int] = (60, 10)) -> AbstractAsyncContextManager[Host]:
    return hosting(TerminalPane(NodeClient(find_home(str(node.home), {})), {"terminal": terminal}), size)


async def doing(host: Host, act: Callable[[], Any], text: str) -> None:
    """Act until a text is shown or told; again after a pause if the input was refused, as on a busy machine."""
    stream = host.pane.stream
    for _ in range(20):
        await host.until("it is connected", lambda: not stream.obstacle())
        host.notices.clear()
        await act()
        await host.until(f"the screen has {text!r}", lambda: text in host.picture or host.notices or stream.lost)
        if text in host.picture + "".join(host.notices):
            return
        await asyncio.sleep(PAUSE_MS / 1000)
        if text in host.picture:
            return
    raise AssertionError(f"{text!r} never came:\n{host.picture}\n{host.notices}")


def posting(host: Host, *messages: Callable[[], Any]) -> Callable[[], Any]:
    async def post() -> None:
        for message in messages:
            host.post_message(message())

    return post


def mouse(
    kind: type[events.MouseEvent], x: int = 4, y: int = 2, button: int = 0, *, shift: bool = False
) -> Callable[[], events.MouseEvent]:
    return lambda: kind(None, x, y, 0, 0, button, shift, False, False)


def test_screen_shows_what_was_typed_here_and_over_the_link(fleet):
    laptop, mini = fleet
    terminal = opened(fleet, name="a")
    until("it is typed", lambda: mini.run("terminal", "type", "a", "echo $((40+2))", "--enter", code=None).code == 0)
    until("it shows 42", lambda: "\n42\n" in screen(mini, "a").out)
    enter(mini, terminal, "seq 100; printf '\\033[1;31mred\\033[m\\n'; exec cat")
    wait_for(mini, terminal, "100\nred")
    here, there = mini.ask("terminal", "screen", "a"), json.loads(screen(laptop, "mini:a", "--json").out)
    assert re.fullmatch(r"20\d\d-.*Z", here["at"])
    assert there == here | {"at": there["at"]}
    assert here == {
        "terminal": terminal,
        "cols": 80,
        "rows": 24,
        "cursor": [0, 23],
        "alternate": False,
        "mouse": False,
        "lines": [*map(str, range(79, 101)), "red", ""],
        "at": here["at"],
        "scrollback": here["scrollback"],
        "ended": False,
    }
    assert screen(laptop, "a", "--lines", "2", "--ansi").out == "100\n\x1b[0;1;31mred\x1b[0m\n"
    assert screen(laptop, "a", "--lines", "101").out.split() == [*map(str, range(1, 101)), "red"]
    assert [screen(laptop, *words).code for words in (("nope",), ("a", "--lines", "0"))] == [2, 2]
    assert not tmux(mini, "list-clients", "-t", f"={terminal}")


def test_an_agent_reads_only_the_screens_of_its_project(fleet):
    laptop, mini = fleet
    own, other = (opened(fleet, "echo CANARY$((1+1))", cwd=repository(mini, name)) for name in ("shop", "other"))
    wait_for(mini, own, "CANARY2")
    for node, folder in ((mini, mini.user / "shop"), (laptop, repository(laptop, "shop"))):
        (agent := node.user / "claude").symlink_to("/bin/sh")
        script = f'"$@" {own}; "$@" {other} --json; echo $?'
        out = subprocess.check_output(
            [agent, "-c", script, "-", *node.words("terminal", "screen")], cwd=folder, env=node.environ, text=True
        )
        assert out.count("CANARY2") == 1
        assert re.search(r'"agent_caller".*\n5\n\Z', out)


@in_asyncio
async def test_the_wheel_goes_to_the_program_becomes_arrows_or_scrolls_back(fleet):
    laptop, mini = fleet
    terminal = opened(fleet, "seq 700; " + RAW)
    up, down = mouse(events.MouseScrollUp), mouse(events.MouseScrollDown)

    async def set_modes(modes: str, holds: Callable[[Any], object]) -> None:
        Path(tmux(mini, "display", "-p", "-t", f"={terminal}:", "#{pane_tty}").strip()).write_text(  # noqa: ASYNC240
            modes + "\x1b[H\x1b[2J"
        )
        await host.until("the modes arrive", lambda: holds(host.pane.stream.state) and not host.picture.strip())

    async with viewing(laptop, terminal) as host:
        await host.sees("700\nready")
        await doing(host, posting(host, up), "3 of ")
        assert host.picture.endswith("\n698\n699")
        await host.press(*["shift+pageup"] * 60)
        await host.sees("543 of ", "\n159")
        await host.press("escape")
        await host.sees("700\nready")

        await set_modes("\x1b[?1049h\x1b[?1h", lambda state: state.alternate and state.cursor_keys)
        await doing(host, posting(host, down), "^[OB^[OB^[OB")
        await set_modes("\x1b[?1000h", lambda state: state.mouse)
        await doing(host, posting(host, up), "^[[M`%#")
        await set_modes("\x1b[?1002h\x1b[?1006h", lambda state: state.mouse_encoding == "sgr")
        await doing(host, posting(host, up), "^[[<64;5;3M")
        selection = (mouse(kind, 9, 9, 1, shift=True) for kind in (events.MouseDown, events.MouseMove, events.MouseUp))
        drag = mouse(events.MouseDown, 0, 0, 1), mouse(events.MouseMove, 1, 0, 1), mouse(events.MouseUp, 1, 0, 1)
        await doing(
            host, posting(host, *selection, mouse(events.MouseMove, 8, 8), *drag), "^[[<0;1;1M^[[<32;2;1M^[[<0;2;1m"
        )
        assert not re.search(";10;10|;9;9", host.picture)


@in_asyncio
async def test_keys_and_pastes_reach_the_program_and_rights_follow_the_settings(fleet):
    laptop, mini = fleet
    terminal = opened(fleet, "printf '\\033[?2004h\\033[32m日本e\\314\\201 [b]x[/] \\033[m'; " + RAW)
    async with viewing(laptop, terminal) as host:
        await host.sees("日本e\u0301 [b]x[/] ready")
        assert tmux(mini, "display", "-p", "-t", f"={terminal}:", "#{pane_width}x#{pane_height}") == "60x10\n"
        assert next(iter(host.pane.render_line(0))).style.color.number == 2
        await doing(host, lambda: host.press("ctrl+c"), "^C")
        await doing(host, lambda: host.press("shift+tab"), "^[[Z")
        await doing(host, posting(host, lambda: events.Paste("a\x1b[201~\nb")), "^[[200~a^Mb^[[201~")
        await doing(host, lambda: host.press("y", late_s=-3), "more than 2 s")
        try:
            ask(mini, "config.set", key="terminals.allow", value="off")
            await host.sees("no connection since", "closed to other machines")
            await host.press("n")
            await host.told("not sent")
        finally:
            ask(mini, "config.set", key="terminals.allow", value="mine")
        await host.until("it is back", lambda: "no connection" not in host.picture)
        await doing(host, lambda: host.press("z"), "z")
        assert not re.search("[ny]", host.picture.partition("ready")[2])
    until("nobody watches", lambda: not row_of(mini, terminal)["attached"])


@in_asyncio
async def test_a_picture_behind_the_scrollback_does_not_count_as_seen(fleet):
    laptop, mini = fleet
    terminal = opened(fleet, "seq 50; " + RAW)
    async with viewing(laptop, terminal) as host:
        stream = host.pane.stream
        await host.sees("ready")
        await doing(host, posting(host, mouse(events.MouseScrollUp)), "3 of ")
        hidden_ms = steady_ms()
        for word in ("prompt", "later", "last"):
            enter(mini, terminal, word)
            await host.until("it arrives", lambda word=word: word in "".join(stream.lines))
        assert stream._keys.seen_ms <= hidden_ms
        await host.press("escape")
        await host.until("it counts again", lambda: stream._keys.seen_ms > hidden_ms)


@in_asyncio
async def test_an_ended_terminal_keeps_its_last_picture_and_the_widget_follows_a_restart(fleet):
    laptop, mini = fleet
    terminal = opened(fleet, "echo last$((1+1)); read x; exit")
    async with viewing(laptop, terminal) as host:
        await host.sees("last2")
        enter(mini, terminal, "")
        await host.until(
            "it has ended",
            lambda: (
                row_of(mini, terminal)["status"] == "ended" and "ended" in host.picture and not host.pane.stream.lost
            ),
        )
        assert "last2" in screen(laptop, terminal).out
        assert ask(laptop, "terminal.screen", terminal=terminal)["ended"]
        ask(mini, "terminal.restart", terminal=terminal)
        await host.until("it runs again", lambda: not re.search("ended|last2|connection", host.picture))


@in_asyncio
async def test_attach_and_the_widget_take_the_size_from_each_other_by_typing(fleet):
    laptop, mini = fleet
    terminal = opened(fleet, RAW)
    master, device = os.openpty()
    termios.tcsetwinsize(device, (30, 100))
    os.set_blocking(master, False)

    def attach_has_it() -> bool:
        with suppress(BlockingIOError):
            os.read(master, 1 << 16)
        return host.pane.stream.state.cols == 100

    async with viewing(laptop, terminal) as host:
        await host.sees("ready")
        with subprocess.Popen(  # noqa: ASYNC220
            mini.words("terminal", "attach", terminal),
            stdin=device,
            stdout=device,
            env=mini.environ | {"TERM": "xterm"},
        ) as attach:
            try:
                for _ in range(20):
                    if not attach_has_it():
                        await asyncio.sleep(1.2 * PAUSE_MS / 1000)
                        os.write(master, b"a")
                await host.sees("part of 100x30")
                await doing(host, lambda: host.press("w"), "aw")
                await host.until("the widget has it again", lambda: host.pane.stream.state.cols == 60)
            finally:
                attach.kill()
                os.close(master)
                os.close(device)


@pytest.mark.parametrize("size", [(1, 1), (500, 200)])
@in_asyncio
async def test_the_widget_draws_at_any_size(fleet, size):
    terminal = opened(fleet, "printf '\\033[?25l'; while sleep .1; do printf '\\033[H#'; done")
    async with viewing(fleet[0], terminal, size) as host:
        await host.until(
            "it has the size",
            lambda: (state := host.pane.stream.state) and (state.cols, state.rows) == size and "#" in host.picture,
        )


@pytest.mark.parametrize("fault", ["own node killed", "far node killed", "far node frozen"])
@in_asyncio
async def test_the_widget_keeps_its_picture_says_since_when_and_sends_no_key_late(fleet, fault):
    laptop, mini = fleet
    terminal, node = opened(fleet, RAW), laptop if fault == "own node killed" else mini
    async with viewing(laptop, terminal) as host:
        await host.sees("ready")
        if frozen := fault == "far node frozen":
            os.kill(node.process.pid, signal.SIGSTOP)
        else:
            node.kill()
        await host.press("1")
        await host.until(
            "it says since when", lambda: re.search(r"no connection since \d\d:\d\d:\d\d \S+", host.picture)
        )
        await host.press("2")
        await host.told("not sent")
        assert host.picture.startswith("ready")
        if frozen:
            os.kill(node.process.pid, signal.SIGCONT)
        else:
            node.up(listen=f"127.0.0.1:{node.facts['listen'][0].rpartition(':')[2]}")
        until("they are linked", lambda: laptop.sees(mini), 90)
        await host.until("it is back", lambda: "no connection" not in host.picture)
        await doing(host, lambda: host.press("3"), "3")
        assert host.picture.split() == ["ready", "3"]
