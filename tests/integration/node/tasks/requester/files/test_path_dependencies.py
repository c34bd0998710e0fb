"""The packages beside a work tree that a clone's question offers."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from node.base.git.command import Git
from node.tasks.requester.files.path_dependencies import find_dependencies


async def offers(top: Path, files: dict[str, str | bytes]) -> dict[str, int]:
    write(top, files)
    git = Git(os.environ, time_limit_s=60, trusted_home=True)
    return await find_dependencies(git, top)


def write(top: Path, files: dict[str, str | bytes]) -> None:
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(os.fsencode(content))


@pytest.fixture
def top(tmp_path: Path) -> Path:
    subprocess.run(["git", "init", "-q", tmp_path / "code" / "app"], check=True)
    return tmp_path / "code" / "app"


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("pyproject.toml", '[tool.uv.sources]\nlib = { path = "../lib", editable = true }'),
        ("pyproject.toml", '\ufeff[project]\r\ndependencies = ["lib @ file:///${PROJECT_ROOT}/../lib"]'),
        ("api/pyproject.toml", "[tool.poetry.dependencies.lib]\npath = '../../lib/'"),
        ("requirements.txt", "# ../other\r\n-e ../lib[test]\r\n".encode("utf-16")),
        ("requirements/dev.txt", "../lib # not ../other"),
        ("package.json", '{"dependencies": {"lib": "file:../lib"}, "scripts": {"a": "cd ../other"}}'),
        ("Cargo.toml", '[dependencies]\nlib = { path = "../lib" }'),
        ("go.mod", "replace (\n\ta.b/lib => ../lib // ../other\n)"),
    ],
)
async def test_a_path_dependency_is_offered_with_its_own(top: Path, name: str, content: str | bytes) -> None:
    write(top.parent, {"lib/go.mod": "replace a => ../base", "base/go.mod": "1", "other/go.mod": "1"})
    assert await offers(top, {name: content}) == {"../lib": 20, "../base": 1}


async def test_a_manifest_gets_only_sibling_packages_offered(top: Path) -> None:
    folders = ["../../.ssh", "../.config", "../../far", "../keyed", "../"]
    write(top, {f"{one}/package.json": "{}" for one in folders})
    write(top, {"../papers/tax.pdf": "1", "../keyed/id_rsa": "1"})
    (top.parent / "link").symlink_to("../.ssh")
    assert await offers(top, {"requirements.txt": "\n".join([*folders, "../papers", "../link", "../a\0"])}) == {}
