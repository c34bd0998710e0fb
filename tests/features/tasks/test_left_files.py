"""What a run writes beside its result: it is kept, can be fetched for its stated term, and does not fill the disk."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
import trio

from node.base.system.files import read_plain
from node.cli.console import Console
from node.tasks.gc import sweep_old
from node.tasks.space.keeper import SpaceKeeper
from node.tasks.worker.workspace_parts import OTHER_FILES
from node.undo.output_copies import adopt, update_about
from node.undo.store import list_copies
from tests.fakes.months import ShiftedClock
from tests.features.fleet import open_network
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import needs_tmux


@dataclass
class Pair:
    laptop: Node
    mini: Node
    top: Path
    keepers: dict[Path, tuple[SpaceKeeper, Any, trio.lowlevel.TrioToken]]

    def run(self, script: str, *options: str, code: int = 0) -> Any:
        words = ("--json", "--yes", "run", "mini", *options, "--", "sh", "-ec", script)
        return json.loads(self.laptop.run(*words, cwd=self.top, code=code).out.splitlines()[-1])

    def fetch(self, task: Any, path: str) -> str:
        self.laptop.run("apply", task["task"], "--artifact", path, cwd=self.top)
        return (self.top / path).read_text()

    def refusal(self, task: Any, path: str) -> str:
        return self.laptop.run("apply", task["task"], "--artifact", path, cwd=self.top, code=2).err

    def clean_up(self) -> None:
        """Do what the nodes do every hour."""
        until("no task works", lambda: not list(self.mini.home.glob("tasks/*/tree")))
        for keeper, context, token in self.keepers.values():
            trio.from_thread.run(sweep_old, context, trio_token=token)
            trio.from_thread.run(keeper.check, trio_token=token)
        until("they are linked", lambda: self.laptop.sees(self.mini))


@pytest.fixture
def pair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Pair]:
    keepers = {}
    create = SpaceKeeper.__init__

    def note_keeper(keeper: SpaceKeeper, context: Any) -> None:
        create(keeper, context)
        keepers[context.folder] = keeper, context, trio.lowlevel.current_trio_token()

    monkeypatch.setattr(SpaceKeeper, "__init__", note_keeper)
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        top = repository(laptop, "model")
        (top / ".gitignore").write_text("ckpt/\nout/\n.env\n*.db\nnode_modules/\n")
        git(laptop, top, "add", "-A")
        git(laptop, top, "commit", "-qm", "ignore")
        laptop.run("task", "files", "--ignored", "no", cwd=top)
        yield Pair(laptop, mini, top, keepers)


def saved_files(node: Node) -> list[str]:
    return sorted(name for copy in node.ask("undo", "--all") for name in copy["files"])


def test_a_run_keeps_its_work_but_no_cache_and_secrets_stay_on_the_worker(pair: Pair):
    (pair.top / "dev.db").write_text("sent")
    script = "mkdir -p ckpt/__pycache__ node_modules ~/.cache; echo 1 | tee ckpt/last ckpt/a.o ckpt/__pycache__/a "
    script += "ckpt/tls.key .env dev.db node_modules/a ~/.cache/a ~/model.pt $TMPDIR/plot.png; exit 3"
    task = pair.run(script, "--with", "dev.db", code=3)
    outside = ["home/model.pt", "tmp/plot.png", "tree/.env", "tree/ckpt/tls.key", "tree/dev.db"]
    assert saved_files(pair.mini) == ["ckpt/last", *outside]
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
    assert saved_files(pair.mini) == ["home/.local/share/big/runs.db"]
    assert ("~/.local/share/small/" in said, "link: home/latest" in said, "uv" in said) == (True, True, False)


def test_a_link_in_the_tree_is_saved_or_named(pair: Pair):
    task = pair.run("mkdir ckpt; echo 1 > ckpt/9.pt; ln -s 9.pt ckpt/last; ln -s ckpt/9.pt best.db")
    saved = {path.name for path in pair.mini.home.glob("undo/*/files/**/*")}
    assert ("link: best.db" in task["detail"], "best.db" in saved) == (True, False)
    assert ("last" in saved) != ("and 1 more" in task["detail"])


TOKEN = "s3cr3t-Value-0123"


def files_with_token(node: Node) -> list[str]:
    # Unlike rglob, these go on if the node deletes a folder meanwhile.
    files = [(folder, name) for folder, _, names in os.walk(node.home) for name in names]
    return sorted(name for folder, name in files if TOKEN.encode() in (read_plain(f"{folder}/{name}", 1 << 30) or b""))


@pytest.mark.parametrize("options", [(), ("--warm",)])
def test_a_login_does_not_stay_and_a_kept_secret_is_named(pair: Pair, options: tuple[str, ...]):
    pair.mini.ask("config", "set", "tasks.env", "NPM_TOKEN,MODE")
    pair.laptop.environ |= {"NPM_TOKEN": TOKEN, "MODE": "production"}

    def run(script: str) -> str:
        words = ("run", "mini", *options, "--env", "NPM_TOKEN", "--env", "MODE", "--", "sh", "-ec", script)
        return pair.laptop.run(*words, cwd=pair.top).err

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
        node.run("--yes", *shlex.split(command), cwd=pair.top)
    until("they are gone", lambda: files_with_token(pair.mini) == [])


def test_a_login_that_an_earlier_version_saved_is_named_once(pair: Pair, tmp_path: Path):
    (login := tmp_path / "old/files/home/.npmrc").parent.mkdir(parents=True)
    login.write_text(TOKEN)
    store, place = str(pair.mini.home / "undo"), str(pair.mini.home / "tasks/old" / OTHER_FILES)
    adopt(store, str(tmp_path / "old"), {"home/.npmrc": login.stat()}, path=place, what="", project="", series="a")
    update_about(list_copies(store)[0], {"is_screened": False})
    first, second = (pair.laptop.run("run", "mini", "--", "true", cwd=pair.top).err for _ in range(2))
    assert ("~/.npmrc" in first, "~/.npmrc" in second) == (True, False)
    pair.mini.run(*re.findall(r" (self disk --free \w+)", first)[0].split(), "--yes")
    assert files_with_token(pair.mini) == []


def test_a_real_home_is_left_alone(pair: Pair):
    pair.mini.ask("config", "set", "terminals.allow", "mine")
    task = pair.run("mkdir ckpt; echo 1 > ~/real.pt; echo ~ > ckpt/home", "--as-me")
    assert Path(pair.fetch(task, "ckpt/home").strip(), "real.pt").read_text() == "1\n"
    assert saved_files(pair.mini) == []


@needs_tmux
def test_a_full_disk_names_ended_terminals_and_kept_trees(pair: Pair, monkeypatch: pytest.MonkeyPatch):
    laptop, mini = pair.laptop, pair.mini
    mini.ask("config", "set", "terminals.allow", "mine")
    pair.run("git init -q clone; seq 300000 > clone/data")
    terminal = laptop.ask("terminal", "new", "mini", "--agent", "shell", "--yes", cwd=pair.top)["terminal"]
    until("it runs", lambda: list(mini.home.glob(f"tasks/{terminal[:16]}*/birth")))
    [tree] = mini.home.glob(f"tasks/{terminal[:16]}*/tree")
    (tree / "node_modules").mkdir()
    (tree / "node_modules/all.js").write_bytes(b"x" * 5_000_000)
    assert "terminals" not in mini.run("self", "disk").out
    mini.run("terminal", "kill", terminal, "--yes")
    until("it is listed", lambda: f"terminal remove {terminal[:12]}" in laptop.run("self", "disk").err)

    usage = shutil.disk_usage
    with monkeypatch.context() as patch:
        full = usage(mini.home)._replace(free=150_000_000)
        patch.setattr(shutil, "disk_usage", lambda path: full if Path(path).is_relative_to(mini.home) else usage(path))
        refusal = pair.run("true", code=125)["detail"]
        for text in (refusal, mini.run("doctor").out):
            assert re.search(r"ended terminals take 5\.\dMB", text)
            assert re.search(r"kept trees and unapplied results take 2\.\dMB", text)
        full = full._replace(free=0)
        assert "is full" in laptop.fault("terminal", "remove", terminal, code=5)["message"]
    for command in re.findall(r"for the largest: hivemesh ([^;]*)", refusal):
        mini.run(*command.split(), "--yes")
    assert list(mini.home.glob("tasks/*/tree")) == []


def test_a_jobs_step_keeps_its_ignored_files(pair: Pair, tmp_path: Path):
    plan = tmp_path / "plan.toml"
    plan.write_text('[[task]]\nname = "train"\non = "mini"\nrun = "mkdir ckpt; echo 1 | tee ckpt/last b.txt"\n')
    job = pair.laptop.ask("job", "start", "--file", str(plan), "--detach", "--yes", cwd=pair.top)["job"]
    until("it is ready", lambda: pair.laptop.ask("job", "show", job)["state"] == "ready")
    [note] = pair.laptop.ask("job", "accept", job, cwd=pair.top)["left_out"]
    pair.laptop.run(*shlex.split(re.findall(r"until 20.*: hivemesh (.*)", note)[0]), cwd=pair.top)
    assert (pair.top / "ckpt/last").read_text() == "1\n"


def test_outside_a_repository_files_come_into_the_current_folder(pair: Pair, tmp_path: Path):
    pair.top = tmp_path / "loose"
    pair.top.mkdir()
    (pair.top / "result.csv").write_text("mine")
    task = pair.run("mkdir .ssh; echo 1 | tee result.csv .ssh/authorized_keys")
    assert "--yes-executes" in pair.laptop.fault("apply", task["task"], "--artifact", ".", cwd=pair.top, code=5)["hint"]
    assert pair.fetch(task, "result.csv") == "1\n"
    assert saved_files(pair.laptop) == ["result.csv"]


def leave_no_room(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.tasks.space.keeper.room_for", lambda *sizes: 0)
    pair.clean_up()


def test_only_what_the_same_command_saved_again_is_an_older_version(pair: Pair, monkeypatch: pytest.MonkeyPatch):
    checkpoint = pair.run("mkdir out; echo 1 > out/app")
    build = "mkdir out; touch out/app; test ! -e broken; seq 300000 > out/app; echo 2 > out/$HIVEMESH_TASK"
    first, _, last = (pair.run(build) for _ in range(3))
    (pair.top / "broken").touch()
    pair.run(build, code=1)
    monkeypatch.setattr("node.tasks.space.keeper.budget_for", lambda setting, disk_bytes: 1)
    ShiftedClock(monkeypatch).advance(48)
    pair.clean_up()
    assert not list(pair.mini.home.glob("repos/*/*.git")), "the default budget takes caches"
    assert pair.fetch(first, "out/app").endswith("300000\n")
    leave_no_room(pair, monkeypatch)
    assert "deleted for space" in pair.refusal(first, "out/app")
    assert pair.fetch(first, f"out/{first['task']}") == "2\n"
    assert pair.fetch(checkpoint, "out/app") == "1\n"
    assert pair.fetch(last, "out/app").endswith("300000\n")


def test_a_replaced_artifact_is_an_older_version_unless_it_was_edited(pair: Pair, monkeypatch: pytest.MonkeyPatch):
    build = ("mkdir out; (echo $HIVEMESH_TASK; seq 100000) | tee out/app > out/notes", "--artifact", "out", "--apply")
    pair.run(*build)
    pair.run(*build)
    (pair.top / "out/notes").write_text("mine")
    pair.run(*build)
    assert saved_files(pair.laptop) == ["out/app", "out/app", "out/notes", "out/notes"]
    leave_no_room(pair, monkeypatch)
    assert [path.read_text() for path in pair.laptop.home.glob("undo/*/files/out/*")] == ["mine"]


def test_output_outlasts_its_task_and_its_end_is_told_at_home(pair: Pair, monkeypatch: pytest.MonkeyPatch):
    laptop = pair.laptop
    fetched, forgotten = (pair.run(f"mkdir ckpt; echo 1 | tee ckpt/{name}") for name in ("fetched", "forgotten"))
    built = pair.run("mkdir out; echo 2 | tee out/taken out/late out/never", "--artifact", "out")
    pair.fetch(built, "out/taken")
    end = datetime.fromisoformat(fetched["left_until"]).astimezone()
    assert end.timestamp() - time.time() == pytest.approx(14 * 86_400, abs=600)
    assert f"until {end:%Y-%m-%d}" in laptop.run("task", "show", fetched["task"]).out

    clock = ShiftedClock(monkeypatch)
    clock.advance(7 * 24 + 1)
    pair.clean_up()
    assert (laptop.ask("task", "list", "--all"), list(laptop.home.glob("tasks/*/log"))) == ([], [])
    with monkeypatch.context() as patch:
        patch.setattr(Console, "on_terminal", True)
        assert fetched["task"][:8] in laptop.run("task", "list", "--all").out
    assert "has expired" in laptop.run("logs", fetched["task"], code=2).err
    assert "no task" in laptop.run("wait", fetched["task"], code=125).err
    assert saved_files(laptop) == ["out/late", "out/never"]
    clock.advance(7 * 24 - 2)
    pair.clean_up()
    assert (pair.fetch(fetched, "ckpt/fetched"), pair.fetch(built, "out/late")) == ("1\n", "2\n")

    clock.advance(2)
    pair.clean_up()
    until("it is told", lambda: "after its term, such as ckpt/forgotten" in str(laptop.ask("status")["warnings"]))
    assert "deleted after its term" in pair.refusal(forgotten, "ckpt")
    clock.advance(7 * 24 + 1)
    pair.clean_up()
    assert "laptop deleted saved output after its term" in str(laptop.ask("status")["warnings"])
    clock.advance(24)
    pair.clean_up()
    assert [path for node in (laptop, pair.mini) for path in node.home.glob("tasks/*")] == []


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
    assert (made["command"], "ignored local," in made["warning"], saved_files(pair.laptop)) == (None, True, [own])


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
