"""Which installs a command gets, and what it does without them; the package managers are scripts."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import Pair, pair
from tests.unit.node.tasks.environment.test_toolchains import program

TOOLS = {
    "uv": "test ! -e broken || { mkdir -p ~/.cache/uv; echo downloaded >~/.cache/uv/file; exit 2; }\n"
    "mkdir -p .venv; cat ~/.cache/uv/file >.venv/made 2>/dev/null; true",
    "bun": 'test "$1" = test || { mkdir -p node_modules/dep; test ! -e web/broken -a ! -e broken; }',
    "mvn": "test ! -e broken && mkdir -p target && cp Main.java target/Main.class",
    "java": "cat target/Main.class",
}
IGNORED = {".gitignore": "node_modules\n.venv\ntarget\n"}
UV, BUN, MAVEN = (
    "hivemesh: uv sync --locked\n",
    "hivemesh: bun install --frozen-lockfile\n",
    "mvn -B -q -DskipTests test\n",
)


@asynccontextmanager
async def worker_with(tmp_path: Path, *tools: str) -> AsyncIterator[Pair]:
    for name in tools:
        program(tmp_path / "user/bin" / name, TOOLS[name])
    (tmp_path / "user").mkdir(exist_ok=True)
    (tmp_path / "user/.profile").write_text('PATH="$HOME/bin:/usr/bin:/bin"\n')
    own = {"HOME": f"{tmp_path}/user", "SHELL": "/bin/sh", "PATH": f"{tmp_path}/user/bin:/usr/bin:/bin"}
    async with pair(tmp_path, own, sandbox="off") as two:
        yield two


async def run(two: Pair, folder: Path, *argv: str, workspace: str = "warm") -> tuple[int | None, str]:
    over, output = await two.run(folder, *argv, auto_setup=True, workspace=workspace)
    while not workspace and any((two.mini.folder).glob("tasks/*/kept")):  # noqa: ASYNC110 - the cache is written last
        await trio.sleep(0.01)
    return over.exit_code, output


async def test_node_is_installed_by_the_first_command_that_needs_it_and_nothing_twice(tmp_path: Path):
    folder = make(tmp_path / "shop", {**IGNORED, "uv.lock": "", "package.json": "{}", "bun.lock": ""})
    look = ("ls", "node_modules")
    async with worker_with(tmp_path, "uv", "bun") as two:
        assert await run(two, folder, "true") == (0, UV)
        assert (await run(two, folder, *look))[0] != 0
        (folder / "web").mkdir()
        (folder / "web/broken").touch()
        assert (await run(two, folder, "bun", "test"))[0] == 125
        assert await run(two, folder, "ls", "-d", ".venv") == (0, ".venv\n")
        assert (await run(two, folder, *look))[0] != 0
        (folder / "web/broken").unlink()
        assert await run(two, folder, "bun", "test") == (0, BUN)
        assert [await run(two, folder, *look), await run(two, folder, "bun", "test")] == [(0, "dep\n"), (0, "")]
        # The cache of the first run lacks Node's packages, so it serves no new checkout that needs them.
        assert await run(two, folder, "true", workspace="") == (0, "")
        assert await run(two, folder, "bun", "test", workspace="") == (0, UV + BUN)


async def test_an_install_that_was_a_retry_fills_the_cache_and_keeps_its_downloads(tmp_path: Path):
    folder = make(tmp_path / "shop", {**IGNORED, "uv.lock": "", "broken": ""})
    async with worker_with(tmp_path, "uv") as two:
        assert (await run(two, folder, "true"))[0] == 125
        (folder / "broken").unlink()
        assert (await run(two, folder, "true"))[0] == 0
        assert await run(two, folder, "true") == (0, "")
        assert await run(two, folder, "cat", ".venv/made", workspace="") == (0, "downloaded\n")


async def test_a_cached_failure_of_a_side_project_ends_once_its_install_succeeds(tmp_path: Path):
    files = {**IGNORED, "uv.lock": "", "web/package.json": "{}", "web/bun.lock": "", "web/broken": ""}
    folder = make(tmp_path / "shop", files)
    async with worker_with(tmp_path, "uv", "bun") as two:
        assert "continues without it" in (await run(two, folder, "bun", "test", workspace=""))[1]
        (folder / "web/broken").unlink()
        outputs = [(await run(two, folder, "bun", "test", workspace=""))[1] for _ in range(3)]
        assert ["bun install" in output for output in outputs] == [True, True, False], outputs


async def test_after_a_failed_maven_only_maven_starts(tmp_path: Path):
    folder = make(tmp_path / "shop", {**IGNORED, "pom.xml": "1", "Main.java": "old\n"})
    async with worker_with(tmp_path, "mvn", "java") as two:
        assert await run(two, folder, "java") == (0, f"hivemesh: {MAVEN}old\n")
        for name in ("pom.xml", "Main.java", "broken"):
            (folder / name).write_text("new\n")
        assert (await run(two, folder, "java"))[0] == 125
        assert (await run(two, folder, "mvn", "test"))[0] == 1
        assert (await run(two, folder, "java"))[0] == 125, "the workspace still has the old classes"
        (folder / "broken").unlink()
        assert (await run(two, folder, "java"))[1].endswith(f"{MAVEN}new\n")


async def test_a_command_does_not_start_without_the_tool_of_its_own_language(tmp_path: Path):
    folder = make(tmp_path / "shop", {"pdm.lock": ""})
    async with worker_with(tmp_path) as two:
        over, output = await two.run(folder, "python3", "-c", "print('ran')", auto_setup=True)
        assert (over.reason, over.exit_code, over.missing_program, output) == ("no_installer", None, b"python3", "")
        assert over.detail == (
            "the pdm dependencies cannot be installed: the task has no pdm on mini; there: pipx install pdm; "
            "to go without them, add --no-setup"
        )
        assert await run(two, folder, "ls") == (0, "pdm.lock\n")
