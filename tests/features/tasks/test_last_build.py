"""A run uses the last build, wherever it was made; if it cannot have that one, it gets the one from home."""

from __future__ import annotations

import random
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.effort import soak_only
from tests.features.fleet import open_network
from tests.features.tasks.test_builds_differential import TSC
from tests.features.tasks.test_ignored_files import Fleet
from tests.features.tasks.test_inherited import last_task, running
from tests.process.nodes import Ran, git, repository, until
from tests.support.fakes.trees import write

WORKERS = ("mini", "tower")
_MAIN = '#include <stdio.h>\nextern int a, b;\nint main(void) { printf("%d %d\\n", a, b); }\n'
_TSCONFIG = """{
    "compilerOptions": {"incremental": true, "outDir": "dist", "rootDir": "src", "types": [], "lib": ["es5"]},
    "include": ["src"]
}"""


@dataclass(frozen=True)
class Project:
    """Two sources that each hold a number, the command that builds them, and a test that prints the built numbers."""

    tool: str | None
    files: dict[str, str]
    sources: dict[str, str]
    built: str
    build: str
    test: str


PROJECTS = {
    "rules": Project(
        shutil.which("make"),
        {"Makefile": "all: dist/a.js dist/b.js\ndist/%.js: src/%.js\n\tmkdir -p dist; cp $< $@\n"},
        {"src/a.js": "%d\n", "src/b.js": "%d\n"},
        "dist",
        "make -s",
        "cat dist/*.js 2>/dev/null || echo none",
    ),
    "cc": Project(
        shutil.which("make"),
        {"Makefile": "app: a.o b.o main.o\n\t$(CC) -o $@ $^\n", "main.c": _MAIN},
        {"a.c": "int a = %d;\n", "b.c": "int b = %d;\n"},
        "app *.o",
        "make -s",
        "./app 2>/dev/null || echo none",
    ),
    "tsc": Project(
        TSC,
        {"tsconfig.json": _TSCONFIG},
        dict.fromkeys(("src/a.ts", "src/b.ts"), "export const value: number = %d;\n"),
        "dist *.tsbuildinfo",
        f"{TSC}",
        "grep -hso 'value = [0-9]\\+' dist/*.js || echo none",
    ),
}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("builds")) as network:
        yield Fleet(*network.mesh("laptop", *WORKERS))


class Developer:
    """Works in a clone whose folder goes with each run."""

    def __init__(self, fleet: Fleet, name: str, project: Project) -> None:
        if project.tool is None:
            pytest.skip("needs tsc" if "tsconfig.json" in project.files else "needs make")
        self.fleet, self.project, self.top = fleet, project, repository(fleet.laptop, name)
        self.numbers = iter(range(100, 1000))
        sources = {path: text % next(self.numbers) for path, text in project.sources.items()}
        write(self.top, {".gitignore": "\n".join([*project.built.split(), "out", "ckpt"]), **project.files, **sources})
        git(fleet.laptop, self.top, "add", "-A")
        self.here("git commit -qm files; git branch -M main; git branch other")
        fleet.laptop.run("task", "files", "--ignored", "yes", cwd=self.top)

    def here(self, script: str, folder: Path | None = None) -> str:
        identity = {f"GIT_{who}_{what}": "a" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
        environ = self.fleet.laptop.environ | identity
        return subprocess.check_output(["sh", "-c", script], cwd=folder or self.top, env=environ, text=True)

    def there(self, script: str, on: str = "mini", options: str = "", code: int = 0) -> Ran:
        return self.fleet.sh(self.top, script, options, code, on)

    def edit(self, index: int = 0) -> str:
        """Return a command that gives a source a new number."""
        path, text = list(self.project.sources.items())[index]
        return f"printf %s '{text % next(self.numbers)}' >{path}"


@dataclass
class Walk:
    """Random steps, each taken at home or on a worker, and also in one folder, the twin.

    Attributes:
        builder: The place of the last build, as long as only edits have followed it.
    """

    developer: Developer
    twin: Path
    chance: random.Random
    builder: str = ""
    history: list[str] = field(default_factory=list)

    def type_here(self, script: str) -> None:
        self.history.append(script)
        self.developer.here(script)
        self.developer.here(script, self.twin)

    def edit(self) -> None:
        self.type_here(self.developer.edit(self.chance.randrange(2)))

    def edit_test(self) -> None:
        self.type_here(f"mkdir -p tests; echo {next(self.developer.numbers)} >tests/case")

    def commit(self) -> None:
        self.type_here("git add -A; git commit -q --allow-empty -m work")

    def switch(self) -> None:
        self.commit()
        self.type_here("git switch -q $(git branch --format='%(refname:short) %(HEAD)' | grep -v '[*]')")
        self.builder = ""

    def stash(self) -> None:
        self.edit()
        self.build_there()
        self.type_here("git stash -q")
        self.builder = ""
        self.chance.choice([self.test, self.build_here, self.build_there])()
        self.type_here("git stash pop -q")
        self.builder = ""

    def restore(self) -> None:
        self.edit()
        self.build_there()
        self.type_here("git restore .")
        self.build_here()

    def clean(self) -> None:
        self.type_here(f"rm -rf {self.developer.project.built}")
        self.build_here()

    def build_here(self) -> None:
        self.type_here(self.developer.project.build)
        self.builder = "home"
        self.test()

    def build_there(self) -> None:
        project, worker = self.developer.project, self.chance.choice(WORKERS)
        self.history.append(f"build on {worker}")
        ran = self.developer.there(f"{project.build} && {project.test}", worker)
        assert ran.out == self.developer.here(f"{project.build} && {project.test}", self.twin), self.history
        self.builder = worker

    def edit_and_build_here(self) -> None:
        self.edit()
        self.build_here()

    def edit_and_build_there(self) -> None:
        self.edit()
        self.build_there()

    def test(self) -> None:
        test = self.developer.project.test
        at_home, in_one_folder = self.developer.here(test), self.developer.here(test, self.twin)
        worker = self.chance.choice(WORKERS)
        self.history.append(f"test on {worker}")
        ran = self.developer.there(test, worker)
        told = "\n".join([*self.history, ran.err])
        assert ran.out in (at_home, in_one_folder), told
        if self.builder in (worker, "home"):
            assert (ran.out, "your last one" in ran.err) == (in_one_folder, False), told
        elif self.builder and ran.out not in (in_one_folder, "none\n"):
            assert f"your last one is on {self.builder}" in ran.err, told


@pytest.mark.parametrize(
    ("name", "seed"), [("cc", 3), *soak_only(*((name, seed) for name in PROJECTS for seed in range(4, 10)))]
)
def test_each_test_has_the_result_of_home_or_of_one_folder(fleet: Fleet, tmp_path: Path, name: str, seed: int):
    developer = Developer(fleet, f"{name}-{seed}", PROJECTS[name])
    walk = Walk(developer, shutil.copytree(developer.top, tmp_path / "twin"), random.Random(f"{name} {seed}"))
    steps = [walk.edit, walk.edit_test, walk.commit, walk.switch, walk.stash, walk.restore, walk.clean]
    steps += [walk.edit_and_build_here, *[walk.edit_and_build_there] * 3]
    first, further = walk.chance.sample(steps, len(steps)), walk.chance.choices(steps, k=10)
    for step in (*first, *soak_only(*further)):
        step()
        walk.test()


def test_typescript_follows_an_undo_and_a_switch_though_its_build_here_writes_nothing(fleet: Fleet):
    developer = Developer(fleet, "undo", PROJECTS["tsc"])
    build, test = developer.project.build, developer.project.test
    first = developer.edit()
    at_home = developer.here(f"{first}; {build}; {test}")
    assert developer.there(test).out == at_home
    developer.here(f"{developer.edit()}; echo 'export const value = 7' >src/c.ts; mkdir tests; touch tests/new")
    assert developer.there(f"{build}; {test}").out == "value = 103\nvalue = 101\nvalue = 7\n"
    developer.here(f"{first}; rm src/c.ts")
    assert developer.there(test).out == at_home

    developer.here(f"git add -A; git commit -qm first; git switch -qc feature; {developer.edit(1)}; git commit -qam b")
    assert developer.there(f"{build}; {test}").out == "value = 102\nvalue = 104\n", "its record went with the build"
    developer.here(f"git switch -q main; {developer.edit()}")
    assert developer.there(test).out == at_home


def test_only_builds_are_dropped_and_only_a_failed_run_names_them(fleet: Fleet):
    developer = Developer(fleet, "dropped", PROJECTS["rules"])
    assert developer.there("make -s").err == ""
    detached = developer.there("echo 1 >dist/losses", options="-d").out.strip()
    assert "left on mini: dist/" in fleet.laptop.run("wait", detached).err
    kept = "dist/losses dist/model.pt dist/state out/results ckpt/1"
    script = r"mkdir out ckpt; touch dist/model.pt out/results ckpt/1; printf 'SQLite format 3\0' >dist/state"
    developer.there(f"{script}; touch dist/extra.js")
    developer.here("mkdir out ckpt; touch out/mine ckpt/mine; make -s")
    fleet.laptop.end()
    fleet.laptop.up()
    until("it is back", lambda: fleet.laptop.sees(fleet.mini, fleet.tower))

    failed = developer.there(f"ls {kept} && cat dist/extra.js", code=1)
    assert sorted(failed.out.split()) == sorted(kept.split())
    assert re.search("build dropped on mini, since .*: dist\n", failed.err)
    assert "saved for undo" not in failed.err
    assert "since it is not your latest build: dist/" in fleet.laptop.run("task", "show", last_task(fleet)).out
    assert "left on mini: dist/b.js" in developer.there("echo 1 >dist/b.js", options="-v").err


def test_any_prefers_the_last_build_which_an_overlapping_run_does_not_lose(fleet: Fleet):
    developer = Developer(fleet, "any", PROJECTS["rules"])
    test = developer.project.test
    developer.here("make -s")
    for worker in reversed(WORKERS):
        developer.here(developer.edit())
        built = developer.there(f"make -s; {test}", worker).out
        assert developer.there(test, "any").out == built

    developer.here(developer.edit())
    with running(fleet, developer.top, "make -s"):
        developer.here(developer.edit())
        built = developer.there(f"make -s; {test}").out
    assert developer.there(test).out == built
