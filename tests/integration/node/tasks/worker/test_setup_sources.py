"""The files that a setup depends on: those that it reads, links to them, and manifests that nothing installs."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
import trio

from tests.fakes.local_packages import python_files
from tests.fakes.trees import write
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_project_environment import FORCED, worker_environment
from tests.integration.node.tasks.worker.test_setup_cache import pair


@pytest.mark.parametrize("sandbox", ["auto", "off"])
async def test_a_linked_script_runs_again_only_for_files_that_it_uses(tmp_path: Path, sandbox: str):
    script = (
        "# hivemesh: lock declared\n# hivemesh: ignore banner\n"
        "cat banner; mkdir .venv; find parts -type f | sort | xargs cat >.venv/all\n"
    )
    files = {"bin/setup": script, "banner": "setup ", "parts/a": "a", "app": "1", ".hivemesh/README": ""}
    folder = make(tmp_path / "shop", files)
    (folder / ".hivemesh/setup").symlink_to("../bin/setup")
    async with pair(tmp_path, sandbox=sandbox) as two:
        for edit, expected in (
            ({}, "setup a"),
            ({"app": "2", "new": "", "banner": "again "}, "a"),
            ({"parts/a": "b"}, "again b"),
            ({"parts/deep/c": "c"}, "again bc"),
            ({"declared/any": ""}, "again bc"),
            ({"app": "3"}, "bc"),
        ):
            write(folder, edit)
            assert (await two.run(folder, "cat", ".venv/all"))[1] == expected, edit


async def test_pins_and_manifests_that_are_not_followed_are_named(tmp_path: Path):
    folder = make(tmp_path / "shop", {"web/version": "2.1\n", "environment.yml": "name: shop\n"})
    (folder / ".python-version").symlink_to("web/version")
    (folder / ".nvmrc").symlink_to("../outside")
    async with pair(tmp_path, worker_environment(tmp_path, {})) as two:
        over, _ = await two.run(folder, "true", auto_setup=FORCED)
    for said in ("environment.yml was not installed", ".python-version pins Python 2.1", ".nvmrc is not understood"):
        assert said in over.detail


@pytest.mark.skipif(not shutil.which("uv"), reason="needs uv")
async def test_uv_run_goes_on_with_a_lock_file_that_is_out_of_date(tmp_path: Path):
    files, own = python_files("uv"), worker_environment(tmp_path, {})
    own["PATH"] += f":{os.path.dirname(shutil.which('uv') or '')}"
    write(tmp_path / "user", {".profile": f"export PATH={own['PATH']}\n"})
    folder = make(tmp_path / "shop", files)
    await trio.run_process(["uv", "lock", "--quiet", "--offline"], cwd=folder, env=own)
    write(folder, {"pyproject.toml": files["pyproject.toml"].replace('version = "1"', 'version = "2"')})
    async with pair(tmp_path, own) as two:
        over, output = await two.run(folder, "env", "A=1", "uv", "run", "main.py", auto_setup=FORCED)
        assert (over.exit_code, "the task continues without it" in output) == (0, True), output
        assert (await two.run(folder, "python", "main.py", auto_setup=FORCED))[0].reason == "setup"


async def test_a_linked_script_runs_again_for_a_new_file_in_a_folder_that_it_reads(tmp_path: Path):
    script = "echo setup; mkdir .venv; find parts -type f | sort | xargs cat >.venv/all\n"
    folder = make(tmp_path / "shop", {"bin/setup": script, "parts/a": "a", "app": "1", ".hivemesh/README": ""})
    (folder / ".hivemesh/setup").symlink_to("../bin/setup")
    async with pair(tmp_path, sandbox="off") as two:
        for edit, expected in (({}, "setup\na"), ({"app": "2"}, "a"), ({"parts/deep/c": "c"}, "setup\nac")):
            write(folder, edit)
            assert (await two.run(folder, "cat", ".venv/all"))[1] == expected, edit
