"""The promise to people who run a released version: their homes open whole, and their tasks outlive an update.

``laptop`` and ``mini`` begin with the released program and make something of everything that lasts. Then the laptop
goes on with the checkout's program on the same home, while mini stays behind; at the end the installed program itself
is updated under mini's tasks.
"""

from __future__ import annotations

import json
import shutil
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from mesh.base.db import check_readable, read_schema_version
from node.sessions.sample import write_sample
from tests.process.machines.test_reachable_machines import ask_over_http
from tests.process.nodes import PROGRAM, ROOT, Network, Node, git, open_network, repository, until
from tests.released.comparison import lost
from tests.released.installation import RELEASED, V0_1_0, Installation, build, chosen

AGENT = """#!/bin/sh
# Stands in for Claude Code: it keeps its conversation where that does, and says all of it.
[ "$1" = -p ] || exit 0
for last; do :; done
kept=$HOME/.claude/projects/kept/0a1b2c3d-0000.jsonl
mkdir -p "${kept%/*}"
cat >>"$kept"
echo >>"$kept"
cat "$kept" >>said.txt
echo '{"type":"system","subtype":"init","session_id":"0a1b2c3d-0000"}'
printf '{"type":"result","subtype":"success","result":"%s","total_cost_usd":0.01}\\n' "$(tr '\\n' ';' <"$kept")"
"""
GUIDE = "# Shop\n\n## How prices are calculated\n\nPrices are whole cents, rounded half up.\n"
QUESTION = "how are prices calculated?"
SETUP = "#!/bin/sh\n[ ! -e slow ] || { touch preparing; until [ -e go ]; do sleep 0.1; done; }\n"
"""A tree's: it waits where the tree has a file ``slow``."""


@dataclass
class Fleet:
    """Machines of one person; all but ``tower`` begin with the released program.

    Attributes:
        wheel: The released program.
        laptop: Goes on with the checkout's program before the first test.
        mini: Keeps the released one.
        tower: Was let in by the released laptop.
        tasks: What the laptop had mini do before, by what became of it.
        said: What its home held then.
        token: An outsider's, from then.
        formats: The number of each database's format then.
    """

    wheel: Path
    network: Network
    released: Installation
    laptop: Node
    mini: Node
    tower: Node
    shop: Path
    tasks: dict[str, str]
    said: dict[str, Any]
    token: str
    formats: dict[str, int]


def changes(node: Node, other: Node, script: str, shop: Path, code: int = 0) -> str:
    """Run a script on the tree there; gives the task."""
    node.run("run", "--yes", other.name, "--", "sh", "-c", script, cwd=shop, code=code)
    return str(node.ask("task", "list")[0]["task"])


def sessions(node: Node, other: Node) -> dict[str, str]:
    """List another machine's sessions as they are known here, each with its project."""
    return {one["session"]: one["project"] for one in node.ask("fleet", "--all") if one["name"] == other.name}


def decisions(node: Node) -> int:
    """Count what all permissions rest on that are known there; every released machine here has the same sessions to
    learn from.
    """
    return sum(
        one["positive"] + one["negative"] for one in node.ask("lesson", "list") if one["category"] == "permission"
    )


def lasting(node: Node) -> dict[str, Any]:
    """Ask for everything that a home holds and that stays as it is."""
    return {
        "identity": node.ask("machine", "key", "show"),
        "members": {one["node"]: one for one in node.ask("machine", "key", "list")["members"]},
        "settings": {one["key"]: one["value"] for one in node.ask("config", "list") if one["set"]},
        "tasks": {one["task"]: one for one in node.ask("task", "list", "--all")},
        "logs": {one["task"]: node.run("logs", one["task"]).out for one in node.ask("task", "list", "--all")},
        "sessions": sessions(node, node),
        "lessons": {one["lesson"]: one for one in node.ask("lesson", "list")},
        "grants": {one["grant"]: one for one in node.ask("share", "list", "--outsider")},
        "answers": node.ask("share", "index", "ask", "shop", QUESTION)["answers"],
    }


@pytest.fixture(scope="module", params=chosen(*RELEASED), ids=lambda wheel: wheel.parent.name)
def fleet(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    folder = tmp_path_factory.mktemp("released")
    released = Installation(folder / "installed", request.param)
    with open_network(folder) as network:
        laptop, mini, tower = (network.node(name) for name in ("laptop", "mini", "tower"))
        for node in (laptop, mini):
            released.given_to(node)
            write_sample(node.user / ".claude", node.user / ".codex", int(time.time() * 1000))
        agents = folder / "agents"
        agents.mkdir()
        (agents / "claude").write_text(AGENT)
        (agents / "claude").chmod(0o755)
        mini.environ |= {"PATH": f"{agents}:{mini.environ['PATH']}", "ANTHROPIC_API_KEY": "sk-of-the-worker"}
        for node in (laptop, mini, tower):
            node.up("--runs", "mine", wait=False)
        for node in (laptop, mini, tower):
            node.facts = node.first_line()
            node.ask("lesson", "add")
        own = decisions(laptop)
        for node in (mini, tower):
            network.pair(laptop, node)
        shop = repository(laptop)
        (shop / "README.md").write_text(GUIDE)
        (shop / ".hivemesh").mkdir()
        (shop / ".hivemesh/setup").write_text(SETUP)
        (shop / ".hivemesh/setup").chmod(0o755)
        git(laptop, shop, "add", "-A")
        git(laptop, shop, "commit", "-q", "-m", "two")
        (shop / "a.txt").write_text("one\nnot committed\n")
        tasks = {
            "done": changes(laptop, mini, "echo out; echo err >&2; echo new > new.txt", shop),
            "applied": changes(laptop, mini, "echo other > other.txt", shop),
            "failed": changes(laptop, mini, "echo no; exit 7", shop, code=7),
        }
        laptop.run("delegate", "mini", "--agent", "claude", "remember this", cwd=shop)
        tasks["agent"] = laptop.ask("task", "list")[0]["task"]
        laptop.ask("apply", tasks["applied"])
        laptop.ask("config", "set", "tasks.keep_d", "30")
        until("the lessons of all are known", lambda: decisions(laptop) == 2 * own)
        laptop.ask("share", "index", "build", str(shop), "--project", "shop")
        token = laptop.ask("share", "add", "--outsider", "shop", "--label", "carol", "--expires", "1h")["token"]
        said = lasting(laptop)
        for result in filter(None, (task["result"] for task in said["tasks"].values())):
            if result["ref"]:  # The ref leaves the clone, and its commit stays.
                result["ref"] = git(laptop, shop, "rev-parse", result["ref"]).strip()
        laptop.end()
        formats = {path.name: read_schema_version(path) for path in laptop.home.glob("*.db")}
        laptop.program = PROGRAM
        laptop.environ["PYTHONPATH"] = str(ROOT)
        laptop.up("--runs", "mine")
        yield Fleet(request.param, network, released, laptop, mini, tower, shop, tasks, said, token, formats)


def test_a_released_home_opens_whole(fleet: Fleet) -> None:
    laptop = fleet.laptop
    until("the others are there", lambda: laptop.sees(fleet.mini, fleet.tower))
    assert all(fleet.said.values())
    assert lost(fleet.said, lasting(laptop)) == []


def layout(path: Path) -> set[tuple[str, str]]:
    """List the tables with their columns, and the indexes."""
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as connection:
        return set(
            connection.execute(
                "SELECT m.name, c.name FROM sqlite_master m LEFT JOIN pragma_table_info(m.name) c WHERE m.name NOT "
                "LIKE 'sqlite_stat%'"
            )
        )


def test_every_released_database_is_migrated_with_a_checked_copy(fleet: Fleet) -> None:
    assert {"mesh.db", "hive.db", "tasks.db", "grants.db", "sessions.db"} <= fleet.formats.keys()
    for name, before in fleet.formats.items():
        path = fleet.laptop.home / name
        assert layout(path) == layout(fleet.tower.home / name)
        copies = list(path.parent.glob(f"{name}.version-*"))
        is_kept = read_schema_version(path) != before and name != "sessions.db"
        assert [copy.name for copy in copies] == [f"{name}.version-{before}"] * is_kept
        for copy in copies:
            check_readable(copy)
            assert read_schema_version(copy) == before


@pytest.mark.parametrize("wheel", chosen(*RELEASED), ids=lambda wheel: wheel.parent.name)
def test_the_documented_way_back_to_a_released_version_works(tmp_path: Path, wheel: Path) -> None:
    with open_network(tmp_path) as network:
        released, node = Installation(tmp_path / "installed", wheel), network.node("mini")
        environ = dict(node.environ)
        identity = released.given_to(node).up().id
        node.end()
        node.program, node.environ = PROGRAM, environ
        node.up().end()
        released.given_to(node)
        while "error" in (first := node.up(wait=False).first_line()):
            node.end(None)
            name, _, rest = first["error"]["message"].partition(" ")
            assert rest.startswith("was written by a newer version")
            for ending in ("", "-wal", "-shm"):
                (node.home / f"{name}{ending}").unlink(missing_ok=True)
            for copy in node.home.glob(f"{name}.version-*"):
                copy.rename(node.home / name)
        node.ask("doctor", "--accept-restore")
        assert (node.id, node.ask("status")["warnings"]) == (identity, [])


def test_a_result_from_before_is_shown_applied_and_taken_back(fleet: Fleet) -> None:
    laptop, shop = fleet.laptop, fleet.shop
    assert "+new\n" in laptop.run("diff", fleet.tasks["done"]).out
    laptop.ask("apply", fleet.tasks["done"], "--yes")
    assert (shop / "new.txt").read_text() == "new\n"
    assert (shop / "other.txt").exists()
    laptop.ask("apply", fleet.tasks["applied"], "--undo")
    assert not (shop / "other.txt").exists()
    assert laptop.ask("task", "show", fleet.tasks["done"])["applied_in"] == str(shop)


def test_an_outsiders_token_from_before_opens_what_it_did(fleet: Fleet) -> None:
    server = fleet.laptop.begin("--json", "share", "index", "serve", "--listen", "127.0.0.1:0")
    try:
        assert server.stdout is not None
        status, body = ask_over_http(json.loads(server.stdout.readline())["serve_at"], fleet.token)
        assert status == 200
        # Fields may be added, and a score belongs to one version's ranking.
        for now, before in zip(json.loads(body)["answers"], fleet.said["answers"], strict=True):
            assert now.items() >= (before | {"score": now["score"]}).items()
    finally:
        server.terminate()
        server.communicate(timeout=20)


def test_a_released_machine_joins_and_its_records_are_read(fleet: Fleet) -> None:
    laptop, mini = fleet.laptop, fleet.mini
    attic = fleet.released.given_to(fleet.network.node("attic"))
    write_sample(attic.user / ".claude", attic.user / ".codex", int(time.time() * 1000))
    attic.up("--runs", "mine")
    attic.ask("lesson", "add")
    own = decisions(attic)
    fleet.network.pair(laptop, attic)
    until("all see each other", lambda: attic.sees(mini, fleet.tower) and fleet.tower.sees(laptop, mini, attic))
    until("its sessions are seen", lambda: sessions(laptop, mini) == sessions(mini, mini) != {})
    for node in (laptop, fleet.tower):
        until("the lessons of all are known", lambda: decisions(node) == 3 * own)


def marked(node: Node, mark: str) -> Path:
    """Wait until a task there has made this file in its tree; it goes on once there is a file ``go`` beside it."""
    return until(f"a task on {node.name} has made {mark}", lambda: next(node.home.glob(f"tasks/*/tree/{mark}"), None))


def test_tasks_outlive_an_update_of_the_program_under_them(fleet: Fleet, tmp_path: Path) -> None:
    """Of the first release's one is lost that is still in its set-up in a sandbox: its machine says so, and how to run
    it again.
    """
    laptop, mini = fleet.laptop, fleet.mini
    desk = fleet.released.given_to(fleet.network.node("desk")).up()
    fleet.network.pair(laptop, desk)
    until("they are linked", lambda: desk.sees(mini))
    shop = shutil.copytree(fleet.shop, desk.user / "shop")
    mini.ask("config", "set", "tasks.sandbox", "auto")
    script = "echo before; touch running; until [ -e go ]; do sleep 0.1; done; echo after; echo more > more.txt"
    running = desk.ask("run", "mini", "--yes", "--detach", "--", "sh", "-c", script, cwd=shop)["task"]
    in_command = marked(mini, "running")
    (shop / "slow").touch()
    preparing = desk.ask("run", "mini", "--detach", "--", "echo", "ready", cwd=shop)["task"]
    in_setup = marked(mini, "preparing")

    fleet.released.install_with_pip(build(tmp_path))
    mini.end()
    mini.up("--runs", "mine")
    desk.end()
    desk.up()
    in_command.with_name("go").touch()
    desk.run("wait", running)
    assert desk.run("logs", running).out == "before\nafter\n"
    assert "+more\n" in desk.run("diff", running).out
    if fleet.wheel == V0_1_0 and mini.ask("status")["sandbox"] != "none":
        assert desk.run("wait", preparing, code=125).err.endswith(f" retry {preparing[:12]}\n")
        until("its tree is removed", lambda: not in_setup.exists())
        preparing = desk.ask("task", "retry", preparing)["task"]
        in_setup = marked(mini, "preparing")

    # An executor of this version needs no file of the installation, whatever it has yet to start.
    mini.end()
    package = fleet.released.packages / "hivemesh"
    removed = package.rename(tmp_path / "removed")
    in_setup.with_name("go").touch()
    until("the task has ended", (in_setup.parents[1] / "exit").exists)
    removed.rename(package)
    mini.up("--runs", "mine")
    desk.run("wait", preparing)
    assert desk.run("logs", preparing).out == "ready\n"

    # The conversation from before both updates goes on.
    until("they are linked", lambda: laptop.sees(mini))
    laptop.let_receive(mini)
    assert "remember this" in laptop.run("say", fleet.tasks["agent"], "and this").out
    assert laptop.ask("task", "list")[0]["continues"] == fleet.tasks["agent"]
