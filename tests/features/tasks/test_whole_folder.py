"""A run gets the folder as it is, without its secrets; no step of ours ends it, and its output is a result."""

from __future__ import annotations

import errno
import json
import os
import re
import shutil
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from node.cli.console import Console
from node.tasks.apply import work_tree
from node.tasks.requester.files import folder_search
from node.tasks.requester.files.whole_folder import FOLDER_BYTES_MAX
from tests.features.fleet import open_network
from tests.process.nodes import Node, Ran, git, repository, until
from tests.support.fakes.trees import write


@dataclass
class Person:
    """Types runs on a laptop, and presses Enter at each question unless there are other answers."""

    laptop: Node
    mini: Node
    answers: list[str] = field(default_factory=list)
    questions: list[str] = field(default_factory=list)
    is_typing: bool = True

    def project(self, name: str, tracked: Mapping[str, str], patterns: str) -> Path:
        top = repository(self.laptop, name)
        write(top, {".gitignore": "\n".join(patterns.split()), **tracked})
        git(self.laptop, top, "add", "-A")
        git(self.laptop, top, "commit", "-qm", "files")
        return top

    def sh(self, top: Path, script: str = "true", *options: str, code: int | None = 0, **environ: str) -> Ran:
        self.questions.clear()
        words = ("run", "mini", *options, "--", "sh", "-c", script)
        return self.laptop.run(*words, cwd=top, code=code, timeout_s=240, **environ)

    def files(self, top: Path, *options: str) -> set[str]:
        listing = "find . -name .git -prune -o ! -type d -print -o -type d -empty -print"
        found = {path.removeprefix("./") for path in self.sh(top, listing, *options).out.splitlines()}
        return found - set(git(self.laptop, top, "ls-files").splitlines())


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, ...]]:
    with open_network(tmp_path_factory.mktemp("folder")) as network:
        yield tuple(network.mesh("laptop", "mini"))


@pytest.fixture
def person(machines: tuple[Node, ...], monkeypatch: pytest.MonkeyPatch) -> Person:
    person = Person(*machines)

    def read_answer(_: Console, question: str) -> str:
        person.questions.append(question)
        return person.answers.pop(0) if person.answers else "\n"

    monkeypatch.setattr(Console, "may_ask", lambda _: person.is_typing)
    monkeypatch.setattr(Console, "read_answer", read_answer)
    return person


def test_no_planted_secret_reaches_the_worker(person: Person):
    mark = "Walrus7Tusk"
    planted = {
        ".env": f"A={mark}",
        "data/id_rsa": mark,
        "data/secrets/a": mark,
        "data/notes.txt": f"-----BEGIN OPENSSH PRIVATE KEY-----\n{mark}{mark}\n",
        "data/call.log": f"GET /?t=ghp_{mark * 3}",
        "dist/app.js": f"fetch('/', {{key: 'sk-ant-{mark * 3}'}})",
        "src/local_settings.py": f"SECRET_KEY = '{mark}'\n",
        "local.yml": f"db:\r\n  password: {mark}\r\n",
        "local.json": json.dumps({"url": f"postgres://ana:{mark}@db/shop"}),
        "local.xml": f"<password>{mark}</password>",
        "dump.sql.gz": mark,
        "terraform.tfstate": mark,
        "pg/PG_VERSION": "15",
        "pg/base/1": mark,
        "CLAUDE.local.md": mark,
        ".claude/settings.local.json": mark,
        ".idea/dataSources.xml": mark,
        ".bundle/config": mark,
    }
    patterns = {path.partition("/")[0] for path in planted} - {"src"}
    top = person.project("planted", {"src/a.py": ""}, f"{' '.join(patterns)} local_settings.py")
    write(top, planted | {"data/rows.csv": "1", "dist/b.js": "1"})
    (top / "data/wide.txt").write_text(f"token = {mark}\n", encoding="utf-16")
    with closing(sqlite3.connect(top / "data/shop")) as database:
        database.execute(f"CREATE TABLE {mark} (a)")
    assert person.files(top) == {"data/rows.csv", ".bundle"}, "and no half of a build"
    assert [question.rpartition("[")[2][:3] for question in person.questions] == ["Y/n", "y/N"]
    write(top, {"data/rows.csv": f"api_key={mark}\n"})
    assert (person.files(top), len(person.questions)) == ({"data", ".bundle"}, 1)
    assert mark.encode() not in person.mini.bytes_at_rest()
    stored = [git(person.mini, repo, "cat-file", "--batch-all-objects", "--batch-check") for repo in _mirrors(person)]
    ids = [git(person.laptop, top, "hash-object", path).strip() for path in planted]
    assert stored
    assert not [object_id for object_id in ids if object_id in "".join(stored)]


def _mirrors(person: Person) -> list[Path]:
    return [objects.parent for objects in person.mini.home.glob("repos/*/*/objects")]


def test_a_build_for_another_system_stays_here_as_a_whole(person: Person, monkeypatch: pytest.MonkeyPatch):
    top = person.project("native", {"a.c": ""}, "*.o Makefile config.h configure app *.mo")
    write(
        top, dict.fromkeys(["Makefile", "config.h", "configure", "de.mo"], "1") | {"a.o": "\x7fELF", "app": "\x7fELF"}
    )
    assert person.files(top) == {"Makefile", "config.h", "configure", "de.mo", "a.o", "app"}

    async def has_this_system(*_: object) -> bool:
        return False

    monkeypatch.setattr(folder_search, "_has_this_system", has_this_system)
    assert person.files(top) == {"configure", "de.mo"}


def test_a_no_is_kept(person: Person):
    top = person.project("no", {}, "data")
    write(top, {"data/a": "1"})
    person.answers = ["c\n", "y\n", "n\n"]
    assert (person.files(top), len(person.questions)) == (set(), 3)
    assert (person.sh(top, "cat data/a", code=1).out, person.questions) == ("", [])


def test_the_first_question_says_that_there_is_no_sandbox(person: Person):
    before = person.mini.ask("config", "get", "tasks.sandbox")["value"]
    person.mini.run("config", "set", "tasks.sandbox", "off")
    try:
        person.sh(person.project("unboxed", {}, ""))
    finally:
        person.mini.run("config", "set", "tasks.sandbox", before)
    assert person.questions[0].startswith("There is no sandbox on mini, so tasks have your whole account there. Tasks")


def test_a_variable_that_the_project_reads_is_named_once_and_stays_here(person: Person):
    top = person.project("variable", {"t.sh": 'echo "$RUN_SLOW $HOME $GIVEN"'}, "")
    environ = {"RUN_SLOW": "walrus-1", "UNRELATED": "1", "GIVEN": "1"}
    first, second = (person.sh(top, "GIVEN=1 sh t.sh", **environ) for _ in range(2))
    assert (first.err.partition(";")[0], second.err) == ("set here, but not for the task: RUN_SLOW", "")
    assert b"walrus-1" not in person.mini.bytes_at_rest() + person.laptop.bytes_at_rest()


def test_a_detached_runs_output_is_shown_can_be_fetched_early_and_outlasts_the_next_run(person: Person):
    laptop = person.laptop
    top = person.project("train", {"t.py": "import time\nprint('epoch 1')\ntime.sleep(600)\n"}, "runs")
    task = person.sh(top, "mkdir runs; echo half >runs/last; python3 t.py; echo first >runs/last", "-d").out.strip()
    until("its line arrives", lambda: "epoch 1" in laptop.run("logs", task).out)
    assert "half written" in laptop.run("apply", task, "--artifact", "runs/last", cwd=top).err
    assert (top / "runs/last").read_text() == "half\n"
    shutil.rmtree(top / "runs")
    laptop.run("stop", task, "--yes")
    laptop.run("wait", task, code=None)

    task = person.sh(top, "mkdir -p runs; echo first >runs/last", "-d").out.strip()
    laptop.run("wait", task)
    assert "6B output" in next(line for line in laptop.run("task", "list").out.splitlines() if task[:8] in line)
    assert "a detached run left 6B of output" in laptop.run("inbox").out
    second = person.sh(top, "cat runs/last; echo second >runs/last")
    assert (second.out, f"apply {task[:12]} --artifact runs" in second.err) == ("first\n", True)
    laptop.run("apply", task, "--artifact", "runs", cwd=top)
    assert ((top / "runs/last").read_text(), person.questions) == ("first\n", [])
    assert "6B of output" not in laptop.run("inbox").out


def test_the_logins_that_a_run_wrote_are_deleted_and_named(person: Person):
    top = person.project("keys", {}, "")
    script = "mkdir -p ~/.ssh ~/.pulumi/stacks ~/.cache/x; cd; echo 1 | tee .ssh/deploy .pulumi/stacks/prod .cache/x/y"
    lines = [line for line in person.sh(top, script).err.splitlines() if "login" in line]
    assert len(lines) == 1
    assert "deleted as a login: ~/.ssh/deploy" in lines[0]
    assert list(person.mini.home.glob("undo/**/.pulumi/stacks/prod"))
    assert ".cache" not in lines[0]
    assert not list(person.mini.home.glob("undo/**/deploy"))
    assert "login" not in person.sh(top, "mkdir -p ~/.cache/x; echo 1 >~/.cache/x/y").err

    person.is_typing = False
    top = person.project("script-keys", {}, ".npmrc")
    assert "deleted as a login: .npmrc" in person.sh(top, "echo token >.npmrc").err


def test_no_fetch_gives_a_later_runs_file_without_a_word(person: Person, tmp_path: Path):
    top = person.project("later", {}, "runs")
    person.sh(top, "mkdir runs; echo first | tee runs/last runs/own")
    task = person.laptop.ask("task", "list")[0]["task"]
    person.sh(top, "sleep 0.02; echo second >runs/last")
    person.laptop.run("apply", task, "--artifact", "runs", cwd=top)
    assert (os.listdir(top / "runs"), "another run's version: runs/last" in person.questions[0]) == (["own"], True)
    until("it is at rest", lambda: not list(person.mini.home.glob("tasks/*/tree")))
    copied = person.mini.run("apply", task, "--into", str(tmp_path / "copy"))
    assert (os.listdir(tmp_path / "copy/runs"), "later run has written it: runs/last" in copied.err) == (["own"], True)


def test_the_builds_of_meson_and_cargo_are_kept_and_a_marked_folder_is_named(person: Person):
    person.is_typing = False
    top = person.project("marked", {}, "build target other")
    script = """mkdir -p build/meson-private target/release/.fingerprint target/release/deps other
        for folder in build target other; do echo 1 >$folder/CACHEDIR.TAG; done
        echo 1 | tee build/report.txt other/a target/.rustc_info.json target/release/app target/release/deps/app-1
        chmod +x target/release/app target/release/deps/app-1"""
    assert "not kept, as a tool's cache: other/" in person.sh(top, script).err
    applied = person.laptop.ask("apply", person.laptop.ask("task", "list")[0]["task"], "--artifact", ".", cwd=top)
    assert [file["path"] for file in applied["files"]] == [
        "build/CACHEDIR.TAG",
        "build/report.txt",
        "target/release/app",
    ]


@pytest.mark.parametrize("mark", ["CMakeCache.txt", "meson-private/build.dat"])
def test_a_configured_build_at_home_is_replaced_only_with_a_yes(person: Person, mark: str):
    laptop = person.laptop
    top = person.project(f"bound-{mark[:5]}", {}, "build")
    write(top, {f"build/{mark}": "home", "build/build.ninja": "home"})
    make = f"mkdir -p build/meson-private; echo there | tee build/{mark} build/build.ninja build/report.txt"
    (offer,) = re.findall(r" (apply \w+ --artifact) build/FILE\n", person.sh(top, make, "-v").err)
    assert "would break your build/" in laptop.run(*offer.split(), "build", cwd=top, code=5).err
    laptop.run(*offer.split(), "build/report.txt", cwd=top)
    assert "would break your build/" in person.sh(top, make, "--artifact", "build", "--apply", code=125).err
    assert [(top / "build" / name).read_text() for name in ("build.ninja", "report.txt")] == ["home", "there\n"]
    laptop.run(*offer.split(), "build", "--yes", cwd=top)
    assert (top / "build/build.ninja").read_text() == "there\n"


def test_a_link_out_of_the_folder_goes_without_its_target_and_what_stays_is_named(person: Person):
    top = person.project("leaving", {}, "link other huge")
    write(top, {"other/.git/HEAD": "1", "huge/a": "", "../beside/key": "Dugong3Reef"})
    os.truncate(top / "huge/a", FOLDER_BYTES_MAX + 1)
    (top / "link").symlink_to("../beside")
    ran = person.sh(top, "ls; cat link/key", code=1)
    assert ran.out.split() == ["a.txt", "link"]
    assert "not sent: huge/ (too large); other/ (another repository)\n" in ran.err


def test_output_whose_fetch_was_refused_is_saved_before_the_next_run(person: Person):
    top = person.project("unwritten", {}, "out")
    task = person.sh(top, "mkdir out; echo 1 >out/model; echo {} >out/package.json", "-d").out.strip()
    person.laptop.run("wait", task)
    assert person.laptop.fault("apply", task, "--artifact", "out", cwd=top, code=5)["reason"] == "runs_later"
    person.sh(top, "echo 2 >out/model")
    person.laptop.run("apply", task, "--artifact", "out/model", cwd=top)
    assert (top / "out/model").read_text() == "1\n"


def test_packages_that_differ_from_those_at_home_are_named_and_their_names_stay_here(person: Person):
    site = ".venv/lib/python3/site-packages"
    # The project's own venv.py stands in for Python's, so that nothing is downloaded.
    install = f"mkdir -p .venv/bin {site}/zebra-1.0.dist-info; touch .venv/pyvenv.cfg; ln -s /bin/true .venv/bin/pip"
    files = {"requirements.txt": "zebra\n", "venv.py": f"import os; os.system({install!r})"}
    top = person.project("packages", files, ".venv")
    write(top, {f"{site}/{name}.dist-info/METADATA": "" for name in ("zebra-2.0", "narwhal-1.0")})
    write(top, {".venv/pyvenv.cfg": ""})
    assert "packages" not in person.sh(top).err
    notes = person.sh(top, "false", code=1).err
    assert "packages on mini differ from your .venv: zebra (1.0, here 2.0), narwhal (missing there)" in notes
    assert b"narwhal" not in person.mini.bytes_at_rest()


def test_a_loop_that_fetches_a_versioned_library_names_only_a_replaced_report(person: Person):
    top = person.project("library", {}, "*.so* report.txt")
    write(top, {"liba.so.1.7": "old"})
    build = "for one in a b; do echo $$ $0 >lib$one.so.1.7; ln -sf lib$one.so.1.7 lib$one.so.1; done"
    fetch = ("--artifact", "liba.so*", "--apply")
    person.sh(top)
    assert [person.sh(top, build, *fetch).err, person.sh(top).err, person.sh(top).err] == ["", "", ""]
    write(top, {"report.txt": "mine"})
    said = person.sh(top, f"{build}; echo >report.txt", *fetch, "--artifact", "report.txt").err
    assert "saved: report.txt; " in said


def test_a_full_disk_in_the_middle_of_a_runs_apply_names_the_command_that_continues(
    person: Person, monkeypatch: pytest.MonkeyPatch
):
    top = person.project("full", {"a": "", "b": ""}, "")
    put = work_tree._give_name

    def put_until_full(at: int, temporary: bytes, path: bytes, seen: Any) -> Any:
        if path == b"b":
            raise OSError(errno.ENOSPC, "No space left on device")
        return put(at, temporary, path, seen)

    with monkeypatch.context() as patch:
        patch.setattr(work_tree, "_give_name", put_until_full)
        said = person.sh(top, "echo x >>a; echo x >>b", "--apply", code=125).err
    assert "a part of the files may be written already" in said
    person.laptop.run(*said.rpartition("continue: hivemesh ")[2].split(), cwd=top)
    assert [(top / name).read_text() for name in "ab"] == ["x\n", "x\n"]
