"""The HTTP interface, called by this process and by curl in an agent's shell."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from openapi_schema_validator import validate as validate_reply

from tests.browser.fleet import Agent, shop, start_machines, wait_task
from tests.features.fleet import open_network
from tests.features.web.test_wrapped_routes import ROUTES
from tests.process.nodes import NEAR_S, Network, Node, git, repository, until
from tests.process.prompts import Session, reply, verb
from tests.process.terminals import needs_tmux, new, power_off, row_of
from tests.support.fakes.checkouts import write
from tests.support.fakes.http_client import Client
from tests.support.reference.replies import check_replies

needs_curl = pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
KEY = "ghp_" + "aB3dE5fG7h" * 4
PEM = "-----BEGIN PRIV" + "ATE KEY-----\n" + f"{'MIIEvQIBADANBgkq' * 4}\n" * 3 + "-----END PRIVATE KEY-----\n"


@dataclass
class World:
    network: Network
    laptop: Node
    mini: Node
    folder: Path
    here: Agent
    there: Agent
    script: Client
    page: Client

    def curl(self, token: str, path: str, body: object = None, *, agent: bool) -> tuple[int, Any]:
        """Call from a shell; an agent's is a child of a process that works in the project."""
        words = [
            "curl",
            "-sS",
            "--noproxy",
            "*",
            "-w",
            "\n%{http_code}",
            "-H",
            f"Authorization: Bearer {token}",
            f"http://{self.page.api}{path}",
        ]
        words += [] if body is None else ["-H", "Content-Type: application/json", "-d", json.dumps(body)]
        shell = ["sh", "-c", f'{"CLAUDECODE=1" * agent} "$@"; exit', "sh", *words]
        text, _, status = subprocess.run(
            shell, cwd=self.folder, capture_output=True, text=True, timeout=NEAR_S, check=True
        ).stdout.rpartition("\n")
        return int(status), json.loads(text)

    def prompt(self, command: str = "make deploy") -> tuple[subprocess.Popen[bytes], dict[str, Any]]:
        session = Session(self.laptop, self.folder)
        return session.prompt(command=command), session.item(self.laptop)


def new_page(node: Node) -> Client:
    return Client(node.facts["api"]).login(verb(node, "dashboard")["url"])


def start_world(network: Network) -> World:
    laptop, mini = start_machines(network, ("laptop", "mini"))
    folder, vault = shop(laptop), repository(mini, "vault")
    here = Agent(laptop, folder, "Fix the rounding").reply("It rounds now.").write("idle")
    there = Agent(mini, vault, "CANARY title").reply("CANARY words").write("idle")
    script, page = Client(laptop.facts["api"], (laptop.home / "run/api.token").read_text()), new_page(laptop)
    network.secrets |= {script.token, page.token}
    until("both sessions are listed", lambda: [row["status"] for row in verb(laptop, "fleet")] == ["your_turn"] * 2)
    return World(network, laptop, mini, folder, here, there, script, page)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("web")) as network:
        yield start_world(network)


def test_replies_have_the_shapes_of_the_commands_and_of_the_openapi_document(world: World):
    document = Client(world.page.api).get("/api/openapi.json")
    hook, _ = world.prompt()
    verb(world.laptop, "lesson.add", text="Prices are whole cents.")
    task = world.script.post("/api/tasks", node="mini", argv=["true"])["task"]
    wait_task(world.laptop, task)
    ids = {"session": world.here.id, "task": task, "lesson": verb(world.laptop, "hive.lessons")[0]["lesson"]}
    ids["message"] = "forgotten"
    queries = {"/api/search": "?text=rounds", "/api/messages/{message}": "?node=mini"}
    queries["/api/clone"] = f"?folder={repository(world.laptop, 'answers')}"
    for path, methods in document["paths"].items():
        if (
            "get" in methods
            and "{job}" not in path
            and path not in ("/api/events", "/metrics", "/api/phones", "/api/push", "/api/watch")
            and "{terminal}" not in path
            and path not in ("/api/tasks/{task}/diff", "/api/tasks/{task}/conversation")
        ):
            query = queries.get(path, "")
            schema = methods["get"]["responses"]["200"]["content"]["application/json"]["schema"]
            client = world.page if path in ("/api/start", "/api/clone") else world.script
            validate_reply(client.get(path.format(**ids) + query), schema | {"components": document["components"]})
    assert "only a paired phone" in world.script.request("GET", "/api/push").json["error"]["message"]
    for name, command in {"Session": "fleet", "Task": "task list", "InboxItem": "inbox"}.items():
        check_replies(name, *world.laptop.ask(*command.split()), *world.mini.ask(*command.split()))
    for path, name in {
        "sessions": "fleet",
        "peers": "peers",
        "tasks": "tasks",
        "inbox": "inbox",
        "hive/lessons": "hive.lessons",
    }.items():
        expected = verb(world.laptop, name)[0].keys() | {"actions"}
        if name == "hive.lessons":
            expected |= {"sentence", "evidence", "listed_as", "place", "use", "effect"}
        assert world.script.get(f"/api/{path}")[0].keys() | {"actions"} == expected
    assert [(row["name"], row["self"], row["sessions"] > 0) for row in world.script.get("/api/workers")] == [
        ("laptop", True, True),
        ("mini", False, True),
    ]
    assert [link["kind"] for link in world.script.get("/api/topology")["links"]] == ["direct"]
    assert world.script.get("/api/status")["api"] == world.page.api
    assert b"hivemesh_" in world.script.request("GET", "/metrics").body
    hook.kill()


def test_a_task_starts_in_a_project_and_its_output_and_diff_can_be_read(world: World):
    page, (project,) = world.page, world.page.get("/api/projects")
    assert (project["project"], project["folder"]) == ("shop", str(world.folder))
    for named in ("/etc", str(world.folder), "../shop"):
        assert page.request("POST", "/api/tasks", {"node": "mini", "argv": ["true"], "project": named}).status == 400
    assert page.request("POST", "/api/tasks", {"node": "mini", "argv": ["true"], "cwd": "/etc"}).status == 400
    program = (
        "import os; open('a.txt', 'a').write('two\\n'); os.write(1, b'x' + 'ä'.encode() * 200_000); "
        "os.write(2, b'\\xff')"
    )
    with page.events("tasks") as events:
        events.until("ready")
        task = page.post("/api/tasks", node="mini", argv=[sys.executable, "-c", program], project=project["key"])[
            "task"
        ]
        events.until("tasks", lambda data: any((row["task"], row["state"]) == (task, "done") for row in data["put"]))
    streams, found = {"stdout": b"", "stderr": b""}, {"next": 0, "done": False}
    while not found["done"]:
        found = page.get(f"/api/tasks/{task}/output?offset={found['next']}&wait=20")
        for piece in found["pieces"]:
            streams[piece["stream"]] += piece["data"].encode() if "data" in piece else b64decode(piece["data_b64"])
    assert streams == {"stdout": b"x" + "ä".encode() * 200_000, "stderr": b"\xff"}
    until("the result is here", lambda: [one["do"] for one in page.get(f"/api/tasks/{task}")["actions"]] == ["diff"])
    assert "\n one\n+two\n" in page.get(f"/api/tasks/{task}/diff")["diff"]


def test_the_event_of_a_token_has_its_name_beside_the_machines(world: World):
    world.laptop.run("dashboard", "token", "nightly")
    events = map(json.loads, world.laptop.run("self", "events", "--event", "token.issued", "--json").out.splitlines())
    assert ("laptop", "nightly") in [(one["name"], one["label"]) for one in events]


def test_only_a_page_names_a_folder_or_answers_for_a_clone(world: World):
    task = {"node": "mini", "argv": ["true"]}
    for more in ({"folder": str(world.folder)}, {"project": "shop", "install": "yes"}):
        assert world.script.request("POST", "/api/tasks", task | more).refusal == (403, "rights")
    for more in (
        {"folder": "."},
        {"folder": "/etc"},
        {"folder": str(world.folder / "missing")},
        {"folder": str(world.folder), "project": "shop"},
        {"project": "shop", "install": "maybe"},
    ):
        assert world.page.request("POST", "/api/tasks", task | more).status == 400
    assert world.page.request("POST", "/api/jobs", {"text": "A goal without a place."}).status == 400


def test_output_comes_while_a_task_runs_and_it_can_be_cancelled(world: World):
    task = world.script.post("/api/tasks", node="any", argv=["sh", "-c", "echo begun; exec sleep 600"])["task"]
    found = until(
        "there is output", lambda: (found := world.script.get(f"/api/tasks/{task}/output?wait=20"))["pieces"] and found
    )
    assert found == {
        "pieces": [{"stream": "stdout", "offset": 0, "data": "begun\n"}],
        "gaps": [],
        "next": 6,
        "done": False,
    }
    world.script.post(f"/api/tasks/{task}/cancel")
    wait_task(world.laptop, task, "cancelled")


def test_the_diff_of_a_session_on_another_machine_has_no_secrets_and_runs_no_program(world: World):
    vault, ran = world.there.cwd, world.mini.user / "ran"
    for name in ("diff.external", "diff.x.textconv", "filter.x.clean", "core.fsmonitor"):
        git(world.mini, vault, "config", name, f"touch {ran}")
    for name, text in {
        "a.txt": f"one\ntoken {KEY}\n{PEM}",
        "new.txt": "fresh\n",
        "rows.sql": "INSERT INTO people VALUES (1, 'hidden');\n",
        ".env": "PLAIN=hidden\n",
        ".gitattributes": "* diff=x filter=x\n",
    }.items():
        (vault / name).write_text(text)
    found = world.page.get(f"/api/sessions/{world.there.id}/diff")
    assert [word in found["diff"] for word in ("+fresh", "+token", KEY, "hidden", PEM.split("\n")[2])] == [
        True,
        True,
        False,
        False,
        False,
    ]
    assert (found["cut"], len(found["notes"]), ran.exists()) == (False, 1, False)
    (vault / "large.txt").write_text("a line of text\n" * 30_000)
    assert world.page.get(f"/api/sessions/{world.there.id}/diff")["cut"]


def test_an_answer_counts_only_for_the_digest_that_was_shown(world: World):
    with world.page.events("inbox") as events:
        events.until("ready")
        hook, item = world.prompt("make shown")
        row = events.until("inbox", lambda data: any(row["id"] == item["id"] for row in data["put"]))["put"][-1]
        assert [(one["do"], one["refused"]) for one in row["actions"]] == [
            ("allow", None),
            ("always", None),
            ("deny", None),
        ]
        path = f"/api/inbox/{item['id']}"
        assert world.page.request("POST", path, {"answer": "allow"}).status == 400
        assert world.page.request("POST", path, {"answer": "allow", "digest": "0" * len(row["digest"])}).refusal == (
            403,
            "changed",
        )
        world.page.post(path, answer="allow", digest=row["digest"])
        assert reply(hook) == {"behavior": "allow"}
        events.until("inbox", lambda data: row["key"] in data["drop"])


def test_a_text_that_only_http_has_read_does_not_count_as_shown_to_the_command_line(world: World):
    session = Session(world.laptop, world.folder)
    hook = session.prompt(command="echo harmless" + "\n" * 9_000 + "rm -rf build")
    cut = session.item(world.laptop, complete=False)
    with world.page.events("inbox") as events:
        events.until("inbox", lambda data: any(row["id"] == cut["id"] and row["complete"] for row in data["put"]))
    whole = next(row for row in world.script.get("/api/inbox") if row["id"] == cut["id"])
    assert not session.item(world.laptop)["complete"]
    world.page.post(f"/api/inbox/{cut['id']}", answer="allow", digest=whole["digest"])
    assert reply(hook) == {"behavior": "allow"}


@needs_curl
def test_an_agent_reads_only_its_own_project(world: World):
    task = world.script.post("/api/tasks", node="mini", argv=["echo", "CANARY"])["task"]
    paths = ["sessions", "tasks", "inbox", "projects", "workers", "search?text=words"]
    for path in (*paths, f"sessions/{world.here.id}/turns"):
        status, found = world.curl(world.script.token, f"/api/{path}", agent=True)
        assert (status, "CANARY" in str(found)) == (200, False), path
    assert "It rounds now." in str(found)
    paths = [
        "events",
        "ready",
        *(f"sessions/{world.there.id}{end}" for end in ("", "/turns", "/conversation", "/diff")),
        *(f"tasks/{task}{end}" for end in ("", "/output", "/conversation", "/diff")),
    ]
    for path in paths:
        assert world.curl(world.script.token, f"/api/{path}", agent=True)[1]["error"]["reason"] == "agent_caller", path
    assert "CANARY" in str(world.script.get(f"/api/sessions/{world.there.id}/turns"))


def test_a_code_works_once_and_only_hashes_are_kept(world: World):
    found = world.laptop.ask("dashboard")
    assert list(found) == ["url"]
    assert found["url"].startswith(f"http://{world.page.api}/#code=")
    page, code = world.page.login(found["url"]), found["url"].rpartition("=")[2]
    assert Client(page.api).request("POST", "/api/login", {"code": code}).refusal == (401, "code")
    named = world.laptop.ask("dashboard", "token", "prometheus")["token"]
    assert not [secret for secret in (page.token, code, named) if secret.encode() in world.laptop.bytes_at_rest()]
    assert (world.laptop.home / "run/api.token").stat().st_mode & 0o777 == 0o600
    with page.events("status") as events:
        verb(world.laptop, "dashboard.revoke", token=page.get("/api/me")["id"])
        assert list(events)[-1] == ("end", {"reason": "revoked"})
    assert page.request("GET", "/api/status").status == 401


def test_a_yes_to_one_question_about_a_task_answers_no_other(world: World):
    folder = repository(world.laptop, "asking")
    write(folder, {".hivemesh/setup": "#!/bin/sh\ntrue\n", ".env": "PLAIN=hidden\n"})
    task = {"node": "mini", "argv": ["true"], "folder": str(folder)}
    assert world.page.request("POST", "/api/tasks", task | {"agreed": ["all"]}).status == 400
    for agreed in ([], ["needs_yes"], ["setup"]):
        assert world.page.request("POST", "/api/tasks", task | {"agreed": agreed}).refusal == (403, "untracked")
    wait_task(world.laptop, world.page.post("/api/tasks", **task, agreed=["untracked", "setup"])["task"])


def refused_routes(world: World, task: str) -> set[str]:
    """Check the replies of the wrapped routes of a task against the document; returns the operations that refused."""
    document, refused = world.page.get("/api/openapi.json"), set()
    for operation, (method, path) in ROUTES.items():
        if "{task}" in path:
            answer = world.page.request(method.upper(), path.format(task=task), {} if method == "post" else None)
            responses = document["paths"][path][method]["responses"]
            declared = responses.get(str(answer.status), document["components"]["responses"]["Error"])
            validate_reply(
                answer.json, declared["content"]["application/json"]["schema"] | {"components": document["components"]}
            )
            if answer.status != 200:
                refused.add(operation)
    return refused


def test_the_wrapped_routes_of_a_run_reply_as_declared(world: World):
    words = ("run", "mini", "--detach", "--", "sh", "-c", "echo made | tee made.txt")
    task = world.laptop.ask(*words, cwd=repository(world.laptop, "of-run"))["task"]
    wait_task(world.laptop, task)
    assert refused_routes(world, task) == set()


@needs_tmux
@pytest.mark.parametrize(("machine", "refused"), [("laptop", {"logs", "diff", "apply"}), ("mini", {"logs"})])
def test_the_wrapped_routes_of_a_terminal_reply_as_declared(world: World, machine: str, refused: set[str]):
    """A terminal has no log, and one in the person's own folder has no changes of its own."""
    laptop = world.laptop
    verb(world.mini, "config.set", key="terminals.allow", value="mine")
    try:
        terminal = new(
            laptop, *[machine] * (machine == "mini"), "--agent", "shell", cwd=repository(laptop, f"on-{machine}")
        )
        until("it is listed", lambda: row_of(laptop, terminal, without_git=True))
        for tree in world.mini.home.glob(f"tasks/{terminal[:16]}*/tree"):
            write(tree, {"typed.txt": "typed\n"})
        assert refused_routes(world, terminal) == refused
    finally:
        power_off(getattr(world, machine))
