"""Output that runs leave in kept workspaces, and the ports of tasks, from the command line."""

from __future__ import annotations

import json
import re
import shlex
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.process.nodes import Node, open_network, repository, until
from tests.support.fakes.agents import needs
from tests.support.fakes.ports import free_port

TRAIN = "mkdir -p out __pycache__; printf x >>out/model.pt; touch __pycache__/a.pyc; cat out/model.pt"


@dataclass
class Project:
    laptop: Node
    mini: Node
    top: Path

    def run(self, script: str, *options: str, code: int = 0, folder: str = "") -> Any:
        words = ("--yes", "run", "mini", "--warm", *options, "--", "sh", "-c", script)
        return self.laptop.run(*words, cwd=self.top / folder, code=code)

    def paste(self, node: Node, said: str, verb: str, *options: str, code: int = 0) -> Any:
        """Run the command that a message offers."""
        offered = re.findall(rf"hivemesh (?:--home {re.escape(str(node.home))} )?({verb} .*)", said)[-1]
        return node.run(*shlex.split(offered), *options, cwd=self.top, code=code)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("output")) as network:
        yield list(network.mesh("laptop", "mini"))


@pytest.fixture
def project(nodes: list[Node], tmp_path: Path) -> Project:
    top = repository(nodes[0], tmp_path.name)
    (top / ".gitignore").write_text("out*/\n__pycache__/\n")
    nodes[0].run("task", "files", "--ignored", "no", cwd=top)
    return Project(nodes[0], nodes[1], top)


def test_a_forgotten_artifact_is_named_set_aside_fetched_and_put_back(project: Project):
    laptop, mini, model = project.laptop, project.mini, project.top / "out/model.pt"
    first = project.run(TRAIN).err
    assert re.search(r"left on mini: out/ \(1B\), until 20[-\d :]+; hivemesh", first)
    assert "left on" not in project.run("true").err
    second = project.run("ls out", "--artifact", "out")
    assert (second.out, "saved for undo on mini" in second.err) == ("", True)

    model.parent.mkdir()
    model.write_text("mine")
    applied = project.paste(laptop, first, "apply").err
    assert model.read_text() == "x"
    project.paste(laptop, applied, "undo")
    assert model.read_text() == "mine"

    assert "yours is newer" in project.paste(laptop, second.err, "apply", code=5).err
    assert model.read_text() == "mine"
    project.paste(laptop, second.err, "apply", "--yes")
    assert model.read_text() == "x"

    project.paste(mini, second.err, "undo")
    killed = project.run(f"{TRAIN}; kill -9 $$", code=137)
    assert killed.out == "xx"
    project.paste(mini, killed.err, "undo")
    assert project.run(TRAIN).out == "xxx"


def test_the_guards_of_apply_hold_for_fetched_files(project: Project, tmp_path: Path):
    laptop, out = project.laptop, project.top / "out [1]"
    (project.top / "sub").mkdir()
    (project.top / "sub/a").touch()
    script = "mkdir '../out [1]'; cd ../out*; mkdir .git; touch .git/config Makefile; ln -s ../sub/a link; seq 99999 >n"
    said = project.run(f"{script}; chmod +x n", folder="sub").err
    assert "--yes-executes" in project.paste(laptop, said, "apply", code=5).err
    out.symlink_to(tmp_path)
    assert "in the way" in project.paste(laptop, said, "apply", "--yes-executes", code=5).err
    out.unlink()
    project.paste(laptop, said, "apply", "--artifact", "../../x", code=2)
    applied = json.loads(project.paste(laptop, said, "apply", "--yes-executes", "--json", code=1).out)
    assert (applied["left_out"], [one["cause"] for one in applied["missing"]]) == (2, ["git", "link"])
    assert sorted(one.name for one in out.iterdir()) == ["Makefile", "n"]
    assert (out / "n").read_text().split() == [str(number) for number in range(1, 100_000)]
    assert (out / "n").stat().st_mode & 0o100


def test_run_applies_changes_and_artifacts_only_after_success(project: Project):
    script, options = f"{TRAIN}; echo new >new.txt", ("--apply", "--artifact", "out")
    project.run(f"{script}; exit 3", *options, code=3)
    assert not (project.top / "out").exists()
    done = project.run(script, *options)
    assert (done.out, "left on" in done.err) == ("x", False)
    assert [(project.top / name).read_text() for name in ("out/model.pt", "new.txt")] == ["x", "new\n"]


def test_links_arrive_with_their_artifacts_and_a_missing_artifact_fails_the_run(project: Project):
    options, library = ("--apply", "--artifact", "out"), project.top / "out/libx.so"
    build = "mkdir -p out; echo {0} >out/libx.so.{0}; ln -sf libx.so.{0} out/libx.so"
    project.run(build.format(1), *options)
    said = project.run(f"{build.format(2)}; ln -s /etc/passwd out/users", *options, code=125).err
    assert said.splitlines()[-1].startswith("hivemesh: out/users did not arrive: a link ")
    assert said.count("did not arrive") == 1
    assert (library.readlink().name, library.read_text()) == ("libx.so.2", "2\n")
    assert not (project.top / "out/users").is_symlink()
    project.laptop.run("undo", project.laptop.ask("undo", "--all")[0]["id"], cwd=project.top)
    assert library.readlink().name == "libx.so.1"
    assert "no file matches the artifact 'out'" in project.run("true", *options, code=125).err


@pytest.mark.parametrize("others", ["", "echo new >new.txt"])
def test_a_change_that_stays_on_the_worker_fails_the_run_that_applies(project: Project, others: str):
    said = project.run(f"git init -q inner; touch inner/a; {others}", "--apply", code=125).err
    assert "a nested repository, or contains the agent's login): inner" in said
    assert said.splitlines()[-1].startswith("hivemesh: some of the task's changes did not arrive")
    assert (project.top / "new.txt").exists() == bool(others)


def test_a_lost_model_cache_is_named_with_a_fix_that_keeps_it(project: Project):
    script = "cd; mkdir -p .cache/huggingface .npm; touch .npm/log; cd .cache/huggingface; printf x >>m; cat m"
    said = project.run(script).err
    assert "home: ~/.cache/huggingface/ (1B)\n" in said
    project.paste(project.mini, said, "config")
    assert "temporary home" not in project.run(script).err
    assert project.run(script).out == "xx"


@needs("perl")
@pytest.mark.parametrize("sandbox", ["off", "auto"])
def test_open_reaches_only_the_ports_of_a_task_until_it_ends(project: Project, sandbox: str):
    laptop, port = project.laptop, free_port()
    project.mini.ask("config", "set", "tasks.sandbox", sandbox)
    project.mini.ask("config", "set", "terminals.allow", "ask")
    server = (
        f'$s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:{port}", Listen => 5); print {{$s->accept}} "hi" while 1'
    )
    task = project.run(f"perl -MIO::Socket::INET -e '{server}'", "-d").out.strip()

    def greeting(local_port: int) -> bytes:
        try:
            with socket.create_connection(("127.0.0.1", local_port), timeout=60) as connection:
                return connection.recv(2)
        except ConnectionResetError:
            return b""

    with socket.create_server(("127.0.0.1", 0)) as other:
        commands: list[Any] = [
            laptop.begin("open", task[:12], "--port", str(one), "--local-port", str(free_port()), "--json")
            for one in (port, other.getsockname()[1])
        ]
        own, foreign = (json.loads(one.stdout.readline())["local_port"] for one in commands)
        assert until("it answers", lambda: greeting(own)) == b"hi"
        assert greeting(foreign) == b""
    laptop.ask("task", "cancel", task)
    assert [one.wait(60) for one in commands] == [5, 5]


def test_as_me_resumes_and_returns_only_what_it_wrote(project: Project):
    project.mini.ask("config", "set", "terminals.allow", "mine")
    project.run(f"{TRAIN}; touch out/old", "--as-me")
    assert project.run(TRAIN, "--as-me", "--artifact", "out", "--apply").out == "xx"
    assert {one.name: one.read_text() for one in (project.top / "out").iterdir()} == {"model.pt": "xx"}
    assert "no file that this task wrote" in project.run("true", "--as-me", "--artifact", "out").err
