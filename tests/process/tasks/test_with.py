"""``--with``: ignored files, siblings and folders without git, in the sandbox and without one."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.process.nodes import Node, Ran, git, open_network, repository
from tests.support.fakes.ref_stores import result_git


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


def test_a_setup_copies_the_present_sibling_and_no_other_task_gets_the_copy(fleet: Fleet):
    name, options = "lib", "--as-me"
    lib = fleet.project(name, {".gitignore": "junk\n", "junk": "", "code": "one "})
    setup = f"mkdir .venv; cat ../{name}/code ../{name}/new .env >.venv/copy || true"
    top = fleet.project("app", {".gitignore": ".env\n", ".env": "hush", ".hivemesh/setup": setup})
    script = f"cat .venv/copy; test ! -e ../{name}/junk"
    ran = fleet.sh(top, script, f"--yes {options} --with ../{name} --with .env")
    assert (ran.out, "do not come back" in ran.err) == ("one hush", True)
    write(lib, {"code": "two ", "new": "new "})
    assert fleet.sh(top, script, f"{options} --with ../{name} --with .env").out == "two new hush"
    assert fleet.sh(top, script, f"{options} --with .env").out == "hush"
    assert fleet.sh(top, script, options).out == ""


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


def test_a_folder_without_git_goes_without_its_environment_and_gets_its_result(fleet: Fleet):
    top = fleet.laptop.user / "plain"
    write(top, {"a": "1", ".venv/mine": ""})
    before = sorted(top.rglob("*"))
    task = fleet.sh(top, "cat a; test ! -e .venv; printf 3 >a", "-d --yes --with .").out.strip()
    assert fleet.laptop.run("logs", "--follow", task).out == "1"
    assert sorted(top.rglob("*")) == before
    assert "not in a git repository" in fleet.laptop.run("apply", task, "--branch", "b", cwd=top, code=2).err
    fleet.laptop.run("apply", task, "--yes", cwd=top)
    assert (top / "a").read_text() == "3"


def test_a_sibling_meets_no_part_of_the_tasks_folder(fleet: Fleet):
    top = fleet.project("names", {"a": "", "../home/own": "1"})
    assert fleet.sh(top, "cat ../home/own; test ! -e ~/own", "--with ../home").out == "1"
    assert "../home cannot lie beside" in fleet.sh(top, "true", "--as-me --with ../home", code=125).err
