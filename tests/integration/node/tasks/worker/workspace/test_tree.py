"""Whatever a user edits and a run does, the next run has exactly the sent files, and neither make nor Python uses old
code.
"""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import time
from functools import partial
from pathlib import Path

import pytest
import trio

from node.base.git.bare import make_bare
from node.base.git.command import Git
from node.tasks.state.artifact_patterns import from_top
from node.tasks.worker.workspace.tree import SECOND_NS, KeptTree
from node.tasks.worker.workspace_parts import UnusableWorkspace
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import pair
from tests.integration.node.tasks.worker.workspace.test_lifecycle import warm
from tests.support.fakes.ref_stores import store_of
from tests.support.fakes.trees import git, write

# The program begins like a real one, and is "linked" from whatever sources there are.
MAKEFILE = """\
app: $(patsubst %.c,%.o,$(sort $(wildcard src/*.c)))
\t@printf '\\177ELF' | cat - $^ >$@
%.o: %.c
\t@cp $< $@
"""
SHOW = """\
import glob, importlib, os
for folder, folders, names in sorted(os.walk(".")):
    for path in sorted(os.path.join(folder, name) for name in names):
        if not path.endswith((".o", ".pyc", "/app")) and path != "./.git":
            print(path, os.access(path, os.X_OK), open(path, "rb").read() if os.path.isfile(path) else "special")
print(open("app", "rb").read(), [importlib.import_module(one[4:-3]).v for one in sorted(glob.glob("src/*.py"))])
"""
BUILD = "make -s >/dev/null && PYTHONPATH=src python3 -S show.py"
FILES = {".gitignore": "*.o\n/app\n__pycache__/\n", "Makefile": MAKEFILE, "show.py": SHOW, "src/main.c": "v = 0\n"}
ALTERATIONS = (
    f"for one in src/*.c src/*.py; do echo 'v = 9' >$one; done; rm -rf src/__pycache__; {BUILD}",
    "for one in src/*.c; do cp -p $one t; echo 'v = 8' >$one; touch -r t $one; done",
    "rm src/main.c; mkdir src/main.c; chmod +x Makefile",
    f"echo unsent >src/extra.c; {BUILD}",
    "mv src away; ln -s away src",
    "echo 'v = 7' | tee src/stray.py >.gitignore; mkfifo src/pipe",
    "mkdir -p new src/.git; echo '*' | tee new/.gitignore new/x src/.git/x >src/.gitignore; echo 'v = 6' >src/z.py",
    "echo '* text eol=crlf' >src/.gitattributes; rm src/main.c",
    "echo half >src/main.o; kill -9 $$",
)
EDITS = ("same size", "longer", "add", "revert", "rename", "delete", "branch", "mode", "attributes", "link", "none")


def edit(folder: Path, kind: str, chance: random.Random) -> None:
    sources = sorted(one for one in folder.glob("src/m?.*") if not one.is_symlink())
    new = folder / f"src/m{chance.randrange(4)}{chance.choice(('.c', '.py'))}"
    if kind in ("same size", "longer", "add") or not sources:
        for one in sources if sources and kind != "add" else [new]:
            one.write_text(f"v = {chance.randrange(6)}{' + 10' * (kind == 'longer')}\n")
    elif kind == "revert":
        git(folder, "checkout", "-q", ".")
    elif kind == "rename":
        chance.choice(sources).replace(new)
    elif kind == "delete":
        chance.choice(sources).unlink()
    elif kind == "branch":
        git(folder, "add", "-A")
        git(folder, "commit", "-q", "--allow-empty", "-m", "work")
        git(folder, "checkout", "-q", "-")
    elif kind == "mode":
        chance.choice(sources).chmod(0o755)
    elif kind == "attributes":
        write(folder, {".gitattributes": f"*.c text eol={chance.choice(('crlf', 'lf'))}\n"})
    elif kind == "link":
        (folder / "src/link.c").unlink(missing_ok=True)
        (folder / "src/link.c").symlink_to(chance.choice(("../Makefile", "main.c")))
    # Git would take a file for unchanged that it converted under attributes that are gone.
    for one in folder.glob("src/m*.c"):
        if b"\r" in one.read_bytes():
            one.write_text(one.read_text())


def built_anew(folder: Path, scratch: Path) -> str:
    """Build the work tree as git checks it out."""
    shutil.rmtree(scratch, ignore_errors=True)
    script = f"git add -A 2>/dev/null; git checkout-index -a --prefix={scratch}/tree/; cd {scratch}/tree; {BUILD}"
    scratch.mkdir()
    env = {"PATH": os.defpath, "GIT_INDEX_FILE": str(scratch / "index")}
    return subprocess.run(["sh", "-c", script], cwd=folder, env=env, capture_output=True, text=True, check=True).stdout


@pytest.mark.skipif(not all(shutil.which(one, path=os.defpath) for one in ("make", "python3")), reason="needs make")
@pytest.mark.parametrize("seed", range(int(os.environ.get("HIVEMESH_SEEDS", "1"))))
async def test_a_warm_run_shows_what_a_new_checkout_would(tmp_path: Path, seed: int):
    chance = random.Random(seed)
    folder = make(tmp_path / "shop", FILES | {f"src/m{n}.{end}": "v = 1\n" for n in (0, 1) for end in ("c", "py")})
    git(folder, "checkout", "-q", "-b", "other")
    edits = [*EDITS, *chance.choices(EDITS[:7], k=5)]
    alterations = [*ALTERATIONS, *["true"] * (len(edits) - len(ALTERATIONS))]
    chance.shuffle(edits)
    chance.shuffle(alterations)
    async with pair(tmp_path) as two:
        may_be_cold = True
        for kind, alteration in zip(edits, alterations, strict=True):
            edit(folder, kind, chance)
            task, output = await warm(two, folder, f"{BUILD}; exec >/dev/null 2>&1; {alteration}")
            assert output == built_anew(folder, tmp_path / "anew"), (kind, task.detail)
            assert task.is_warm or may_be_cold or "link changed" in task.detail or ".gitattributes" in task.detail
            may_be_cold = "kill" in alteration or (alteration != "true" and (folder / "src/link.c").is_symlink())


async def test_edits_in_the_instant_before_a_run_arrive_and_those_of_the_run_return(tmp_path: Path):
    names = ("a", "src/b c", "src/d\té")
    folder = make(tmp_path / "shop", dict.fromkeys(names, "0"))
    async with pair(tmp_path) as two:
        for number, name in enumerate((*names, "a"), 1):
            # Git records one content, and the next has the same inode and size, and nearly always the same second.
            (folder / name).write_text("x")
            git(folder, "add", name)
            (folder / name).write_text(str(number))
            script = 'cat a src/*; printf y >"$0"; printf z >"$0.new"'
            task, output = await two.run(folder, "sh", "-c", script, name, workspace="warm")
            assert output == "".join((folder / one).read_text() for one in names), task.detail
            assert task.is_warm == (number > 1)
            assert task.result is not None
            assert (
                git(
                    store_of(two.asks.context.folder.parent, folder),
                    "show",
                    f"{task.result.tip}:{name}",
                    f"{task.result.tip}:{name}.new",
                )
                == "yz"
            )


class Runs:
    """A kept tree without the machines around it, so that one run follows another within a second."""

    def __init__(self, tmp_path: Path, files: dict[str, str]) -> None:
        self.source, self.folder = make(tmp_path / "shop", files), tmp_path / "task"
        make_bare(self.folder / "repo", sha256=False, alternates=[self.source / ".git/objects"])
        (self.folder / "tree").mkdir()

    def tree(self) -> KeptTree:
        isolated = Git(os.environ, time_limit_s=60, trusted_home=False)
        return KeptTree(isolated, self.folder, git(self.source, "rev-parse", "HEAD").strip(), (".venv",))

    async def send(self, files: dict[str, str], ahead_ns: int = 0) -> None:
        write(self.source, files)
        git(self.source, "add", "-Af")
        git(self.source, "commit", "-q", "--allow-empty", "-m", "next")
        altered, _, _ = await self.tree().clean()
        await self.tree().update(altered, time.time_ns() + ahead_ns)

    def paths(self) -> list[str]:
        return sorted(str(one.relative_to(self.folder / "tree")) for one in self.folder.glob("tree/**/*"))


async def test_no_two_versions_of_a_file_have_the_same_size_and_second(tmp_path: Path):
    runs, seen = Runs(tmp_path, {"m.py": "0"}), []
    await runs.tree().check_out()
    for text in ("1", "2", "33", "4"):
        await runs.send({"m.py": text})
        seen.append((int((runs.folder / "tree/m.py").stat().st_mtime), len(text)))
    assert len(set(seen)) == 4
    with pytest.raises(UnusableWorkspace, match="clock was set back"):
        await runs.send({"m.py": "5"}, 3600 * SECOND_NS)


async def test_a_tree_is_not_used_after_a_link_changed(tmp_path: Path):
    runs = Runs(tmp_path, {"a": "0"})
    await runs.tree().check_out()
    (runs.source / "link").symlink_to("a")
    with pytest.raises(UnusableWorkspace, match="link changed"):
        await runs.send({})


@pytest.mark.parametrize("sent", [{}, {"a": "11"}])
async def test_files_that_were_changed_between_two_runs_are_written_again(tmp_path: Path, sent: dict[str, str]):
    runs = Runs(tmp_path, {"a": "0", "src/b": "0", "src/c": "0"})
    await runs.tree().check_out()
    await runs.tree().clean()
    write(runs.folder / "tree", {"src/b": "1"})
    (runs.folder / "tree/src/c").unlink()
    write(runs.source, sent)
    git(runs.source, "commit", "-qa", "--allow-empty", "-m", "next")
    await runs.tree().update([], 0)
    for name in ("a", "src/b", "src/c"):
        assert (runs.folder / "tree" / name).read_text() == (runs.source / name).read_text()


@pytest.mark.parametrize("names", [[":!a", "*", "[a]", "-f", "b\\c\n"], [f"many/{number}" for number in range(101)]])
async def test_changed_files_are_written_whatever_their_names_and_number(tmp_path: Path, names: list[str]):
    runs = Runs(tmp_path, dict.fromkeys(["a", *names], "0"))
    await runs.tree().check_out()
    written_ns = (runs.folder / "tree/a").stat().st_ctime_ns
    await runs.send(dict.fromkeys(names, "11"))
    assert {(runs.folder / "tree" / name).read_text() for name in names} == {"11"}
    assert (runs.folder / "tree/a").stat().st_ctime_ns == written_ns


async def test_only_the_sent_rules_and_marked_caches_keep_a_file(tmp_path: Path):
    runs = Runs(tmp_path, {".gitignore": "*.o\n*.log\n__pycache__\n", "pkg/m.py": ""})
    await runs.tree().check_out()
    stay = ("obj/:(x)\n.o", "cache/.gitignore", "cache/CACHEDIR.TAG", ".venv/.gitignore")
    go = ("obj/x", "a.log", "new/.gitignore", "new/deep/x", "pkg/__pycache__/m.cpython-311.pyc")
    write(runs.folder / "tree", dict.fromkeys((*stay, *go), "*\n"))
    (runs.source / "pkg/m.py").unlink()
    await runs.send({".gitignore": "*.o\n__pycache__\n"})
    assert runs.paths() == sorted((*stay, "obj", "cache", ".venv", ".git", ".gitignore"))


async def test_nothing_that_a_run_planted_steers_the_next_checkout(tmp_path: Path):
    runs = Runs(tmp_path, {".gitignore": "out*\n", "src/a": "a\n"})
    await runs.tree().check_out()
    tree = runs.folder / "tree"
    write(tmp_path, {"outside/a": "mine\n", "task/tree/out1/.gitattributes": "* text eol=crlf\n"})
    os.mkfifo(tree / "out1/.gitignore")
    shutil.rmtree(tree / "src")
    for name in ("src", "out2", "stray"):
        (tree / name).symlink_to(tmp_path / "outside")
    await runs.send({"out1/a": "a\n", "out2/a": "a\n"})
    assert [(tree / name / "a").read_bytes() for name in ("src", "out1", "out2")] == [b"a\n"] * 3
    assert (tmp_path / "outside/a").read_text() == "mine\n"


async def test_an_artifacts_pattern_spares_sent_files_and_dependencies(tmp_path: Path):
    runs = Runs(tmp_path, {"app/sent.json": ""})
    await runs.tree().check_out()
    tree, stay = runs.folder / "tree", ("app/node_modules/x/package.json", "app/out/a.o", "other.json")
    write(tree, dict.fromkeys((*stay, "app/out/.git/a.json", "app/dist/deep/a", "app/b.o"), ""))
    os.mkfifo(tree / "app/out/.git/HEAD")
    await runs.tree().delete_matches(from_top(["**/*.json", "./dist/", "*.o"], b"app"))
    assert [one for one in runs.paths() if (tree / one).is_file()] == sorted((*stay, ".git", "app/sent.json"))


@pytest.mark.skipif(not (shutil.which("make") and shutil.which("cc")), reason="needs make and cc")
@pytest.mark.parametrize("deleted", ["app.c", "app.h"])
async def test_a_build_fails_once_a_file_that_it_needs_is_deleted(tmp_path: Path, deleted: str):
    sources = {"app.c": '#include "app.h"\nint main(void) { return 0; }\n', "app.h": ""}
    runs = Runs(tmp_path, {**sources, ".gitignore": "app\n*.o\n"})
    await runs.tree().check_out()
    build = partial(trio.run_process, "make -s app.o; make -s app", shell=True, cwd=runs.folder / "tree", check=False)
    assert (await build()).returncode == 0
    (runs.source / deleted).unlink()
    await runs.send({})
    assert (await build()).returncode != 0
