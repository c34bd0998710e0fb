"""The promise to people who run a released version: their homes open whole, and their machines stay one fleet through
an update.

``laptop`` and ``mini`` begin with the released program and make something of everything that lasts. Then the laptop
goes on with the checkout's program on the same home, while mini stays behind; at the end the installed program itself
is updated under mini's tasks.
"""

from __future__ import annotations

import json
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from mesh.base.db import check_readable, read_schema_version
from mesh.base.errors import MeshError
from node.base.home.paths import find_home
from node.cli.client import call
from node.sessions.sample import write_sample
from tests.process.machines.test_reachable_machines import ask_over_http
from tests.process.nodes import PROGRAM, ROOT, Network, Node, git, open_network, repository, until
from tests.released.comparison import lost
from tests.released.installation import RELEASED, V0_1_0, V0_3_0, V0_4_0, Installation, build, chosen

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


def is_at_least(fleet: Fleet, wheel: Path) -> bool:
    """A later version has options which those before it must refuse."""
    return RELEASED.index(fleet.wheel) >= RELEASED.index(wheel)


def changes(node: Node, other: Node, script: str, shop: Path, code: int = 0) -> str:
    """Run a script on the tree there; gives the task."""
    node.run("run", "--yes", other.name, "--", "sh", "-c", script, cwd=shop, code=code)
    return str(node.ask("tasks")[0]["task"])


def sessions(node: Node, other: Node) -> dict[str, str]:
    """List another machine's sessions as they are known here, each with its project."""
    return {one["session"]: one["project"] for one in node.ask("fleet", "--all") if one["name"] == other.name}


def decisions(node: Node) -> int:
    """Count what all permissions rest on that are known there; every machine here has the same sessions to
    learn from.
    """
    return sum(
        one["positive"] + one["negative"] for one in node.ask("hive", "lessons") if one["category"] == "permission"
    )


def lasting(node: Node) -> dict[str, Any]:
    """Ask for everything that a home holds and that stays as it is."""
    return {
        "identity": node.ask("mesh", "identity"),
        "members": {one["node"]: one for one in node.ask("mesh", "show")["members"]},
        "settings": {one["key"]: one["value"] for one in node.ask("config", "show") if one["set"]},
        "tasks": {one["task"]: one for one in node.ask("tasks", "--all")},
        "logs": {one["task"]: node.run("logs", one["task"]).out for one in node.ask("tasks", "--all")},
        "sessions": sessions(node, node),
        "lessons": {one["lesson"]: one for one in node.ask("hive", "lessons")},
        "grants": {one["grant"]: one for one in node.ask("access", "list")},
        "answers": node.ask("query", "ask", "shop", QUESTION)["answers"],
    }


@pytest.fixture(scope="module", params=chosen(*RELEASED), ids=lambda wheel: wheel.parent.name)
def fleet(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    folder = tmp_path_factory.mktemp("released")
    released = Installation(folder / "installed", request.param)
    with open_network(folder) as network:
        laptop, mini, tower = (network.node(name) for name in ("laptop", "mini", "tower"))
        for node in (laptop, mini):
            released.given_to(node)
        for node in (laptop, mini, tower):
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
            node.ask("hive", "learn")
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
        tasks["agent"] = laptop.ask("tasks")[0]["task"]
        laptop.ask("apply", tasks["applied"])
        laptop.ask("config", "set", "tasks.keep_d", "30")
        until("the lessons of all are known", lambda: decisions(laptop) == 3 * own)
        laptop.ask("query", "index", str(shop), "--project", "shop")
        token = laptop.ask("access", "grant", "shop", "--label", "carol", "--expires", "1h")["token"]
        said = lasting(laptop)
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
    assert laptop.ask("task", fleet.tasks["done"])["applied_in"] == str(shop)


def test_a_conversation_from_before_goes_on(fleet: Fleet) -> None:
    assert "remember this" in fleet.laptop.run("say", fleet.tasks["agent"], "and this").out
    assert fleet.laptop.ask("tasks")[0]["continues"] == fleet.tasks["agent"]


def test_an_outsiders_token_from_before_opens_what_it_did(fleet: Fleet) -> None:
    server = fleet.laptop.begin("--json", "query", "serve", "--listen", "127.0.0.1:0")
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


def test_released_and_new_machines_are_one_fleet(fleet: Fleet) -> None:
    """Whoever is new and whoever is not: each lets the other in, runs its trees, sees its sessions and knows its
    lessons.
    """
    laptop, mini = fleet.laptop, fleet.mini
    attic = fleet.released.given_to(fleet.network.node("attic"))
    write_sample(attic.user / ".claude", attic.user / ".codex", int(time.time() * 1000))
    attic.up("--runs", "mine")
    attic.ask("hive", "learn")
    own = decisions(attic)
    fleet.network.pair(laptop, attic)
    until("all see each other", lambda: attic.sees(mini, fleet.tower) and fleet.tower.sees(laptop, mini, attic))
    for asking, working in ((mini, laptop), (laptop, mini)):
        folder = repository(asking, "both")
        (folder / "a.txt").write_text("not committed\n")
        task = changes(asking, working, "cat a.txt; echo changed > a.txt", folder)
        assert asking.run("logs", task).out == "not committed\n"
        asking.ask("apply", task)
        assert (folder / "a.txt").read_text() == "changed\n"
        asking.ask("apply", task, "--undo")
        assert (folder / "a.txt").read_text() == "not committed\n"
    for other in (laptop, mini):
        until("its sessions are seen", lambda: sessions(laptop, other) == sessions(mini, other) != {})
    for node in (laptop, mini, fleet.tower, attic):
        until("the lessons of all are known", lambda: decisions(node) == 4 * own)


def test_what_came_with_0_2_0_is_refused_for_0_1_0_and_works_from_then_on(fleet: Fleet) -> None:
    laptop, mini = fleet.laptop, fleet.mini
    until("they are linked", lambda: laptop.sees(mini))
    if fleet.wheel != V0_1_0:
        assert laptop.run("run", "-i", "mini", "--no-tree", "--", "cat", stdin="x").out == "x"
        laptop.ask("mesh", "promote", "mini", "--yes")
        until(
            "mini is an admin",
            lambda: "admin" in laptop.peer(mini)["roles"] and (mini.home / "identity" / "owner.key").exists(),
        )
        return
    refused = laptop.run("--json", "run", "-i", "mini", "--", "cat", code=125, stdin="x").out
    assert '"reason":"kind"' in refused
    assert "update hivemesh there" in refused
    assert laptop.fault("mesh", "promote", "mini", "--yes", code=5)["hint"] == "update hivemesh there"
    assert "admin" not in laptop.peer(mini)["roles"]
    assert not (mini.home / "identity" / "owner.key").exists()
    with pytest.raises(MeshError, match="mini runs a version without messages"):
        call(
            find_home(str(laptop.home), {}),
            "session.say",
            {"node": "mini", "agent": "claude", "session": "s", "text": "go on"},
        )
    assert laptop.ask("say", "list") == []


def test_a_released_worker_refuses_automatic_setup_and_runs_the_task_without(fleet: Fleet) -> None:
    laptop, shop = fleet.laptop, repository(fleet.laptop, "with-a-lock-file")
    (shop / "go.mod").write_text("module shop\n")
    until("they are linked", lambda: laptop.sees(fleet.mini))
    if is_at_least(fleet, V0_3_0):
        laptop.run("run", "mini", "--auto-setup", "--", "true", cwd=shop)
        assert laptop.ask("tasks")[0]["auto_setup"]
        return
    assert laptop.fault("run", "mini", "--auto-setup", "--", "true", cwd=shop, code=125)["reason"] == "version"
    notes: list[Any] = []
    asked = {"node": "mini", "argv": ["cat", "go.mod"], "cwd": str(shop), "tree": True, "may_install": True}
    task: Any = call(find_home(str(laptop.home), {}), "run", asked, timeout_s=None, on_event=notes.append)
    assert (task["state"], task["auto_setup"], "so the task runs without them" in str(notes)) == ("done", None, True)


def test_a_released_worker_runs_warm_in_a_new_checkout_and_is_refused_for_fresh(fleet: Fleet) -> None:
    laptop, shop = fleet.laptop, repository(fleet.laptop, "without-a-workspace")
    until("they are linked", lambda: laptop.sees(fleet.mini))
    if is_at_least(fleet, V0_3_0):
        for flag, workspace in (("--fresh", "fresh"), ("--warm", "warm")):
            assert laptop.ask("run", "mini", flag, "--", "true", cwd=shop)["workspace"] == workspace
        return
    assert "keeps no workspace" in laptop.run("run", "mini", "--warm", "--", "true", cwd=shop).err
    assert laptop.ask("tasks")[0]["workspace"] == "fresh"
    assert laptop.fault("run", "mini", "--fresh", "--", "true", cwd=shop, code=125)["reason"] == "version"


def test_a_released_worker_gets_no_login_or_options_that_it_would_ignore(fleet: Fleet) -> None:
    laptop = fleet.laptop
    until("they are linked", lambda: laptop.sees(fleet.mini))
    if is_at_least(fleet, V0_3_0):  # It knows the option, and lacks that login.
        task = laptop.ask("delegate", "mini", "--agent", "claude", "--login", "absent", "--no-tree", "Work.", code=125)
        assert "absent" in task["detail"]
        return
    for code, *words in (
        (125, "delegate", "mini", "--agent", "claude", "--login", "work", "--no-tree", "Work."),
        (5, "new", "mini", "--login", "work"),
        (5, "new", "mini", "--", "--bare"),
    ):
        assert laptop.fault(*words, code=code)["reason"] == "version"


def test_a_released_worker_is_refused_new_flags_and_runs_what_it_can_of_a_stored_answer(fleet: Fleet) -> None:
    laptop, shop = fleet.laptop, repository(fleet.laptop, "answered-with-m")
    until("they are linked", lambda: laptop.sees(fleet.mini))
    if is_at_least(fleet, V0_4_0):
        assert laptop.ask("run", "mini", "--keep-dirty", "--with=a.txt", "--", "true", cwd=shop)["state"] == "done"
        return
    for flag in ("--as-me", "--isolated", "--gpu", "--reach=5432", "--with=a.txt", "--keep-dirty"):
        assert laptop.fault("run", "mini", flag, "--", "true", cwd=shop, code=125)["reason"] == "version"
    notes: list[Any] = []
    asked = {"node": "mini", "argv": ["A=1", "printenv", "A"], "cwd": str(shop), "tree": True}
    asked |= {"may_install": True, "always_as_me": True}
    task: Any = call(find_home(str(laptop.home), {}), "run", asked, timeout_s=None, on_event=notes.append)
    assert (task["state"], task["as_me"], "without this clone's usual --as-me" in str(notes)) == ("done", False, True)


def test_a_released_worker_takes_no_settings_for_its_agent_and_the_start_line_says_so(fleet: Fleet) -> None:
    laptop, words = fleet.laptop, ("delegate", "mini", "--agent", "claude", "--no-tree", "Work.")
    until("they are linked", lambda: laptop.sees(fleet.mini))
    if is_at_least(fleet, V0_4_0):
        assert "older version" not in laptop.run(*words).err
        return
    assert "left out, because mini runs an older version: your deny permissions" in laptop.run(*words).err
    for flag in ("--auto", f"--with={fleet.shop}/a.txt"):
        assert laptop.fault(*words, flag, code=125)["reason"] == "version"
    if is_at_least(fleet, V0_3_0):
        job = ("job", "start", "--auto", "--on", "mini", "Work.")
        assert laptop.fault(*job, cwd=fleet.shop, code=5)["reason"] == "version"


def test_a_limit_for_all_machines_names_a_released_one_and_does_not_disturb_it(fleet: Fleet) -> None:
    laptop, mini, line = fleet.laptop, fleet.mini, ("spend", "limit", "900", "--per", "week")
    until("they are linked", lambda: laptop.sees(mini))
    ran = laptop.run(*line)
    if is_at_least(fleet, V0_4_0):
        assert "on mini:\n  no hooks for sessions started by hand" in ran.err
    elif is_at_least(fleet, V0_3_0):
        assert "on mini:\n  it runs 0.3.0" in ran.err
    else:
        assert "not applied on mini: it is too old" in ran.err
    assert laptop.run("run", "mini", "--no-tree", "--", "echo", "free").out == "free\n"
    laptop.run("spend", "limit", "--remove", "--per", "week")


def test_a_released_worker_takes_a_tree_without_history_but_not_a_shortened_one(fleet: Fleet) -> None:
    laptop, shop = fleet.laptop, repository(fleet.laptop, "with-history")
    git(laptop, shop, "commit", "-q", "--allow-empty", "-m", "two")
    until("they are linked", lambda: laptop.sees(fleet.mini))
    count = ("--", "git", "rev-list", "--count", "HEAD")
    assert laptop.run("run", "mini", "--history", "none", *count, cwd=shop).out == "1\n"
    if is_at_least(fleet, V0_3_0):
        assert laptop.run("run", "mini", "--history", "1", *count, cwd=shop).out == "1\n"
        return
    assert "too old for --history N" in laptop.run("run", "mini", "--history", "1", *count, cwd=shop, code=125).err


def marked(node: Node, mark: str) -> Path:
    """Wait until a task there has made this file in its tree; it goes on once there is a file ``go`` beside it."""
    return until(f"a task on {node.name} has made {mark}", lambda: next(node.home.glob(f"tasks/*/tree/{mark}"), None))


def test_tasks_outlive_an_update_of_the_program_under_them(fleet: Fleet, tmp_path: Path) -> None:
    """Of the first release's one is lost that is still in its set-up in a sandbox: its machine says so, and how to run
    it again.
    """
    laptop, mini, shop = fleet.laptop, fleet.mini, fleet.shop
    mini.ask("config", "set", "tasks.sandbox", "auto")
    script = "echo before; touch running; until [ -e go ]; do sleep 0.1; done; echo after; echo more > more.txt"
    running = laptop.ask("run", "mini", "--detach", "--", "sh", "-c", script, cwd=shop)["task"]
    in_command = marked(mini, "running")
    (shop / "slow").touch()
    preparing = laptop.ask("run", "mini", "--detach", "--", "echo", "ready", cwd=shop)["task"]
    in_setup = marked(mini, "preparing")

    fleet.released.install(build(tmp_path))
    mini.end()
    mini.up("--runs", "mine")
    in_command.with_name("go").touch()
    laptop.run("wait", running)
    assert laptop.run("logs", running).out == "before\nafter\n"
    assert "+more\n" in laptop.run("diff", running).out
    if fleet.wheel == V0_1_0 and mini.ask("status")["sandbox"] != "none":
        assert laptop.run("wait", preparing, code=125).err.endswith(f" retry {preparing[:12]}\n")
        until("its tree is removed", lambda: not in_setup.exists())
        preparing = laptop.ask("retry", preparing)["task"]
        in_setup = marked(mini, "preparing")

    # An executor of this version needs no file of the installation, whatever it has yet to start.
    mini.end()
    package = fleet.released.packages / "hivemesh"
    removed = package.rename(tmp_path / "removed")
    in_setup.with_name("go").touch()
    until("the task has ended", (in_setup.parents[1] / "exit").exists)
    removed.rename(package)
    mini.up("--runs", "mine")
    laptop.run("wait", preparing)
    assert laptop.run("logs", preparing).out == "ready\n"
