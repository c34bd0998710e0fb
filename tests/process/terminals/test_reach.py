"""Tests of ``open``, ``open --port`` and ``put`` between real nodes, which ``node.terminals.reach.server`` answers."""

from __future__ import annotations

import json
import os
import re
import shlex
import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import NodeError, call
from node.terminals.reach import forward, loopback
from tests.process.nodes import Node, repository, until
from tests.process.terminals import open_terminal_network
from tests.support.fakes.agents import needs
from tests.support.fakes.commands import interrupt
from tests.support.fakes.ports import free_port
from tests.support.fakes.transcripts import Claude, fake_uuid, process_note, start_of
from tests.support.fakes.windows import PLAIN, UserTmux, Window, open_user_tmux, open_window

pytestmark = needs("tmux")
HOSTILE = 'x" & do shell script "touch canary\'; touch canary; $(touch canary) `touch canary` #(touch canary)  \\'


def ask(node: Node, verb: str, data: bytes | None = None, **args: object) -> Any:
    return call(find_home(str(node.home), {}), verb, args, data=data)


def window_of(node: Node, *words: str) -> AbstractContextManager[Window]:
    """Run a command in a window outside tmux, where the prefix key is Ctrl-b."""
    return open_window(node.words(*words), {name: value for name, value in node.environ.items() if name != "TMUX"})


@dataclass
class Fleet:
    """``api`` is a shell on mini, which the laptop has opened."""

    laptop: Node
    mini: Node
    api: str
    tmux: UserTmux

    def row(self, **fields: object) -> Any:
        return until(
            f"a row has {fields}",
            lambda: [
                row for row in ask(self.laptop, "fleet", all=True, without_git=True) if fields.items() <= row.items()
            ],
        )[0]

    def session(self, name: str, pid: int = 0) -> str:
        """Have mini list a session with hostile texts, which runs as a process or has ended."""
        folder = self.mini.user / HOSTILE
        folder.mkdir(exist_ok=True)
        made = Claude(fake_uuid(name), str(folder), at_ms=int(time.time() * 1000) - 3_600_000, branch=HOSTILE)
        made.title(HOSTILE)
        made.prompt()
        made.reply("done")
        made.ended()
        made.write(self.mini.user / ".claude")
        if pid:
            note = process_note(pid, made.session, start_of(pid), cwd=str(folder), status="idle")
            (self.mini.user / f".claude/sessions/{pid}.json").write_text(json.dumps(note))
        self.row(session=made.session, status="your_turn" if pid else "ended")
        return made.session

    def open_shell(self, name: str, *options: str, cwd: Path | None = None) -> str:
        id_ = str(
            self.laptop.ask("terminal", "new", "mini", "--agent", "shell", "--name", name, *options, cwd=cwd)[
                "terminal"
            ]
        )
        self.row(terminal=id_)
        return id_

    def types(self, id_: str, line: str, text: str) -> str:
        until("it is typed", lambda: self.laptop.run("terminal", "type", id_, line, "--enter", code=None).code == 0)
        return str(
            until(
                f"{text!r} shows", lambda: text in (shown := self.laptop.run("terminal", "screen", id_).out) and shown
            )
        )

    @contextmanager
    def forwarded(self, id_: str, port: int, *options: str) -> Iterator[tuple[int, Any]]:
        command = self.laptop.begin("open", id_, "--port", str(port), "--json", *options)
        assert command.stdout is not None
        yield json.loads(command.stdout.readline())["local_port"], command
        interrupt(command)
        command.wait()


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_terminal_network(tmp_path_factory.mktemp("reach")) as network, open_user_tmux() as tmux:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings += '[terminals]\nallow = "mine"\n'
        for name in ("sessions", "projects"):
            (mini.user / ".claude" / name).mkdir(parents=True)
        laptop.up(wait=False)
        mini.up()
        laptop.facts = laptop.first_line()
        network.pair(laptop, mini)
        made = Fleet(laptop, mini, "", tmux)
        made.api = made.open_shell("api")
        yield made
        assert not list(network.folder.rglob("canary"))


@contextmanager
def named(fleet: Fleet) -> Iterator[None]:
    fleet.mini.ask("config", "set", "sessions.answer_from", "laptop")
    yield
    fleet.mini.ask("config", "set", "sessions.answer_from", "")


class Reverser(socketserver.StreamRequestHandler):
    """Answers only after the client has closed its half."""

    def handle(self) -> None:
        self.wfile.write(self.rfile.read()[::-1])


@contextmanager
def open_server(host: str) -> Iterator[int]:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    kind = type(
        "Server",
        (socketserver.ThreadingTCPServer,),
        {"address_family": family, "request_queue_size": 256, "handle_error": lambda *_: None},
    )
    with kind((host, 0), Reverser) as listening:
        threading.Thread(target=listening.serve_forever, args=(0.02,)).start()
        try:
            yield listening.server_address[1]
        finally:
            listening.shutdown()


def exchange(host: str, port: int, data: bytes) -> bytes:
    with socket.create_connection((host, port), 60) as connection, connection.makefile("rb") as reader:
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return reader.read()


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


def test_open_shows_the_same_screen_after_a_restart_of_the_node(fleet: Fleet):
    fleet.types(fleet.api, "echo before$((6*7))", "before42")
    address = fleet.mini.ask("status")["listen"][0]
    fleet.mini.kill()
    fleet.mini.up(listen=address)
    until("it is back", lambda: fleet.laptop.run("terminal", "screen", "api", code=None).code == 0, 60)
    with window_of(fleet.laptop, "open", "api") as window:
        window.wait("before42")
        assert window.end("\x02d") == 0


def test_without_a_terminal_open_prints_the_command(fleet: Fleet):
    assert shlex.split(fleet.laptop.run("open", "mini:api").out) == [
        "hivemesh",
        "--home",
        str(fleet.laptop.home),
        "terminal",
        "attach",
        fleet.api[:12],
    ]
    assert fleet.laptop.fault("open", "nothing", code=2)["kind"] == "unknown_terminal"


def test_a_session_in_the_users_own_tmux_is_entered_from_another_machine(fleet: Fleet):
    pid, pane = fleet.tmux.start(
        "new-session", "sh", "-c", 'echo by hand; while read -r line; do echo "got $line"; done'
    )
    session = fleet.session("by hand", pid)
    with pytest.raises(NodeError, match=r"machine trust"):
        ask(fleet.laptop, "terminal.put", b"x", terminal=session, file_name="a", bytes=1)
    with named(fleet), window_of(fleet.laptop, "open", session[:8]) as window:
        window.wait("by hand")
        window.type_until("\x15hello\r", "got hello")
        assert window.end("\x02d") == 0
        assert (
            Path(ask(fleet.laptop, "terminal.put", b"x", terminal=session, file_name="a", bytes=1)["path"]).read_bytes()
            == b"x"
        )
    fleet.tmux.start("new-session", "-s", "mine", "cat")
    with open_window([*fleet.tmux.words, "attach", "-t", "mine"]):
        own = until("the client is there", lambda: fleet.tmux.run("list-clients", "-t", "mine", "-F", "#{session_id}"))
        assert fleet.mini.ask("open", session, TMUX=f"{fleet.tmux.socket},1,{own[1:]}")["focused"] == "tmux"
        assert fleet.tmux.run("list-clients", "-F", "#{pane_id}") == pane


def test_hostile_titles_folders_and_branches_stay_text(fleet: Fleet):
    with open_window(["cat"]) as window:
        for session in (fleet.session("ended"), fleet.session("outside tmux", window.process.pid)):
            ran = fleet.laptop.run("open", session)
            assert shlex.split(ran.out)[3:] == [
                "terminal",
                "new",
                "mini",
                "--agent",
                "claude",
                "--resume",
                session,
                "--dir",
                str(fleet.mini.user / HOSTILE),
                "--attach",
            ]
        assert "leave it there" in ran.err


def test_a_terminal_that_is_attached_on_this_screen_is_focused(fleet: Fleet):
    environ = {name: value for name, value in fleet.laptop.environ.items() if name in ("HOME", "PYTHONPATH")}
    with open_user_tmux(PLAIN | environ) as tmux:
        tmux.start("new-session", "cat")
        _, pane = tmux.start("new-window", *fleet.laptop.words("terminal", "attach", "api"))
        with open_window([*tmux.words, "attach"]):
            until(
                "both are attached",
                lambda: tmux.run("list-clients") and ask(fleet.laptop, "open", terminal="api")["pids"],
            )
            assert fleet.laptop.ask("open", "api", TMUX=f"{tmux.socket},1,0")["focused"] == "tmux"
            assert tmux.run("list-clients", "-F", "#{pane_id}") == pane


@pytest.mark.parametrize(
    "host", ["127.0.0.1", pytest.param("::1", marks=pytest.mark.skipif(not has_ipv6(), reason="no IPv6 loopback"))]
)
def test_a_port_takes_more_connections_than_its_bound_with_half_close_on_the_loopback_only(fleet: Fleet, host: str):
    with open_server(host) as port, fleet.forwarded("api", port) as (local, _):
        texts = [os.urandom(3_000_000), *(os.urandom(at) for at in range(forward.CONNECTIONS_MAX + 16))]
        with ThreadPoolExecutor(len(texts)) as pool:
            assert list(pool.map(lambda text: exchange(host, local, text)[::-1], texts)) == texts
        tables = Path("/proc/net/tcp").read_text() + (Path("/proc/net/tcp6").read_text() if has_ipv6() else "")
        assert set(re.findall(rf"(\w+):{local:04X} 0+:0000 0A", tables)) <= {"0100007F", "0" * 24 + "01000000"}
    until("the port is closed", lambda: f":{local:04X} 00000000:0000 0A" not in Path("/proc/net/tcp").read_text())


def test_the_nodes_own_port_is_refused_and_a_port_of_this_machine_needs_no_forwarding(fleet: Fleet):
    with pytest.raises(NodeError, match="HiveMesh itself"):
        ask(
            fleet.laptop,
            "open.port",
            terminal="api",
            port=int(ask(fleet.mini, "status")["listen"][0].rpartition(":")[2]),
        )
    assert ask(fleet.mini, "open.port", terminal="api", port=3000)["local_port"] == 3000


def test_a_lost_right_cuts_open_connections_and_ends_the_command(fleet: Fleet):
    with (
        socket.create_server(("127.0.0.1", 0)) as listening,
        fleet.forwarded("api", listening.getsockname()[1]) as (local, command),
    ):
        with socket.create_connection(("127.0.0.1", local), 60) as connection, listening.accept()[0]:
            fleet.mini.ask("config", "set", "terminals.allow", "off")
            with pytest.raises(ConnectionResetError):
                connection.recv(1)
        with pytest.raises(OSError, match=r"reset|refused|not connected|Broken pipe"):
            exchange("127.0.0.1", local, b"x")
        assert command.wait(60) == 5
    fleet.mini.ask("config", "set", "terminals.allow", "mine")


def test_a_server_that_is_not_there_yet_is_reported_and_a_taken_port_refused(fleet: Fleet):
    with socket.socket() as idle:
        idle.bind(("127.0.0.1", 0))
        with fleet.forwarded("api", idle.getsockname()[1], "--local-port", str(free_port())) as (local, command):
            with pytest.raises(OSError, match=r"reset|not connected|Broken pipe"):
                exchange("127.0.0.1", local, b"x")
            assert b"forwarding" in command.stderr.readline()
            assert b"nothing accepts connections" in command.stderr.readline()
            with pytest.raises(NodeError, match="cannot be opened here"):
                ask(fleet.laptop, "open.port", terminal="api", port=1, local_port=local)


def test_put_prints_a_path_there_and_keeps_nothing_of_a_part(fleet: Fleet, tmp_path: Path):
    file = tmp_path / "Screen $(touch canary)\n.png"
    file.write_bytes(os.urandom(3_000_000))
    path = Path(fleet.laptop.run("terminal", "put", "api", str(file)).out.removesuffix("\n"))
    assert (path.parents[2], path.name, path.read_bytes()) == (
        fleet.mini.home,
        "Screen_touch_canary_.png",
        file.read_bytes(),
    )
    assert (
        Path(fleet.mini.ask("terminal", "put", "api", "-", "--name", "../../x", stdin="piped")["path"]).read_text()
        == "piped"
    )
    before = sorted(path.parents[1].iterdir())
    for size_bytes in (2, 4):
        with pytest.raises(NodeError, match="another size"):
            ask(fleet.laptop, "terminal.put", b"abc", terminal="api", file_name="a", bytes=size_bytes)
    assert sorted(path.parents[1].iterdir()) == before
    os.truncate(file, 1 << 40)
    assert fleet.laptop.fault("terminal", "put", "api", str(file), code=5)["reason"] == "limit"


@needs("bwrap")
def test_in_a_sandbox_the_port_is_its_own_and_the_file_is_readable(fleet: Fleet):
    fleet.mini.ask("config", "set", "tasks.sandbox", "require")
    id_ = fleet.open_shell("boxed", cwd=repository(fleet.laptop))
    fleet.mini.ask("config", "set", "tasks.sandbox", "off")
    with open_server("127.0.0.1") as outside:
        path = Path(
            ask(fleet.laptop, "terminal.put", b"from afar", terminal="boxed", file_name="a.txt", bytes=9)["path"]
        )
        fleet.types(id_, f"/usr/bin/python3 -m http.server -b 127.0.0.1 -d {path.parent} {outside}", "Serving HTTP")
        with fleet.forwarded("boxed", outside) as (local, _):
            assert exchange("127.0.0.1", local, b"GET /a.txt HTTP/1.0\r\n\r\n").endswith(b"\r\n\r\nfrom afar")
    with pytest.raises(NodeError, match="HiveMesh itself"):
        ask(fleet.laptop, "open.port", terminal="boxed", port=loopback.EGRESS_PORT)
    path.parents[1].rename(path.parents[2] / "was")
    path.parents[1].symlink_to(fleet.mini.user)
    with pytest.raises(NodeError, match="Not a directory"):
        ask(fleet.laptop, "terminal.put", b"x", terminal="boxed", file_name="canary", bytes=1)
    fleet.laptop.ask("terminal", "kill", id_)
    fleet.row(terminal=id_, status="ended")
    assert fleet.laptop.ask("open", "boxed")["command"].endswith(f"restart {id_[:12]}")
    assert fleet.laptop.fault("terminal", "put", "boxed", __file__, code=5)["reason"] == "ended"


@pytest.mark.parametrize("stopped", ["laptop", "mini"])
def test_a_node_stops_cleanly_under_open_connections(stopped: str, tmp_path: Path):
    with open_terminal_network(tmp_path) as network, socket.create_server(("127.0.0.1", 0)) as listening:
        fleet = Fleet(*network.mesh("laptop", "mini"), "", UserTmux("", {}))
        fleet.mini.ask("config", "set", "terminals.allow", "mine")
        with (
            fleet.forwarded(fleet.open_shell("api"), listening.getsockname()[1]) as (local, _),
            socket.create_connection(("127.0.0.1", local), 60) as near,
            listening.accept()[0] as far,
        ):
            near.sendall(b"x")
            assert far.recv(1) == b"x"
            assert getattr(fleet, stopped).end() == 0
            for end in (near, far):
                with pytest.raises(ConnectionResetError):
                    end.recv(1)
