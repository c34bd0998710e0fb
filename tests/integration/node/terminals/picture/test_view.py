"""The live picture, with a real tmux server, real programs and the real guard of keys."""

from __future__ import annotations

import random
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.errors import MeshError, OurFault, Refused
from node.base.messages.attach import Enter
from node.base.messages.screen import AskPicture, AskView, Frame, Taken, ViewKeys, ViewPaste, ViewSize
from node.base.system.late_keys import LATE_MS, steady_ms
from node.terminals.attach.tmux_client import open_tmux_client
from node.terminals.keystroke_guard import Keyboard, KeyGuard
from node.terminals.picture import view as view_module
from node.terminals.picture.output_watch import open_output_watch
from node.terminals.picture.server import PictureServer
from node.terminals.picture.styles import plain
from node.terminals.picture.view import UNTAKEN_MAX, Port, joined
from node.terminals.rights import SEE, TYPE
from node.terminals.screen.handlers import open_local, receive_picture
from node.terminals.terminal import Terminal
from node.terminals.tmux import Pane, Tmux, TmuxFailed
from tests.effort import soak_only

PATIENCE_S = 60
ME: Any = SimpleNamespace(node=bytes(32))
pytestmark = pytest.mark.skipif(not shutil.which("tmux"), reason="needs tmux")


@dataclass
class Machine:
    """One pane on a private server, and the rights on it."""

    folder: Path
    rights: set[str] = field(default_factory=lambda: {SEE, TYPE})
    guard: KeyGuard = field(default_factory=KeyGuard)
    wake: trio.Event = field(default_factory=trio.Event)
    the_pane: Any = None

    def __post_init__(self) -> None:
        self.client = Tmux(shutil.which("tmux") or "", str(self.folder / "socket"))
        self.terminals = SimpleNamespace(changed=lambda: self.wake)
        self.server = PictureServer(self, self.guard)  # type: ignore[arg-type]

    def tmux(self, *words: str) -> str:
        environ = {"LC_ALL": "C.UTF-8", "PATH": "/usr/bin:/bin", "SSH_AUTH_SOCK": "/agent"}
        return subprocess.run(
            [self.client.program, "-u", "-f", "/dev/null", "-S", self.client.socket, *words],
            capture_output=True,
            text=True,
            env=environ,
            cwd=self.folder,
        ).stdout.strip()

    def start(self, script: str, *, own: bool = True, size: tuple[int, int] = (40, 8)) -> None:
        form = ("-P", "-F", "#{session_id} #{pane_id} #{pane_tty}", "-x", str(size[0]), "-y", str(size[1]))
        self.the_pane = Pane(
            self.client,
            *self.tmux("start", ";", "set", "-g", "status", "off", ";", "new", "-d", *form, script).split(),
            own=own,
        )

    def size(self) -> str:
        return self.tmux("display", "-p", "-t", self.the_pane.id, "#{pane_width}x#{pane_height}")

    def allow(self, *rights: str) -> None:
        self.rights, wake, self.wake = set(rights), self.wake, trio.Event()
        wake.set()

    def check(self, act: str, id_: str, peer: bytes) -> Terminal:
        if act not in self.rights:
            raise Refused(f"no right to {act}", reason="not_named")
        return Terminal(id_, ME.node, "a", "shell", "running", ME.node)

    async def pane(self, terminal: Terminal) -> Pane:
        return self.the_pane

    @asynccontextmanager
    async def view(self, cols: int = 40, rows: int = 8) -> AsyncIterator[Viewer]:
        async with open_local(self.server, ME, AskView("t", cols, rows)) as port:
            yield Viewer(port)


@dataclass
class Viewer:
    port: Port
    lines: dict[int, str] = field(default_factory=dict)
    changes: list[set[int]] = field(default_factory=list)
    frame: Any = None

    @property
    def text(self) -> str:
        return "\n".join(plain(self.lines.get(y, "")) for y in range(self.frame.state.rows)).rstrip()

    async def next(self, *, take: bool = True) -> Frame:
        picture = await receive_picture(self.port, "there", timeout_s=PATIENCE_S)
        assert picture is not None
        self.lines.update(picture[0])
        self.changes.append(set(picture[0]))
        self.frame = picture[1]
        if take:
            await self.port.send(Taken())
        return picture[1]

    async def until(self, holds: Callable[[], object]) -> None:
        with trio.fail_after(PATIENCE_S):
            while self.frame is None or not holds():
                await self.next()

    async def shows(self, text: str) -> None:
        await self.until(lambda: text in self.text)

    async def type(self, data: bytes, holds: Callable[[], object], kind: Any = ViewKeys) -> None:
        """Type until it has its effect, again if the guard found it late on a busy machine."""
        while True:
            drops = self.frame.drops
            await self.port.send(kind(steady_ms(), self.frame.drawn_ms, drops, data, True))
            await self.until(lambda: holds() or self.frame.drops != drops)
            if holds():
                return


@pytest.fixture
def machine() -> Iterator[Machine]:
    with tempfile.TemporaryDirectory() as folder:  # The path of a socket has to be short.
        one = Machine(Path(folder))
        yield one
        one.tmux("kill-server")


async def wait_until(holds: Callable[[], object]) -> None:
    with trio.fail_after(PATIENCE_S):
        while not holds():  # noqa: ASYNC110 - another process
            await trio.sleep(0.02)


def printing(machine: Machine, data: bytes) -> str:
    (machine.folder / "data").write_bytes(data)
    return "cat data; exec cat"


RAW = "stty raw -echo; printf 'ready\\r\\n'; exec cat -v"


async def test_only_changed_lines_travel_and_modes_come_along(machine: Machine):
    machine.start(
        "printf 'one\\n\\033[31mtwo\\033[m\\n'; read x; printf "
        "'\\033[?1049h\\033[?1002h\\033[?1006h\\033[?1h\\033[?25lalt'; exec cat"
    )
    async with machine.view() as viewer:
        await viewer.shows("one\ntwo")
        assert viewer.lines[1] == "\x1b[0;31mtwo\x1b[0m"
        await viewer.until(lambda: viewer.frame.state.y == 2)
        viewer.changes.clear()
        await viewer.type("é;'#\"".encode(), lambda: viewer.text.endswith("é;'#\""))
        assert set().union(*viewer.changes) == {2}
        assert (viewer.frame.state.x, viewer.frame.state.mouse, viewer.frame.state.alternate) == (5, "", False)
        await viewer.type(b"\r", lambda: viewer.text.strip() == "alt")
        state = viewer.frame.state
        assert (state.alternate, state.mouse, state.mouse_encoding, state.cursor_keys, state.cursor_visible) == (
            True,
            "drag",
            "sgr",
            True,
            False,
        )


async def test_neither_a_picture_nor_a_view_attaches_to_tmux(machine: Machine):
    machine.start("exec cat")
    async with open_local(machine.server, ME, AskPicture("t", 0)) as port:
        assert await receive_picture(port, "there")
        assert not machine.tmux("list-clients")
    async with machine.view() as viewer:
        await viewer.next()
        assert not machine.tmux("list-clients")
    assert machine.guard.viewers(machine.the_pane.tty) == 0


async def test_bad_input_leaves_only_text_and_colours(machine: Machine):
    bombs = (
        b"\x1b]52;c;eA==\x07\x1b]0;title\x07\x1bPtmux;\x1b\x1b]1337;File=:eA==\x07\x1b\\\x1b_Gq=2\x1b\\\x1b["
        + b"9;" * 50_000
        + b"m\x1b[999999999S\x1b[H\x1b[m"
    )
    machine.start(
        printing(
            machine,
            bombs + b"a\xff\xc3(b\n" + "日本e\u0301\u202ex\n".encode() + b"\x1b(0lqk\x1b(B\n%end 1 1 1\n%exit\ndone",
        )
    )
    async with machine.view() as viewer:
        await viewer.shows("done")
        assert viewer.text.replace("\ufffd", "").replace("(", "").split("\n") == [
            "ab",
            "日本e\u0301x",
            "┌─┐",
            "%end 1 1 1",
            "%exit",
            "done",
        ]
        assert all(line.isprintable() for line in viewer.lines.values())


async def test_a_paste_holds_no_marker(machine: Machine):
    machine.start("printf '\\033[?2004h'; " + RAW)
    async with machine.view(100) as viewer:
        await viewer.shows("ready")
        await viewer.type(b"a\x1b[201~b\x1b[20\x1b[200~1~\x03\r\nc", lambda: viewer.text.endswith("^[[201~"), ViewPaste)
        assert viewer.text == "ready\n^[[200~ab[201~^Mc^[[201~"
    assert not machine.tmux("list-buffers")


async def test_a_long_paste_arrives_whole_between_one_pair_of_markers(machine: Machine):
    machine.start("printf '\\033[?2004h'; stty raw -echo; echo ready; head -c 12012 >got; echo read; exec cat")
    async with machine.view() as viewer:
        await viewer.shows("ready")
        await viewer.type("é".encode() * 6000, lambda: viewer.text.endswith("read"), ViewPaste)
    assert (machine.folder / "got").read_bytes() == f"\x1b[200~{'é' * 6000}\x1b[201~".encode()


async def test_a_paste_into_a_program_that_never_reads_is_discarded_and_ctrl_c_still_works(machine: Machine):
    machine.start("trap 'echo stopped; exec cat' INT; stty -echo; echo ready; sleep 600")
    async with machine.view() as viewer:
        await viewer.shows("ready")
        await viewer.type(b"x" * 5000, lambda: viewer.frame.dropped == "long", ViewPaste)
        await viewer.type(b"line\n" * 3000, lambda: viewer.frame.dropped == "unread", ViewPaste)
        await viewer.type(b"\x03", lambda: "stopped" in viewer.text)
        await viewer.type(b"end\r", lambda: "end" in viewer.text)
        assert viewer.text == "ready\nstopped\nend"


async def test_late_keys_and_keys_behind_a_prompt_are_dropped(machine: Machine):
    machine.start(RAW)
    async with machine.view() as viewer:
        await viewer.shows("ready")
        await viewer.port.send(ViewKeys(steady_ms() - LATE_MS - 1, viewer.frame.drawn_ms, 0, b"late", typed=True))
        await viewer.port.send(ViewPaste(steady_ms(), viewer.frame.drawn_ms, 0, b"behind", last=True))
        await viewer.until(lambda: viewer.frame.drops)
        assert viewer.frame.dropped == "late"
        machine.guard.prompt_appears(machine.the_pane.tty)
        seen_ms = viewer.frame.drawn_ms
        while viewer.frame.dropped != "prompt":
            drops = viewer.frame.drops
            await viewer.port.send(ViewKeys(steady_ms(), seen_ms, drops, b"yes", typed=True))
            await viewer.until(lambda: viewer.frame.drops > drops)
        await viewer.type(b"seen", lambda: "seen" in viewer.text)
        assert viewer.text == "ready\nseen"
    assert not machine.tmux("list-buffers")


async def test_rights_are_checked_again_when_they_change(machine: Machine):
    machine.start(RAW)
    machine.allow(SEE)
    async with machine.view(30, 5) as viewer:
        await viewer.shows("ready")
        assert (viewer.frame.read_only, machine.size()) == ("no right to type", "40x8")
        await viewer.port.send(ViewKeys(steady_ms(), viewer.frame.drawn_ms, 0, b"no", typed=True))
        await trio.testing.wait_all_tasks_blocked()
        machine.allow(SEE, TYPE)
        await viewer.until(lambda: not viewer.frame.read_only)
        await viewer.type(b"yes", lambda: "yes" in viewer.text)
        assert viewer.text == "ready\nyes"
        machine.allow()
        with pytest.raises(Refused, match="no right to see"):
            await viewer.until(lambda: False)


async def test_the_viewer_that_typed_last_sets_the_size(machine: Machine):
    machine.start(RAW)
    async with machine.view(50, 10) as first:
        await first.shows("ready")
        async with machine.view(500, 200) as second:
            await second.port.send(ViewSize(499, 200))
            await second.shows("ready")
            assert machine.size() == "50x10"
            await second.type(b"2", lambda: (second.frame.state.cols, second.frame.state.rows) == (499, 200))
            await first.shows("ready\n2")
            await first.type(b"1", lambda: first.frame.state.cols == 50)
            await second.shows("ready\n21")
            await first.port.send(ViewSize(1, 1))
            await second.until(lambda: (second.frame.state.cols, second.frame.state.rows) == (1, 1))


async def test_the_size_in_the_users_own_tmux_goes_back_to_the_users_client(machine: Machine):
    machine.start(RAW, own=False)
    async with machine.view(50, 10) as viewer:
        await viewer.shows("ready")
        assert machine.size() == "40x8"
        await viewer.type(b"u", lambda: viewer.frame.state.cols == 50)
        attach = f"TMUX= exec {shlex.join(machine.client.words('attach', '-t', machine.the_pane.session))}"
        machine.tmux(
            "new",
            "-d",
            "-s",
            "outer",
            "-x",
            "70",
            "-y",
            "20",
            attach,
            ";",
            "resize-window",
            "-t",
            "outer:",
            "-x",
            "70",
            "-y",
            "20",
        )
        await viewer.until(lambda: viewer.frame.state.cols == 70)
        await viewer.type(b"v", lambda: "uv" in viewer.text)
        assert machine.size() == "70x20"
    assert not machine.tmux("show-options", "-w", "-t", machine.the_pane.id)


async def test_the_users_own_server_keeps_options_environment_and_layout(machine: Machine):
    machine.start(RAW, own=False)
    machine.tmux("split-window", "-h", "yes", ";", "copy-mode", "-t", machine.the_pane.id)

    def settings() -> list[str]:
        return [
            machine.size(),
            machine.tmux("show-environment"),
            *(machine.tmux("show-options", flags) for flags in ("-s", "-g", "-gw", "-w", "-q")),
        ]

    before = settings()
    async with machine.view(100, 30) as viewer:
        await viewer.shows("ready")
        await viewer.type(b"x", lambda: viewer.text == "ready\nx")
        assert settings() == before


async def test_a_flood_gives_twenty_frames_a_second_at_most_and_ctrl_c_ends_it(machine: Machine):
    machine.start("trap 'echo; echo stopped; exec cat' INT; seq 1000000000")
    async with machine.view() as viewer:
        await viewer.until(lambda: viewer.text)
        times = [(await viewer.next()).drawn_ms for _ in range(8)]
        assert times[-1] - times[0] >= 7 * 49
        await viewer.type(b"\x03", lambda: "stopped" in viewer.text)


async def test_a_viewer_that_never_takes_gets_a_few_frames_and_is_closed(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(view_module, "TAKE_S", 0.2)
    machine.start("seq 1000000000")
    async with machine.view() as viewer:
        for _ in range(UNTAKEN_MAX):
            await viewer.next(take=False)
        with pytest.raises(MeshError, match="takes no pictures"):
            await viewer.next()
        assert machine.guard.viewers(machine.the_pane.tty) == 0


@pytest.mark.parametrize("rounds", [25, *soak_only(600)])
async def test_tmux_survives_views_that_come_and_go_among_sessions_and_clients(machine: Machine, rounds: int):
    """tmux crashes with all its panes if it has something to report while a client in control mode connects."""
    machine.start("stty -icanon; while echo $((n += 1)); do sleep .02; done", own=False)
    server = machine.tmux("display", "-p", "#{pid}")
    attach = f"TMUX= exec {shlex.join(machine.client.words('attach', '-t', machine.the_pane.session))}"

    async def watch(chance: random.Random) -> None:
        for _ in range(rounds):
            with trio.move_on_after(chance.uniform(0, chance.choice([0.008, 0.1]))):
                async with machine.view() as viewer:
                    while frame := await viewer.next():
                        await viewer.port.send(
                            chance.choice([ViewKeys, ViewPaste])(steady_ms(), frame.drawn_ms, frame.drops, b"x", True)
                        )

    async def disturb(chance: random.Random) -> None:
        while True:
            await machine.client.run(
                *["new", "-d", "-s", "brief", "cat", "-", ";", "kill-session", "-t", "brief", ";"] * 10,
                "new",
                "-d",
                "-s",
                "outer",
                attach,
            )
            await trio.sleep(chance.uniform(0, 0.02))
            await machine.client.run("kill-session", "-t", "outer")

    async with trio.open_nursery() as others:
        others.start_soon(disturb, random.Random(0))
        async with trio.open_nursery() as viewers:
            for seed in range(1, 4):
                viewers.start_soon(watch, random.Random(seed))
        others.cancel_scope.cancel()
    assert machine.tmux("display", "-p", "#{pid}") == server
    await wait_until(lambda: not machine.tmux("list-buffers"))


async def test_a_paste_at_the_end_of_the_program_does_not_crash_tmux(machine: Machine, monkeypatch: pytest.MonkeyPatch):
    machine.start("read x")
    machine.tmux("set", "-g", "remain-on-exit", "on")

    async def admit_and_end(*_: object, **__: object) -> str:
        machine.tmux("send-keys", "Enter")
        await wait_until(lambda: machine.tmux("display", "-p", "#{pane_dead}") == "1")
        return ""

    monkeypatch.setattr(Keyboard, "admit", admit_and_end)
    async with machine.view() as viewer:
        await viewer.next()
        await viewer.type(b"x", lambda: viewer.frame.dropped == "ended", ViewPaste)
        await wait_until(lambda: not machine.tmux("list-buffers"))
    assert machine.tmux("display", "-p", "#{pane_dead}") == "1"


async def test_attach_does_not_crash_a_server_whose_windows_are_sized_by_hand(machine: Machine):
    machine.start("exec cat", own=False)
    machine.tmux("set", "-g", "window-size", "manual")
    with pytest.raises(TmuxFailed, match="window-size"):
        async with open_tmux_client(machine.the_pane, Enter("a", "attach", 80, 24, False), machine.folder, types=True):
            pass
    assert machine.size() == "40x8"


async def test_keys_are_in_no_argument_and_tmux_leaves_out_late_ones(machine: Machine, monkeypatch: pytest.MonkeyPatch):
    machine.start(RAW)
    arguments, words = list[str](), Tmux.words
    monkeypatch.setattr(Tmux, "words", lambda tmux, *given: arguments.extend(given) or words(tmux, *given))
    async with machine.view() as viewer:
        await viewer.shows("ready")
        with monkeypatch.context() as patch:
            patch.setattr("node.terminals.tmux.LATE_MS", -LATE_MS)
            await viewer.type(b"late", lambda: viewer.frame.dropped == "late")
        await viewer.type(b"secret", lambda: "secret" in viewer.text)
        assert viewer.text == "ready\nsecret"
    assert not [one for one in arguments if "secret" in one or b"secret".hex(" ") in one]


@pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
@pytest.mark.parametrize("device", ["/dev/stdout", "/dev/tty"])
async def test_output_is_noticed_without_tmux(machine: Machine, device: str):
    machine.start(f"read x; echo a >{device}; exec cat")
    with open_output_watch(machine.the_pane.tty) as output, trio.fail_after(PATIENCE_S):
        machine.tmux("send-keys", "Enter")
        await output.wait()


async def test_a_view_follows_output_that_cannot_be_watched(machine: Machine, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.terminals.picture.server.open_output_watch", lambda _: open_output_watch("/nowhere"))
    machine.start(RAW)
    async with machine.view() as viewer:
        await viewer.shows("ready")
        await viewer.type(b"x", lambda: viewer.text == "ready\nx")


def test_waiting_keys_are_joined_under_the_oldest_stamp_but_never_with_ctrl_c_or_across_a_loss():
    def keys(at_ms: int, data: bytes, drops: int = 0) -> ViewKeys:
        return ViewKeys(at_ms, at_ms, drops, data, typed=True)

    apart = [
        keys(3, b"\x03"),
        keys(4, b"c"),
        keys(5, b"d", 1),
        keys(6, b"e" * 512, 1),
        ViewSize(1, 1),
        keys(7, b"f", 1),
    ]
    assert joined([keys(1, b"a"), keys(2, b"b"), *apart]) == [keys(1, b"ab"), *apart]


async def test_a_killed_server_ends_the_view_with_a_reason(machine: Machine):
    machine.start("exec cat")
    async with machine.view() as viewer:
        await viewer.next()
        subprocess.run(["kill", "-9", machine.tmux("display", "-p", "#{pid}")], check=True)  # noqa: ASYNC221
        with pytest.raises(OurFault, match="no longer open"):
            await viewer.until(lambda: False)
    async with open_local(machine.server, ME, AskPicture("t", 0)) as port:
        with pytest.raises(OurFault, match="no longer open"):
            await receive_picture(port, "there")


async def test_a_pane_that_is_gone_shows_no_other(machine: Machine):
    machine.start("exec cat")
    machine.the_pane = replace(machine.the_pane, id="%99")
    for request in (AskPicture("t", 0), AskView("t", 40, 8)):
        async with open_local(machine.server, ME, request) as port:
            with pytest.raises(OurFault, match="no longer open"):
                await receive_picture(port, "there")


async def test_a_picture_of_500_by_200_with_a_colour_in_each_cell_is_shown_without_colours(machine: Machine):
    cells = (
        "sys.stdout.write(''.join(f'\\033[38;2;{n % 256};{n // 256 % 256};9;48;2;{n % 251};100;100mx' for n in "
        "range(99_999)) + '!'); sys.stdout.flush()"
    )
    machine.start(shlex.join([sys.executable, "-c", f"import sys; {cells}; input()"]), size=(500, 200))
    async with machine.view(500, 200) as viewer:
        await viewer.shows("!")
        assert "".join(viewer.lines[y] for y in range(200)) == "x" * 99_999 + "!"
