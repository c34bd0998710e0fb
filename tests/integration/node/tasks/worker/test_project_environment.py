"""A project's environment on a worker and the hints of ``node.tasks.worker.sandbox_hints``, with the real
sandbox, and a package mirror on the worker's loopback.
"""

from __future__ import annotations

import dataclasses
import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import Refused, Usage
from node.base.config.policy_rules import person_text, read_line, write_line
from node.base.operations.questions import Answer, Answers
from node.tasks.launcher.bwrap import Sandbox
from tests.integration.node.base.git.test_repository import make, sh
from tests.integration.node.tasks.worker.test_setup_cache import pair
from tests.support.fakes.clone_answer import answer_clone
from tests.support.fakes.registry import Registry, open_registry
from tests.unit.node.tasks.environment.test_registries import home_with
from tests.unit.node.tasks.environment.test_toolchains import program, with_nvm

FORCED, AT_A_TERMINAL = True, Answers(is_person=True, asks=True)
SECRETS = {
    ".npmrc": "//other.invalid/:_authToken=CANARY\n",
    ".cargo/credentials.toml": "CANARY",
    ".m2/settings.xml": "CANARY",
    ".config/uv/uv.toml": "# CANARY",
}


@pytest.fixture
def registry() -> Iterator[Registry]:
    with open_registry() as found:
        yield found


def worker_environment(tmp_path: Path, files: dict[str, str]) -> dict[str, str]:
    (tmp_path / "user").mkdir(exist_ok=True)
    folders = (
        os.path.dirname(os.path.realpath(sys.executable)),
        os.path.dirname(shutil.which("npm") or "/bin/npm"),
        "/usr/bin",
        "/bin",
    )
    return {**home_with(tmp_path / "user", files), "SHELL": "/bin/bash", "PATH": ":".join(folders)}


async def test_the_question_is_asked_without_a_lock_file_and_its_yes_keeps_workspaces(tmp_path: Path):
    folder = make(tmp_path / "shop", {"Makefile": ""})
    async with pair(tmp_path, worker_environment(tmp_path, {})) as two:
        with pytest.raises(Refused, match="keep their build output"):
            await two.run(folder, "true", answers=AT_A_TERMINAL)
        for install, is_warm in ((True, False), (True, True), (False, False)):
            await answer_clone(two.asks.context, folder, install=install)
            assert (await two.run(folder, "true"))[0].is_warm == is_warm


async def test_no_credential_of_the_worker_can_be_read_even_in_a_folder_that_is_shown(tmp_path: Path):
    own = worker_environment(tmp_path, {**SECRETS, ".cargo/bin/plain": "shown\n"})
    folder, shown = (
        make(tmp_path / "shop", {"a": ""}),
        tuple(f"{own['HOME']}/{name}" for name in (".cargo", ".m2", ".config", ".npmrc")),
    )
    async with pair(tmp_path, own, sandbox_read=shown) as two:
        for choice in (FORCED, False):
            output = (
                await two.run(
                    folder, "sh", "-c", f'env; find {own["HOME"]} "$HOME" ! -type d -exec cat {{}} +', auto_setup=choice
                )
            )[1]
            assert ("shown" in output.split(), "CANARY" in output) == (True, False)


async def test_a_person_is_asked_once_for_a_clone_and_its_work_trees(tmp_path: Path):
    folder = make(tmp_path / "shop", {"Gemfile.lock": "", "a/go.mod": ""})
    sh(folder, "worktree", "add", "-q", str(tmp_path / "tree"))
    sh(tmp_path, "clone", "-q", str(folder), "fork")
    async with pair(tmp_path, {**worker_environment(tmp_path, {}), "PATH": "/usr/bin:/bin"}) as two:

        async def is_on(place: str, **options: Any) -> bool:
            request = dataclasses.replace(two.request(tmp_path / place, "true"), detach=True, **options)
            task = (await two.asks.start(request)).task
            await two.asks.cancel(task.key)
            if task.spec.auto_setup is None:
                return False
            commands = {install.folder: install.command for install in task.spec.auto_setup.installs}
            assert "bundle install" in commands[""]
            assert commands["a"] == "go mod download"
            return True

        async def answered(choice: str, **options: Any) -> Answers:
            with pytest.raises(Refused, match="install its dependencies on mini") as refusal:
                await is_on("shop", answers=AT_A_TERMINAL, **options)
            return dataclasses.replace(AT_A_TERMINAL, given={refusal.value.question["digest"]: Answer(choice)})

        assert not await is_on("shop"), "--yes, which these requests have, is no answer"
        assert not await is_on("shop", answers=await answered("no"))
        assert not await is_on("shop", answers=AT_A_TERMINAL)
        assert await is_on("shop", answers=await answered("yes", asks_again=True))
        assert [await is_on(place) for place in ("shop", "tree", "fork")] == [True, True, False]
        with pytest.raises(Usage, match="no files are sent"):
            await is_on("user", auto_setup=FORCED)


async def test_a_task_gets_the_pinned_node_with_the_yes_and_is_told_without(tmp_path: Path):
    own = {**worker_environment(tmp_path, {}), "PATH": f"{tmp_path}/other:/usr/bin:/bin"}
    with_nvm(tmp_path / "user")
    program(tmp_path / "other/node", f"echo 18.0.0 - {tmp_path}/other/node")
    folder = make(tmp_path / "shop", {"a": ""})
    async with pair(tmp_path, own, sandbox_read=(f"{tmp_path}/other",)) as two:
        over, output = await two.run(folder, "node")
        assert (output[:6], over.detail) == (
            "18.0.0",
            "Note: the task has Node 18.0.0, while the shell on mini has 125.0.0; "
            "--auto-setup uses that machine's own toolchains.",
        )
        (folder / ".nvmrc").write_text("122\n")
        assert (await two.run(folder, "node"))[0].detail.startswith(
            "Note: .nvmrc pins Node 122, but the task has 18.0.0; --auto-setup"
        )
        over, output = await two.run(folder, "node", auto_setup=FORCED)
        assert (output[:8], over.detail) == ("122.10.0", "")


async def test_another_persons_task_gets_no_toolchain_no_mirror_and_no_hint(tmp_path: Path):
    own = worker_environment(
        tmp_path, {".npmrc": "registry=http://mirror.lan/\n", ".profile": 'PATH="$HOME/.local/bin:$PATH"\n'}
    )
    program(tmp_path / "user/.local/bin/uv", "echo ran")
    folder = make(tmp_path / "shop", {"uv.lock": ""})
    async with pair(tmp_path, own, requester="ben") as two:
        ben = two.laptop.member(two.mini)
        two.mini.settings = dataclasses.replace(
            two.mini.settings, policy=(read_line(write_line("allow", person_text(ben.owner_name, ben.owner))),)
        )
        over, output = await two.run(folder, "sh", "-c", "ls -A ~; which uv", auto_setup=FORCED)
        assert (over.exit_code, ".npmrc" in output, str(tmp_path) in over.detail) == (1, False, False)
        assert over.detail.startswith("Note: the uv dependencies were not installed")
        over, _ = await two.run(folder, "uv", auto_setup=FORCED)
        assert (over.reason, str(tmp_path) in over.detail) == ("no_installer", False)


async def test_a_hint_names_the_true_cause_and_no_folder_with_credentials(tmp_path: Path, registry: Registry):
    own = worker_environment(tmp_path, {**SECRETS, ".profile": 'PATH="$HOME/.local/bin:$HOME/.cargo/bin:$PATH"\n'})
    tools = program(tmp_path / "user/.local/bin/uv", "echo download failed; exit 2").parent
    (tmp_path / "user/.cargo/bin/cargo").symlink_to(program(tmp_path / "user/.cargo/bin/rustup").name)
    folder = make(tmp_path / "shop", {".hivemesh/setup": "uv sync\n"})
    async with pair(tmp_path, own) as two:
        assert (await two.run(folder, "true"))[0].detail.endswith(
            f"add --auto-setup (with --no-setup: --as-me), or there: hivemesh config add tasks.sandbox_read {tools}"
        )
        assert (await two.run(folder, "cargo", setup=False))[0].detail.endswith(
            "cargo exists but is hidden by the sandbox; to show it, add --auto-setup (with --no-setup: --as-me)"
        )
        two.mini.settings = dataclasses.replace(two.mini.settings, sandbox_read=(str(tools),))
        assert (await two.run(folder, "true"))[0].detail == "the setup of the tree failed; see the output."
        connect = (
            f'exec 3<>/dev/tcp/127.0.0.1/907; printf "CONNECT {registry.host} HTTP/1.1\\r\\n\\r\\n" >&3; '
            "head -n 1 <&3; exit 1"
        )
        assert (await two.run(folder, "bash", "-c", f"({connect}) >/dev/null", setup=False))[0].detail == "", (
            "it failed for another reason"
        )
        assert (await two.run(folder, "bash", "-c", connect, setup=False))[0].detail.endswith(
            f"there: hivemesh config add tasks.network_allow {registry.host}"
        )


async def test_a_script_follows_all_lock_files_and_its_programs_are_on_the_path(tmp_path: Path):
    script = (
        "echo set up; mkdir -p .venv/bin; printf '#!/bin/sh\\necho %s' $(cat web/yarn.lock) >.venv/bin/tool; "
        "chmod +x .venv/bin/tool\n"
    )
    folder = make(tmp_path / "shop", {".hivemesh/setup": script, "web/yarn.lock": "one"})
    async with pair(tmp_path) as two:
        assert [(await two.run(folder, "tool"))[1] for _ in range(2)] == ["set up\none\n", "one\n"]
        (folder / "web/yarn.lock").write_text("two")
        assert (await two.run(folder, "tool"))[1] == "set up\ntwo\n"


async def test_a_cached_venv_whose_python_lay_in_the_discarded_home_is_made_again(tmp_path: Path):
    folder = make(
        tmp_path / "shop",
        {".hivemesh/setup": 'echo set up; mkdir -p .venv ~/python; echo "home = $HOME/python" >.venv/pyvenv.cfg\n'},
    )
    async with pair(tmp_path) as two:
        assert [(await two.run(folder, "ls", "-d", "/home/task/python"))[1] for _ in range(2)] == [
            "set up\n/home/task/python\n"
        ] * 2


async def test_the_first_task_says_that_a_blocked_sandbox_does_not_isolate_it(tmp_path: Path):
    folder = make(tmp_path / "shop", {"a": ""})
    async with pair(tmp_path, found=Sandbox(reason="bwrap: no", mend="mend it", is_blocked=True)) as two:
        assert [(await two.run(folder, "true"))[0].detail for _ in range(2)] == [
            "the task was not isolated: bwrap: no; there: mend it",
            "",
        ]


@pytest.mark.skipif(not shutil.which("mvn", path="/usr/bin"), reason="needs Maven")
async def test_the_systems_java_and_maven_work_in_the_sandbox(tmp_path: Path):
    async with pair(tmp_path) as two:
        over, output = await two.run(make(tmp_path / "shop", {"a": ""}), "mvn", "-v")
        assert over.state == "done", output


def _rustup() -> str:
    found = shutil.which("rustup") or ""
    return found.removesuffix("/.cargo/bin/rustup") if found.endswith("/.cargo/bin/rustup") else ""


@pytest.mark.skipif(not _rustup(), reason="rustup is not installed in a home")
@pytest.mark.parametrize(("sandbox", "choice"), [("off", False), ("auto", FORCED)])
async def test_rustups_cargo_works(tmp_path: Path, sandbox: str, choice: bool):
    own = {
        **worker_environment(tmp_path, {}),
        "PATH": f"{_rustup()}/.cargo/bin:/usr/bin:/bin",
        "CARGO_HOME": f"{_rustup()}/.cargo",
    }
    (tmp_path / "user/.rustup").symlink_to(f"{_rustup()}/.rustup")
    async with pair(tmp_path, own, sandbox=sandbox) as two:
        assert (await two.run(make(tmp_path / "shop", {"a": ""}), "cargo", "--version", auto_setup=choice))[
            1
        ].startswith("cargo 1.")
