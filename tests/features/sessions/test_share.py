"""Shares: Ana has the laptop and mini, Ben the desk. The project is on mini, and Ana types on the laptop."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any

import apsw
import pytest

from mesh.records.kinds import GRANT
from mesh.records.kinds import SESSION as SESSION_KIND
from mesh.replica.store import records_of
from node.base.home.paths import find_home
from node.cli.client import NodeError, call
from tests.features.fleet import open_network
from tests.features.sessions.test_fleet import Agent
from tests.process.nodes import Network, Node, git, repository, until
from tests.support.fakes.http_client import Client
from tests.support.fakes.transcripts import claude_usage

PROJECT, SESSION, QUESTION = "canary-project", "canary-session", "how are prices rounded?"
GUIDE = "# Shop\n\n## How prices are rounded\n\nPrices are whole cents, rounded half up, says canary-quote.\n"
STATUS = {PROJECT, SESSION}
DETAIL = STATUS | {"canary-title", "canary-folder", "canary-branch", "canary-model", "canary-command"}
COST = DETAIL | {"987654321"}
CANARIES = COST | {"canary-words", "canary-vault", "canary-quote", "canary-label"}


@dataclass
class World:
    laptop: Node
    mini: Node
    desk: Node
    agent: Agent


def op(node: Node, verb: str, /, **args: object) -> Any:
    return call(find_home(str(node.home), {}), verb, args)


def canaries(text: object) -> set[str]:
    return {one for one in CANARIES if (one.encode() in text if isinstance(text, bytes) else one in str(text))}


def fleet(node: Node) -> Any:
    """Return the first list that lacks no machine's answer."""

    def whole() -> Any:
        notes: list[object] = []
        rows = call(find_home(str(node.home), {}), "fleet", {"all": True}, on_event=notes.append)
        return not notes and [rows]

    return until("every machine answers", whole)[0]


def asked(node: Node, project: str = PROJECT) -> Any:
    try:
        return op(node, "share.index.ask", project=project, question=QUESTION, limit=5, node="mini")
    except NodeError as error:
        return error.exit_code, error.reason, error.message, error.hint


def records(node: Node, kind: int) -> list[bytes]:
    with closing(apsw.Connection(str(node.home / "mesh.db"), flags=apsw.SQLITE_OPEN_READONLY)) as reader:
        reader.set_busy_timeout(20_000)
        return [record.wire for record, _ in records_of(reader, kind, 0)]


def change(world: World, verb: str, **args: object) -> None:
    """Change a share on the laptop. Only if mini has not confirmed it, as on a very busy machine, may it
    take longer.
    """
    if any(one["state"] != "confirmed" for one in op(world.laptop, verb, project=PROJECT, **args)["machines"]):
        until("mini has it", lambda: op(world.mini, "share.list") == op(world.laptop, "share.list"))


def make_world(network: Network) -> World:
    laptop, mini, desk = nodes = [network.node(name) for name in ("laptop", "mini", "desk")]
    for node in nodes:
        node.up(*["--api", "127.0.0.1:0"] * (node is desk), wait=False)
    (mini.user / "canary-folder").mkdir()
    shop = repository(mini, f"canary-folder/{PROJECT}")
    (shop / "README.md").write_text(GUIDE)
    for words in ("checkout -qb canary-branch", "add -A", "commit -qm guide"):
        git(mini, shop, *words.split())
    agent = Agent(mini, SESSION, shop, "canary-words")
    made = agent.transcript
    made.branch, made.model = "canary-branch", "canary-model"
    made.title("canary-title")
    made.prompt("canary-words")
    made.call("Bash", {"command": "make canary-command"}, usage=claude_usage(10, 5, 987654321), text="canary-words")
    made.write(mini.user / ".claude")
    agent.report("waiting", waitingFor="permission prompt")
    Agent(mini, "canary-vault", repository(mini, "vault"), "canary-vault")
    for node in nodes:
        node.facts = node.first_line()
    for name in (PROJECT, "vault"):
        mini.run("share", "index", "build", str(shop), "--project", name)
    op(mini, "share.add.outsider", project=PROJECT, label="canary-label")
    network.pair(laptop, mini)
    network.pair(laptop, desk, "--for", "ben")
    until("all are linked", lambda: mini.sees(desk) and desk.sees(mini))
    until("Ana sees every canary", lambda: canaries(fleet(laptop)) == CANARIES - {"canary-quote", "canary-label"})
    return World(laptop, mini, desk, agent)


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("share")) as network:
        yield make_world(network)


@pytest.fixture
def world(running: World) -> Iterator[World]:
    yield running
    with suppress(NodeError):
        change(running, "share.remove")
    assert canaries(running.desk.bytes_at_rest()) == set()


def test_another_person_stores_records_of_grants_and_sessions_without_their_names(world: World) -> None:
    until("the records have arrived", lambda: records(world.desk, GRANT) and records(world.desk, SESSION_KIND))
    (row,) = until("Ana's other machine lists the grant", lambda: op(world.laptop, "access.list"))
    assert (row["project"], row["label"]) == (PROJECT, "canary-label")
    assert (op(world.desk, "access.list"), canaries(world.desk.bytes_at_rest())) == ([], set())


def test_each_level_shows_its_fields_and_unshare_ends_it_at_the_next_request(world: World) -> None:
    desk = world.desk
    missing = asked(desk, "never-existed")
    assert (fleet(desk), asked(desk), missing[:2]) == ([], missing, (5, "not_found"))
    for see, visible in (("cost", COST), ("detail", DETAIL), (None, STATUS)):
        change(world, "share.add", person="ben", see=see)
        (row,) = until("Ben knows that Ana shares", lambda: fleet(desk))
        assert (canaries(row), row["name"], row["see"]) == (visible, "mini", see or "status")
    assert canaries(asked(desk)) == {PROJECT, "canary-quote"}
    assert asked(desk, "vault") == missing
    change(world, "share.remove", person="ben")
    assert (fleet(desk), asked(desk)) == ([], missing)
    events = [
        (row["event"], row["person"])
        for row in world.laptop.lines("self", "events")
        if row["event"].startswith("share.")
    ]
    assert events[-2:] == [("share.added", "ben"), ("share.removed", "ben")]
    assert "person=ben machine=desk outcome=answered" in world.mini.run("self", "events").out


def test_a_shared_session_takes_no_message_or_file_from_the_other_persons_page(world: World) -> None:
    change(world, "share.add", person="ben", see="cost")
    until("Ben knows that Ana shares", lambda: fleet(world.desk))
    page = Client(world.desk.facts["api"]).login(op(world.desk, "dashboard")["url"])
    for route, body in (("say", {"text": "/compact"}), ("files", {"name": "a", "bytes": 2, "data_b64": "aGk="})):
        assert page.request("POST", f"/api/sessions/{SESSION}/{route}", body).status == 400
    assert not (world.mini.home / "put").exists()


def test_an_agent_shares_nothing_and_asks_only_about_its_project(world: World) -> None:
    for words in (f"share add {PROJECT} --with ben", "share index ask vault prices --machine mini"):
        code, said = world.agent.run(f"--json {words}")
        assert (code, json.loads(said)["error"]["reason"]) == (5, "agent_caller")
    assert "canary-quote" in world.agent.run(f"share index ask {PROJECT} prices --machine mini")[1]
    ask = ("share", "index", "ask", PROJECT, "--machine", "mini")
    assert "canary-quote" in world.laptop.run(*ask, "tariffs", "--also", "prices").out
    closest = world.laptop.run(*ask, "tariffs customs duties prices")
    assert closest.out == ""
    assert all(text in closest.err for text in ("closest passages", "canary-quote", "never uses: tariffs"))


def test_mistakes_are_named(world: World) -> None:
    for verb, args, said in (
        ("share.add", {"person": "nobody-here"}, "nobody in this mesh"),
        ("share.add", {"person": "ben", "see": "all"}, "must be one of"),
        ("share.add", {"person": "ben", "project": "../x"}, "not a project name"),
        ("share.remove", {}, "not shared with anybody"),
        ("share.index.ask", {"node": "mini", "question": " ", "limit": 1}, "empty"),
        (
            "share.index.ask",
            {"node": "mini", "question": "\ud800\0 x", "limit": 1, "project": "none"},
            "no index on mini",
        ),
    ):
        with pytest.raises(NodeError, match=said):
            op(world.laptop, verb, **{"project": PROJECT} | args)


def test_a_share_lets_a_person_look_but_not_answer_say_or_read(world: World) -> None:
    laptop, desk = world.laptop, world.desk
    assert "from all your machines" in laptop.run("share", "add", PROJECT, "--with", "Ben", "--see", "cost").out
    assert laptop.run("share", "list").out.splitlines()[1].split()[2:4] == ["cost", "active"]
    assert canaries(until("the session", lambda: desk.run("session", "show", "canary-s", code=None).out)) == DETAIL

    def reason(*words: str) -> str | None:
        return json.loads(desk.run("--json", *words, code=None).out)["error"].get("reason")

    until("its turns are refused", lambda: reason("session", "show", SESSION, "--turns") == "shared")
    until("a message is refused", lambda: reason("say", SESSION, "hello") == "shared")
    assert op(desk, "inbox") == op(desk, "share.list") == []
    assert "no longer shared with ben~" in laptop.run("share", "remove", PROJECT).out
