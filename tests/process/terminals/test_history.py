"""Work comes home by every way, and then all refs are pushed: the remote gets nothing that was only sent along."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.process.moves import Machine
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import ask, needs_tmux
from tests.process.terminals.test_move import ended_session, move, open_scripted_machines
from tests.support.fakes.private_project import CANARY, make_private

pytestmark = [needs_tmux, pytest.mark.skipif(shutil.which("bwrap") is None, reason="bubblewrap is not installed")]


def work(name: str) -> str:
    """Return a script that makes a change of its own, changes each private file, and leaves copies of some."""
    private = "private/pay.csv library/source.c notes.txt"
    changes = f"for one in {private}; do echo {name} >> $one; done"
    copies = "cp private/pay.csv pay.csv; sed -i.bak s/of/in/ assumed.ini"
    return f"echo own work of {name} > {name}.py; {changes}; {copies}"


def shell(node: Node, folder: Path, script: str) -> None:
    subprocess.run(["sh", "-ec", script], cwd=folder, env=node.environ, check=True)


def published(node: Node, top: Path) -> str:
    """Push all refs to a new remote, and return the content of all its objects."""
    remote = top.with_name(f"{top.name}.git")
    git(node, top, "init", "-q", "--bare", str(remote))
    git(node, top, "push", "-q", "--mirror", str(remote))
    words = ["git", "cat-file", "--batch-all-objects", "--batch"]
    return subprocess.run(words, cwd=remote, env=node.environ, capture_output=True, check=True).stdout.decode("latin-1")


def work_in_copy(host: Machine, terminal: str, name: str) -> None:
    [tree] = host.node.home.glob(f"tasks/{terminal[:16]}*/tree")
    shell(host.node, tree, work(name))


def by_run(laptop: Machine, mini: Machine, top: Path) -> None:
    ran = laptop.node.lines("run", "mini", "--yes", "--", "sh", "-c", work("run"), cwd=top)
    made = laptop.node.ask("apply", ran[-1]["task"], "--branch", "from-run", cwd=top)
    shell(laptop.node, top, made["command"])


def by_terminal(laptop: Machine, mini: Machine, top: Path) -> None:
    terminal = ask(laptop.node, "terminal.new", node="mini", agent="shell", cwd=str(top), yes=True)["terminal"]
    work_in_copy(mini, terminal, "terminal")
    laptop.node.run("apply", terminal, "--branch", "from-terminal", cwd=top)


def by_phone(laptop: Machine, mini: Machine, top: Path) -> None:
    """Call the operations that a phone's routes call. They need a sandbox, which the other ways do without."""
    laptop.node.run("config", "set", "tasks.sandbox", "auto")
    laptop.node.end()
    laptop.up()
    laptop.node.run("task", "files", "--send=assumed.ini", "--send=skipped.ini", "--send=private/pay.csv", cwd=top)
    ended_session(laptop, top)
    [project] = [one["key"] for one in ask(laptop.node, "session.offer")["projects"] if one["project"] == top.name]
    terminal = ask(laptop.node, "session.start", project=project, agent="claude", sandbox=True)["terminal"]
    work_in_copy(laptop, terminal, "phone")
    ask(laptop.node, "terminal.branch", terminal=terminal)


def by_job(laptop: Machine, mini: Machine, top: Path) -> None:
    plan = {"steps": [{"name": "one", "run": work("job")}]}
    job = ask(laptop.node, "job.start", cwd=str(top), plan=plan, yes=True)["job"]
    until("the job is done", lambda: ask(laptop.node, "job.show", job=job)["state"] == "ready")
    laptop.node.run("job", "accept", job, "--yes", cwd=top)


def by_move(laptop: Machine, mini: Machine, top: Path) -> None:
    session = ended_session(laptop, top)
    there = Path(move(laptop, session, node="mini", yes=True)["folder"])
    shell(mini.node, there, f"{work('move')}; git add -A; git commit -qam everything")
    committed = git(mini.node, there, "diff", "--name-only", "HEAD^", "HEAD").split()
    head = git(laptop.node, top, "rev-parse", "HEAD")
    said = laptop.node.run("session", "move", session, "--back", "--yes").err
    assert git(laptop.node, top, "rev-parse", "HEAD") == head
    assert [(top / name).read_text()[-5:] for name in ("private/pay.csv", "library/source.c")] == ["move\n"] * 2
    shell(laptop.node, top, re.findall(r"git reset \S+", " ".join(said.split()))[0])
    assert not [name for name in committed if name.startswith(("private", "library"))], "one may push from there too"


WAYS: dict[str, Callable[[Machine, Machine, Path], None]] = {
    "run": by_run,
    "terminal": by_terminal,
    "job": by_job,
    "move": by_move,
    "phone": by_phone,
}


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[list[Machine]]:
    with open_scripted_machines(tmp_path, "laptop", "mini") as machines:
        yield machines


def test_no_way_home_publishes_what_was_only_sent_along(pair: list[Machine]):
    laptop, mini = pair
    mini.node.run("config", "set", "runs", "mine")
    mini.node.run("config", "set", "terminals.allow", "mine")
    leaked = {}
    for name, come_home in WAYS.items():
        top = repository(laptop.node, name)
        make_private(top)
        come_home(laptop, mini, top)
        content = published(laptop.node, top)
        assert f"own work of {name}" in content
        leaked[name] = sorted(set(re.findall(f"{CANARY}.*", content)))
    assert leaked == {name: [] for name in WAYS}
