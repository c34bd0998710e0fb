"""What a run has left can be fetched for its stated term, and does not fill the disk. Each test has its own nodes."""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
import trio

from node.cli.console import Console
from node.tasks.gc import sweep_old
from node.tasks.space.keeper import SpaceKeeper
from tests.features.fleet import open_network
from tests.features.tasks.test_left_files import Pair, with_project
from tests.process.nodes import until
from tests.process.terminals import needs_tmux
from tests.support.fakes.months import ShiftedClock

CleanUp = Callable[[], None]
Keepers = dict[Path, tuple[SpaceKeeper, Any, trio.lowlevel.TrioToken]]


@pytest.fixture
def keepers(monkeypatch: pytest.MonkeyPatch) -> Keepers:
    found: Keepers = {}
    create = SpaceKeeper.__init__

    def note_keeper(keeper: SpaceKeeper, context: Any) -> None:
        create(keeper, context)
        found[context.folder] = keeper, context, trio.lowlevel.current_trio_token()

    monkeypatch.setattr(SpaceKeeper, "__init__", note_keeper)
    return found


@pytest.fixture
def pair(tmp_path: Path, keepers: Keepers) -> Iterator[Pair]:
    with open_network(tmp_path) as network:
        yield with_project(*network.mesh("laptop", "mini"), "model")


@pytest.fixture
def clean_up(pair: Pair, keepers: Keepers) -> CleanUp:
    """Does what the nodes do every hour."""

    def run() -> None:
        until("no task works", lambda: not list(pair.mini.home.glob("tasks/*/tree")))
        for keeper, context, token in keepers.values():
            trio.from_thread.run(sweep_old, context, trio_token=token)
            trio.from_thread.run(keeper.check, trio_token=token)
        until("they are linked", lambda: pair.laptop.sees(pair.mini))

    return run


def refusal(pair: Pair, task: Any, path: str) -> str:
    return pair.laptop.run("apply", task["task"], "--artifact", path, cwd=pair.top, code=2).err


def leave_no_room(clean_up: CleanUp, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.tasks.space.keeper.room_for", lambda *sizes: 0)
    clean_up()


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
        refused = pair.run("true", code=125)["detail"]
        for text in (refused, mini.run("doctor").out):
            assert re.search(r"ended terminals take 5\.\dMB", text)
            assert re.search(r"kept trees and unapplied results take 2\.\dMB", text)
        full = full._replace(free=0)
        assert "is full" in laptop.fault("terminal", "remove", terminal, code=5)["message"]
    for command in re.findall(r"for the largest: hivemesh ([^;]*)", refused):
        mini.run(*command.split(), "--yes")
    assert list(mini.home.glob("tasks/*/tree")) == []


def test_only_what_the_same_command_saved_again_is_an_older_version(
    pair: Pair, clean_up: CleanUp, monkeypatch: pytest.MonkeyPatch
):
    checkpoint = pair.run("mkdir out; echo 1 > out/app")
    build = "mkdir out; touch out/app; test ! -e broken; seq 300000 > out/app; echo 2 > out/$HIVEMESH_TASK"
    first, _, last = (pair.run(build) for _ in range(3))
    (pair.top / "broken").touch()
    pair.run(build, code=1)
    monkeypatch.setattr("node.tasks.space.keeper.budget_for", lambda setting, disk_bytes: 1)
    ShiftedClock(monkeypatch).advance(48)
    clean_up()
    assert not list(pair.mini.home.glob("repos/*/*.git")), "the default budget takes caches"
    assert pair.fetch(first, "out/app").endswith("300000\n")
    leave_no_room(clean_up, monkeypatch)
    assert "deleted for space" in refusal(pair, first, "out/app")
    assert pair.fetch(first, f"out/{first['task']}") == "2\n"
    assert pair.fetch(checkpoint, "out/app") == "1\n"
    assert pair.fetch(last, "out/app").endswith("300000\n")


def test_output_outlasts_its_task_and_its_end_is_told_at_home(
    pair: Pair, clean_up: CleanUp, monkeypatch: pytest.MonkeyPatch
):
    laptop = pair.laptop
    fetched, forgotten = (pair.run(f"mkdir ckpt; echo 1 | tee ckpt/{name}") for name in ("fetched", "forgotten"))
    built = pair.run("mkdir out; echo 2 | tee out/taken out/late out/never", "--artifact", "out")
    pair.fetch(built, "out/taken")
    end = datetime.fromisoformat(fetched["left_until"]).astimezone()
    assert end.timestamp() - time.time() == pytest.approx(14 * 86_400, abs=600)
    assert f"until {end:%Y-%m-%d}" in laptop.run("task", "show", fetched["task"]).out

    clock = ShiftedClock(monkeypatch)
    clock.advance(7 * 24 + 1)
    clean_up()
    assert (laptop.ask("task", "list", "--all"), list(laptop.home.glob("tasks/*/log"))) == ([], [])
    with monkeypatch.context() as patch:
        patch.setattr(Console, "on_terminal", True)
        assert fetched["task"][:8] in laptop.run("task", "list", "--all").out
    assert "has expired" in laptop.run("logs", fetched["task"], code=2).err
    assert "no task" in laptop.run("wait", fetched["task"], code=125).err
    assert pair.saved_files(laptop) == ["out/late", "out/never"]
    clock.advance(7 * 24 - 2)
    clean_up()
    assert (pair.fetch(fetched, "ckpt/fetched"), pair.fetch(built, "out/late")) == ("1\n", "2\n")

    clock.advance(2)
    clean_up()
    until("it is told", lambda: "after its term, such as ckpt/forgotten" in str(laptop.ask("status")["warnings"]))
    assert "deleted after its term" in refusal(pair, forgotten, "ckpt")
    clock.advance(7 * 24 + 1)
    clean_up()
    assert "laptop deleted saved output after its term" in str(laptop.ask("status")["warnings"])
    clock.advance(24)
    clean_up()
    assert [path for node in (laptop, pair.mini) for path in node.home.glob("tasks/*")] == []
