"""The paths that a clone's question offers."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from node.base.git.command import Git
from node.base.git.repository import find_repository
from node.tasks.requester.unsent import OFFERS_MAX, find_offers


async def offers(top: Path, files: dict[str, str | bytes], start: str = "") -> dict[str, tuple[str, int]]:
    write(top, files)
    git = Git(os.environ, time_limit_s=60, trusted_home=True)
    repository = await find_repository(git, top)
    assert repository is not None
    return {one.path: (one.kind, one.size_bytes) for one in await find_offers(git, repository, start)}


def write(top: Path, files: dict[str, str | bytes]) -> None:
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(os.fsencode(content))


@pytest.fixture
def top(tmp_path: Path) -> Path:
    subprocess.run(["git", "init", "-q", tmp_path / "code" / "app"], check=True)
    return tmp_path / "code" / "app"


async def test_settings_and_data_are_offered_and_keys_and_build_output_are_not(top: Path) -> None:
    wanted = [".env", "api/.env.test", "here/.env.local", "data/rows.csv", "db.sqlite3"]
    others = [".env.production", "old/.env", "node_modules/a/b.csv", "dist/a", ".idea/a", ".claude/a", "main.o"]
    others += ["deploy/id_rsa", "secrets/a", "py/pyvenv.cfg", "huge/a.bin"]
    write(top, dict.fromkeys([*wanted, *others, "api/package.json", "here/a", "old/a"], "123"))
    os.truncate(top / "huge/a.bin", 2 << 30)
    assert await offers(top, {".gitignore": "\n".join(wanted + others)}, "here") == {
        ".env": ("env", 3),
        "api/.env.test": ("env", 3),
        "here/.env.local": ("env", 3),
        "data": ("data", 3),
        "db.sqlite3": ("data", 3),
    }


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
    assert await offers(top, {name: content}) == {"../lib": ("dependency", 20), "../base": ("dependency", 1)}


async def test_a_manifest_gets_only_sibling_packages_offered(top: Path) -> None:
    folders = ["../../.ssh", "../.config", "../../far", "../keyed", "../"]
    write(top, {f"{one}/package.json": "{}" for one in folders})
    write(top, {"../papers/tax.pdf": "1", "../keyed/id_rsa": "1"})
    (top.parent / "link").symlink_to("../.ssh")
    assert await offers(top, {"requirements.txt": "\n".join([*folders, "../papers", "../link", "../a\0"])}) == {}


async def test_the_offers_stay_within_the_limits_together(top: Path) -> None:
    write(top, {f"{number:02}.csv": "1" for number in range(20)})
    for name in ("00.csv", "01.csv"):
        os.truncate(top / name, 600 << 20)
    found = await offers(top, {".gitignore": "*.csv"})
    assert (len(found), "00.csv" in found, "01.csv" in found) == (OFFERS_MAX, True, False)
