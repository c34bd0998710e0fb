"""The installs that one command needs."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from node.base.messages.auto_setup import AutoSetup, Install
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.tasks.environment.needs import fit_to_command, is_required
from tests.unit.node.tasks.environment.test_toolchains import program

UV, NPM, BUNDLER = Install("uv", "", "uv sync"), Install("npm", "", "npm ci"), Install("bundler", "", "bundle install")
MAVEN, ANDROID = Install("maven", "", "mvn", may_fail=True), Install("gradle", "android", "gradle", may_fail=True)


def words(line: str) -> tuple[bytes, ...]:
    return tuple(word.encode() for word in shlex.split(line))


def fit(top: Path, line: str, *installs: Install) -> tuple[Install, ...]:
    for name in ("bin/make", "bin/timeout", ".venv/bin/ruff", "global/node_modules/gulp/cli"):
        program(top / name, "")
    (top / "bin/gulp").symlink_to(top / "global/node_modules/gulp/cli")
    (top / "package.json").write_text('{"devDependencies": {"eslint": "9"}}')
    (top / "package-lock.json").write_text('{"packages": {"node_modules/typescript": {"bin": {"tsc": "bin/tsc"}}}}')
    return fit_to_command(installs, words(line), top, "", f"{top}/bin")


@pytest.mark.parametrize(
    ("line", "is_deferred"),
    [
        ("python manage.py test", True),
        ("env A=1 pytest tests/node", True),
        ("make test", True),
        ("ruff check", True),
        ("./scripts/test.sh", True),
        ("grep npm README", True),
        ("sh -c 'cd api && pytest 2>&1 | tail'", True),
        ("nosuchcmd", True),
        ("lint", True),
        ("npm test", False),
        ("./build.mjs", False),
        ("node_modules/.bin/tsc", False),
        ("eslint .", False),
        ("gulp", False),
        ("timeout 60 npx jest", False),
        ("sh -c 'pytest && tsc'", False),
    ],
)
def test_node_waits_for_a_command_that_may_start_one_of_its_tools(tmp_path: Path, line: str, is_deferred: bool):
    assert [one.is_deferred for one in fit(tmp_path, line, UV, NPM)] == [False, is_deferred]


@pytest.mark.parametrize("installed", ["shop/node_modules/a", "shop/.pnp.cjs", "node_modules/a"])
def test_node_is_installed_if_home_has_its_packages(tmp_path: Path, installed: str):
    program(tmp_path / installed, "")
    assert fit(tmp_path / "shop", "pytest", UV, NPM) == (UV, NPM)


def test_a_side_project_is_no_other_language(tmp_path: Path):
    assert fit(tmp_path, "make test", NPM, ANDROID) == (NPM, ANDROID)


@pytest.mark.parametrize(
    ("line", "may_fail"),
    [("./mvnw test", True), ("sh -c 'cd a; mvn -q test'", True), ("java A", False), ("make", False)],
)
def test_only_its_own_tool_starts_after_a_failed_java_build(tmp_path: Path, line: str, may_fail: bool):
    assert fit(tmp_path, line, MAVEN)[0].may_fail == may_fail


@pytest.mark.parametrize(
    ("line", "others", "is_refused"),
    [
        ("pytest", (BUNDLER,), True),
        ("uv run pytest", (), True),
        ("make test", (), True),
        ("make test", (ANDROID,), True),
        ("make test", (BUNDLER,), False),
        ("rspec", (BUNDLER,), False),
        ("conda run pytest", (), False),
        ("git status", (), False),
    ],
)
def test_a_command_requires_the_install_of_its_own_language(line: str, others: tuple[Install, ...], is_refused: bool):
    spec = TaskSpec(KIND_RUN, words(line), "shop", None, None, 60, auto_setup=AutoSetup((UV, *others)))
    assert is_required(UV, spec, others) == is_refused
