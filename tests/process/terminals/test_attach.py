"""Tests of ``attach`` and ``type``: ``laptop`` enters the terminals of ``tower`` through a relay, in the windows of a
private tmux.

They drive node.cli.commands.terminal.attach_view,
node.cli.commands.terminal.node_link, node.cli.commands.terminal.local_terminal and node.cli.commands.terminal.type
against node.terminals.attach.server, node.terminals.attach.viewer and node.terminals.attach.tmux_client.
"""

from __future__ import annotations

import base64
import os
import re
import shlex
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psutil
import pytest
import trio

from node.base.home.paths import find_home
from node.base.messages.attach import Enter
from node.base.system.late_keys import LATE_MS, PASTE_END, PASTE_START, without_paste_markers
from node.cli.client import NodeError
from node.hooks.command import hook_argv
from node.terminals.attach import copies, terminfo
from node.terminals.attach.tmux_client import CLIPBOARD_SINCE, LINKS_SINCE, open_tmux_client
from node.terminals.tmux import Pane, Tmux
from tests.process.nodes import ROOT, Node, until
from tests.process.prompts import NOWHERE, name_answerers, relayed
from tests.process.terminals import ask, new, open_terminal_network, tmux
from tests.process.windows import Window, Windows, open_windows
from tests.support.fakes.agents import needs
from tests.support.fakes.sequences import FORBIDDEN

pytestmark = needs("tmux")
ASK_COLOURS = b"\x1b]10;?\x1b\\\x1b]11;?\x1b\\"


def type_text(node: Node, terminal: str, text: str, *, enter: bool = True) -> None:
    """Type as a user does: again if nothing was typed because this machine was too slow."""

    def attempt() -> bool:
        try:
            ask(node, "terminal.type", terminal=terminal, text=text, enter=enter)
        except NodeError as error:
            if not (error.reason == "late" and "nothing" in error.message):
                raise
            return False
        return True

    until("the text is typed", attempt)


@dataclass
class Shell:
    """A terminal of ``tower`` with a shell, and its folder."""

    tower: Node
    id: str
    folder: Path

    def run(self, command: str) -> None:
        type_text(self.tower, self.id, command)

    def lines(self) -> list[str]:
        return [line.rstrip() for line in ask(self.tower, "terminal.screen", terminal=self.id)["lines"]]

    def size(self) -> tuple[int, int]:
        shown = ask(self.tower, "terminal.screen", terminal=self.id)
        return shown["cols"], shown["rows"]

    def wait(self, line: str) -> None:
        until(f"{line!r} is a line", lambda: line in self.lines())

    def record(self, modes: str = "") -> Callable[[], bytes]:
        """Start a program that sets some modes and writes all its keys to a file; returns the reader of that file."""
        self.run(f"stty raw -echo; printf '{modes}%s\\r\\n' recording; cat >keys")
        self.wait("recording")
        until("the file exists", (self.folder / "keys").exists)
        return (self.folder / "keys").read_bytes


@dataclass
class Desk:
    laptop: Node
    between: Node
    tower: Node
    windows: Windows

    def attach(self, shell: Shell, *options: str, size: tuple[int, int] = (80, 24)) -> Window:
        until(
            "laptop knows the terminal",
            lambda: any(row.get("terminal") == shell.id for row in ask(self.laptop, "fleet", without_git=True)),
        )
        return self.windows.attach(self.laptop, shell.id, *options, size=size)


@pytest.fixture(scope="module")
def desk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Desk]:
    with open_terminal_network(tmp_path_factory.mktemp("desk")) as network, open_windows() as windows:
        laptop, between, tower = relayed(network)
        name_answerers(tower, laptop)
        yield Desk(laptop, between, tower, windows)


@pytest.fixture
def shell(desk: Desk, tmp_path: Path) -> Iterator[Shell]:
    opened = ask(desk.tower, "terminal.new", cwd=str(tmp_path), agent="shell", cols=80, rows=24)
    one = Shell(desk.tower, opened["terminal"], tmp_path)
    one.run("PS1='$ '; clear; echo $((1000+1))")
    one.wait("1001")
    yield one
    ask(desk.tower, "terminal.kill", terminal=one.id)


@contextmanager
def stopped(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def same_picture(window: Window, shell: Shell) -> None:
    window.until("the pictures are equal", lambda: window.screen().rstrip() == "\n".join(shell.lines()).rstrip())


def test_attach_through_a_relay_type_and_leave(desk: Desk, shell: Shell) -> None:
    ask(desk.tower, "terminal.rename", terminal=shell.id, name="api")
    until(
        "laptop knows the name",
        lambda: any(row.get("terminal_name") == "api" for row in ask(desk.laptop, "fleet", without_git=True)),
    )
    window = desk.windows.attach(desk.laptop, "tower:api", size=(100, 30))
    window.type(b"echo $((40+2))\r", "42")
    assert b"tower:api - Ctrl-b d leaves" in window.raw()
    assert (desk.laptop.peer(desk.tower)["link"], shell.size()) == ("circuit", (100, 30))
    until(
        "screen is equal on both",
        lambda: (
            [line.rstrip() for line in ask(desk.laptop, "terminal.screen", terminal="api")["lines"]] == shell.lines()
        ),
    )
    keys = shell.record()
    window.type(sent := "\x02\x02\u00e4\x1b[A\x1b[3~\x1bOP\x1b[1;5C\x1bx\x03\x7f.".encode(), lambda: keys() == sent[1:])
    window.leave()
    assert "left tower:api; it keeps running" in window.screen()
    type_text(desk.laptop, "api", "on")
    until("it runs on", lambda: keys().endswith(b".on\r"))


def test_scrollback_is_the_windows_own_and_only_the_program_takes_the_mouse(desk: Desk, shell: Shell) -> None:
    def numbers() -> list[int]:
        return [int(number) for number in re.findall(r"^n(\d+)\b", window.screen("-J", "-S", "-"), re.M)]

    shell.run("seq -f n%g 300; printf '%0200d\\n' 7")
    shell.wait("n300")
    window = desk.attach(shell)
    window.until("the old lines are there", lambda: numbers() == [*range(1, 301)])
    shell.run("seq -f n%g 301 900")
    window.until("a burst leaves no gap", lambda: numbers() == [*range(1, 901)])
    assert {"before", "0" * 199 + "7"} <= {line.rstrip() for line in window.screen("-J", "-S", "-").splitlines()}
    assert not re.search(rb"\?100[0-6]h|\?1049h", window.raw())
    keys = shell.record("\\033[?1049h\\033[?1000h")
    window.until(
        "the window follows the program", lambda: window.state("#{alternate_on}#{mouse_standard_flag}") == "11"
    )
    window.type(b"\x1b[<64;3;4M", lambda: keys() == b"\x1b[M`#$")
    window.leave()
    assert window.state("#{alternate_on}#{mouse_any_flag}#{keypad_cursor_flag}") == "000"


def test_a_hostile_program_gets_nothing_past_the_picture(desk: Desk, shell: Shell) -> None:
    (shell.folder / "README").write_bytes(
        b"".join(FORBIDDEN) + b"\xff\xc3(\x1b[99999999;99999999H\x1b[999999L\x1b]2;" + b"x" * 300_000 + b"\x07\x1bc"
    )
    window = desk.attach(shell)
    shell.run("cat README; echo; echo $((2000+2)); sleep 999")
    window.wait("2002")
    window.type(b"\x02decho late\r", "exit=0")
    window.type(b"mine\r", lambda: window.input_file.exists() and window.input_file.read_bytes())
    assert window.input_file.read_bytes() == b"mine\n"
    raw = window.raw().decode().encode()
    assert [sequence for sequence in FORBIDDEN if sequence in raw.replace(ASK_COLOURS, b"", 1)] == []


def test_the_window_is_asked_for_extended_keys_on_each_screen_and_a_shell_gets_the_plain_ones(
    desk: Desk, shell: Shell
) -> None:
    window = desk.attach(shell)
    shell.run("echo $((7000+7)); sleep 999")
    window.wait("7007")
    window.type(b"\x1b[99;133u", lambda: "$" in shell.lines())
    keys = shell.record("\\033[?1049h")
    window.until("it is asked anew", lambda: b"\x1b[<1u\x1b[?1049h\x1b[>5u\x1b[>4;1m" in window.raw())
    window.type(b"a\x1b[13;2u\x1b[27;2;13~\x1b[1;129A\x1b[57414u\x1b[27u", lambda: keys() == b"a\r\r\x1b[A\r\x1b")
    window.type(b"\x1b[98;5ud", "exit=0")
    ended = desk.attach(shell)
    os.kill(ended.pid(), signal.SIGTERM)
    ended.wait("exit=143")
    for one in (window, ended):
        one.until("all is recorded", lambda one=one: b"exit=" in one.raw())
        assert one.raw().count(b"\x1b[>5u") == one.raw().count(b"\x1b[<1u") > 0
        assert re.findall(rb"\x1b\[>4[;\d]*m", one.raw())[-1] == b"\x1b[>4m"


def test_a_program_learns_the_windows_colours_and_the_picture_is_not_painted(desk: Desk, shell: Shell) -> None:
    keys = shell.record()
    with open_windows() as windows:
        windows.tmux("set", "-g", "window-style", "fg=#102030,bg=#f0e0d0")
        words, environ = (
            desk.tower.words("terminal", "attach", shell.id),
            {**desk.tower.environ, "COLORTERM": "truecolor"},
        )
        window = windows.open(words, environ)
        window.wait("recording")
        window.type(b".", lambda: keys() == b".")  # It follows the window's replies.
        device = tmux(desk.tower, "display", "-p", "-t", f"={shell.id}:", "#{pane_tty}").strip()
        Path(device).write_bytes(ASK_COLOURS + b"\x1b]52;c;?\x07\x1b]12;?\x07asked")
        window.wait("asked")
        window.type(b".", lambda: keys().endswith(b"\\."))
        replies = re.sub(rb"(\w\w)\1", rb"\1", keys())  # Since 3.3, tmux doubles the digits.
        assert replies == b".\x1b]10;rgb:10/20/30\x1b\\\x1b]11;rgb:f0/e0/d0\x1b\\."
        assert not re.search(rb"[34]8;2;| {40}", window.raw())
        window.leave()
    until("no style stays", lambda: not tmux(desk.tower, "show", "-p", "-t", f"={shell.id}:", "window-style"))


def version_of(text: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", text)))


def test_links_to_the_web_pass_if_tmux_keeps_them(desk: Desk, shell: Shell) -> None:
    link = "\\033]8;;%s\\007%s\\033]8;;\\007\\n"
    shell.run(f"clear; printf '{link}' https://a.invalid/old o; seq 40")
    shell.wait("40")
    window = desk.attach(shell)
    shell.run(f"printf '{link}' https://a.invalid/new n file:///etc/passwd f; echo $((8000+8))")
    window.until("all is drawn", lambda: b"8008" in window.raw() and "\no\n" in window.screen("-S", "-"))
    version = version_of(tmux(desk.tower, "display", "-p", "#{version}"))
    assert set(re.findall(rb"\x1b\]8;[^;]*;([^\x1b]+)", window.raw())) == (
        {b"https://a.invalid/old", b"https://a.invalid/new"} if version >= LINKS_SINCE else set()
    )


def copied(window: Window) -> list[bytes]:
    return [base64.b64decode(text) for text in re.findall(rb"\x1b\]52;c;([^\x07]*)\x07", window.raw())]


@contextmanager
def clipboard_on(node: Node) -> Iterator[None]:
    ask(node, "config.set", key="terminals.clipboard", value="on")
    try:
        yield
    finally:
        ask(node, "config.set", key="terminals.clipboard", value="off")


def test_only_a_viewer_with_the_setting_gets_copied_text_and_nobody_can_read_it(desk: Desk, shell: Shell) -> None:
    def pipes() -> list[psutil.Process]:
        return [one for one in server.children() if one.status() != "zombie" and copies.__file__ in one.cmdline()]

    server = psutil.Process(int(tmux(desk.tower, "display", "-p", "#{pid}")))
    keys, unset = shell.record(), desk.attach(shell)
    device = Path(tmux(desk.tower, "display", "-p", "-t", f"={shell.id}:", "#{pane_tty}").strip())
    with clipboard_on(desk.laptop):
        window, watcher = desk.attach(shell), desk.attach(shell, "--watch")
    device.write_bytes(b"\x1b]52;c;%s\x07" % base64.b64encode("\u00e4\x1b[201~\nb".encode()))
    window.until("it is copied", lambda: copied(window) == ["\u00e4[201~\nb".encode()])
    window.until("the user is told", lambda: b"tower copied 8 characters to the clipboard" in window.raw())
    device.write_bytes(b"\x1b]52;c;%s\x1b\\\x1b]52;c;?\x07over" % base64.b64encode(long := b"long " * 40_000))
    window.until("a long text is whole", lambda: copied(window)[1:] == [long])
    device.write_bytes(b"\x1b]52;c;%s\x07" % base64.b64encode(long * 2))
    window.until("a longer one is refused", lambda: b"larger than 256 KiB" in window.raw())
    for other in (unset, watcher):
        other.wait("over")
        assert b"]52" not in other.raw()
    window.type(b".", lambda: keys().endswith(b"."))
    assert (keys(), len(pipes()), len(list(desk.tower.home.glob("run/copies/*")))) == (b".", 1, 1)
    window.leave()
    until("nothing stays", lambda: not pipes() and not list(desk.tower.home.glob("run/copies/*")))


def test_pastes_lose_their_markers_and_a_large_one_is_refused(desk: Desk, shell: Shell) -> None:
    refused = desk.laptop.ask("terminal", "type", shell.id, "-", code=5, stdin="x" * 5_000_000)["error"]
    assert (refused["reason"], "larger than 1 MiB" in refused["message"]) == ("limit", True)
    keys, window = shell.record("\\033[?2004h"), desk.attach(shell)
    type_text(desk.laptop, shell.id, "a\x1b[20\x1b[201~1~\nb", enter=False)
    until("type pastes", lambda: keys() == PASTE_START + b"a\rb" + PASTE_END)
    long = "\u20ac;'\"$~#{}\\ \t" * 1000
    type_text(desk.laptop, shell.id, long, enter=False)
    until("a long text is whole", lambda: without_paste_markers(keys()) == b"a\rb" + long.encode())
    window.type(
        PASTE_START + b"c" + PASTE_END + b"\x02d\r" + PASTE_END,
        lambda: keys().endswith(PASTE_END + PASTE_START + b"c\x02d\r" + PASTE_END),
    )


SLOW_INPUT_BOX = r"""
import os, select, tty
tty.setraw(0)
os.write(1, "\033[2J\033[5Hfooter\033[3H\u203a ".encode())
text = os.read(0, 100)
is_early = select.select([0], [], [], 0.6)[0]
os.write(1, text)
os.write(1, b"\033[7H%s %r\r\n" % (b"early" if is_early else b"in time", os.read(0, 100)))
"""


def test_enter_waits_until_a_busy_agent_shows_the_text_that_it_has_read(shell: Shell) -> None:
    (shell.folder / "box.py").write_text(SLOW_INPUT_BOX)
    shell.run(shlex.join([sys.executable, "box.py"]))
    shell.wait("footer")
    shell.run("run the tests")
    assert until("Enter arrives", lambda: [line for line in shell.lines() if "\\r" in line]) == ["in time b'\\r'"]


def test_agents_may_neither_attach_nor_type(desk: Desk, shell: Shell) -> None:
    for words in (("terminal", "attach", shell.id), ("terminal", "type", shell.id, "x")):
        assert desk.tower.fault(*words, code=5, CLAUDECODE="1")["reason"] == "agent_caller"


def test_two_people_type_and_the_last_sets_the_size_and_a_watcher_does_neither(desk: Desk, shell: Shell) -> None:
    keys = shell.record()
    watcher = desk.attach(shell, "--watch", size=(60, 10))
    assert shell.size() == (80, 24)
    first = desk.attach(shell, size=(500, 200))
    until("the first sets the size", lambda: shell.size() == (500, 200))
    second = desk.windows.attach(desk.tower, shell.id, size=(1, 1))
    watcher.send(b"w")
    assert shell.size() == (500, 200)
    second.type(b"2", lambda: shell.size() == (1, 1))
    first.type(b"1", lambda: shell.size() == (500, 200))
    first.tmux("resize-window", "-t", first.target, "-x", "90", "-y", "20")
    until("it follows the window", lambda: shell.size() == (90, 20) and keys() == b"21")
    watcher.leave()
    for window in (first, second):
        window.close()


def start_agent(desk: Desk, run: Callable[[str], object], folder: Path) -> None:
    program = folder / "claude"
    program.write_text(f"#!{sys.executable}\n{(ROOT / 'tests/support/fakes/dialog_agent.py').read_text()}")
    program.chmod(0o755)
    (folder / "start").write_text(
        shlex.join(
            ["exec", str(program), str(folder), *hook_argv(find_home(str(desk.tower.home), {}), "claude", "EVENT")]
        )
    )
    run(f"sh {folder}/start")


def show_dialog(desk: Desk, folder: Path) -> None:
    """Let the agent draw its dialog, and wait until the node knows of it."""
    (folder / "ask").touch()
    until("the call is reported", (folder / "reported").exists)
    ask(desk.tower, "inbox")
    (folder / "draw").touch()
    until(
        "the prompt is reported",
        lambda: any(
            item.get("cwd") == str(folder) or item.get("project") == folder.name for item in ask(desk.tower, "inbox")
        ),
    )


def answer(window: Window, folder: Path) -> bytes:
    window.wait("Do you want to?")
    window.type(b"n", lambda: (folder / "answer").exists() and (folder / "answer").read_bytes())
    return (folder / "answer").read_bytes()


def test_only_a_named_machine_types_to_an_agent_and_a_viewer_loses_its_rights_at_once(desk: Desk, shell: Shell) -> None:
    window = desk.attach(shell)
    start_agent(desk, shell.run, shell.folder)
    window.wait("ready")
    until(
        "the terminal has a session",
        lambda: any(
            row["terminal"] == shell.id and row["session"] for row in ask(desk.tower, "fleet", without_git=True)
        ),
    )
    try:
        ask(desk.tower, "config.set", key="terminals.allow", value="mine")
        name_answerers(desk.tower)
        window.until("the viewer is told", lambda: b"read-only: laptop may not" in window.raw())
        window.send(b"x")
        refused = desk.laptop.fault("terminal", "type", shell.id, "x", code=5)
        assert (refused["reason"], "machine trust" in refused["message"]) == ("not_named", True)
        type_text(desk.tower, shell.id, "y", enter=False)
        window.wait("read 79")
        ask(desk.tower, "config.set", key="terminals.allow", value="off")
        window.wait("exit=5")
        assert not any("read 78" in line for line in shell.lines())
    finally:
        ask(desk.tower, "config.set", key="terminals.allow", value="ask")
        name_answerers(desk.tower, desk.laptop)


def test_an_enter_that_a_busy_program_has_not_read_answers_no_dialog(desk: Desk, shell: Shell) -> None:
    (shell.folder / "deaf").touch()
    window = desk.attach(shell)
    start_agent(desk, shell.run, shell.folder)
    window.wait("ready")
    window.send(b"\r")
    type_text(desk.tower, shell.id, "", enter=True)
    show_dialog(desk, shell.folder)
    assert answer(window, shell.folder) == b"n"


def test_an_enter_on_its_way_answers_no_dialog(desk: Desk, shell: Shell) -> None:
    window = desk.attach(shell)
    start_agent(desk, shell.run, shell.folder)
    window.wait("ready")
    with stopped(desk.between.process.pid):
        window.send(b"\r")
        show_dialog(desk, shell.folder)
        time.sleep(0.5)  # The rest of the link's delay.
    window.until("the user is told", lambda: re.search(b"keys dropped|keys are not sent", window.raw()))
    assert answer(window, shell.folder) == b"n"


@pytest.mark.skipif(not Path("/usr/bin/vim").exists(), reason="vim is not installed")
def test_the_mouse_of_vim_survives_a_second_attach(desk: Desk, shell: Shell) -> None:
    shell.run(
        "head -c 2000000 /dev/zero | tr '\\0' x; vim -u NONE -N -c 'set mouse=a ttymouse=sgr' -c 'normal iin vim'"
    )
    shell.wait("in vim")
    for _ in range(2):
        window = desk.attach(shell)
        window.wait("in vim")
        window.until("the mouse is on", lambda window=window: window.state("#{mouse_sgr_flag}#{alternate_on}") == "11")
        assert b"?1006h" in window.raw()[:8192]
        window.leave()


def shell_pid(shell: Shell) -> int:
    shell.run("echo $$ >pid.new; mv pid.new pid")
    until("the shell answers", (shell.folder / "pid").exists)
    return int((shell.folder / "pid").read_text())


def test_a_program_that_never_reads_gets_no_paste_and_nothing_stays(desk: Desk, shell: Shell) -> None:
    window = desk.attach(shell)
    shell.run("printf '\\033[?2004h'; stty -icanon; echo $((4000+4)); sleep 999; echo over")
    shell.wait("4004")
    assert (
        desk.laptop.ask("terminal", "type", shell.id, "-", code=5, stdin="touch canary\n" * 50_000)["error"]["reason"]
        == "unread"
    )
    window.send(PASTE_START + b"touch canary\r" * 400_000 + PASTE_END)
    window.until("the size is named", lambda: b"larger than 1 MiB" in window.raw())
    window.send(PASTE_START + b"touch canary\r" * 50_000 + PASTE_END)
    window.until("the reason is named", lambda: b"does not read" in window.raw())
    window.type(b"\x03", lambda: "$" in shell.lines() or any(line.startswith("$") for line in shell.lines()))
    shell.run("clear; echo $((5000+5))")
    until("the shell answers", lambda: any("5005" in line for line in shell.lines()))
    assert not (shell.folder / "canary").exists()


@pytest.mark.parametrize("name", ["tower", "laptop"])
def test_a_viewer_keeps_its_picture_refuses_keys_and_returns_after_a_node_was_killed(
    desk: Desk, shell: Shell, name: str
) -> None:
    window, node = desk.attach(shell), getattr(desk, name)
    shell.run(
        "seq -f n%g 50; until [ -e go ]; do printf '\\033[31;1mbusy\\033[m %s\\r' $RANDOM; sleep 0.02; done; echo; "
        "seq -f n%g 51 99"
    )
    window.until("the scrollback is there", lambda: "n1\n" in window.screen("-S", "-"))
    listen = ask(node, "status")["listen"][0]
    node.kill()
    window.until(
        "the loss is shown",
        lambda: re.search(r"no connection since \d\d:\d\d:\d\d \w+; keys are not sent", window.screen()),
    )
    assert "n50" in window.screen()
    window.send(b"touch canary\r")
    (shell.folder / "go").touch()
    node.up("--advertise", NOWHERE, listen=listen)
    window.wait("n99")
    window.type(b"echo $((6000+6))\r", "6006")
    same_picture(window, shell)
    window.until(
        "no line is lost or doubled",
        lambda: re.findall(r"^n(\d+)", window.screen("-S", "-"), re.M) == [*map(str, range(1, 100))],
    )
    assert not (shell.folder / "canary").exists()


@pytest.mark.parametrize("frozen", ["viewer", "tmux"])
def test_keys_that_wait_for_two_seconds_in_the_viewer_or_in_tmux_are_dropped(
    desk: Desk, shell: Shell, frozen: str
) -> None:
    server = next(parent for parent in psutil.Process(shell_pid(shell)).parents() if parent.name().startswith("tmux"))
    keys, window = shell.record(), desk.attach(shell)
    with stopped(window.pid() if frozen == "viewer" else server.pid):
        window.send(b"late\r")
        command = desk.tower.begin("terminal", "type", shell.id, "late") if frozen == "tmux" else None
        until(
            "its keys wait",
            lambda: (
                command is None
                or any("source-file" in child.cmdline() for child in psutil.Process(desk.tower.process.pid).children())
            ),
        )
        time.sleep(1.5 + LATE_MS / 1000)  # The length of the freeze, which must make the keys too old.
    if command:
        desk.tower.finish(command, code=5)
    window.until("the user is told", lambda: b"keys dropped" in window.raw())
    window.type(b".", lambda: keys().endswith(b"."))
    assert keys() == b"."


@pytest.mark.parametrize("end", ["exit", "tmux"])
def test_a_viewer_leaves_with_a_sentence_when_the_program_ends_or_tmux_is_killed(
    desk: Desk, shell: Shell, end: str
) -> None:
    server = next(parent for parent in psutil.Process(shell_pid(shell)).parents() if parent.name().startswith("tmux"))
    window = desk.attach(shell)
    shell.run("exit 3") if end == "exit" else server.kill()
    window.wait("exit=")
    assert re.search("has ended with exit code 3\nexit=0" if end == "exit" else "has ended", window.screen())
    until("type is refused", lambda: desk.tower.run("terminal", "type", shell.id, "x", code=None).code == 5)


def test_a_session_in_the_users_own_tmux_is_entered_without_its_keys_other_windows_or_changed_options(
    desk: Desk, tmp_path: Path
) -> None:
    with open_windows() as own:
        own.tmux("set", "-g", "status", "on", ";", "set", "-g", "mouse", "on", ";", "bind", "-n", "z", "new-window")
        start_agent(desk, lambda command: own.tmux("new-session", "-d", "-s", "work", command), tmp_path)
        own.tmux("split-window", "-t", "work:", "cat >/dev/null", ";", "new-window", "-t", "work:", "echo secret; cat")
        state = (
            "show",
            "-s",
            ";",
            "show",
            "-g",
            ";",
            "show",
            "-gw",
            ";",
            "list-sessions",
            "-F",
            "#S #{session_grouped} #I",
            ";",
            "list-panes",
            "-a",
            "-F",
            "#D #{pane_active}",
        )
        before = own.tmux(*state)
        session = until(
            "laptop lists it",
            lambda: [
                row["session"] for row in ask(desk.laptop, "fleet", without_git=True) if row["cwd"] == str(tmp_path)
            ],
        )[0]
        watcher, window = (
            desk.windows.attach(desk.laptop, session, "--watch"),
            desk.windows.attach(desk.laptop, session),
        )
        watcher.send(b"w")
        window.type(b"\x02\x02z", lambda: re.search("read 02.*7a", window.screen(), re.S))
        type_text(desk.laptop, session, "t", enter=False)
        watcher.wait("read 74")
        assert not re.search(rb"secret|read 77|\?100\dh", window.raw() + watcher.raw())
        watcher.leave()
        with clipboard_on(desk.laptop):
            copier = desk.windows.attach(desk.laptop, session)
        for client in own.tmux("list-clients", "-F", "#{client_tty}").split():  # As the agents do inside tmux.
            own.tmux("set-buffer", "-w", "-t", client, "text")
        copier.type(b"c", "read 63")
        copier.leave()
        passes = version_of(own.tmux("display", "-p", "#{version}")) >= CLIPBOARD_SINCE
        assert (copied(copier), copied(window)) == ([b"text"] * passes, [])
        show_dialog(desk, tmp_path)
        assert answer(window, tmp_path) == b"n"
        window.wait("exit=")
        own.tmux("select-pane", "-t", "work:0.0")
        until("nothing of ours stays", lambda: own.tmux(*state).partition("%")[0] == before.partition("%")[0])


def test_without_the_own_description_of_the_terminal_tmux_draws_as_for_xterm(desk: Desk, shell: Shell) -> None:
    pane = Pane(
        Tmux("tmux", tmux(desk.tower, "display", "-p", "#{socket_path}").strip()),
        *tmux(desk.tower, "list-panes", "-t", f"={shell.id}:", "-F", "#{session_id} #D").split(),
        "",
        own=True,
    )

    async def attach() -> bool:
        async with open_tmux_client(pane, Enter("a", "attach", 80, 24, False), shell.folder, types=True) as client:
            return client.in_place

    assert trio.run(attach)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(terminfo, "compiled", bytes)
        assert not trio.run(attach)


def test_mistakes_get_one_line(desk: Desk, shell: Shell) -> None:
    for words in (
        ("terminal", "attach", "nothing"),
        ("terminal", "attach", shell.id),
        ("terminal", "attach", "--watch"),
        ("terminal", "type", "nothing", "x"),
        ("terminal", "type", shell.id),
    ):
        assert desk.tower.run(*words, code=2).err.count("\n") == 2
    shell.run(f"PYTHONPATH={ROOT} {shlex.join(desk.tower.words('terminal', 'attach', shell.id))}")
    until("it refuses itself", lambda: any("itself" in line for line in shell.lines()))


@pytest.mark.parametrize("killed", ["program", "executor"])
def test_an_ended_program_that_wanted_focus_events_ends_no_other_terminal(
    desk: Desk, shell: Shell, killed: str
) -> None:
    """Before version 3.5, tmux crashes when it sends such an event."""
    tower = desk.tower
    ending = Shell(tower, new(tower, cwd=shell.folder), shell.folder)
    ending.record("\\033[?1004h")
    target = "-t", f"={ending.id}:"
    address, pid = tmux(tower, "display", "-p", *target, "#{socket_path}\n#{pane_pid}").splitlines()
    # Unlike the client of a viewer, this one is sure to outlast the program.
    window = desk.windows.open(["tmux", "-S", address, "attach", *target], tower.environ)
    window.wait("recording")
    executor = psutil.Process(int(pid))
    (executor if killed == "executor" else executor.children()[0]).kill()
    until("the pane is dead", lambda: tmux(tower, "display", "-p", *target, "#{pane_dead}").strip() == "1")
    if killed == "program":
        tmux(tower, "detach-client", "-s", f"={ending.id}")
        window.wait("exit=0")
        assert "recording" in ending.lines()
    tower.run("terminal", "remove", ending.id, "--yes")
    assert ending.id not in tmux(tower, "list-sessions")
    shell.run("echo $((40+2))")
    shell.wait("42")
