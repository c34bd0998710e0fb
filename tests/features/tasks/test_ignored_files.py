"""Ignored files are sent by consent or named: a run has the result of the same steps in place, or names the cause."""

from __future__ import annotations

import os
import random
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import NodeError, call
from node.tasks.state.ignored_files import HASHED_BYTES_MAX
from tests.effort import soak_only
from tests.features.fleet import open_network
from tests.process.nodes import Node, Ran, git, repository, until
from tests.support.fakes.trees import write


@dataclass
class Fleet:
    laptop: Node
    mini: Node
    tower: Node

    def project(self, name: str, ignored: Mapping[str, str], patterns: str = "") -> Path:
        top = repository(self.laptop, name)
        write(top, {".gitignore": "\n".join([*ignored, *patterns.split()]), "src/app.py": "", **ignored})
        git(self.laptop, top, "add", "-A")
        git(self.laptop, top, "commit", "-qm", "files")
        self.laptop.run("task", "files", "--ignored", "no", cwd=top)
        return top

    def sh(self, top: Path, script: str = "true", options: str = "", code: int = 0, on: str = "mini") -> Ran:
        return self.laptop.run("run", on, "--warm", *options.split(), "--", "sh", "-c", script, cwd=top, code=code)

    def agree(self, top: Path, *paths: str) -> None:
        self.laptop.run("task", "files", *(f"--send={path}" for path in paths), cwd=top)

    def offers(self, top: Path, choice: str = "no") -> set[str]:
        """Run a command, give one answer to each question about secrets, and return the offered paths."""
        home, offered = find_home(str(self.laptop.home), {}), set()
        args: dict[str, Any] = {"node": "mini", "argv": ["true"], "cwd": str(top), "tree": True, "no_setup": True}
        args |= {"asks": True, "answers": {}}
        while True:
            try:
                call(home, "run", args, timeout_s=None, on_event=lambda _: None)
            except NodeError as refusal:
                offered |= {row["path"] for row in refusal.question["paths"]}
                args["answers"][refusal.question["digest"]] = {"choice": choice}
            else:
                return offered

    def differences(self, top: Path) -> dict[str, str]:
        task = self.laptop.lines("run", "mini", "--warm", "--", "true", cwd=top)[-1]
        return {row["path"]: row["kind"] for row in task["differences"]["paths"]}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("ignored")) as network:
        yield Fleet(*network.mesh("laptop", "mini", "tower"))


def test_names_and_hashes_of_unsent_files_stay_here(fleet: Fleet):
    top = fleet.project("private", {}, "*.local")
    write(top, {"plan-for-june.local": "sell"})
    task = fleet.sh(top, options="-d").out.strip()
    assert "plan-for-june.local" in fleet.laptop.run("wait", task).err
    assert "plan-for-june" in fleet.laptop.run("show", task).out
    assert b"plan-for-june" not in fleet.mini.bytes_at_rest()


def test_ignored_files_of_a_submodule_are_named(fleet: Fleet):
    library, top = fleet.project("library", {"local.cfg": ""}), fleet.project("outer", {})
    git(fleet.laptop, top, "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(library), "lib")
    write(top, {"lib/local.cfg": "1"})
    assert fleet.differences(top) == {"lib/local.cfg": "not_sent"}


def test_the_notes_on_ignored_files_take_three_lines(fleet: Fleet):
    top = fleet.project("three", dict.fromkeys(["aa", "bb", "cc", "z.env"], "1"), "dd")
    os.truncate(top / "cc", HASHED_BYTES_MAX + 1)
    fleet.sh(top, "touch bb cc dd z.env")
    assert [line.partition(";")[0] for line in fleet.sh(top, "false", code=1).err.splitlines()[1:-1]] == [
        "ignored, and different on mini: z.env, bb",
        "ignored, not compared, and perhaps different on mini: cc",
        "ignored, and only on mini: dd",
    ]


def test_a_declined_file_is_named_once_and_a_failure_names_only_its_cause(fleet: Fleet):
    top = fleet.project("quiet", {"local.cfg": "1"})
    fleet.laptop.run("task", "files", "--keep", "local.cfg", cwd=top)
    line, last = "not sent: local.cfg (as you chose)\n", "hivemesh: failed on mini with exit code 1"
    assert [fleet.sh(top).err for _ in range(2)] == [line, ""]
    script = "echo reading local.cfg if present; echo password >~/.netrc; false"
    assert fleet.sh(top, script, code=1).err == f"{line}note: deleted as a login: ~/.netrc.\n{last}\n"
    write(top, {"local.cfg": "22"})
    assert fleet.sh(top).err == line
    assert f"{last}: local.cfg was not sent" in fleet.sh(top, "cat local.cfg", code=1).err.splitlines()[-1]


def test_a_run_beside_a_server_names_the_changes_that_it_misses_and_later_runs_get_them(fleet: Fleet):
    top = fleet.project("overlap", {"app.db": "home\n"})
    fleet.agree(top, "app.db")
    server = fleet.sh(top, "echo row >>app.db; echo ready; exec sleep 600", "-d").out.strip()
    until("the server runs", lambda: "ready" in fleet.laptop.run("logs", server).out)

    def read() -> tuple[str, int]:
        ran = fleet.sh(top, "cat app.db")
        return ran.out, ran.err.count("without the changes that runs made in another workspace on mini: app.db")

    assert [read(), read()] == [("home\n", 1)] * 2
    fleet.laptop.run("stop", server)
    until("it has ended", lambda: fleet.laptop.ask("show", server)["state"] == "cancelled")
    assert [read(), read()] == [("home\nrow\n", 0)] * 2


def test_static_files_are_no_secrets_for_a_word_in_their_name(fleet: Fleet):
    plain = ["unusable_password_field.css.gz", "unusable_password_field.b433f2a95fba.js.br", "token.9f8e7d6c.svg"]
    secret = ["secrets.js", "secrets.b433f2a95fba.js.gz", "passwords.txt.gz", ".env.js.gz"]
    top = fleet.project("static", {f"staticfiles/{name}": "" for name in plain + secret})
    assert set(map(os.path.basename, fleet.offers(top))) == set(secret)


def test_notes_tell_two_parts_on_one_machine_apart(fleet: Fleet):
    top = fleet.project("twice", {"local.cfg": ""})
    notes = fleet.sh(top, ": $HIVEMESH_SHARD; false", "--split -v", code=1, on="mini,mini").err
    assert re.findall("(?m)^part (./2): ignored, and not sent to mini: local.cfg", notes) == ["1/2", "2/2"]


def test_a_watch_names_the_differences_while_its_command_runs(fleet: Fleet):
    top = fleet.project("watch", {"local.cfg": ""})
    watch = fleet.laptop.begin("run", "mini", "--watch", "--", "sleep", "600", cwd=top)
    try:
        assert watch.stderr is not None
        assert b"not sent: local.cfg" in watch.stderr.readline()
    finally:
        watch.terminate()
        watch.communicate()
    until("its task has ended", lambda: fleet.laptop.ask("task", "list")[0]["state"] == "cancelled")


AGREED = ("shop.db", "fixtures/a.json", "fixtures/deep/b.json")
UNSENT = ("src/local_settings.py", "uv.lock", "docs/local.cfg", "gen/a.py", "gen/b.py", "gen/deep/c.py")
SOURCES = ("src/app.py", "src/run.sh", "docs/read me")
LINKS, TARGETS = ("current", "samples"), ("src/app.py", "shop.db", "../outside", "nowhere")
EMPTY = ("slots/a", "slots/b/inner", "src/slots")
_SHOW = """python3 -IS -c '
import os
for folder, inner, files in os.walk("."):
    inner[:] = set(inner) - {".git", "build"}
    if "/slots" in folder:
        print(f"{folder[2:]}|{os.stat(folder).st_mode:o}")
    for name in set(files) - {".git"}:
        path = f"{folder}/{name}"[2:]
        target = os.path.islink(path) and os.readlink(path)
        found = os.path.exists(path) and (oct(os.stat(path).st_mode), open(path).read())
        print(f"{path}|{target} {found}")
'
"""


def _edit(top: Path, chance: random.Random) -> tuple[str, str]:
    """Return a path of the work tree, and a command by which its user changes that."""
    path = chance.choice((*AGREED, *UNSENT, *SOURCES, *EMPTY) * 2 + LINKS)
    if path in LINKS:
        return path, f"ln -sfn {chance.choice(TARGETS)} {path}"
    if path in EMPTY:
        return path, f"rmdir {path}" if (top / path).exists() else f"mkdir -p {path}"
    if (top / path).exists() and chance.random() < 0.3:
        return path, f"rm -f '{path}'"
    content, mode = chance.randrange(10**8, 10**9), chance.choice(("644", "755"))
    return path, f"mkdir -p ./{os.path.dirname(path)}; echo {content} >'{path}'; chmod {mode} '{path}'"


def _step(chance: random.Random) -> str:
    """Return a command that migrates, generates, deletes or builds."""
    agreed, unsent, source = chance.choice(AGREED), chance.choice(UNSENT), chance.choice(UNSENT + SOURCES)
    return chance.choice(
        [
            f"mkdir -p $(dirname {agreed}); echo migrated >>{agreed}",
            f"mkdir -p $(dirname {agreed}); echo migrated >>{agreed}",
            f"made=$(cksum 2>/dev/null <'{source}'); mkdir -p $(dirname {unsent}); echo $made >{unsent}",
            f"rm -f {chance.choice((agreed, unsent))}",
            "mkdir -p build; date >build/app",
        ]
    )


def _names_in(notes: str) -> set[str]:
    lists = re.findall(r"(?m)^(?:ignored, |these links |not sent)[^:]*: ([^;\n]*)", notes)
    return {re.sub(r" (\(|->).*", "", name) for listed in lists for name in listed.split(", ")}


def _covers(name: str, path: str) -> bool:
    return name == path or (name.endswith("/") and path.startswith(name))


@pytest.mark.parametrize("seed", [1, *soak_only(*range(3, 30))])
def test_each_step_sees_the_files_of_the_same_steps_in_place_or_has_named_them(fleet: Fleet, tmp_path: Path, seed: int):
    chance = random.Random(seed)
    top = fleet.project(f"steps-{seed}", dict.fromkeys(AGREED, "0"), f"fixtures gen build {' '.join(UNSENT)}")
    fleet.agree(top, "shop.db", "fixtures")
    twin = shutil.copytree(top, tmp_path / "twin")
    for work_tree in (top, twin):
        write(work_tree.parent, {"outside": "beside the tree"})

    def in_place(folder: Path, script: str) -> str:
        return subprocess.check_output(["sh", "-c", script], cwd=folder, text=True, umask=0o022)

    for work_tree in (top, twin):  # The nodes have set the umask of this process.
        in_place(work_tree, "chmod -R go+rX .")
    named: set[str] = set()
    history = []
    for _ in range(12):
        for _ in range(chance.randrange(5)):
            path, edit = _edit(top, chance)
            in_place(top, edit)
            in_place(twin, edit)
            history.append(edit)
            if path in UNSENT:  # An earlier note does not count for the new content.
                named.discard(path)
        step = _step(chance)
        history.append(step)
        ran = fleet.sh(top, _SHOW + step)
        if "a new checkout, since a symbolic link changed" in ran.err:  # So the steps in place begin anew too.
            shutil.rmtree(twin)
            shutil.copytree(top, twin, symlinks=True)
        expected = in_place(twin, _SHOW + step)
        named |= {path for name in _names_in(ran.err) for path in (*UNSENT, *LINKS) if _covers(name, path)}
        for line in set(expected.splitlines()) ^ set(ran.out.splitlines()):
            path = line.partition("|")[0]
            assert path in UNSENT or "../outside" in line, f"{line} after {history}: {ran.out}{ran.err}"
            assert path in named, f"{line} after {history}: {ran.err}"


def test_a_split_run_names_a_file_that_only_one_part_started_with(fleet: Fleet):
    top = fleet.project("one-part", {}, "gen.py")
    fleet.sh(top, "echo 1 >gen.py")
    notes = fleet.sh(top, ": $HIVEMESH_SHARD", "--split", on="mini,tower").err
    assert "did not start from the same ignored files: gen.py (only on mini 1/2)\n" in notes


def test_a_runs_change_of_an_agreed_file_is_saved_before_a_newer_copy_replaces_it(fleet: Fleet):
    top = fleet.project("replaced", {"shop.db": "home\n"})
    fleet.agree(top, "shop.db")
    fleet.sh(top, "echo only there >shop.db")
    write(top, {"shop.db": "new\n"})
    ran = fleet.sh(top, "cat shop.db")
    assert (ran.out, "saved for undo on mini, since a run changed it there" in ran.err) == ("new\n", True)
    assert "only there\n" in [path.read_text() for path in fleet.mini.home.glob("undo/**/shop.db")]


def test_a_file_that_only_the_worker_has_is_not_named_again_after_a_restart(fleet: Fleet):
    top = fleet.project("restart", {}, "notes")
    fleet.sh(top, "touch notes")
    assert "only on mini: notes" in fleet.sh(top).err
    fleet.laptop.end()
    fleet.laptop.up()
    assert "notes" not in fleet.sh(top).err
