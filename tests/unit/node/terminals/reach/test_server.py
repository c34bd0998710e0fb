"""Files and ports of terminals and tasks, as their machine serves them."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from node.base.messages.reach import REACH_MESSAGES, Accepted, Connect, FindSession, Piece, PutFile, SessionPlace
from node.base.messages.tasks import KIND_RUN
from node.terminals import user_tmux
from node.terminals.reach import loopback, task_ports
from node.terminals.reach.commands import resume_words
from node.terminals.reach.remote import receive, send
from node.terminals.reach.server import ReachServer
from tests.support.fakes.terminals import BOX, DESK, LAPTOP, MINI, SESSION, Site, arriving, cause_of, returning


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as made:
        yield made


@pytest.fixture
def port(listener: socket.socket, monkeypatch) -> int:
    """The port of a server that counts as another program's."""
    monkeypatch.setattr(loopback, "own_ports", set)
    return listener.getsockname()[1]


def ask(site: Site, nursery: trio.Nursery, sender, request):
    incoming, channel = arriving(sender, REACH_MESSAGES.encode(request))
    server = ReachServer(site.panes, site.home, returning(SessionPlace(False, b"/shop")), lambda *_: None)
    nursery.start_soon(server.serve, incoming)
    return channel


def stored(site: Site) -> list[str]:
    return [file.name for file in site.home.glob("put/*/*")]


async def test_files_ports_and_folders_need_their_rights_and_a_running_terminal(site: Site, nursery, port: int):
    agent, ended = await site.add("claude"), await site.add(state="done")
    for sender, request, cause in (
        (DESK, FindSession("claude", SESSION), "role"),
        (BOX, PutFile(agent, b"a", 1), "not_named"),
        (BOX, Connect(agent, port, True), "not_named"),
        (BOX, Connect(ended, port, True), "ended"),
        (BOX, Connect(await site.add(state="starting"), port, True), "starting"),
        (LAPTOP, Connect(agent, port, True), ""),
    ):
        assert await cause_of(receive(ask(site, nursery, sender, request), object)) == cause


async def test_a_port_of_the_node_is_not_forwarded_nor_the_machines_own_for_a_sandbox(site: Site, nursery, listener):
    port = listener.getsockname()[1]
    for facts, cause in (({}, "own_port"), ({"sandboxed": True}, "ended")):
        request = Connect(await site.add(**facts), port, True)
        assert await cause_of(receive(ask(site, nursery, BOX, request), object)) == cause


async def test_a_connection_ends_with_the_right(site: Site, nursery, port: int):
    channel = ask(site, nursery, BOX, Connect(await site.add(), port, False))
    await receive(channel, Accepted)
    site.access = replace(site.access, allow="off")
    site.terminals.wake()
    with trio.fail_after(5):
        assert await cause_of(receive(channel, Piece))


async def test_a_task_opens_only_its_own_ports_and_only_to_its_requester(site: Site, nursery, port: int, monkeypatch):
    monkeypatch.setattr(task_ports, "port_holder", lambda _: SimpleNamespace(pid=os.getpid()))
    run = {"spec": {"kind": KIND_RUN, "terminal": None}, "task": {"terminal": None}}
    boxs, laptops, desks = [await site.add(opener=opener, **run) for opener in (BOX, LAPTOP, DESK)]
    for sender, id_, cause in (
        (DESK, desks, "role"),
        (LAPTOP, boxs, "ended"),
        (BOX, await site.add("claude"), "ended"),
        (BOX, boxs, "no_server"),
        (LAPTOP, laptops, ""),
        (MINI, boxs, ""),
    ):
        assert await cause_of(receive(ask(site, nursery, sender, Connect(f"task:{id_}", port, False)), object)) == cause


@pytest.mark.parametrize(
    ("data", "allow", "names"), [(b"ab", "ask", ["b"]), (b"a", "ask", []), (b"abc", "ask", []), (b"ab", "off", [])]
)
async def test_a_file_is_kept_only_whole_in_its_store_and_while_the_right_lasts(
    site: Site, data: bytes, allow: str, names: list[str]
):
    async with trio.open_nursery() as nursery:
        channel = ask(site, nursery, BOX, PutFile(await site.add(), b"../b", 2))
        await receive(channel, Accepted)
        site.access = replace(site.access, allow=allow)
        for piece in (data, b""):
            await send(channel, Piece(piece))
    assert stored(site) == names


async def test_a_forwarded_port_listens_only_on_the_loopback():
    for one in loopback.listen(0, or_any=False):
        async with one:
            assert one.socket.getsockname()[0] in ("127.0.0.1", "::1")


def test_a_command_to_resume_has_no_foreign_option_or_shell_word():
    assert resume_words("claude", "--help", "/shop", None, has_terminals=True) == []
    assert resume_words("claude", SESSION, "/a; b", None, has_terminals=False)[-1].startswith("cd '/a; b' && ")


@pytest.mark.parametrize(("is_confined", "listener", "found"), [(False, 5, "/s"), (True, 5, ""), (False, 6, "")])
def test_a_tmux_in_a_sandbox_and_a_socket_that_was_taken_over_are_left_alone(
    monkeypatch, is_confined: bool, listener: int, found: str
):
    monkeypatch.setattr(user_tmux, "process_table", lambda: SimpleNamespace(name=lambda _: "tmux: server"))
    monkeypatch.setattr(user_tmux, "ancestors", lambda _: [5])
    monkeypatch.setattr(user_tmux, "unix_listeners", lambda _: ["/s"])
    monkeypatch.setattr(user_tmux, "is_confined", lambda _: is_confined)
    monkeypatch.setattr(user_tmux, "listener_of", lambda _: listener)
    assert user_tmux.server_socket(9) == found
