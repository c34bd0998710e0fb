"""After random edits of a project with local packages, each run has the result of a clean install and a run in place.

Every difference fails: these projects give HiveMesh no reason to announce one.
"""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.effort import soak_only
from tests.process.nodes import Node, git, open_network, repository
from tests.support.fakes.local_packages import node_files, python_files, versioned_files
from tests.support.fakes.trees import write

pytestmark = pytest.mark.skipif(not (shutil.which("uv") and shutil.which("npm")), reason="needs uv and npm")
PATH = f"{os.path.dirname(os.path.realpath(sys.executable))}:{os.environ['PATH']}"
_SCRIPT = """uv venv -q
uv pip install -q --no-index ./libs/tax
cd libs/fast
for site in ../../.venv/lib/*/site-packages; do cat *.c >$site/speed.py; echo "$PWD/src" >$site/fast.pth; done
"""
_IDLE_PIP = """import os, subprocess, sys
subprocess.check_call([sys.executable, "-I", "-m", "venv", "--without-pip", ".venv"])
with open(".venv/bin/pip", "w") as pip:
    pip.write("#!/bin/sh\\n")
os.chmod(pip.name, 0o755)
"""
"""As a project's ``venv.py``, it saves the seconds for installing pip where only the start of an install counts."""


@dataclass(frozen=True)
class Project:
    """A generated project, and the commands that its user would type."""

    files: dict[str, str]
    manifest: str
    install: str
    lock: str = "true"

    @property
    def suffix(self) -> str:
        return "py" if "main.py" in self.files else "js"

    @property
    def command(self) -> str:
        return ".venv/bin/python main.py" if self.suffix == "py" else "node main.js"


PROJECTS = {
    "pip": Project(python_files("pip"), "requirements.txt", "uv venv && uv pip install --offline -r requirements.txt"),
    "uv": Project(python_files("uv"), "pyproject.toml", "uv sync --offline", "uv lock --offline"),
    "npm": Project(node_files(), "package.json", "npm ci", "npm install --package-lock-only --ignore-scripts"),
    "script": Project(python_files("pip") | {".hivemesh/setup": _SCRIPT}, "requirements.txt", "sh .hivemesh/setup"),
}
EDITS = ("copied", "added", "deleted", "included", "compiled")


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with open_network(tmp_path_factory.mktemp("installs")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.environ = {name: one for name, one in mini.environ.items() if not name.startswith(("UV_", "PIP_"))}
        (mini.user / ".profile").write_text(f"export PATH={PATH}\n")
        mini.environ |= {"PATH": PATH, "SHELL": "/bin/bash"}
        mini.settings = '[terminals]\nallow = "mine"\n'
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        yield laptop


def shell(command: str, folder: Path, home: Path) -> subprocess.CompletedProcess[str]:
    env = {"PATH": PATH, "HOME": str(home)}
    return subprocess.run(["sh", "-c", command], cwd=folder, env=env, capture_output=True, text=True, check=False)


def in_place(project: Project, top: Path, scratch: Path) -> tuple[int, str]:
    """Install and run a copy of a tree, with a home that has no caches."""
    copy = shutil.copytree(top, scratch / "tree", ignore=shutil.ignore_patterns(".git"))
    installed = shell(project.install, copy, scratch)
    assert installed.returncode == 0, installed.stderr
    done = shell(project.command, copy, scratch)
    assert done.stdout, done.stderr
    return done.returncode, done.stdout


def edit(project: Project, top: Path, kind: str, chance: random.Random) -> None:
    """Make one edit; a file keeps its size, by which some tools judge."""
    suffix, value = project.suffix, chance.randrange(101, 1000)
    if kind == "deleted":
        (top / f"libs/tax/tax/old.{suffix}").unlink()
        return
    if kind == "manifest":  # Everything is installed again, but the installer's own cache knows the package.
        write(top, {project.manifest: project.files[project.manifest] + "\n"})
    paths = {
        "ordinary": [f"app.{suffix}", f"libs/fast/src/fast.{suffix}"],
        "added": [f"libs/tax/tax/new{value}.{suffix}"],
        "included": [f"common/unit.{suffix}"],
        "compiled": ["libs/fast/speed.c"],
    }.get(kind, [f"libs/tax/tax/rate.{suffix}"])
    write(top, dict.fromkeys(paths, project.files[f"app.{suffix}"].replace("100", str(value))))


@pytest.mark.parametrize("seed", [1, *soak_only(*range(2, 10))])
@pytest.mark.parametrize("name", PROJECTS)
def test_each_run_has_the_result_of_a_clean_install(laptop: Node, tmp_path: Path, name: str, seed: int):
    project, chance = PROJECTS[name], random.Random(f"{name} {seed}")
    top = repository(laptop, f"{name}-{seed}")
    write(top, project.files)
    locked = shell(project.lock, top, tmp_path)
    assert locked.returncode == 0, locked.stderr

    def run(*options: str) -> tuple[int, str, str]:
        words = ("run", "mini", "--auto-setup", "--no-ignored", "--yes", *options, "--", *project.command.split())
        ran = laptop.run(*words, cwd=top, code=None, timeout_s=240)
        return ran.code, ran.out, ran.err

    as_me = [["--warm", "--as-me"]] if name == "uv" else []  # This uses the user's own cache of built packages.
    for options in (["--warm"], *as_me):
        run(*options)
    edits = chance.sample(EDITS, len(EDITS))
    # The runs after the last of these edits have to catch up with all of them.
    further = {"ordinary": [[]], edits[-1]: [*as_me, []], "manifest": as_me}
    for kind in ("ordinary", *edits, "manifest"):
        edit(project, top, kind, chance)
        expected = in_place(project, top, tmp_path / kind)
        for options in (["--warm"], *further.get(kind, ())):
            code, out, err = run(*options)
            assert (code, out) == expected, f"after the edit {kind!r}, with {options}: {err}"
            if kind == "ordinary" and name != "npm":  # There, a build step writes into the tree.
                assert not any(word in err for word in ("install", "uv sync", "new checkout")), err


@pytest.mark.parametrize("options", [["--warm"], []])
def test_a_further_sent_file_installs_again_only_if_an_installer_reads_it(laptop: Node, options: list[str]):
    top = repository(laptop, f"further{len(options)}")
    write(top, PROJECTS["pip"].files | {"conf/a.py": "", "conf/b.py": "", "constraints.txt": ""})
    write(
        top,
        {".git/info/exclude": "conf\nconstraints.txt\n", "requirements.txt": f"# {options}\n", "venv.py": _IDLE_PIP},
    )
    mark = "test -e .venv/pyvenv.cfg"

    def installs(*paths: str) -> bool:
        sent = [word for path in paths for word in ("--with", path)]
        words = ("run", "mini", "--auto-setup", "--no-ignored", "--yes", *options, *sent, "--", "sh", "-c", mark)
        return "pip install" in laptop.run(*words, cwd=top, timeout_s=240).err

    assert installs("conf/a.py")
    assert not installs("conf/a.py", "conf/b.py")
    assert installs(), "the first install could have copied conf/a.py"
    assert not installs("conf/b.py")
    assert installs("conf/b.py", "constraints.txt")


def test_a_kept_workspace_installs_again_only_for_a_reason_and_says_it(laptop: Node, tmp_path: Path):
    top = repository(laptop, "versioned")
    write(top, versioned_files())
    for words in (("add", "-A"), ("commit", "-qm", "first"), ("tag", "v1")):
        git(laptop, top, *words)
    assert shell("uv lock --offline", top, tmp_path).returncode == 0

    def run(command: str = "cat src/_version.txt", kept: tuple[str, ...] = ("--warm",)) -> tuple[str, list[str]]:
        words = ("run", "mini", "--auto-setup", "--yes", *kept, "--", "sh", "-c", command)
        ran = laptop.run(*words, cwd=top, timeout_s=240)
        lines = [line for line in ran.err.splitlines() if line.startswith("hivemesh: ")]
        return ran.out.strip(), [line.removeprefix("hivemesh: ").partition(", so ")[0] for line in lines]

    assert run() == ("v1", ["uv sync --locked"])
    write(top, {"src/shop/__init__.py": "value = 200\n", "data.json": "[]"})
    assert run() == ("v1", [])
    git(laptop, top, "tag", "-d", "v1")
    git(laptop, top, "tag", "v2")
    assert run() == ("v2", ["HEAD or a tag changed"])
    git(laptop, top, "commit", "-qam", "second")
    assert run() == ("v2", ["HEAD or a tag changed"])
    assert run("rm src/_version.txt") == ("", [])
    missing = "the install wrote src/_version.txt, which is missing here"
    assert run() == ("v2", [missing])
    assert run() == ("v2", [])
    write(top, {"pyproject.toml": versioned_files()["pyproject.toml"] + "\n"})
    assert run() == ("v2", ["pyproject.toml changed"])
    assert run(kept=()) == ("v2", ["uv sync --locked"])
    assert run(kept=()) == ("v2", [missing])


def test_a_build_step_of_npm_does_not_run_again_while_nothing_changes(laptop: Node, tmp_path: Path):
    project = PROJECTS["npm"]
    top = repository(laptop, "built")
    write(top, project.files)
    assert shell(project.lock, top, tmp_path).returncode == 0
    words = ("run", "mini", "--auto-setup", "--yes", "--warm", "--", "cat", "libs/fast/dist/speed.js")
    laptop.run(*words, cwd=top, timeout_s=240)
    write(top, {"app.js": "exports.value = 200\n"})
    ran = laptop.run(*words, cwd=top, timeout_s=240)
    assert (ran.out, "npm" in ran.err) == (project.files["libs/fast/speed.c"], False), ran.err
