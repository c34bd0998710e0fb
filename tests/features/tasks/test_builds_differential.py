"""After random edits, partial builds and wrong clocks at home, a run has the result of a clean build in place."""

from __future__ import annotations

import os
import random
import re
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.base.pieces import LARGE_FILE_BYTES
from node.tasks.requester.files import extra_store
from tests.effort import soak_only
from tests.features.tasks.test_whole_folder import Person, machines, person
from tests.support.fakes.trees import write

__all__ = ["machines", "person"]
TSC = shutil.which("tsc", path=f"{os.environ.get('HIVEMESH_AGENTS')}/node_modules/.bin:{os.environ['PATH']}")
DAY_S = 86_400
_MAKEFILE = """\
test: app config.status
\t@./app; ls -d slots/empty
app: a.o b.o gen.o main.o
\t@$(CC) -o $@ $^
%.o: %.c
\t@echo $@ >&2; $(CC) -c $<
gen.c: gen.in
\t@cp $< $@
config.status: configure
\t@echo configuring >&2; touch $@
"""
_MAIN = '#include <stdio.h>\nextern int a, b, gen;\nint main(void) { printf("%d %d %d\\n", a, b, gen); }\n'
_WITHHELD = {".env": "CHECKS=%s\n", "local.yml": "password: Walrus7Tusk\nchecks: %s\n", "secrets/flags": "%s\n"}
"""Ignored files that stay at home; the word "no" in one of them makes the tests fail there."""
_PADDING = " " * LARGE_FILE_BYTES
"""Makes a tracked file large, and the ignored one that builds at both ends overwrite with it."""
_TSCONFIG = """{
    "compilerOptions": {"composite": true, "outDir": "lib", "types": [], "lib": ["es5"], "skipLibCheck": true},
    "include": ["*.ts"]%s
}"""


@dataclass(frozen=True)
class Project:
    """Three sources that each hold a number, the commands that build parts, and the one that builds and prints all."""

    tool: str | None
    files: dict[str, str]
    ignored: str
    sources: dict[str, str]
    partial: tuple[str, ...]
    command: str


PROJECTS = {
    "make": Project(
        shutil.which("make"),
        {"Makefile": _MAKEFILE, "main.c": _MAIN, "configure": ""},
        "*.o app gen.c config.status slots",
        {"a.c": "int a = %d;", "b.c": "int b = %d;", "gen.in": "int gen = %d;" + _PADDING},
        ("make a.o", "make b.o", "make gen.c", "make app"),
        "make -s test",
    ),
    "meson": Project(
        shutil.which("meson"),
        {"meson.build": "project('a', 'c')\nexecutable('app', 'main.c', 'a.c', 'b.c', 'gen.c')\n", "main.c": _MAIN},
        "build gen.c slots",
        {"a.c": "int a = %d;", "b.c": "int b = %d;", "gen.c": "int gen = %d;"},
        ("ninja -C build app.p/a.c.o", "ninja -C build"),
        "(test -e build || meson setup build; ninja -C build) >&2 && build/app && ls -d slots/empty",
    ),
    "tsc": Project(
        TSC,
        {
            "core/tsconfig.json": _TSCONFIG % "",
            "app/tsconfig.json": _TSCONFIG % ', "references": [{"path": "../core"}]',
        },
        "lib *.tsbuildinfo slots",
        dict.fromkeys(("core/a.ts", "core/b.ts", "app/c.ts"), "export const value: number = %d;"),
        (f"{TSC} -b core", f"{TSC} -b app"),
        f"{TSC} -b app && grep -h 'value = [0-9]' core/lib/*.js app/lib/*.js && ls -d slots/empty",
    ),
}


def shell(command: str, folder: Path) -> str:
    return subprocess.run(["sh", "-c", command], cwd=folder, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("seed", [1, *soak_only(*range(2, 10))])
@pytest.mark.parametrize("name", PROJECTS)
def test_each_run_has_the_result_of_a_clean_build(
    person: Person, monkeypatch: pytest.MonkeyPatch, name: str, seed: int
):
    monkeypatch.setattr(extra_store, "SETTLED_NS", 0)  # As after a pause, so that changed times go with the offer.
    project, chance = PROJECTS[name], random.Random(f"{name} {seed}")
    if project.tool is None:
        pytest.skip(f"needs {name}")
    numbers = iter(range(100, 1000))  # A file keeps its size, by which some tools judge.
    sources = {path: text % next(numbers) for path, text in project.sources.items()}
    top = person.project(f"{name}-{seed}", project.files | sources, f"{project.ignored} {' '.join(_WITHHELD)}")
    (top / "slots/empty").mkdir(parents=True)
    write(top, {path: text % "on" for path, text in _WITHHELD.items()})
    # A clean build prints the numbers of the sources, in their order.
    clean = re.sub(r"\d+", "%s", shell(project.command, top))

    def edit() -> Path:
        path = chance.choice(list(project.sources))
        sources[path] = project.sources[path] % next(numbers)
        write(top, {path: sources[path]})
        return top / path

    def compare(step: str, *options: str) -> str:
        ran = person.sh(top, project.command, *options)
        current = tuple(re.search(r"\d+", text)[0] for text in sources.values())
        assert ran.out == clean % current, f"{step}: {ran.err}"
        assert "configuring" not in ran.err
        return ran.err

    def edit_withheld(path: str, word: str) -> None:
        write(top, {path: _WITHHELD[path] % word})
        check = f"! grep -qsw no {path}"
        assert (subprocess.run(["sh", "-c", check], cwd=top, check=False).returncode == 0) == (word == "on")
        said = person.sh(top, check).err
        [note] = re.findall(r"not sent: .*", said)
        assert path.removesuffix("flags") in note, "the run passes, so it must name the file or its folder"

    # Each tool judges times in its own way. The other steps are the same for all, so each goes to one of them.
    turn = (list(PROJECTS).index(name) + seed) % len(PROJECTS)
    steps = ["partial", "past", "future", *(["edit"], ["withheld"], [])[turn]]
    for step in ("partial", *chance.sample(steps, len(steps))):
        if step == "withheld":
            withheld = chance.choice(list(_WITHHELD))
            for word in ("no", "on", "no"):
                edit_withheld(withheld, word)
        elif step == "past":  # As after a restore, or an edit with a slow clock.
            path = edit()
            if path.name == "gen.c":  # An ignored file counts as old here too.
                path = top / "a.c"
                write(top, {"a.c": (text := project.sources["a.c"] % next(numbers))})
                sources["a.c"] = text
            os.utime(path, (time.time() - DAY_S,) * 2)
            compare(step)
            path.touch()
        elif step == "future":
            os.utime(path := edit(), (time.time() + DAY_S,) * 2)
            compare(step)
            edit()
            compare(f"after {step}")
            path.touch()
        else:
            for _ in range(3):
                edit()
            if step == "partial":
                shell(chance.choice(project.partial), top)
            compare(step)
    step = ("fresh", "bare", "kill")[turn]
    shell(project.command, top)
    compare(f"before {step}")  # It has nothing to build, so the files stay in place.
    edit()
    if step == "fresh":
        compare(step, "--fresh")
    elif step == "kill":
        person.sh(top, f"({project.command}) >/dev/null; kill -9 $$", code=137)
    else:
        is_bare = "test ! -e slots -a ! -e config.status -a ! -e core/lib"
        person.sh(top, f"{is_bare} && ({project.command}; true)", "--no-ignored")
    edit()
    compare(f"after {step}")
    assert not any(word in compare("no change") for word in (".o\n", "Compiling")), "what was rebuilt there stays"


def test_a_partial_build_of_with_is_finished(person: Person):
    project, person.is_typing = PROJECTS["make"], False
    top = person.project(
        "with", project.files | {path: text % 1 for path, text in project.sources.items()}, project.ignored
    )
    (top / "slots/empty").mkdir(parents=True)
    shell(f"{project.command}; sleep 0.02; echo 'int a = 2;' >a.c; echo 'int b = 2;' >b.c; sleep 0.02; make b.o", top)
    ran = person.sh(top, project.command, "--with", ".")
    assert (ran.out, re.findall(r"(?m)^\w+\.o$", ran.err)) == ("2 2 1\nslots/empty\n", ["a.o"])
