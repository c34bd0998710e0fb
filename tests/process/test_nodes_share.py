"""Shares on real nodes: Ana has the laptop and mini, Ben the desk. The project is on mini, and Ana types on the laptop."""

from __future__ import annotations

import json
import shutil
import signal
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import apsw
import pytest

from mesh.records.kinds import AUDIT_HEAD, GRANT, GRANT_REVOCATION
from mesh.records.kinds import SESSION as SESSION_KIND
from mesh.replica.store import records_of
from node.cli.client import NodeError, call
from node.home.paths import find_home
from tests.fakes.transcripts import claude_usage
from tests.process.nodes import Network, Node, git, open_network, repository, until
from tests.process.test_nodes_circuits import NOWHERE, circuit, held_in_memory
from tests.process.test_nodes_view import Agent, on_terminal
from tests.released.installation import V0_1_0, Installation

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="agents are recognised by /proc")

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
        return op(node, "query.ask", project=project, question=QUESTION, limit=5, node="mini")
    except NodeError as error:
        return error.exit_code, error.reason, error.message, error.hint


def records(node: Node, kind: int) -> list[bytes]:
    with closing(apsw.Connection(str(node.home / "mesh.db"), flags=apsw.SQLITE_OPEN_READONLY)) as reader:
        reader.set_busy_timeout(20_000)
        return [record.wire for record, _ in records_of(reader, kind, 0)]


def grants(node: Node) -> list[tuple[str, str, str]]:
    return sorted((row["project"], row["label"], row["state"]) for row in node.ask("access", "list"))


def is_restored(node: Node) -> bool:
    return json.loads((node.home / "hivemesh.mark").read_text())["restored"]


def change(world: World, verb: str, **args: object) -> None:
    """Change a share on the laptop. Only if mini has not confirmed it, as on a very busy machine, may it take longer."""
    if any(one["state"] != "confirmed" for one in op(world.laptop, verb, project=PROJECT, **args)["machines"]):
        until("mini has it", lambda: op(world.mini, "share.list") == op(world.laptop, "share.list"))


def make_world(network: Network) -> World:
    laptop, mini, desk = nodes = [network.node(name).up(wait=False) for name in ("laptop", "mini", "desk")]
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
        mini.run("query", "index", str(shop), "--project", name)
    op(mini, "access.grant", project=PROJECT, label="canary-label")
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
        change(running, "unshare")
    assert canaries(running.desk.bytes_at_rest()) == set()


@pytest.fixture
def fresh(tmp_path: Path) -> Iterator[World]:
    with open_network(tmp_path) as network:
        made = make_world(network)
        change(made, "share", person="ben")
        yield made


def test_security_33_another_person_stores_records_of_grants_and_sessions_without_their_names(world: World) -> None:
    until("the records have arrived", lambda: records(world.desk, GRANT) and records(world.desk, SESSION_KIND))
    (row,) = until("Ana's other machine lists the grant", lambda: op(world.laptop, "access.list"))
    assert (row["project"], row["label"]) == (PROJECT, "canary-label")
    assert (op(world.desk, "access.list"), canaries(world.desk.bytes_at_rest())) == ([], set())


def test_security_33_each_level_shows_its_fields_and_unshare_ends_it_at_the_next_request(world: World) -> None:
    desk = world.desk
    missing = asked(desk, "never-existed")
    assert (fleet(desk), asked(desk), missing[:2]) == ([], missing, (5, "not_found"))
    for see, visible in (("cost", COST), ("detail", DETAIL), (None, STATUS)):
        change(world, "share", person="ben", see=see)
        (row,) = until("Ben knows that Ana shares", lambda: fleet(desk))
        assert (canaries(row), row["name"], row["see"]) == (visible, "mini", see or "status")
    assert canaries(asked(desk)) == {PROJECT, "canary-quote"}
    assert asked(desk, "vault") == missing
    change(world, "unshare", person="ben")
    assert (fleet(desk), asked(desk)) == ([], missing)
    events = [(row["event"], row["person"]) for row in world.laptop.lines("events") if row["event"].startswith("share.")]
    assert events[-2:] == [("share.added", "ben"), ("share.removed", "ben")]
    assert "person=ben machine=desk outcome=answered" in world.mini.run("events").out


def test_a_share_lets_a_person_look_and_ask_but_not_answer_say_or_read(world: World) -> None:
    laptop, desk = world.laptop, world.desk
    assert "from all your machines" in laptop.run("share", PROJECT, "--with", "Ben", "--see", "cost").out
    assert laptop.run("share", "list").out.splitlines()[1].split()[2:4] == ["cost", "active"]
    table = until("the table", lambda: "mini~" in (text := on_terminal(desk, "fleet")) and text)
    assert ("shared by" in table, "1 shared" in table, "answer it" in table) == (True, True, False), table
    assert canaries(until("the session", lambda: desk.run("session", "show", "canary-s", code=None).out)) == DETAIL
    for words in (("session", "show", SESSION, "--turns"), ("say", SESSION, "hello")):
        until("a refusal", lambda words=words: json.loads(desk.run("--json", *words, code=None).out)["error"].get("reason") == "shared")
    assert op(desk, "inbox") == op(desk, "share.list") == []
    local = world.mini.ask("query", "ask", PROJECT, QUESTION) | {"took_ms": 0}
    assert desk.ask("query", "ask", PROJECT, QUESTION, "--node", "mini") | {"took_ms": 0} == local
    assert "no longer shared with ben~" in laptop.run("unshare", PROJECT).out
    until("mini has it", lambda: op(world.mini, "share.list") == [])
    assert "canary-quote" in laptop.run("query", "ask", "vault", QUESTION, "--node", "mini").out


def test_a_watch_follows_share_and_unshare(world: World) -> None:
    watch = world.desk.begin("fleet", "--watch", "--json")
    assert canaries(watch.stdout.readline()) == set()
    change(world, "share", person="ben")
    until("it appears", lambda: canaries(watch.stdout.readline()) == STATUS)
    change(world, "share", person="ben", see="detail")
    until("it grows", lambda: canaries(watch.stdout.readline()) == DETAIL)
    change(world, "unshare")
    until("it disappears", lambda: json.loads(watch.stdout.readline())["fleet"] == [])
    watch.kill()


def test_next_24_an_agent_shares_nothing_and_asks_only_about_its_project(world: World) -> None:
    for words in (f"share {PROJECT} --with ben", "query ask vault prices --node mini"):
        code, said = world.agent.run(f"--json {words}")
        assert (code, json.loads(said)["error"]["reason"]) == (5, "agent_caller")
    assert "canary-quote" in world.agent.run(f"query ask {PROJECT} prices --node mini")[1]


def test_mistakes_are_named(world: World) -> None:
    for verb, args, said in (
        ("share", {"person": "nobody-here"}, "nobody in this mesh"),
        ("share", {"person": "ben", "see": "all"}, "must be one of"),
        ("share", {"person": "ben", "project": "../x"}, "not a project name"),
        ("unshare", {}, "not shared with anybody"),
        ("query.ask", {"node": "mini", "question": " ", "limit": 1}, "empty"),
        ("query.ask", {"node": "mini", "question": "\ud800\0 x", "limit": 1, "project": "none"}, "no index on mini"),
    ):
        with pytest.raises(NodeError, match=said):
            op(world.laptop, verb, **{"project": PROJECT} | args)


@pytest.mark.soak
def test_fleet_names_a_machine_that_hangs_and_unshare_one_that_has_not_confirmed(fresh: World) -> None:
    fresh.mini.process.send_signal(signal.SIGSTOP)
    try:
        assert "no answer from mini" in fresh.desk.run("fleet").err
        assert "not confirmed by mini" in fresh.laptop.run("unshare", PROJECT).err
    finally:
        fresh.mini.kill()
    fresh.laptop.end()
    fresh.mini.up()
    until("mini is back", lambda: fresh.desk.sees(fresh.mini))
    assert asked(fresh.desk)[1] == "not_found", "Ben's own machine has brought the end"


@pytest.mark.soak
def test_a_share_survives_a_kill_and_new_keys_and_its_end_a_backup(fresh: World, tmp_path: Path) -> None:
    laptop, mini, desk = fresh.laptop, fresh.mini, fresh.desk
    op(mini, "share", project=PROJECT, person="ben", see="detail")
    mini.kill()
    mini.up()
    until("mini is back", lambda: mini.sees(laptop, desk))
    rotation = mini.begin("mesh", "rotate-key", "--yes")
    until("the new key is approved", lambda: laptop.run("mesh", "approve", "mini", "--yes", code=None).code == 0)
    mini.finish(rotation)
    until("it is shared", lambda: mini.sees(laptop, desk) and canaries(fleet(desk)) == DETAIL and op(laptop, "share.list"))
    op(mini, "share", project="vault", person="ben")
    mini.end()
    desk.end()
    shutil.copy(mini.home / "mesh.db", tmp_path / "backup")
    mini.up()
    change(fresh, "unshare")
    for node in (laptop, mini):
        node.end()
    shutil.copy(tmp_path / "backup", mini.home / "mesh.db")
    desk.up().run("connect", "mini", mini.up().facts["listen"][0])
    until("it resumes by Ben's machine, which lacks the end", lambda: not is_restored(mini))
    assert (fleet(desk), asked(desk)[1]) == ([], "not_found")
    assert "suspended" in mini.run("share", "list").out
    laptop.up().run("connect", "mini", mini.facts["listen"][0])
    until("Ana's other machine settles it", lambda: [row["project"] for row in fleet(desk)] == ["vault"])


@pytest.mark.soak
def test_a_relay_sees_nothing_a_namesake_gets_nothing_and_expulsion_ends_it(fresh: World) -> None:
    laptop, mini, desk = fresh.laptop, fresh.mini, fresh.desk
    relay = laptop.network.node("relay").up()
    laptop.network.pair(laptop, relay, "--for", "ben")
    until("all are linked", lambda: relay.sees(mini, desk))
    assert "2 people" in laptop.fault("share", "vault", "--with", "ben", code=2)["message"]
    for node in (laptop, mini, desk):
        node.end()
    for node in (mini, desk):
        node.up("--advertise", NOWHERE)
    until("a circuit stands", lambda: circuit(desk, mini))
    assert canaries([fleet(desk), asked(desk)]) == STATUS | {"canary-quote"}
    assert not held_in_memory(relay.process.pid, b"canary-")
    assert (fleet(relay), asked(relay)[1], canaries(relay.bytes_at_rest())) == ([], "not_found", set())
    laptop.up().run("expel", "desk", "--yes")
    until("the share has ended", lambda: op(mini, "share.list") == op(laptop, "share.list") == [])
    assert canaries([op(desk, "fleet"), asked(desk)]) == set()


@pytest.mark.soak
def test_a_released_version_is_named_and_carries_the_end_of_a_share(fresh: World, tmp_path: Path) -> None:
    laptop, old = fresh.laptop, fresh.laptop.network.node("old")
    Installation(tmp_path / "installed", V0_1_0).given_to(old)
    laptop.network.pair(laptop, old.up())
    assert "an older version runs on old" in laptop.run("share", PROJECT, "--with", "ben").err
    assert laptop.fault("query", "ask", PROJECT, QUESTION, "--node", "old", code=5)["reason"] == "version"
    assert canaries(fleet(fresh.desk)) == STATUS
    until("it lists the grant, and no share", lambda: grants(old) == [("(encrypted)", "", "active")])
    for node in (fresh.desk, fresh.mini, laptop):
        node.end()
    shutil.copy(laptop.home / "mesh.db", tmp_path / "backup")
    laptop.up()
    until("they are linked", lambda: laptop.sees(old))
    laptop.run("unshare", PROJECT)
    until("it has both revocations", lambda: len(records(old, GRANT_REVOCATION)) == 2)
    laptop.end()
    shutil.copy(tmp_path / "backup", laptop.home / "mesh.db")
    laptop.up()
    until("it resumes by the released version", lambda: not is_restored(laptop))
    assert op(laptop, "share.list") == []


@pytest.mark.soak
def test_a_released_version_lists_and_revokes_grants_and_has_their_names_until_a_person_is_invited(tmp_path: Path) -> None:
    released = Installation(tmp_path / "installed", V0_1_0)
    with open_network(tmp_path) as network:
        laptop, old, desk = network.node("laptop").up(), released.given_to(network.node("old")).up(), network.node("desk").up()
        grant = laptop.ask("access", "grant", PROJECT, "--no-index", "--label", "canary-label")["grant"]
        laptop.ask("access", "rotate", grant)
        network.pair(laptop, old)
        until("it has the rotation", lambda: records(old, GRANT_REVOCATION))
        until("it has the names", lambda: grants(old) == [(PROJECT, "canary-label", "active")])
        link = laptop.ask("invite", "--for", "ben")["link"]
        assert canaries(records(laptop, GRANT)) == set()
        until("it has lost the names", lambda: grants(old) == [("(encrypted)", "", "active")])
        desk.ask("join", link)
        laptop.ask("share", PROJECT, "--with", "ben")
        until("all have the audit head", lambda: records(old, AUDIT_HEAD) and records(desk, AUDIT_HEAD), 150)
        assert (len(records(old, GRANT)), len(records(desk, GRANT)), grants(old)) == (2, 2, [("(encrypted)", "", "active")])
        old.ask("access", "revoke", grant)
        until("it is revoked", lambda: grants(laptop) == [(PROJECT, "canary-label", "revoked")])
        assert canaries(desk.bytes_at_rest()) == set()


@pytest.mark.soak
def test_shares_end_when_their_machine_leaves_and_do_not_come_back_with_it(fresh: World) -> None:
    laptop, mini = fresh.laptop, fresh.mini
    op(mini, "share", project="vault", person="ben")
    until("the laptop has both", lambda: len(op(laptop, "share.list")) == 2)
    mini.run("leave", "--yes")
    until("its share has ended", lambda: [row["project"] for row in op(laptop, "share.list")] == [PROJECT])
    assert mini.ask("share", "list") == []
    laptop.network.pair(laptop, mini)
    until("Ben sees the laptop's share", lambda: [row["project"] for row in fleet(fresh.desk)] == [PROJECT])
    laptop.run("leave", "--yes")
    until("that has ended too", lambda: op(mini, "share.list") == [])
    assert (fleet(fresh.desk), asked(fresh.desk)[1]) == ([], "not_found")
