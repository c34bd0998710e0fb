"""The installs that the files of a tree call for."""

from __future__ import annotations

import subprocess

import pytest

from node.base.messages.auto_setup import INSTALLS_MAX
from node.tasks.environment.detect import list_folders, plan_installs_untrusted
from node.tasks.environment.installers import is_input

VENV, PIP = "python3 -m venv .venv", " && .venv/bin/pip install "
EXTRAS = '[project]\nname = "a"\n[project.optional-dependencies]\ndocs = []\ndev = []\nTest = []\n'


def planned(files: dict[str, str] | list[str], start: str = "") -> list[str]:
    contents = {path: text.encode() for path, text in files.items()} if isinstance(files, dict) else {}
    return [
        str(one) + " may fail" * one.may_fail for one in plan_installs_untrusted(list_folders(files), start, contents)
    ]


@pytest.mark.parametrize(
    ("files", "command"),
    [
        (["uv.lock", "pyproject.toml", "requirements.txt"], "uv sync --locked"),
        (
            {"uv.lock": "", "pyproject.toml": EXTRAS + "[dependency-groups]\ntests = []\n"},
            "uv sync --locked --extra Test --group tests",
        ),
        ({"uv.lock": "", "pyproject.toml": "\ufeff" + EXTRAS.replace("\n", "\r\n")}, "uv sync --locked --extra Test"),
        ({"uv.lock": "", "pyproject.toml": "not [toml"}, "uv sync --locked"),
        (["poetry.lock", "pyproject.toml"], "poetry install"),
        ({"poetry.lock": "", "pyproject.toml": "project.name = 'A-b'"}, "poetry install --no-root"),
        ({"poetry.lock": "", "pyproject.toml": "project.name = 'A-b'", "src/a_b/c/d.py": ""}, "poetry install"),
        (["requirements/local.txt", "requirements/production.txt"], f"{VENV}{PIP}-r requirements/local.txt"),
        (["requirements/production.txt"], f"{VENV}{PIP}-r requirements/production.txt"),
        ({"setup.py": "", "setup.cfg": "[options.extras_require]\r\ntest =\r\n a"}, f"{VENV}{PIP}-e '.[test]'"),
        ({"pyproject.toml": "[tool.poetry.group.test]\noptional = true\n"}, "poetry install --with test"),
        (
            ["requirements.txt", "requirements-dev.txt", "requirements-docs.txt"],
            f"{VENV}{PIP}-r requirements.txt{PIP}-r requirements-dev.txt",
        ),
        (
            ["requirements/dev.txt", "requirements/tests.txt", "setup.py"],
            f"{VENV}{PIP}-r requirements/tests.txt{PIP}-e .",
        ),
        (["tests/requirements.txt", "setup.py"], f"{VENV}{PIP}-r tests/requirements.txt{PIP}-e ."),
        (["Test/requirements.txt", "pyproject.toml"], f"{VENV}{PIP}-r Test/requirements.txt"),
        (["tests/requirements.txt", "Cargo.toml", "Cargo.lock"], "cargo fetch --locked"),
        ({"pyproject.toml": "[build-system]\n" + EXTRAS, "a/b.py": ""}, f"{VENV}{PIP}-e '.[Test]'"),
        (
            {"pyproject.toml": '[project]\ndependencies = ["six>=1; x == \'y\'", "--index-url=evil"]'},
            f"""{VENV}{PIP}'six>=1; x == '"'"'y'"'"''""",
        ),
        ({"pyproject.toml": "[project]\nname\u00a0= 'a'"}, f"{VENV}{PIP}-e ."),
        (["package.json", "package-lock.json"], "npm ci"),
        (["package.json"], "npm install --no-package-lock"),
        (["package.json", "package-lock.json", "pnpm-lock.yaml"], "pnpm install --frozen-lockfile"),
        ({"package.json": '{"packageManager": "npm@11"}', "package-lock.json": "", "pnpm-lock.yaml": ""}, "npm ci"),
        ({"package.json": "{}", "yarn.lock": "# yarn lockfile v1"}, "yarn install --frozen-lockfile"),
        ({"package.json": "[]", "yarn.lock": "__metadata:\n"}, "yarn install --immutable"),
        (["package.json", "bun.lockb"], "bun install --frozen-lockfile"),
        (["Cargo.toml"], "cargo fetch"),
        (["Cargo.toml", "Cargo.lock"], "cargo fetch --locked"),
        (["go.mod"], "go mod download"),
        (["pom.xml", "mvnw"], "./mvnw -B -q -DskipTests test may fail"),
        (["build.gradle.kts"], "gradle --no-daemon -q testClasses may fail"),
        (["Gemfile", "Gemfile.lock"], "BUNDLE_FROZEN=true bundle install && bundle binstubs --all"),
    ],
)
def test_each_tool_has_its_command(files: dict[str, str] | list[str], command: str):
    assert planned(files) == [command]


def test_settings_of_tools_and_files_of_examples_are_no_project():
    assert (
        planned(
            {
                "pyproject.toml": "[tool.ruff]\n",
                "docs/requirements.txt": "",
                "examples/a/package.json": "",
                "a/b/c/go.mod": "",
            }
        )
        == []
    )


def test_the_nearest_lock_at_or_above_the_start_wins_and_else_those_below():
    workspace = [
        "package.json",
        "pnpm-lock.yaml",
        "apps/web/package.json",
        "apps/api/uv.lock",
        "apps/wéb 2/Cargo.toml",
        "apps/wéb 2/in/Cargo.toml",
    ]
    assert planned(workspace, "apps/web") == ["pnpm install --frozen-lockfile"]
    assert planned(workspace, "apps/wéb 2/in") == ["pnpm install --frozen-lockfile", "cargo fetch (in apps/wéb 2)"]
    assert planned(workspace) == [
        "pnpm install --frozen-lockfile",
        "uv sync --locked (in apps/api) may fail",
        "cargo fetch (in apps/wéb 2) may fail",
    ]
    assert planned({"pyproject.toml": "[tool.ruff]", "api/uv.lock": ""}) == ["uv sync --locked (in api)"]
    assert planned(["setup.py", "tools/requirements.txt"]) == [f"{VENV}{PIP}-e ."]
    assert planned(["Cargo.toml", "Cargo.lock", "a/Cargo.toml", "a/Cargo.lock"], "a") == ["cargo fetch --locked (in a)"]
    assert planned(["api/uv.lock", "web/package-lock.json"]) == ["uv sync --locked (in api)", "npm ci (in web)"]
    assert len(planned([f"service{number}/go.mod" for number in range(50)])) == INSTALLS_MAX


def test_lock_files_manifests_patches_and_pins_are_inputs_and_sources_are_not():
    assert all(
        map(
            is_input,
            (
                "a/package.json",
                "requirements-dev.txt",
                "requirements/base.in",
                "patches/x.patch",
                ".nvmrc",
                "x.gemspec",
                "go.sum",
            ),
        )
    )
    assert not any(map(is_input, ("notes.txt", "src/main.py", "package.json.md", "fix.patch")))


def test_linters_are_installed_only_on_request():
    project = b'[dependency-groups]\ntests = ["pytest"]\ntyping = ["mypy"]\ndocs = ["sphinx"]\n'
    folders, contents = list_folders(("pyproject.toml", "uv.lock")), {"pyproject.toml": project}
    assert [plan_installs_untrusted(folders, "", contents, with_linters=one)[0].command for one in (False, True)] == [
        "uv sync --locked --group tests",
        "uv sync --locked --group tests --group typing",
    ]


def test_the_members_of_a_uv_workspace_are_installed_for_a_command_that_starts_in_one():
    files = {"uv.lock": "", "pyproject.toml": "[project]\n[tool.uv.workspace]", "packages/api/pyproject.toml": ""}
    assert planned(files, "packages/api") == ["uv sync --locked --all-packages"]
    assert planned(files, "packages") == ["uv sync --locked"]


APPLICATION = '[project]\nname = "shop"\ndependencies = ["flask"]\n[build-system]\n'


@pytest.mark.parametrize(
    ("files", "failing", "installed", "code"),
    [
        ({"requirements.txt": ""}, "-e", "-r requirements.txt", 0),
        ({}, "-e", "flask", 0),
        ({}, "nothing", "-e .", 0),
        ({"requirements.txt": ""}, "-r", "", 1),
        ({"shop/a.py": ""}, "-e", "", 1),
        ({"setup.py": ""}, "-e", "", 1),
        ({"pyproject.toml": APPLICATION + 'build-backend = "maturin"'}, "-e", "", 1),
    ],
)
def test_only_an_application_without_a_package_gets_past_a_failed_build(tmp_path, files, failing, installed, code):
    pip = tmp_path / ".venv/bin/pip"
    pip.parent.mkdir(parents=True)
    pip.write_text(f'#!/bin/sh\nshift; [ "$1" != {failing} ] && echo "$@"\n')
    pip.chmod(0o755)
    (command,) = planned({"pyproject.toml": APPLICATION, "api/a.py": "", **files})
    done = subprocess.run(["sh", "-c", command.replace(VENV, "true")], cwd=tmp_path, text=True, capture_output=True)
    lines = done.stdout.splitlines()
    assert ("".join(line for line in lines if "no package" not in line), done.returncode) == (installed, code)
    assert ("no package" in done.stdout) == (failing == "-e" and code == 0)
