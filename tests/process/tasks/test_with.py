"""``--with``: ignored files, siblings and folders without git, in the sandbox and without one."""

from __future__ import annotations

import os
import random
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from node.tasks.worker.siblings import is_own_name
from tests.fakes.launched import real_sandbox
from tests.fakes.ref_stores import result_git
from tests.process.nodes import Node, Ran, git, open_network, repository, until


@dataclass
class Fleet:
    laptop: Node
    mini: Node

    def sh(self, cwd: Path, script: str, options: str = "", code: int = 0) -> Ran:
        return self.laptop.run("run", "mini", *options.split(), "--", "sh", "-ec", script, cwd=cwd, code=code)

    def project(self, name: str, files: Mapping[str, str | bytes]) -> Path:
        write(top := repository(self.laptop, name), files)
        git(self.laptop, top, "add", "-A")
        git(self.laptop, top, "commit", "-qm", "files")
        self.laptop.run("task", "files", "--ignored", "no", cwd=top)
        return top

    def received_bytes(self) -> int:
        return sum(one.stat().st_size for one in self.mini.home.glob("repos/*/*.with.git/objects/pack/*.pack"))


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("with")) as network:
        laptop, mini = network.mesh("laptop", "mini")
        mini.ask("config", "set", "terminals.allow", "mine")
        mini.ask("config", "set", "tasks.sandbox", "auto")
        yield Fleet(laptop, mini)


def write(top: Path, files: Mapping[str, str | bytes]) -> None:
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(os.fsencode(content))


def at_home(cwd: Path, script: str) -> str:
    return subprocess.run(["sh", "-ec", script], cwd=cwd, check=True, capture_output=True, text=True).stdout


def test_ignored_files_arrive_as_they_are_and_stay_out_of_repositories_and_results(fleet: Fleet):
    files = {".gitignore": ".env\n*.csv\n", ".gitattributes": "* text eol=crlf\n", "data/README": "a"}
    top = fleet.project("exact", files | {".env": "KEY=hush\n", "data/ä [1]\n.csv": "a\r\nb\n", "data/x.csv": ""})
    (top / "data/empty").mkdir()
    (top / "data/x.csv").chmod(0o755)
    (top / "data/link.csv").symlink_to("x.csv")
    script = "cksum ../.env *.csv; readlink link.csv; test -x x.csv; ls -A empty"
    changes = "; rm ../.gitignore; echo new >new.txt"
    task = fleet.sh(top / "data", script + changes, "-d --with ../.env --with .").out.strip()
    shown = fleet.laptop.ask("wait", task)
    assert fleet.laptop.run("logs", task).out == at_home(top / "data", script)
    assert fleet.laptop.ask("show", task)["with"] == [".env", "data"]
    head = git(fleet.laptop, top, "rev-parse", "HEAD").strip()
    assert result_git(fleet.laptop.home, top, shown["task"], "diff", "--name-only", head, "RESULT").split() == [
        ".gitignore",
        "data/new.txt",
    ]
    absent = f"! git cat-file -e {git(fleet.laptop, top, 'hash-object', '--no-filters', '.env').strip()}"
    assert at_home(top, absent) == fleet.sh(top, absent).out

    sent = at_home(top / "data", script)
    (top / ".env").write_text("another")
    fleet.laptop.run("task", "retry", task)
    assert fleet.laptop.run("logs", "--follow", task).out == sent
    assert fleet.laptop.run("task", "retry", task, code=5, CLAUDECODE="1").out == ""


def test_a_workspace_gets_only_changes_and_shows_them_only_to_runs_with_the_flag(fleet: Fleet):
    large = random.Random(1).randbytes(2 << 20)
    top = fleet.project("warm", {".gitignore": "data\n", "data/large": large, "data/a": "1", "data/b": "2"})
    script = "cksum data/*; ls -i data/large >&2"
    first, before = fleet.sh(top, script, "--warm --with data"), fleet.received_bytes()
    assert (first.out, "left" in first.err) == (at_home(top, script), False)
    fleet.sh(top, "test ! -e data; mkdir data; echo result >data/a", "--warm")

    (top / "data/a").write_text("3")
    (top / "data/b").unlink()
    second = fleet.sh(top, f"{script}; printf 4 >data/a", "--warm --with data")
    assert second.out == at_home(top, script)
    assert next(line for line in first.err.splitlines() if "data/large" in line) in second.err
    assert fleet.received_bytes() - before < 10_000
    assert " ".join(second.err.split()).count("hivemesh undo") == 2
    assert fleet.sh(top, "cat data/a", "--warm --with data").out == "3"


@pytest.mark.parametrize("options", ["", "--as-me"])
def test_a_setup_copies_the_present_sibling_and_no_other_task_gets_the_copy(fleet: Fleet, options: str):
    name = f"lib{options}"
    lib = fleet.project(name, {".gitignore": "junk\n", "junk": "", "code": "one "})
    setup = f"mkdir .venv; cat ../{name}/code ../{name}/new .env >.venv/copy || true"
    top = fleet.project(f"app{options}", {".gitignore": ".env\n", ".env": "hush", ".hivemesh/setup": setup})
    script = f"cat .venv/copy; test ! -e ../{name}/junk"
    ran = fleet.sh(top, script, f"--yes {options} --with ../{name} --with .env")
    assert (ran.out, "do not come back" in ran.err) == ("one hush", True)
    write(lib, {"code": "two ", "new": "new "})
    assert fleet.sh(top, script, f"{options} --with ../{name} --with .env").out == "two new hush"
    assert fleet.sh(top, script, f"{options} --with .env").out == "hush"
    assert fleet.sh(top, script, options).out == ""


def test_a_sibling_never_meets_a_part_of_the_tasks_folder(fleet: Fleet):
    trio.run(real_sandbox, fleet.laptop.user)
    top = fleet.project("names", {"a": "", "../home/own": "1", "../repo/own": "2", "../tmp/own": "3"})
    options = "--with ../home --with ../repo --with ../tmp"
    script = "cat ../home/* ../repo/* ../tmp/*; git status -s; test ! -e ~/own; test ! -e /tmp/own"
    assert fleet.sh(top, script, options).out == "123"
    assert "../home cannot lie beside" in fleet.sh(top, "true", f"--as-me {options}", code=125).err
    parts = fleet.sh(top, "ls -A ..; echo >a", "--as-me --auto-setup").out.split()
    until("all is cleaned up", lambda: not list(fleet.mini.home.glob("tasks/*/tree")))
    parts += [one.name for one in fleet.mini.home.glob("tasks/*/*")]
    assert {name for name in parts if not is_own_name(name)} == set()


def test_a_folder_without_git_is_set_up_kept_warm_and_gets_its_result(fleet: Fleet):
    top = fleet.laptop.user / "plain"
    setup = "mkdir .venv; printf set >.venv/up"
    write(top, {"src/a": "1", "gone": "", ".gitignore": "*.o\n", ".venv/mine": "", ".hivemesh/setup": setup})
    before, script = sorted(top.rglob("*")), "printf x >>n.o; cat ../.venv/* n.o a"
    assert fleet.sh(top / "src", script, "--yes --warm --with ..").out == "setx1"
    assert sorted(top.rglob("*")) == before
    write(top, {"src/a": "2"})
    (top / "gone").unlink()
    task = fleet.sh(top / "src", f"{script}; test ! -e ../gone; printf 3 >a", "-d --warm --with ..").out.strip()
    assert fleet.laptop.run("logs", "--follow", task).out == "setxx2"
    assert "not in a git repository" in fleet.laptop.run("apply", task, "--branch", "b", cwd=top, code=2).err
    fleet.laptop.run("apply", task, "--yes", cwd=top)
    assert (top / "src/a").read_text() == "3"
    assert fleet.sh(top, "ls -A").out == ""


def test_a_path_that_cannot_be_sent_is_refused_with_its_cause(fleet: Fleet):
    top = fleet.project("wrong", {".gitignore": "huge\n", "huge": ""})
    os.truncate(top / "huge", (1 << 30) + 1)
    write(fleet.project("keyed", {"a": ""}), {"id_rsa": "a key"})
    causes = {"huge": "--as-me", "typo": "no such file", "..": "in or beside", ".git": "git's own"}
    causes |= {"huge --no-tree": "--no-tree", "../keyed": "../keyed/id_rsa"}
    for options, cause in causes.items():
        ran = fleet.laptop.run("run", "mini", "--with", *options.split(), "--", "echo", cwd=top, code=None)
        assert (ran.out, cause in ran.err) == ("", True), ran.err
    assert "home folder" in fleet.laptop.run("run", "mini", "--with", ".", "--", "echo", code=None).err


def test_many_files_that_the_worker_has_need_no_second_yes_and_private_ones_an_answer(fleet: Fleet):
    top, sibling = fleet.project("twice", {"a": "1"}), fleet.project("twice-lib", {"b": "1"})
    write(top, {".envrc": "one", **{f"note{number}": "note" for number in range(201)}})
    write(sibling, {"prod.tfvars": "two"})
    script, options = "cat .envrc ../twice-lib/prod.tfvars", "--with ../twice-lib"
    assert fleet.sh(top, script, f"{options} --yes").out == "onetwo"
    for path in (".envrc", "../twice-lib/prod.tfvars"):
        assert f"may be private: {path}" in fleet.sh(top, script, options, code=125).err
        fleet.laptop.run("task", "files", "--send", path, cwd=top)
    write(top, {"a": "2", ".envrc": "ONE"})
    assert fleet.sh(top, script, options).out == "ONEtwo"
