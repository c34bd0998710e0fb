"""Both ends of the hooks' socket talk only to a process of their own user."""

from __future__ import annotations

import json
import os
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.clock import read_clock
from node.hooks import client, server


@pytest.mark.parametrize("is_own", [True, False])
async def test_the_node_takes_no_report_of_another_user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_own: bool):
    monkeypatch.setattr(server, "peer_of", lambda _: (os.getuid() + (not is_own), 0))
    hooks, seen = server.Hooks(SimpleNamespace(), read_clock, str(tmp_path)), []
    hooks.observe(seen.append)
    ours, theirs = socket.socketpair()
    with ours, trio.fail_after(10):
        ours.sendall(json.dumps({"agent": "claude", "name": "Stop", "session": "s1"}).encode() + b"\n")
        await hooks.serve(trio.SocketStream(trio.socket.from_stdlib_socket(theirs)))
    assert len(seen) == is_own


@pytest.mark.parametrize("is_own", [True, False])
def test_a_hook_sends_no_call_to_another_user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_own: bool):
    monkeypatch.setattr(client, "peer_of", lambda _: (os.getuid() + (not is_own), 0))
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("hooks.sock")
        listener.listen()
        client.NodeClient("hooks.sock").tell({"command": "canary"})
        with listener.accept()[0] as connection:
            assert (b"canary" in connection.recv(4096)) == is_own
