"""What a run writes beside its result: it is kept or named, and can be fetched."""

from __future__ import annotations

import itertools
import json
import os
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.base.system.files import read_plain
from tests.features.fleet import open_network
from tests.process.nodes import Node, git, repository, until

_numbers = itertools.count()


@dataclass
class Pair:
    laptop: Node
    mini: Node
    top: Path
    earlier_copies: set[str]

    def run(self, script: str, *options: str, code: int = 0) -> Any:
        words = ("--json", "--yes", "run", "mini", *options, "--", "sh", "-ec", script)
        return json.loads(self.laptop.run(*words, cwd=self.top, code=code).out.splitlines()[-1])

    def fetch(self, task: Any, path: str) -> str:
        self.laptop.run("apply", task["task"], "--artifact", path, cwd=self.top)
        return (self.top / path).read_text()

    def saved_files(self, node: Node) -> list[str]:
        copies = (copy for copy in node.ask("undo", "--all") if copy["id"] not in self.earlier_copies)
        return sorted(name for copy in copies for name in copy["files"])


def with_project(laptop: Node, mini: Node, name: str) -> Pair:
    top = repository(laptop, name)
    (top / ".gitignore").write_text("ckpt/\nout/\n.env\n*.db\nnode_modules/\n")
    git(laptop, top, "add", "-A")
    git(laptop, top, "commit", "-qm", "ignore")
    laptop.run("task", "files", "--ignored", "no", cwd=top)
    return Pair(laptop, mini, top, {copy["id"] for node in (laptop, mini) for copy in node.ask("undo", "--all")})


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("left")) as network:
        laptop, mini = network.mesh("laptop", "mini")
        mini.ask("config", "set", "tasks.env", "NPM_TOKEN,MODE")
        yield [laptop, mini]


@pytest.fixture
def pair(nodes: list[Node]) -> Pair:
    return with_project(*nodes, f"model-{next(_numbers)}")


def test_a_run_keeps_its_work_but_no_cache_and_secrets_stay_on_the_worker(pair: Pair):
    (pair.top / "dev.db").write_text("sent")
    script = "mkdir -p ckpt/__pycache__ node_modules ~/.cache; echo 1 | tee ckpt/last ckpt/a.o ckpt/__pycache__/a "
    script += "ckpt/tls.key .env dev.db node_modules/a ~/.cache/a ~/model.pt $TMPDIR/plot.png; exit 3"
    task = pair.run(script, "--with", "dev.db", code=3)
    outside = ["home/model.pt", "tmp/plot.png", "tree/.env", "tree/ckpt/tls.key", "tree/dev.db"]
    assert pair.saved_files(pair.mini) == ["ckpt/last", *outside]
    applied = pair.laptop.ask("apply", task["task"], "--artifact", ".", cwd=pair.top)
    assert [file["path"] for file in applied["files"]] == ["ckpt/last"]
    assert pair.mini.ask("undo", task["output_set_aside"][0]["id"])["restored"] == outside
    quiet = pair.laptop.run("-q", "run", "mini", "--", "sh", "-c", script, cwd=pair.top, code=3)
    assert (quiet.out, quiet.err) == ("1\n", "")

    committed = pair.run("mkdir ckpt; echo 3 | tee b c > ckpt/café; git add b; git switch -qc other")
    assert [left["path"] for left in committed["left"]["paths"]] == ["ckpt/café"]
    late = pair.run("mkdir ckpt; echo 2 > ckpt/last; sleep 600", "--timeout", "5s", code=124)
    assert pair.fetch(late, "ckpt/last") == "2\n"


@pytest.mark.parametrize("options", [(), ("--warm",)])
def test_data_of_programs_and_links_do_not_go_in_silence(pair: Pair, options: tuple[str, ...]):
    script = "cd ~; mkdir -p .local/share; ln -s a latest; cd .local/share; mkdir big small uv; "
    script += "seq 900000 | tee big/runs.db > uv/cache; echo 1 > small/notes"
    said = pair.run(script, *options)["detail"]
    assert pair.saved_files(pair.mini) == ["home/.local/share/big/runs.db", "home/.local/share/small/notes"]
    assert ("login" in said, "link: home/latest" in said, "uv" in said) == (False, True, False)


def test_a_link_in_the_tree_is_saved_or_named(pair: Pair):
    earlier = set(pair.mini.home.glob("undo/*"))
    task = pair.run("mkdir ckpt; echo 1 > ckpt/9.pt; ln -s 9.pt ckpt/last; ln -s ckpt/9.pt best.db")
    copies = [copy for copy in pair.mini.home.glob("undo/*") if copy not in earlier]
    saved = {path.name for copy in copies for path in copy.glob("files/**/*")}
    assert "9.pt" in saved
    assert ("link: best.db" in task["detail"], "best.db" in saved) == (True, False)
    assert ("last" in saved) != ("and 1 more" in task["detail"])


TOKEN = "s3cr3t-Value-0123"


def files_with_token(node: Node) -> list[str]:
    # Unlike rglob, these go on if the node deletes a folder meanwhile.
    files = [(folder, name) for folder, _, names in os.walk(node.home) for name in names]
    return sorted(name for folder, name in files if TOKEN.encode() in (read_plain(f"{folder}/{name}", 1 << 30) or b""))


@pytest.mark.parametrize("options", [(), ("--warm",)])
def test_a_login_does_not_stay_and_a_kept_secret_is_named(pair: Pair, options: tuple[str, ...]):
    variables = {"NPM_TOKEN": TOKEN, "MODE": "production"}

    def run(script: str) -> str:
        words = ("run", "mini", *options, "--env", "NPM_TOKEN", "--env", "MODE", "--", "sh", "-ec", script)
        return pair.laptop.run(*words, cwd=pair.top, **variables).err

    said = run("mkdir -p ~/.config/a out; echo $NPM_TOKEN | tee ~/.npmrc ~/.config/a/b; echo $MODE | tee ~/n out/n")
    assert ("home/n" in said, "--env" in said) == (True, False)
    until("the login is gone", lambda: files_with_token(pair.mini) == [])

    said = run("mkdir -p out; echo $NPM_TOKEN | tee out/app.js ~/log")
    commands = re.findall(r" ((?:self disk|run mini) .*?)\.(?: |$)", said, re.MULTILINE)
    assert len(commands) == 2
    until("its folders are gone", lambda: not list(pair.mini.home.glob("tasks/*/home")))
    assert files_with_token(pair.mini) == ["app.js", "log"]
    for command in commands:
        node = pair.laptop if command.startswith("run") else pair.mini
        node.run("--yes", *shlex.split(command), cwd=pair.top, **variables)
    until("they are gone", lambda: files_with_token(pair.mini) == [])


def test_a_real_home_is_left_alone(pair: Pair):
    pair.mini.ask("config", "set", "terminals.allow", "mine")
    try:
        task = pair.run("mkdir ckpt; echo 1 > ~/real.pt; echo ~ > ckpt/home", "--as-me")
    finally:
        pair.mini.ask("config", "unset", "terminals.allow")
    assert Path(pair.fetch(task, "ckpt/home").strip(), "real.pt").read_text() == "1\n"
    assert pair.saved_files(pair.mini) == []


def test_outside_a_repository_files_come_into_the_current_folder(pair: Pair, tmp_path: Path):
    pair.top = tmp_path / "loose"
    pair.top.mkdir()
    (pair.top / "result.csv").write_text("mine")
    task = pair.run("mkdir .ssh; echo 1 | tee result.csv .ssh/authorized_keys")
    assert "--yes-executes" in pair.laptop.fault("apply", task["task"], "--artifact", ".", cwd=pair.top, code=5)["hint"]
    assert pair.fetch(task, "result.csv") == "1\n"
    assert pair.saved_files(pair.laptop) == ["result.csv"]


def test_no_note_names_a_task_that_is_gone(pair: Pair):
    first = pair.run("mkdir ckpt; echo 1 > ckpt/last", "--warm")
    pair.laptop.ask("self", "disk", "--free", first["task"], "--yes")
    said = pair.laptop.run("run", "mini", "--fresh", "--", "true", cwd=pair.top).err
    assert ("saved for undo" in said, first["task"][:12] in said) == (True, False)


def test_json_has_the_commands_lines_and_none_of_ours(pair: Pair):
    words = ("--json", "run", "mini", "--")
    ran = pair.laptop.run(*words, "test", "-n", str(pair.top), cwd=pair.top)
    task = json.loads(ran.out)["task"]
    assert "use a relative path" in ran.err
    assert "use a relative path" not in pair.laptop.run("--json", "logs", task).out
    ran = pair.laptop.run("-q", *words, "sh", "-c", "echo hivemesh: mine >&2", cwd=pair.top)
    assert (json.loads(ran.out.splitlines()[0])["data"], ran.err) == ("hivemesh: mine\n", "")


@pytest.mark.parametrize(
    ("own", "script"), [("local", "mkdir local; echo 1 > local/a"), ("local/a b*", "echo 1 > local")]
)
def test_a_branch_saves_each_ignored_file_in_its_way(pair: Pair, own: str, script: str):
    (pair.top / ".git/info").mkdir(exist_ok=True)
    (pair.top / ".git/info/exclude").write_text("local\n")
    (pair.top / own).parent.mkdir(exist_ok=True)
    (pair.top / own).write_text("mine")
    made = pair.laptop.ask("apply", pair.run(script)["task"], "--branch", "new", cwd=pair.top)
    assert (made["command"], "ignored local," in made["warning"], pair.saved_files(pair.laptop)) == (None, True, [own])


def test_a_file_that_only_a_commit_in_between_has_reaches_no_branch(pair: Pair):
    (pair.top / ".git/info").mkdir(exist_ok=True)
    (pair.top / ".git/info/exclude").write_text("local\n")
    (pair.top / "local").write_text("mine")
    task = pair.run(
        "echo 1 | tee local a; git add -f local a; git -c user.name=a -c user.email=a commit -qm a; mv local b"
    )
    assert pair.laptop.ask("apply", task["task"], "--branch", "new", cwd=pair.top)["warning"] is None
    log = git(pair.laptop, pair.top, "log", "--format=%ae", "--name-only", "--no-renames", "HEAD..new").split()
    assert log[1:] == ["b", "a", "a"]
