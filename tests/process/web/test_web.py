"""The HTTP interface of whole nodes, called by this process, by curl in an agent's shell, and by browsers."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.web.test_web import World, start_world
from tests.process.nodes import NEAR_S, open_network, until
from tests.support.fakes.http_client import Client


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("web")) as network:
        yield start_world(network)


def test_a_socket_that_an_agents_process_shares_is_refused(world: World):
    hook, item = world.prompt()
    body = json.dumps({"answer": "allow", "digest": item["digest"]})
    head = (
        f"POST /api/inbox/{item['id']} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {world.page.token}\r\n"
        "Connection: close\r\n"
    )
    with (
        socket.create_connection(("127.0.0.1", int(world.page.api.rpartition(":")[2])), NEAR_S) as shared,
        subprocess.Popen(
            ["sh", "-c", "echo; read line"],
            env={"CLAUDECODE": "1"},
            pass_fds=[shared.fileno()],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as holder,
    ):
        holder.stdout.readline()
        shared.sendall(f"{head}Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        assert b"agent_caller" in b"".join(iter(lambda: shared.recv(4096), b""))
    hook.kill()


def arguments_of_all_processes() -> bytes:
    return subprocess.run(["ps", "-eww", "-o", "args"], capture_output=True, check=True).stdout


def test_relay_serve_takes_a_port_and_a_token_and_the_node_keeps_it_in_no_argument(tmp_path: Path):
    with open_network(tmp_path) as network:
        node, token = network.node("laptop"), f"chosen-{os.urandom(8).hex()}"
        network.secrets.add(token)
        node.process = node.begin(
            "--json",
            "claudectl",
            "relay",
            "serve",
            "--http-port",
            "0",
            "--auth-token",
            token,
            "--listen",
            "127.0.0.1:0",
            "--no-discovery",
        )
        client = Client(node.first_line()["api"], token)
        assert (client.get("/api/sessions"), len(client.get("/api/workers"))) == ([], 1)
        assert client.get("/api/me")["kind"] == "script"
        assert Client(client.api, "wrong").request("GET", "/api/sessions").status == 401
        assert token.encode() not in arguments_of_all_processes()
        node.ask("join", network.node("mini").up().ask("invite", "--trust")["link"])
        until("it has opened again", lambda: node.peer("mini"))
        assert len(client.get("/api/workers")) == 2
        node.process.terminate()
        assert "other users can see --auth-token" in node.finish(node.process).err
