"""No canary of a withheld file reaches a worker or a model: not in a copy, and not with a task from before the no."""

from __future__ import annotations

import gzip
import os
import random
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from node.base.git.untracked import UNTRACKED_BYTES_MAX
from node.tasks.requester import mover
from node.tasks.space import declined
from tests.effort import soak_only
from tests.features.fleet import open_network
from tests.features.tasks.test_chosen_files import AGENT, has_trace
from tests.features.tasks.test_whole_folder import Person, person
from tests.process.nodes import Node, git, until
from tests.support.fakes.trees import write
from tests.unit.node.tasks.requester.files.test_whole_folder_choice import put, tarred, zipped

__all__ = ["person"]
READER = AGENT.replace(
    'sorted(glob.glob("**/*.js", recursive=True))', '[open(js).read() for js in glob.glob("*/*.js")]'
)
READER = READER.replace(
    '"prompt": sys.stdin.read()',
    """"prompt": (prompt := sys.stdin.read()), "found": "search the objects" in prompt and os.popen(
        "git cat-file --batch-all-objects --batch | grep -a ^payroll").read()""",
)
SEEDS = pytest.mark.parametrize("seed", [1, *soak_only(*range(2, 10))])


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, ...]]:
    with open_network(tmp_path_factory.mktemp("canaries")) as network, pytest.MonkeyPatch.context() as patch:
        patch.setattr(declined, "RETRY_S", 0.1)
        patch.setattr(mover, "LOOK_S", 0.2)
        write(programs := tmp_path_factory.mktemp("programs"), {"claude": READER})
        (programs / "claude").chmod(0o755)
        patch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
        patch.setenv("ANTHROPIC_API_KEY", "sk-of-the-workers")
        nodes = tuple(network.mesh("laptop", "mini", "tower"))
        for worker in nodes[1:]:
            worker.run("config", "set", "tasks.slots", "1")
        yield nodes


@pytest.fixture
def machines(fleet: tuple[Node, ...]) -> tuple[Node, ...]:
    return fleet[:2]


def occupy(laptop: Node, machine: str) -> str:
    task = laptop.ask("run", machine, "-d", "--no-tree", "--", "sleep", "600")["task"]
    until("it runs", lambda: laptop.ask("show", task)["state"] == "running")
    return task


def canary(chance: random.Random) -> str:
    return f"c{chance.getrandbits(64):016x}7"


def keep(person: Person, top: Path, path: str) -> None:
    person.laptop.run("task", "files", "--keep", path, cwd=top)


def last(person: Person) -> dict:
    return person.laptop.ask("task", "list")[0]


def delegate(person: Person, top: Path, *words: str) -> str:
    """Return what the model has read."""
    person.laptop.run(*(words or ("delegate", "mini", "--agent", "claude", "read")), cwd=top, timeout_s=60)
    return last(person)["message"]


def refusal(person: Person, task: str) -> str:
    person.laptop.run("wait", task, code=125, timeout_s=30)
    shown = person.laptop.ask("show", task)
    assert (shown["state"], shown["reason"]) == ("refused", "declined")
    return shown["detail"]


@SEEDS
def test_no_form_of_a_withheld_file_goes_however_it_is_edited(person: Person, seed: int):
    chance = random.Random(f"forms {seed}")
    packages = {f"{name}/a.ts": "" for name in ("web", *(f"p{number:03}" for number in range(140)))}
    top = person.project(f"forms-{seed}", packages, ".env* secrets *.properties data dist *.zip")
    write(top, {"data/plain": "plain", "web/dist/plain.js": "plain"})
    (top / ".env.local").symlink_to(shared := top.parent / f"shared-{seed}")
    sources = [top / ".env", shared, top / "secrets/deep/flags", top / "local.properties"]
    forms = [
        lambda at, name, line, value: {f"data/{at}": line},
        lambda at, name, line, value: {f"{at}/dist/{name}": b"edited=1\n" + line},
        lambda at, name, line, value: {f"{at}/dist/a.js": b"fetch('/" + value + b"')"},
        lambda at, name, line, value: {f"{at}/dist/a.js.gz": gzip.compress(value * 2)},
        lambda at, name, line, value: {f"{at}/dist/a.tgz": tarred({"a.jar": zipped({"A.class": value * 2})})},
        lambda at, name, line, value: {f"{at}.zip": zipped({"other": line})},
    ]
    for turn in range(2):
        planted = {}
        for number, source in enumerate(sources):
            value = canary(chance).encode()
            line = chance.choice([b"THEME=%s\n", b'export A="%s" # b\r\n', b"name: %s\n"]) % value
            old = source.read_bytes() if turn else b"password=Walrus7Tusk\n"
            put(source.parent, {source.name: old + line})
            for kind, form in enumerate(forms):
                planted |= form(f"p{turn}{number}{kind}", source.name, line, value)
        put(top, planted)
        person.is_typing = not turn
        assert person.files(top) - {".env.local"} == {"data/plain", "web/dist/plain.js"}
        assert '"files": ["' not in delegate(person, top)
    assert not has_trace(person.mini, "Walrus7Tusk")


@SEEDS
def test_no_file_without_a_commit_goes_against_its_answer(person: Person, fleet: tuple[Node, ...], seed: int):
    laptop, chance = person.laptop, random.Random(f"uncommitted {seed}")
    top = person.project(f"uncommitted-{seed}", {"hidden.ini": "", ".gitattributes": "*.yml filter=crypt"}, ".env out")
    names = ("dump", "database", "key", "log", "decrypted", "hidden", "ignored", "sibling", "inner", "agreed")
    marks = {name: canary(chance) for name in names}
    git(laptop, top, "config", "filter.crypt.clean", "tr 0-9a-z a-z0-9")
    write(top, {"prod.yml": f"name: {marks['decrypted']}\n"})
    git(laptop, top, "add", "prod.yml")
    git(laptop, top, "commit", "-qm", "encrypted")
    git(laptop, top, "update-index", chance.choice(["--skip-worktree", "--assume-unchanged"]), "hidden.ini")
    folder, shared = chance.choice(["", "notes/", "src/deep/"]), f"../common-files-{seed}"
    files = {
        f"{folder}monday.sql": f"INSERT INTO people VALUES (1, '{marks['dump']}');",
        f"{folder}shop-412.json": f'{{"private_key": "-----BEGIN PRIVATE KEY-----\\n{marks["key"]}"}}',
        f"{folder}debug.log": marks["log"],
        "hidden.ini": f"name = {marks['hidden']}\n",
        ".env": f"THEME={marks['ignored']}\n",
        "out/inner/id_rsa": marks["inner"],
        "out/plain.js": "plain",
        f"{shared}/.env": f"A={marks['sibling']}\n",
        f"{shared}/lib.py": "plain",
    }
    for source in ("decrypted", "hidden", "ignored"):
        files[chance.choice([f"{folder}about-{source}", f"out/{source}.js"])] = f"it is '{marks[source]}'"
    write(top, files)
    with closing(sqlite3.connect(top / "customers")) as database, database:
        database.execute("CREATE TABLE people AS SELECT ?", [marks["database"]])
    folders = ("--with", "out", "--with", shared)
    lister = f"cat out/plain.js {shared}/lib.py"

    person.is_typing = False
    person.sh(top, lister, *folders, code=125)
    person.is_typing = True
    assert person.sh(top, lister, *folders).out == "plainplain"
    assert [name for name, mark in marks.items() if has_trace(person.mini, mark)] == []
    write(top, {"agreed.sql": f"INSERT INTO people VALUES (2, '{marks['agreed']}');"})
    person.answers = ["y\n"]
    assert marks["agreed"] in person.sh(top, "cat agreed.sql").out
    assert "agreed.sql" in person.questions[0]

    person.is_typing = False
    assert person.sh(top, lister, *folders, "--yes").out == "plainplain"
    assert "plain" in delegate(person, top, "delegate", "mini", "--agent", "claude", *folders, "read")
    assert [name for name, mark in marks.items() if has_trace(person.mini, mark)] == ["agreed"]

    laptop.run("machine", "trust", "tower", "--must-ask", "yes")
    try:
        laptop.run("run", "any", "--all", "--yes", "--", "true", cwd=top, timeout_s=60)
        laptop.run("run", "tower", "--yes", "--", "true", cwd=top, code=125)
        assert not has_trace(fleet[2], marks["agreed"])
    finally:
        laptop.run("machine", "trust", "tower", "--must-ask", "no")


def test_an_agent_finds_no_denied_file_among_the_objects_of_earlier_tasks(person: Person):
    mark = canary(random.Random("objects"))
    top = person.project("objects", {"public.csv": "payroll of nobody\n", ".hivemesh/rules": "deny path=pay.csv\n"}, "")
    write(top, {"pay.csv": f"payroll {mark}\n"})
    assert mark in person.sh(top, "cat pay.csv").out
    found = delegate(person, top, "delegate", "mini", "--agent", "claude", "search the objects")
    assert "payroll of nobody" in found
    assert mark not in found


def test_a_yes_to_a_build_is_for_its_values_and_for_commands(person: Person):
    first, second = map(canary, [random.Random("yes")] * 2)
    top = person.project("yes", {"a.ts": ""}, ".env dist")
    write(top, {".env": f"A={first}\nB={second}\n", "dist/a.js": f"a='{first}'"})
    person.answers = ["\n", "\n", "y\n"]
    assert first in person.sh(top, "cat dist/a.js").out
    assert "dist/ (dist/a.js: has a value of .env)" in person.questions[2]
    assert first not in delegate(person, top)
    write(top, {"dist/a.js": f"rebuilt='{first}'"})
    assert (person.files(top), person.questions) == ({"dist/a.js"}, [])
    write(top, {"dist/a.js": f"b='{second}'"})
    assert (person.files(top), len(person.questions)) == (set(), 1)
    assert (person.files(top), person.questions) == (set(), [])
    assert not has_trace(person.mini, second)
    person.laptop.run("task", "files", "--send", "dist", cwd=top)
    assert person.files(top) == {"dist/a.js"}


def test_a_no_holds_inside_a_folder_that_has_a_yes(person: Person):
    top = person.project("inside", {}, "secrets")
    write(top, {"secrets/a": "one", "secrets/b": "two"})
    person.laptop.run("task", "files", "--send", "secrets", cwd=top)
    keep(person, top, "secrets/b")
    assert person.files(top) == {"secrets/a"}


def test_a_task_moves_with_no_file_that_has_a_no_or_a_yes_for_one_machine(person: Person, fleet: tuple[Node, ...]):
    laptop, (key, rows) = person.laptop, map(canary, [random.Random("move")] * 2)
    with_key, with_rows = (person.project(name, {"a.ts": ""}, "data") for name in ("key", "rows"))
    person.sh(with_key)
    write(with_key, {"large": key})
    os.truncate(with_key / "large", UNTRACKED_BYTES_MAX + 1)
    write(with_rows, {"data/rows": rows})
    blockers = {name: occupy(laptop, name) for name in ("mini", "tower")}
    person.answers = ["y\n"]
    keyed = laptop.run("run", "any", "-d", "--", "true", cwd=with_key).out.strip()
    chosen = until("it waits", lambda: (task := laptop.ask("show", keyed))["state"] == "accepted" and task["name"])
    [other] = [node for node in fleet[1:] if node.name != chosen]
    waiting = laptop.run("run", "any", "-d", "--", "cat", "data/rows", cwd=with_rows).out.strip()
    keep(person, with_rows, "data/rows")
    assert "data/rows" in refusal(person, waiting)
    younger = [laptop.ask("run", "any", "-d", "--no-tree", "--", "true")["task"] for _ in range(3)]
    laptop.run("stop", blockers[other.name], "--yes")
    laptop.run("wait", *younger, timeout_s=30)
    assert laptop.ask("show", keyed)["name"] == chosen
    laptop.run("stop", blockers[chosen], "--yes")
    laptop.run("wait", keyed, timeout_s=30)
    assert not has_trace(other, key)
    until("the copies are gone", lambda: not any(has_trace(node, rows) for node in fleet[1:]))


@SEEDS
def test_a_no_reaches_waiting_and_retried_tasks_and_follow_ups(person: Person, seed: int):
    laptop, mini, chance = person.laptop, person.mini, random.Random(f"no {seed}")
    read, queued, away, untracked = (canary(chance) for _ in range(4))
    top = person.project(f"no-{seed}", {"a.ts": ""}, "data out")
    write(top, {"data/read": f"id={read}", "out/a.js": f"a='{read}'", "data/plain": "plain"})
    person.sh(top)
    ended = last(person)["task"]

    # It waits on the worker, behind another one.
    blocker = occupy(laptop, "mini")
    write(top, {"data/queued": queued})
    waiting = person.sh(top, "cat data/queued", "-d").out.strip()
    until("it waits there", lambda: laptop.ask("show", waiting)["state"] == "accepted")
    keep(person, top, "data/queued")
    assert "data/queued" in refusal(person, waiting)
    laptop.run("task", "retry", waiting, code=5)
    laptop.run("task", "retry", ended, code=5)
    laptop.run("stop", blocker, "--yes")
    until("its copy is gone", lambda: not has_trace(mini, queued))

    assert read in delegate(person, top)
    conversation = last(person)["task"]
    write(top, {"notes": untracked})
    person.sh(top)
    assert has_trace(mini, untracked)
    keep(person, top, "notes")
    until("its copy is gone", lambda: not has_trace(mini, untracked))
    keep(person, top, "data/read")
    assert read not in delegate(person, top, "say", conversation, "again")

    mini.run("down")
    until("it is away", lambda: not laptop.sees(mini))
    clean = person.sh(top, "cat data/plain", "-d").out.strip()
    write(top, {"data/copy": f"see {away}"})
    with_copy = person.sh(top, "true", "-d").out.strip()
    write(top, {"data/copy": "changed since", "data/away": f"id={away}"})
    with_file = person.sh(top, "true", "-d").out.strip()
    keep(person, top, "data/away")
    mini.up("--runs", "mine")
    # The inbox comes first, since a task that somebody has waited for leaves it.
    listed = until("the inbox has it", lambda: with_file[:12] in (out := str(laptop.ask("inbox"))) and out)
    assert ("to start a new task" in listed, "task retry" in listed) == (True, False)
    assert "data/copy" in refusal(person, with_copy)
    assert "data/away" in refusal(person, with_file)
    laptop.run("wait", clean, timeout_s=30)
    assert not has_trace(mini, away)
