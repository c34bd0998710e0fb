"""Finding the other end of a TCP connection."""

from __future__ import annotations

import os
import socket
import sys
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.system.port_owner import port_holder, shows_sockets
from node.cli.commands.dashboard.command import check_listener
from node.web.socket_owner import Peer, find_peer

CLIENT, SERVER = ("127.0.0.1", 0x1111), ("127.0.0.1", 0x2222)
NOBODY = "nobody" if sys.platform == "linux" else "no process of yours"


def make_proc(folder: Path, row: str, *processes: tuple[int, str, int, int, bool]) -> str:
    """Each process is its id, name, user, parent, and whether it shows its open files."""
    for name in ("self", "net"):
        (folder / name).mkdir()
    (folder / "self/stat").touch()
    (folder / "net/tcp").write_text(f"sl local_address\n0: {row}\n")
    for pid, name, uid, parent, shows in processes:
        (folder / str(pid) / ("fd" if shows else "")).mkdir(parents=True)
        (folder / f"{pid}/status").write_text(
            f"Name:\t{name}\nState:\tS (sleeping)\nPPid:\t{parent}\nUid:\t{uid}\t{uid}\n"
        )
    return str(folder)


def client_row(uid: int = 1000, inode: int = 77) -> str:
    return f"0100007F:1111 0100007F:2222 01 0:0 0:0 0 {uid} 0 {inode}"


@pytest.mark.skipif(not shows_sockets(), reason="needs /proc")
def test_a_real_connection_leads_to_this_process():
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as client:
        addresses = client.getsockname(), listener.getsockname()
        assert find_peer(*addresses, os.getuid()) == Peer("own", (os.getpid(),))
        check_listener(*listener.getsockname())
        client.close()
        assert find_peer(*addresses, os.getuid()) == Peer("unknown")


@pytest.mark.parametrize(
    ("row", "place"),
    [("", "unknown"), (client_row(inode=0), "unknown"), (client_row(), "unknown"), (client_row(uid=1001), "foreign")],
)
def test_a_socket_without_a_known_process_is_nobodys(tmp_path: Path, row: str, place: str):
    proc = make_proc(tmp_path, row, (5, "bash", 1000, 1, True), (6, "sshd", 1000, 5, False))
    assert find_peer(CLIENT, SERVER, 1000, proc) == Peer(place)


def test_only_an_address_that_this_machine_lacks_is_remote(tmp_path: Path):
    proc = make_proc(tmp_path, "")
    assert [
        find_peer((host, 1), SERVER, 1000, proc).place for host in ("203.0.113.7", "127.9.9.9", "::ffff:127.0.0.1")
    ] == ["remote", "unknown", "unknown"]


def test_behind_ssh_every_process_that_hides_its_files_is_checked(tmp_path: Path):
    processes = (
        (4, "sshd", 0, 1, False),
        (5, "sshd", 1000, 4, False),
        (6, "bash", 1000, 5, True),
        (7, "hider", 1000, 6, False),
        (8, "other", 1001, 1, False),
    )
    assert sorted(find_peer(CLIENT, SERVER, 1000, make_proc(tmp_path, client_row(), *processes)).pids) == [5, 7]


def test_a_socket_that_is_closed_during_the_search_is_not_taken_for_that_of_ssh(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    proc = make_proc(tmp_path, client_row(), (4, "sshd", 0, 1, False), (5, "sshd", 1000, 4, False))
    monkeypatch.setattr(
        "node.web.socket_owner.has_open",
        lambda *_: not (tmp_path / "net/tcp").write_text(f"0: {client_row(inode=0)}\n"),
    )
    assert find_peer(CLIENT, SERVER, 1000, proc) == Peer("unknown")


def test_the_code_is_not_sent_to_another_users_listener(tmp_path: Path):
    proc = make_proc(tmp_path, f"0100007F:2222 00000000:0000 0A 0:0 0:0 0 {os.getuid() + 1} 0 77")
    for port, who in ((SERVER[1], "another user"), (1, NOBODY)):
        with pytest.raises(Refused, match=who):
            check_listener("127.0.0.1", port, proc)


def test_without_proc_the_holder_is_found_or_the_connection_is_nobodys(tmp_path: Path):
    """As on macOS: psutil lists the sockets of each process."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(server := listener.getsockname()) as client,
    ):
        addresses = client.getsockname(), server
        assert find_peer(*addresses, os.getuid(), str(tmp_path)) == Peer("own", (os.getpid(),))
        assert find_peer(*addresses, os.getuid() + 12345, str(tmp_path)) == Peer("unknown")
        check_listener(*server, str(tmp_path))
        assert port_holder(server[1], proc=str(tmp_path)).pid == os.getpid()
    with pytest.raises(Refused, match=NOBODY):
        check_listener(*server, str(tmp_path))


def test_a_socket_with_the_same_port_and_another_server_is_not_the_caller(tmp_path: Path):
    proc = make_proc(tmp_path, client_row(), (5, "curl", 1000, 1, True))
    (tmp_path / "5/fd/3").symlink_to("socket:[77]")
    assert find_peer(CLIENT, SERVER, 1000, proc) == Peer("own", (5,))
    assert find_peer(CLIENT, ("127.0.0.1", 0x3333), 1000, proc) == Peer("unknown")
