"""The HTTP interface of whole nodes, called by this process, by curl in an agent's shell, and by browsers."""

from __future__ import annotations

import json
import os
import pty
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.browser.fleet import Agent, shop, start_machines
from tests.fakes.browser import Browser, needs_browser, open_browser
from tests.fakes.http_client import Client
from tests.fakes.ports import free_port
from tests.features.web.test_web import World, needs_curl, new_page, start_world
from tests.process.nodes import NEAR_S, open_network, until
from tests.process.prompts import reply, verb


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("web")) as network:
        yield start_world(network)


def test_a_yes_to_one_question_about_a_task_answers_no_other(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, ben = network.node("laptop").up("--api", "127.0.0.1:0"), network.node("ben").up()
        network.pair(laptop, ben, "--for", "ben")
        folder, page = shop(laptop), new_page(laptop)
        (folder / ".hivemesh").mkdir()
        (folder / ".hivemesh/setup").write_text("#!/bin/sh\ntrue\n")
        (folder / ".env").write_text("PLAIN=hidden\n")
        (laptop.user / ".claude/sessions").mkdir(parents=True, exist_ok=True)
        Agent(laptop, folder, "Work").write("idle")
        task, agreed = (
            {
                "node": "ben",
                "argv": ["true"],
                "project": until("it is listed", lambda: page.get("/api/projects"))[0]["key"],
            },
            [],
        )
        assert page.request("POST", "/api/tasks", task | {"agreed": ["all"]}).status == 400
        for reason in ("needs_yes", "untracked", "setup"):
            assert page.request("POST", "/api/tasks", task | {"agreed": agreed}).refusal == (403, reason)
            agreed.append(reason)
        page.post("/api/tasks", **task, agreed=agreed)


def test_a_machine_that_cannot_make_temporary_files_outlives_a_request_for_a_diff(tmp_path: Path):
    with open_network(tmp_path) as network:
        mini = network.node("mini")
        (temporary := mini.user / "temporary").mkdir()
        mini.environ["TMPDIR"] = str(temporary)
        laptop, _ = start_machines(network, ("laptop", mini))
        there, page = Agent(mini, shop(mini), "Work").write("idle"), new_page(laptop)
        until("the diff is there", lambda: page.request("GET", f"/api/sessions/{there.id}/diff").status == 200)
        shutil.rmtree(temporary)
        assert "mini shows no changes" in page.request("GET", f"/api/sessions/{there.id}/diff").json["error"]["message"]
        assert verb(mini, "status")


def privileged(world: World, item: dict[str, Any]) -> dict[str, dict[str, object]]:
    lesson = verb(world.laptop, "hive.teach", text=f"Deploy with care, {item['id'][:6]}.")["lesson"]
    return {
        f"/api/inbox/{item['id']}": {"answer": "allow", "digest": item["digest"]},
        f"/api/sessions/{world.here.id}/say": {"text": "go on"},
        f"/api/hive/lessons/{lesson}/accept": {"content": world.page.get(f"/api/hive/lessons/{lesson}")["content"]},
        f"/api/hive/lessons/{lesson}/forget": {},
        "/api/tasks": {"node": "mini", "argv": ["true"], "yes": True},
    }


@needs_curl
def test_privileged_actions_pass_only_from_a_persons_process_with_a_pages_token(world: World):
    hook, item = world.prompt()
    actions = privileged(world, item)
    for path, body in actions.items():
        status, found = world.curl(world.page.token, path, body, agent=True)
        assert (status, found["error"]["reason"]) == (403, "agent_caller"), path
        assert path == "/api/tasks" or world.script.request("POST", path, body).refusal == (403, "rights")
    assert world.script.request(
        "POST", f"/api/inbox/{item['id']}", {"answer": "deny", "digest": item["digest"]}
    ).refusal == (403, "rights")
    code = verb(world.laptop, "dashboard")["url"].rpartition("=")[2]
    assert world.curl("", "/api/login", {"code": code}, agent=True)[1]["error"]["reason"] == "agent_caller"
    assert world.laptop.fault("dashboard", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
    assert hook.poll() is None
    for path, body in actions.items():
        status, found = world.curl(world.page.token, path, body, agent=False)
        # Nothing has installed hooks here, which a message to a session needs.
        assert status in (200, 201) or (path.endswith("/say") and "hivemesh init" in str(found)), found
    assert reply(hook) == {"behavior": "allow"}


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


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Browser]:
    with open_browser(tmp_path, light=True) as opened:
        yield opened


@needs_browser
def test_a_terminal_opens_the_page_through_a_private_file(world: World, browser: Browser, tmp_path: Path):
    (tmp_path / "xdg-open").write_text(f'#!/bin/sh\necho "$@" > {tmp_path}/opened\n')
    (tmp_path / "xdg-open").chmod(0o755)
    master, terminal = pty.openpty()
    environ = world.laptop.environ | {"DISPLAY": ":77", "PATH": f"{tmp_path}:{os.defpath}"}
    subprocess.run(
        world.laptop.words("dashboard"),
        env=environ,
        stdin=terminal,
        stdout=terminal,
        stderr=terminal,
        timeout=NEAR_S,
        check=True,
    )
    said = os.read(master, 4096).decode()
    os.close(master)
    os.close(terminal)
    opened = Path(
        until("it was opened", lambda: (tmp_path / "opened").exists() and (tmp_path / "opened").read_text().strip())
    )
    assert (opened.stat().st_mode & 0o777, said.split()[0] in opened.read_text()) == (0o600, True)
    browser.call("/url", url=opened.as_uri())
    token = until(
        "the page has its token", lambda: browser.evaluate("Object.values(sessionStorage).join().match(/hmt_[\\w-]+/)")
    )[0]
    assert not [
        secret
        for secret in (token, said.split()[0].rpartition("=")[2])
        if secret.encode() in arguments_of_all_processes()
    ]


def test_named_tokens_outlast_a_restart_but_not_a_copy_of_the_home(tmp_path: Path):
    with open_network(tmp_path) as network:
        node = network.node("laptop").up("--api", f"127.0.0.1:{free_port()}")
        api, page = node.facts["api"], new_page(node)
        reader = Client(api, node.ask("dashboard", "token", "prometheus")["token"])
        assert reader.request("POST", "/api/tasks", {"node": "any", "argv": ["true"]}).refusal == (403, "rights")
        node.kill()
        shutil.copytree(node.home, tmp_path / "copy", ignore=shutil.ignore_patterns("*.sock"))
        node.up("--api", api)
        assert (reader.request("GET", "/metrics").status, page.request("GET", "/api/me").status) == (200, 401)
        assert [row["name"] for row in node.ask("dashboard", "tokens")] == ["prometheus", "api.token"]
        node.run("dashboard", "revoke", "prometheus")
        node.end()
        assert not (node.home / "run/api.token").exists()
        shutil.copytree(tmp_path / "copy", node.home, dirs_exist_ok=True)
        node.up("--api", api)
        assert reader.request("GET", "/metrics").status == 401


def test_a_stated_port_that_is_taken_gives_a_warning(tmp_path: Path):
    with open_network(tmp_path) as network, socket.create_server(("127.0.0.1", 0)) as taken:
        node = network.node("laptop")
        facts = node.ask(
            "up", "-d", "--listen", "127.0.0.1:0", "--no-discovery", "--api", f"127.0.0.1:{taken.getsockname()[1]}"
        )
        try:
            assert facts["api"] is None
            assert [
                one
                for one in facts["warnings"]
                if f"pid {os.getpid()}" in one and one in node.ask("status")["warnings"]
            ]
            assert not (node.home / "run" / "api.json").exists(), "no token is offered for the port of another program"
        finally:
            node.run("down")
        assert node.fault("up", "-d", "--api", "0.0.0.0:0", code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        assert node.up().facts["api"] is None
        assert node.fault("dashboard", code=5)["reason"] == "api_off"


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


def test_a_node_loads_no_web_framework_before_a_connection():
    program = (
        "import sys, node.app; assert not {'quart', 'hypercorn', 'werkzeug', 'node.web.service'} & sys.modules.keys()"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=NEAR_S)
