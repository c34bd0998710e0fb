"""The files that a setup depends on: those that it reads, links to them, and manifests that nothing installs."""

from __future__ import annotations

from pathlib import Path

from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_project_environment import FORCED, worker_environment
from tests.integration.node.tasks.worker.test_setup_cache import pair
from tests.support.fakes.trees import write


async def test_pins_and_manifests_that_are_not_followed_are_named(tmp_path: Path):
    folder = make(tmp_path / "shop", {"web/version": "2.1\n", "environment.yml": "name: shop\n"})
    (folder / ".python-version").symlink_to("web/version")
    (folder / ".nvmrc").symlink_to("../outside")
    async with pair(tmp_path, worker_environment(tmp_path, {})) as two:
        over, _ = await two.run(folder, "true", auto_setup=FORCED)
    for said in ("environment.yml was not installed", ".python-version pins Python 2.1", ".nvmrc is not understood"):
        assert said in over.detail


async def test_a_linked_script_runs_again_for_a_new_file_in_a_folder_that_it_reads(tmp_path: Path):
    script = "echo setup; mkdir .venv; find parts -type f | sort | xargs cat >.venv/all\n"
    folder = make(tmp_path / "shop", {"bin/setup": script, "parts/a": "a", "app": "1", ".hivemesh/README": ""})
    (folder / ".hivemesh/setup").symlink_to("../bin/setup")
    async with pair(tmp_path, sandbox="off") as two:
        for edit, expected in (({}, "setup\na"), ({"app": "2"}, "a"), ({"parts/deep/c": "c"}, "setup\nac")):
            write(folder, edit)
            assert (await two.run(folder, "cat", ".venv/all"))[1] == expected, edit
