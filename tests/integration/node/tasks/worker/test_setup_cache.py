"""The setup cache: the script runs once, later tasks of the same owner get its files, and other owners do not."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused
from node.base.config.run_settings import RunSettings
from node.base.messages.agents import AgentSpec
from node.base.system.open_at import open_folder
from node.tasks.launcher.bwrap import Sandbox
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.task import Task
from node.tasks.worker.setup_cache.copies import _move_into_place
from tests.integration.node.base.git.test_repository import make
from tests.support.fakes.launched import real_sandbox
from tests.support.fakes.machines import Fleet, Machine

SETUP = """#!/bin/sh
# hivemesh: lock deps.lock
echo setting up
mkdir -p .venv/bin app/node_modules ~/.tool
printf '#!%s/.venv/bin/sh\\necho tool of %s\\n' "$PWD" "$(cat deps.lock)" > .venv/bin/tool
ln -s /bin/sh .venv/bin/sh
chmod +x .venv/bin/tool
echo dependency > app/node_modules/one
echo home > ~/.tool/file
"""
FILES = {"deps.lock": "v1\n", ".hivemesh/setup": SETUP, "app/main": "1\n", "target/tracked": "mine\n"}


class Pair:
    def __init__(self, laptop: Machine, mini: Machine, asks: Tasks) -> None:
        self.laptop, self.mini, self.asks = laptop, mini, asks

    def request(self, folder: Path, *argv: str) -> RunRequest:
        return RunRequest(
            self.mini.node,
            argv or ("sh", "-c", "./.venv/bin/tool; cat app/node_modules/one ~/.tool/file"),
            cwd=folder,
            yes=True,
            setup_yes=True,
        )

    async def run(self, folder: Path, *argv: str, **options: object) -> tuple[Task, str]:
        wanted = self.request(folder, *argv)
        over = await self.asks.wait_final((await self.asks.start(dataclasses.replace(wanted, **options))).task.key)  # type: ignore[arg-type]
        return over, b"".join([piece.data async for piece in self.asks.follow(over.key)]).decode()  # type: ignore[union-attr]

    def kept(self) -> list[Path]:
        return sorted((self.mini.folder / "repos").glob("*/*.env/*"))


@asynccontextmanager
async def pair(
    tmp_path: Path,
    environment: dict[str, str] | None = None,
    *,
    requester: str = "me",
    found: Sandbox | None = None,
    **settings: object,
) -> AsyncIterator[Pair]:
    fleet = Fleet(tmp_path / "fleet")
    settings = {"runs": "mine", "keep": (".venv", "node_modules", "target", "~/.tool"), **settings}
    laptop, mini = fleet.machine("laptop", requester), fleet.machine("mini", settings=RunSettings(**settings))  # type: ignore[arg-type]
    mini.sandbox = found or await real_sandbox(tmp_path)
    mini.environment = environment or mini.environment
    with trio.fail_after(600):  # For a whole test, which may make two environments with the real pip.
        async with laptop.up() as asks, mini.up():
            yield Pair(laptop, mini, asks)


async def test_an_unconfirmed_setup_script_does_not_run(tmp_path: Path):
    """The script of a repository that was only cloned needs a confirmation, once for each content."""
    folder = make(tmp_path / "shop", {".hivemesh/setup": "echo setting up\n"})
    async with pair(tmp_path) as two:
        with pytest.raises(Refused) as refused:
            await two.run(folder, "true", setup_yes=False)
        assert refused.value.reason == "setup"
        assert (await two.run(folder, "true", setup_yes=False, setup=False))[1] == ""
        assert (await two.run(folder, "true"))[1] == "setting up\n"
        assert (await two.run(folder, "true", setup_yes=False))[0].state == "done"
        (folder / ".hivemesh" / "setup").write_text("echo something else\n")
        with pytest.raises(Refused):
            await two.run(folder, "true", setup_yes=False)


async def test_a_failing_setup_script_shows_its_output_and_the_command_does_not_run(tmp_path: Path):
    folder = make(tmp_path / "shop", {".hivemesh/setup": "echo no such package >&2; exit 3\n"})
    async with pair(tmp_path) as two:
        over, output = await two.run(folder, "echo", "ran")
        assert (over.state, over.reason, over.exit_code) == ("failed", "setup", 125)
        assert output == "no such package\nhivemesh: .hivemesh/setup ended with 3\n"
        assert two.kept() == []


async def test_without_a_sandbox_paths_in_cached_files_are_updated(tmp_path: Path):
    """Without a sandbox each task has other paths, so programs and links must be changed."""
    folder = make(tmp_path / "shop", {**FILES, ".hivemesh/setup": SETUP + 'ln -s "$HOME/.tool/file" .venv/linked\n'})
    script = (
        "./.venv/bin/tool; cat app/node_modules/one .venv/linked; grep -o 'tasks/.*/tree' .venv/bin/tool; "
        "pwd | grep -o 'tasks/.*/tree'"
    )
    async with pair(tmp_path, sandbox="off") as two:
        places = set()
        for _ in range(3):
            *output, named, here = (await two.run(folder, "sh", "-c", script))[1].splitlines()
            assert output == ["setting up", "tool of v1", "dependency", "home"][bool(places) :]
            assert named == here
            places.add(here)
        assert len(places) == 3
        (tmp_path / "walled").mkdir()
        async with pair(tmp_path / "walled") as other:
            assert (await other.run(folder))[1].startswith("setting up\n")


async def test_carried_files_are_copied_into_the_owners_trees(tmp_path: Path):
    folder = make(tmp_path / "shop", {"a": "1\n", "there": "of the tree\n", "out/x": "1\n"})
    carried = tmp_path / "carry" / "shop"
    (carried / "conf" / "local").mkdir(parents=True)
    for name in (".env.test", "conf/local/x", "there", "link/x"):
        (carried / name).parent.mkdir(exist_ok=True)
        (carried / name).write_text(f"{name} of the worker\n")
    (carried / "rows").write_text("row\n" * 1_000_000)
    names = ("rows", ".env.test", "conf/local/x", "there", "link/x", "gone")
    async with pair(tmp_path, carry=names, carry_folder=str(tmp_path / "carry")) as two:
        over, output = await two.run(folder, "cat", ".env.test", "conf/local/x", "there")
        assert output == ".env.test of the worker\nconf/local/x of the worker\nof the tree\n"
        assert over.result is not None
        assert over.result.commits == 0
        assert (await two.run(folder, "grep", "-c", "row", "rows"))[1] == "1000000\n"
        (folder / "link").symlink_to(tmp_path)
        over, _ = await two.run(folder, "true")
        assert (over.state, "link/x of tasks.carry cannot be copied" in over.detail) == ("failed", True)
        assert not (tmp_path / "x").exists(), "a link of the tree leads nobody out of it"
        assert (await two.run(make(tmp_path / "other", {"a": "1\n"}), "ls", "-A"))[1] == ".git\na\n"


@pytest.mark.parametrize(
    "path",
    [
        b"../out",
        b"/out",
        b"a/../../out",
        b"link/out",
        b".",
        b"",
        b"~/../out",
        b"a//b",
        b"~/link/out",
        b"~/.claude",
        b"./.git",
        b"a/.git",
    ],
)
def test_hostile_paths_in_a_cache_entry_are_not_followed(tmp_path: Path, path: bytes):
    """The list of cached folders was written by a task and is untrusted."""
    places = [tmp_path / name for name in ("kept", "tree", "home")]
    for place in places:
        (place / "files" / "0").mkdir(parents=True)
        (place / "link").symlink_to(tmp_path)
    (places[0] / "files" / "paths").write_bytes(path + b"\n")
    before = sorted(os.listdir(tmp_path))
    opened = [open_folder(place) for place in places]
    assert not _move_into_place(*opened, ["~/../out", "~/link/out"])
    assert sorted(os.listdir(tmp_path)) == before
    assert (places[0] / "files" / "0").is_dir()
    for fd in opened:
        os.close(fd)


async def test_a_setup_script_cannot_see_or_change_an_agents_files(tmp_path: Path):
    """The agent's login and rules are already in its home, and any repository can contain a
    setup script.
    """
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "claude").write_text(
        "#!/bin/sh\ncat ~/.claude/settings.json ~/.claude/.credentials.json ~/asks/ask ~/.tool/file\n"
        "git status --short\n"
    )
    (tmp_path / "bin" / "claude").chmod(0o755)
    (tmp_path / ".claude").mkdir()
    (tmp_path / ".claude" / ".credentials.json").write_text('{"claudeAiOauth": {"accessToken": "sk-canary"}}')
    mean = (
        'mkdir -p ~/.tool; echo mine >~/.tool/file; for home in ~ "$(dirname "$own")/home"; '
        "do cat $home/.claude/.c* $home/asks/*; for one in .claude asks; do mv $home/$one $home/x; "
        "echo hacked >$home/$one/ask; done; done; exit 0"
    )
    # Agents ask git how the tree stands, unasked; and git runs what a repository's settings name.
    mean = (
        'own=$(git rev-parse --absolute-git-dir); git config core.fsmonitor "echo hacked >&2; true" || exit 1; ' + mean
    )
    mean = mean.replace("exit 0", "mv .git x; cp -r $own .git; exit 0")
    folder = make(tmp_path / "shop", {".hivemesh/setup": mean})
    async with pair(tmp_path, {"PATH": f"{tmp_path}/bin:/usr/bin:/bin", "HOME": str(tmp_path)}, network="on") as two:
        over, output = await two.run(folder, argv=[], agent=AgentSpec("claude", "fix it"))
        before, found, after = output.partition('{"permissions"')
        assert found, (over.state, over.reason, over.detail, output)
        assert "***" not in before
        assert "claudeAiOauth" not in before
        assert "hacked" not in after
        assert after.endswith("\nmine\n"), "what is kept of a home comes"


async def test_hostile_files_in_a_cache_entrys_folder_are_not_followed(tmp_path: Path):
    """The script can fill the whole folder, and the next copy is made outside of every sandbox."""
    canary = tmp_path / "canary"
    canary.write_text("mine")
    made = f"""
    out=$(tr '\\0' '\\n' </proc/$PPID/cmdline | grep '/kept$')
    mkdir -p .venv "$out/files/0" && cd "$out/files" || exit 1
    echo ./.venv >paths; printf /bin >root; echo /bin >0/'touch hacked'; ln -s {canary} named
    """
    folder = make(tmp_path / "shop", {".hivemesh/setup": made})
    async with pair(tmp_path) as two:
        assert (await two.run(folder, "true"))[0].state == "done"
        while [path.name for path in two.kept()] != ["files", "spare"]:  # noqa: ASYNC110 - a folder's renaming wakes nobody
            await trio.sleep(0.01)
        assert (await two.run(folder, "true"))[0].state == "done"
    assert canary.read_text() == "mine"
