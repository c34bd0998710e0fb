"""A home of 0.2.0 with something in every database and state file opens whole with the checkout.

No other machine runs by then, so none can bring back what the checkout has lost.
"""

from __future__ import annotations

import json
import re
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.process.coordination import operate
from tests.process.machines.test_reachable_machines import ask_over_http
from tests.process.nodes import PROGRAM, RELEASED_FAULT, until
from tests.process.terminals import needs_tmux, open_terminal_network, wait_for
from tests.released.comparison import lost
from tests.released.damaged_home import DamagedHome
from tests.released.full_home import OPTIONS, FullHome
from tests.released.installation import V0_2_0, Installation
from tests.support.fakes.commands import PYTHONPATH
from tests.support.fakes.phones import Visitor

pytestmark = needs_tmux

KNOWN = """
import json, re
from node.backup.contents import PARTS
from node.daemon.purge import _FOLDERS_OF_INIT, _FOLDERS_OF_NODE
files, others = re.fullmatch(r"\\((.*?)\\).*?\\?\\|(.*)", _FOLDERS_OF_INIT["gate"]).groups()
gate = [f"{name}.json" for name in files.split("|")] + others.replace(r"\\w+", "*").replace("\\\\", "").split("|")
print(json.dumps([*(name for part in PARTS for name in part.names), *_FOLDERS_OF_NODE, *(f"gate/{name}" for name in gate)]))
"""  # noqa: E501
"""Lists the names in a home from the released version's own tables: those of ``backup`` and of ``init --purge``."""
NOT_FILLED = {
    "identity/next.key": "only during a rotation of the key",
    "moving": "only during a change of the mesh",
    "moved": "only during a change of the mesh",
    "moves": "scratch files of a running move; what lasts is in gate/moves",
    "restore": "files that a restore replaced, which no version reads",
    "keeper.db-wal": "only while the node runs",
    "keeper.db-shm": "only while the node runs",
    "gate/idle.lock": "a lock without content",
    "index-models": "downloaded models",
    "sessions.db:outcomes": "a queue that the hive empties at once",
    "mesh.db:equivocation": "needs a machine that signs two records under one version",
}
"""Files and tables that may be empty, and why."""
COMMANDS = (
    "machine key show", "machine key list", "machine list", "invite list", "share list",
    "config list", "machine cluster list",
    "task list --all", "diff {result}", "task show {applied}", "terminal worktrees",
    "job list --all", "job show {job}", "job show {unfinished}", "job stats", "job profile show",
    "job models", "job idle",
    "lesson list --all", "lesson share trust", "rule mode show", "rule list --accepted", "rule list",
    "mail list --sent", "mail show {long}", "say list", "mail role list", "claim list", "spend", "fleet holds",
    "share index status shop", "share index ask shop prices", "share list --outsider",
    "share audit", "dashboard phone list",
)  # fmt: skip
CHANGING = ("last_seen_s", "unheard_s", "age_s", "eta_s", "took_ms", "left_s", "last_seen")
"""Fields that count the time. A phone's ``last_seen`` is stored only now and then."""
OF_THE_VERSION = ("about", "outdated", "prices_of")
"""The wording of a setting's help, whether this very version has built an index, and the date of its prices."""
OBSERVED = ("git", "status_source", "last_active")
"""Fields of a session that a node observes anew after each start."""


@dataclass
class Opened:
    """The home under the checkout's node.

    Attributes:
        said: What the released version printed last, by command.
        now: What the checkout printed first.
        left: The files and tables that had content when the released version stopped.
        known: All that it knows.
    """

    home: FullHome
    said: dict[str, Any]
    now: dict[str, Any]
    left: set[str]
    known: set[str]


def printed(home: FullHome) -> dict[str, Any]:
    """Run the commands that show what is stored."""
    laptop = home.laptop
    found = {line: laptop.lines(*line.format(**home.made).split(), cwd=home.shop) for line in COMMANDS}
    sessions = laptop.ask("fleet", "--all")
    return found | {
        # A later version has more settings, and more keys in a profile.
        "config list": {row["key"]: row for row in found["config list"][0]},
        "job profile show": [
            one | {"keys": {row["key"]: row for row in one["keys"]}} for one in found["job profile show"]
        ],
        # The last week begins later as time passes.
        "spend": [{name: report[name] for name in report if name != "since"} for report in found["spend"]],
        "fleet": {
            f"{row['name']} {row['session'] or row['terminal']}": {
                name: row[name] for name in row if name not in OBSERVED
            }
            for row in sessions
        },
        # That one is new at each start.
        "tokens": [row for row in laptop.ask("dashboard", "tokens") if row["name"] != "api.token"],
        "events": dict(enumerate(laptop.lines("self", "events", "--since", "1d"))),
    }


def contents(folder: Path, names: list[str]) -> dict[str, bool]:
    """Tell for some files and folders, and for each table of each database, whether it has content."""
    found = {}
    for name in (name.rstrip("/") for name in names):
        found[name] = any(has_content(file) for path in folder.glob(name) for file in (path, *path.rglob("*")))
    for path in (*folder.glob("*.db"), *folder.glob("index/*.db")):
        with closing(sqlite3.connect(path)) as connection:
            for (table,) in connection.execute(
                "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'"
            ).fetchall():
                found[f"{path.relative_to(folder)}:{table}"] = bool(
                    connection.execute(f'SELECT 1 FROM "{table}"').fetchone()
                )
    return found


def has_content(file: Path) -> bool:
    """Tell whether a file stores something; a link or a mark does so by being there."""
    if file.is_symlink() or file.parent.name == "marks":
        return True
    return file.is_file() and bool(json.loads(file.read_bytes()) if file.suffix == ".json" else file.stat().st_size)


@pytest.fixture(scope="module")
def opened(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Opened]:
    folder = tmp_path_factory.mktemp("full")
    released = Installation(folder / "installed", V0_2_0)
    with open_terminal_network(folder) as network, ExitStack() as stack:
        home = FullHome(network, released, stack)
        home.fill()
        laptop, said = home.laptop, printed(home)
        home.stop()
        found = contents(laptop.home, json.loads(home.python(KNOWN)))
        laptop.program, laptop.environ["PYTHONPATH"] = PROGRAM, PYTHONPATH
        laptop.up(*OPTIONS, listen=home.address)
        yield Opened(home, said, printed(home), {name for name in found if found[name]}, set(found))


def test_the_home_has_something_in_every_file_and_table(opened: Opened) -> None:
    assert opened.known - opened.left == NOT_FILLED.keys()


def test_what_the_released_version_printed_is_still_there(opened: Opened) -> None:
    assert [line for line, found in opened.said.items() if not found or found in ([[]], [{}])] == []
    changed = lost(opened.said, opened.now, changing=(*CHANGING, *OF_THE_VERSION))
    print(*changed, sep="\n")  # pytest cuts its own listing short.
    # The released version guessed the smaller of a model's two context windows, and had a lower default for lessons.
    meant = r"/context_pct: \d+ is None|/hive\.max_prompt_units/(value|default): 5 is 20"
    # Nor did it keep tox's environments.
    meant += r"|/tasks\.keep/(value|default): \[.*'target'\] is \[.*'target', '\.tox'\]"
    # It named a result by a ref of the clone.
    meant += r"|/ref: 'refs/hivemesh/\w+' is '[0-9a-f]{40}'"
    # It limited a person's own runs, and had a model read jobs, by default.
    meant += r"|/tasks\.(timeout_s|cpu_s|disk_bytes_max)/(value|default|min): \d+ is 0"
    meant += r"|/hive\.distil/(value|default): True is False"
    # The other machine still runs it, so a task waits for that update, and no field says "too old".
    meant += r"|/reason: None is 'version'|/too_old: (\[\]|False) is 'nothing'"
    assert [one for one in changed if not re.search(meant, one)] == []


def test_what_waited_is_taken_up(opened: Opened) -> None:
    """The offer of an update is read and declined, because a checkout takes none."""
    laptop = opened.home.laptop

    def happened(**fields: object) -> bool:
        return any(fields.items() <= row.items() for row in laptop.lines("self", "events", "--since", "1d"))

    until(
        "the quarantine is proposed again",
        lambda: any("t.py::test_race" in item["what"] for item in operate(laptop, "inbox")),
    )
    until(
        "the call that was denied without a node is in the journal",
        lambda: happened(event="gate.decided", verdict="deny", session=opened.home.writer.id),
    )
    until("the offer is declined", lambda: happened(event="update.failed", state="declined", by="mini"))


def test_nothing_is_set_aside_as_damaged(opened: Opened) -> None:
    laptop = opened.home.laptop
    assert [path.name for path in laptop.home.rglob("*") if re.search(r"\b(damaged|suspect|anew)$", path.name)] == []
    assert [
        row
        for row in map(json.loads, (laptop.home / "log/node.log").read_text().splitlines())
        if row["level"] not in ("debug", "info") and not RELEASED_FAULT.search(row.get("error", ""))
    ] == []
    assert laptop.ask("share", "audit", "--verify")["ok"]


def test_tokens_open_what_they_did(opened: Opened) -> None:
    home, laptop = opened.home, opened.home.laptop
    status, phone = home.phone.ask("/api/me")
    assert (status, phone["rights"]) == (200, ["answer", "read"])
    script = Visitor(f"{json.loads((laptop.home / 'run/api.json').read_text())['url']}#token={home.made['web']}")
    assert script.ask("/api/me")[0] == 200
    server = laptop.begin("--json", "share", "index", "serve", "--listen", "127.0.0.1:0")
    assert server.stdout is not None
    address = json.loads(server.stdout.readline())["serve_at"]
    (status, body), (revoked, _) = (ask_over_http(address, home.made[label]) for label in ("carol", "dave"))
    server.terminate()
    server.communicate(timeout=60)
    assert (status, b"whole cents" in body, revoked) == (200, True, 404)


def test_the_server_keeps_the_pin_and_the_fingerprint_of_the_links_that_were_given_out(opened: Opened) -> None:
    server = opened.home.laptop.begin("--json", "share", "index", "serve", "--listen", "127.0.0.1:0", "--tls")
    assert server.stdout is not None
    served = json.loads(server.stdout.readline())
    server.terminate()
    server.communicate(timeout=60)
    for name in ("pin", "fingerprint"):
        assert served[name] == opened.home.made[name] != ""


def test_the_only_admin_is_told_so_at_once_since_its_pairings_did_not_ask(opened: Opened) -> None:
    def notices() -> list[Any]:
        return [item for item in operate(opened.home.laptop, "inbox") if item["what"].startswith("Only laptop can add")]

    (notice,) = until("it says so", notices)
    assert "machine key promote mini" in notice["command"]


def test_the_terminal_and_the_unfinished_job_go_on(opened: Opened) -> None:
    home, laptop = opened.home, opened.home.laptop
    laptop.run("terminal", "type", "api", "echo still$kept", "--enter")
    wait_for(laptop, home.made["terminal"], "still42")
    (laptop.user / "go").touch()
    laptop.run("wait", home.made["unfinished"])
    assert (laptop.user / "starts").read_text() == "once\n"


def test_sessions_keep_their_checkpoint_message_and_pause(opened: Opened) -> None:
    """They still call the released hook, since the plugin is that installation's."""
    writer, reader = opened.home.writer, opened.home.reader
    assert "also update the changelog" in json.dumps(writer.stop())
    assert "deny" in json.dumps(
        reader.hook("PreToolUse", tool_name="Bash", tool_use_id="t3", tool_input={"command": "ls"})
    )
    # A hook does not wait for a busy node, so one start may go without it.
    until(
        "the checkpoint is told",
        lambda: "Add a cart to the shop." in json.dumps(writer.hook("SessionStart", source="resume")),
    )


def test_the_cached_setup_runs_once_more_and_is_then_used(opened: Opened) -> None:
    """The old entry does not say from which sources it was made, so it could hold old code."""
    home, runs = opened.home, opened.home.network.folder / "setups"
    before = runs.read_text()
    home.mini.program, home.mini.environ["PYTHONPATH"] = PROGRAM, PYTHONPATH
    until("they are linked", partial(home.mini.up().sees, home.laptop))
    home.laptop.run("machine", "trust", "mini", "--must-ask", "no")
    for _ in range(2):
        ran = home.mini.run("run", "laptop", "--", "cat", "node_modules/lib", ".env.test", cwd=home.far_shop)
        assert ran.out == "installed\nMODE=test\n"
        assert runs.read_text() == before + "ran\n"


@pytest.fixture(scope="module")
def damaged(opened: Opened) -> DamagedHome:
    """The tests with it come last, since it stops the nodes."""
    return DamagedHome(opened.home)


def test_every_file_has_a_fate_when_it_is_damaged(damaged: DamagedHome) -> None:
    assert damaged.without_fate() == []


def test_the_node_starts_with_all_optional_files_damaged_at_once(damaged: DamagedHome) -> None:
    damaged.check(damaged.optional(), "truncated")


def test_the_node_goes_on_without_its_tasks_and_keeps_their_work_trees(damaged: DamagedHome) -> None:
    damaged.check(["tasks.db"], "truncated")
