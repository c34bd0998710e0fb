"""Kept workspaces between two machines: who gets which one, what lasts in it, and when it is given up."""

from __future__ import annotations

import dataclasses
import os
import time
from pathlib import Path

import pytest

from mesh.base.errors import Usage
from node.base.operations.caller import CallingAgent
from node.base.operations.protocol import STARTS_WITHOUT
from node.tasks.state.task import Task, task_json
from node.tasks.worker.workspace import lifecycle
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import FILES, Pair, pair
from tests.support.fakes.overlays import until
from tests.support.fakes.trees import git, write

PLAIN = {".gitignore": "*.o\nout/\n", "a.c": "a\n", "src/b.c": "b\n"}
COUNT = "printf x >>runs.o; cat runs.o"
either_way = pytest.mark.parametrize("sandbox", ["auto", "off"])


async def warm(two: Pair, folder: Path, script: str = COUNT, **options: object) -> tuple[Task, str]:
    """Run a script in a kept workspace; the output is without HiveMesh's lines about missing files."""
    task, output = await two.run(folder, "sh", "-c", script, **{"workspace": "warm", **options})
    return task, "".join(line for line in output.splitlines(keepends=True) if not line.startswith(STARTS_WITHOUT))


def kept(two: Pair) -> list[Path]:
    return sorted(two.mini.folder.glob("repos/*/*.ws"))


@either_way
async def test_ignored_files_paths_and_times_last_and_nothing_else_does(tmp_path: Path, sandbox: str):
    folder = make(tmp_path / "shop", PLAIN)
    same = 'pwd -P; echo "$HOME"; ls -i src/b.c; date -r src/b.c +%s.%N'
    async with pair(tmp_path, sandbox=sandbox) as two:
        leave = "mkdir out ~/.tool; touch a.o out/x stray ~/.tool/x ~/.netrc $TMPDIR/x; git config a.b c; echo A >a.c"
        first, before = await warm(two, folder, f"{same}; {leave}")
        look = "find . -type f | sort; cat a.c; ls -A ~; ls $TMPDIR | grep -x x; git config a.b; git status -s"
        second, after = await warm(two, folder, f"{same}; {look}")
        assert after == before + "./.git\n./.gitignore\n./a.c\n./a.o\n./out/x\n./src/b.c\na\n.tool\n"
        assert [task_json(one, str)["workspace"] for one in (first, second)] == ["fresh", "warm"]
        assert [one.result and one.result.commits for one in (first, second)] == [1, 0]


@either_way
async def test_a_cancel_that_has_to_kill_a_child_does_not_keep_it(tmp_path: Path, sandbox: str):
    folder = make(tmp_path / "shop", PLAIN)
    async with pair(tmp_path, sandbox=sandbox) as two:
        request = two.request(folder, "sh", "-c", "(trap '' TERM; printf half >runs.o; sleep 600) & wait")
        task = (await two.asks.start(dataclasses.replace(request, workspace="warm"))).task
        await until(lambda: list(two.mini.folder.glob("tasks/*/tree/runs.o")))
        await two.asks.cancel(task.key)
        await two.asks.wait_final(task.key)
        assert (await warm(two, folder))[1] == "x"


@either_way
async def test_a_failure_keeps_it_and_a_kill_does_not(tmp_path: Path, sandbox: str):
    folder = make(tmp_path / "shop", PLAIN)
    async with pair(tmp_path, sandbox=sandbox) as two:
        await warm(two, folder, f"{COUNT}; exit 2")
        assert (await two.run(folder, "mistyped", workspace="warm"))[0].exit_code == 127
        assert (await warm(two, folder, f"{COUNT}; kill -9 $$"))[1] == "xx"
        assert (await warm(two, folder))[1] == "x"


async def test_uncollected_work_stays_with_its_task(tmp_path: Path):
    folder = make(tmp_path / "shop", PLAIN)
    async with pair(tmp_path) as two:
        task, _ = await warm(two, folder, f"{COUNT}; git init -q inner; echo only >inner/copy")
        assert (await warm(two, folder))[1] == "x"
        [copy] = two.mini.folder.glob("tasks/*/tree/inner/copy")
        assert copy.parents[2].name == task.text_id[:16]
        assert "inner/" in git(copy.parents[1], "status", "--porcelain")


async def test_a_failed_build_returns_no_old_artifact(tmp_path: Path):
    folder = make(tmp_path / "shop", PLAIN)
    async with pair(tmp_path) as two:
        options = {"cwd": folder / "src", "artifacts": ("out/*",)}
        built, _ = await warm(two, folder, "mkdir out; echo old >out/app; touch b.o", **options)
        failed, output = await warm(two, folder, "ls *.o; exit 1", **options)
        assert (output, [bool(one.result and one.result.artifacts) for one in (built, failed)]) == (
            "b.o\n",
            [True, False],
        )


async def test_a_carried_file_is_not_kept(tmp_path: Path):
    folder = make(tmp_path / "shop", PLAIN)
    async with pair(tmp_path, carry=(".env",), carry_folder=str(tmp_path / "carry")) as two:
        for value in ("old", "new"):
            write(tmp_path / "carry", {"shop/.env": value})
            assert (await warm(two, folder, "cat .env"))[1] == value
            await until(lambda: kept(two))
            assert not (kept(two)[0] / "tree/.env").exists()


async def test_the_user_hears_why_output_is_gone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    folder = make(tmp_path / "shop", PLAIN)
    async with pair(tmp_path) as two:
        await warm(two, folder, "touch lib.a")
        assert "such as lib.a is only kept if .gitignore has it" in (await warm(two, folder))[0].detail
        assert not (await warm(two, folder))[0].detail
        monkeypatch.setattr(lifecycle, "boot_id", lambda: "another")
        task, output = await warm(two, folder)
        assert (output, "was restarted" in task.detail) == ("x", True)


async def test_their_number_and_age_are_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(lifecycle, "WORKSPACES_MAX", 1)
    async with pair(tmp_path) as two:
        for name in ("one", "two"):
            await warm(two, make(tmp_path / name, PLAIN), f"touch {name}.o")
        await until(lambda: [(one / "tree/two.o").exists() for one in kept(two)] == [True])
    for one in two.mini.folder.glob("repos/*/*"):
        os.utime(one, (0, time.time() - 8 * 86_400))
    async with two.mini.up():
        await until(lambda: not kept(two))
        assert list(two.mini.folder.glob("repos/*/*.git"))


@either_way
async def test_a_cancelled_install_keeps_it_leaves_no_result_and_runs_again(tmp_path: Path, sandbox: str):
    npm = "#!/bin/sh\necho installing; mkdir -p node_modules\nif [ -e slow ]; then touch begun.o; sleep 600; fi\n"
    write(tmp_path / "tools", {"bin/npm": npm, "bin/node": "#!/bin/sh\necho v22.0.0\n"})
    for program in (tmp_path / "tools/bin").iterdir():
        program.chmod(0o755)
    folder = make(tmp_path / "shop", PLAIN | {"package.json": "{}", "package-lock.json": "{}"})
    environment = {"PATH": f"{tmp_path}/tools/bin:/usr/bin:/bin", "HOME": str(tmp_path)}
    async with pair(tmp_path, environment, sandbox=sandbox) as two:
        assert "installing" in (await warm(two, folder, auto_setup=True))[1]
        write(folder, {"package-lock.json": "{ }", "slow": ""})
        request = dataclasses.replace(two.request(folder, "true"), workspace="warm", auto_setup=True)
        task = (await two.asks.start(request)).task
        await until(lambda: list(two.mini.folder.glob("tasks/*/tree/begun.o")))
        await two.asks.cancel(task.key)
        task = await two.asks.wait_final(task.key)
        assert (task.state, "collected" in task.detail) == ("cancelled", False)
        (folder / "slow").unlink()
        task, output = await warm(two, folder, auto_setup=True)
        assert (task.is_warm, "installing" in output, output[-2:]) == (True, True, "xx")
        assert not list(two.mini.folder.glob("tasks/*/uncollected"))


async def test_a_cancel_during_the_checkout_keeps_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    folder, take = make(tmp_path / "shop", PLAIN), lifecycle.Workspaces.take

    async def take_until_cancelled(workspaces, task):
        setup = await take(workspaces, task)
        await until(lambda: workspaces._context.store.get(task.key).cancel_asked)
        return setup

    async with pair(tmp_path) as two:
        await warm(two, folder)
        await until(lambda: kept(two))
        with monkeypatch.context() as patch:
            patch.setattr(lifecycle.Workspaces, "take", take_until_cancelled)
            task = (await two.asks.start(dataclasses.replace(two.request(folder, "true"), workspace="warm"))).task
            await until(lambda: not kept(two))
            await two.asks.cancel(task.key)
            await two.asks.wait_final(task.key)
        assert (await warm(two, folder))[1] == "xx"


async def test_an_agent_gets_neither_the_persons_workspace_nor_that_of_another_session(tmp_path: Path):
    folder = make(tmp_path / "shop", PLAIN)
    async with pair(tmp_path) as two:
        for agent in (None, CallingAgent((1, 1), session="one"), CallingAgent((1, 1), session="two")):
            assert (await warm(two, folder, calling_agent=agent))[1] == "x"
        with pytest.raises(Usage, match="--warm needs a git repository"):
            await warm(two, folder, tree=False)


async def test_no_leftover_of_a_run_enters_the_cache_of_its_setup(tmp_path: Path):
    folder = make(tmp_path / "shop", FILES)
    async with pair(tmp_path, sandbox="off") as two:
        assert (await warm(two, folder, "echo left >app/node_modules/one"))[1] == "setting up\n"
        assert (await warm(two, folder, "cat app/node_modules/one", workspace=""))[1] == "dependency\n"
        assert (await warm(two, folder, "true", workspace="fresh"))[1] == "setting up\n"
