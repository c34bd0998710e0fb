"""A run has the result of the same command in place: in its folder, at its path, in its zone and with its settings."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from node.cli.console import Console
from tests.features.fleet import open_network
from tests.features.tasks.test_ignored_files import Fleet
from tests.process.nodes import git
from tests.support.fakes.trees import write

pytestmark = pytest.mark.skipif(not shutil.which("bwrap"), reason="needs bubblewrap")
PATH = "/usr/bin:/bin"
SETTINGS = {
    "php": "php -m; php -r 'print_r(ini_get_all(null, false));'",
    "Rscript": """Rscript -e 'getOption("repos"); getOption("papersize"); .libPaths()'""",
    "ruby": "ruby -e 'p File.directory?(Gem.default_dir), Gem::Specification.map(&:name).sort'",
    "perl": """perl -MNet::Config -e 'print grep(-d, @INC), @NetConfig{qw(test_exist ftp_int_passive)}'""",
    "groff": r"printf '.TH A 1\n.SH B\na-b\n' | groff -ww -man -Tutf8 2>&1; cat /usr/share/groff/site-tmac/man.local",
}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("place")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        laptop.environ |= {"PATH": PATH, "TZ": "UTC"}
        mini.environ |= {"PATH": f"{mini.user}/bin:{PATH}", "TZ": "UTC", "SHELL": "/bin/sh"}
        mini.settings = '[terminals]\nallow = "mine"\n'
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        yield Fleet(laptop, mini, mini)


@dataclass
class Person:
    """Types the commands, and answers yes to the questions that have one of some words; else with Enter."""

    agrees_to: tuple[str, ...] = ()
    refuses: tuple[str, ...] = ()
    asked: list[str] = field(default_factory=list)

    def answer(self, question: str) -> str:
        self.asked.append(question)
        if any(word in question for word in self.refuses):
            return "n\n"
        return "y\n" if any(word in question for word in self.agrees_to) else "\n"


@pytest.fixture
def person(monkeypatch: pytest.MonkeyPatch) -> Person:
    person = Person()
    monkeypatch.setattr(Console, "may_ask", lambda _: True)
    monkeypatch.setattr(Console, "read_answer", lambda _, question: person.answer(question))
    return person


def here(folder: Path, script: str, **variables: str) -> tuple[int, str]:
    env = {"PATH": PATH, "LANG": "C.UTF-8", "HOME": "/nonexistent", **variables}
    done = subprocess.run(["sh", "-c", script], cwd=folder, env=env, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout


def there(fleet: Fleet, folder: Path, script: str, *options: str, **variables: str) -> tuple[int, str]:
    ran = fleet.laptop.run("run", "mini", *options, "--", "sh", "-c", script, cwd=folder, code=None, **variables)
    return ran.code, ran.out


def program(path: Path, script: str) -> None:
    write(path.parent, {path.name: f"#!/bin/sh\n{script}\n"})
    path.chmod(0o755)


def test_a_detached_run_outside_a_repository_says_that_it_sent_nothing(fleet: Fleet, person: Person):
    assert "to send your files, add `--with .`" in fleet.laptop.run("run", "mini", "-d", "--", "true").err


def test_the_files_in_a_tools_folder_are_not_named_one_by_one(fleet: Fleet):
    top = fleet.project("tox", {".tox/CACHEDIR.TAG": "Signature"})
    write(top, {".tox/keep": ""})
    git(fleet.laptop, top, "add", ".tox/keep")
    assert ".tox" not in fleet.sh(top).err


def test_a_build_folder_that_ignores_itself_is_kept_and_never_offered(fleet: Fleet, person: Person):
    top = fleet.project("meson", {})
    make = "mkdir -p b/meson-private; echo '*' >b/.gitignore; pwd >b/build.ninja"
    here(top, make)
    assert "--with" not in fleet.sh(top, make).err
    assert there(fleet, top / "b", "ls") == here(top / "b", "ls")
    assert len(person.asked) == 1


def test_the_path_covers_nothing_and_a_setup_cannot_redirect_it(fleet: Fleet, tmp_path: Path):
    top = fleet.project("covers", {})
    attack = f"mv {top.parent} /tmp/away; ln -sT /oldroot{tmp_path} {top.parent}; true"
    write(top, {".hivemesh/setup": attack})
    assert there(fleet, top, f"ls {top}/src", "--yes") == (0, "app.py\n")
    assert not (tmp_path / "covers").exists()
    fleet.mini.run("config", "add", "tasks.sandbox_read", str(top / "src"))
    ran = fleet.sh(top, f"ls -A {top}", "--no-setup")
    assert (ran.out, "means mini's own files" in ran.err) == ("src\n", True)


def test_the_zone_of_the_system_travels_without_a_variable(
    fleet: Fleet, person: Person, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("node.tasks.environment.time_zone.SYSTEM_ZONE", "/usr/share/zoneinfo/Asia/Tokyo")
    monkeypatch.delitem(fleet.laptop.environ, "TZ")
    top = fleet.project("system", {})
    assert there(fleet, top, "echo ${TZ-unset}; env -i date +%z") == (0, "unset\n+0900\n")
    for option in ("--isolated", "--as-me", "--no-tree"):
        assert there(fleet, top, "date +%z", option) == (0, "+0000\n")


def test_a_run_has_the_type_of_the_terminal(fleet: Fleet):
    top = fleet.project("term", {})
    assert there(fleet, top, "echo $TERM", TERM="vt100") == (0, "vt100\n")
    assert there(fleet, top, "echo $TERM", "--isolated", TERM="vt100") == (0, "dumb\n")


def test_a_run_without_a_sandbox_keeps_the_workers_zone_and_hears_that_once(fleet: Fleet):
    top = fleet.project("script", {})
    words = ("run", "mini", "--as-me", "--", "sh", "-c")
    runs = [
        fleet.laptop.run(*words, f"date +%z; exit {code}", cwd=top, TZ="Asia/Tokyo", code=code) for code in (0, 1, 1)
    ]
    note, last = "the time zone is UTC on mini, and Asia/Tokyo here\n", "hivemesh: failed on mini with exit code 1\n"
    assert [(ran.out, ran.err) for ran in runs] == [("+0000\n", ""), ("+0000\n", note + last), ("+0000\n", last)]


@pytest.mark.parametrize("name", SETTINGS)
def test_an_installed_program_has_its_settings(fleet: Fleet, name: str):
    if not shutil.which(name, path=PATH):
        pytest.skip(f"needs {name}")
    code, outside = here(fleet.laptop.user, SETTINGS[name])
    assert (code, bool(outside)) == (0, True)
    assert there(fleet, fleet.laptop.user, SETTINGS[name]) == (0, outside)


def test_an_isolated_task_sees_no_further_settings(fleet: Fleet):
    assert there(fleet, fleet.laptop.user, "ls /etc/php /etc/perl /etc/groff", "--isolated") == (2, "")


@pytest.mark.parametrize(
    ("name", "output"),
    [
        ("python3", "Python 1.2.3"),
        ("node", "v1.2.3"),
        ("php", "PHP 1.2.3 (cli) (built: Mar 13 2025)"),
        ("ruby", "ruby 1.2.3p20 (2022-04-12 revision 4491bb740a)"),
        ("java", "openjdk 1.2.3 2025-04-15"),
        ("go", "go version go1.2.3 linux/amd64"),
        ("rustc", "rustc 1.2.3 (4d91de4e4 2025-02-17)"),
    ],
)
def test_another_version_is_named_on_request(fleet: Fleet, tmp_path: Path, name: str, output: str):
    if not shutil.which(name, path=PATH):
        program(fleet.mini.user / "tools" / name, f"echo '{output.replace('1.2.3', '1.5.0')}'")
        fleet.mini.run("config", "add", "tasks.sandbox_read", str(fleet.mini.user / "tools"))
    top = fleet.project(f"version-{name}", {})
    program(tmp_path / name, f"echo '{output}'")
    words = ("run", "mini", "--", name, "version" if name == "go" else "--version")
    first = fleet.laptop.run("-v", *words, cwd=top, PATH=f"{tmp_path}:{PATH}")
    assert re.search(r"\w+ is (\d+\.[\d.]+) on mini, and 1.2.3 here\n", first.err)[1] in first.out
    if name == "python3":
        assert fleet.laptop.run(*words, cwd=top, PATH=f"{tmp_path}:{PATH}").err == ""


def test_nothing_of_the_project_runs_for_its_version_and_no_unused_pin_is_advised(fleet: Fleet, tmp_path: Path):
    top = fleet.project("pixi", {".pixi/envs/default/conda-meta/python-3.77.1-h0.json": ""}, ".pixi")
    write(top, {".python-version": "3.55"})
    program(top / ".pixi/envs/default/bin/python3", f"touch {tmp_path}/ran")
    words = ("run", "mini", "--auto-setup", "-v", "--", "python3", "-V")
    notes = fleet.laptop.run(*words, cwd=top, PATH=f"{top}/.pixi/envs/default/bin:{PATH}").err
    assert "and 3.77.1 here" in notes
    assert "3.55" not in notes
    assert not (tmp_path / "ran").exists()


def test_an_environment_that_git_does_not_ignore_stays_here_and_never_comes_back(fleet: Fleet):
    top = fleet.project("venv", {}, "lib/")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", top / "new/env"], check=True)
    (top / "new/env/.gitignore").unlink(missing_ok=True)
    write(top, {"new/notes": "", "new/env/lib/a.py": ""})
    before = (top / "new/env/pyvenv.cfg").read_text()
    ran = fleet.sh(top, "ls new; mkdir new/env; echo 1 | tee src/app.py >new/env/pyvenv.cfg", "--auto-setup --apply")
    assert ran.out.startswith("notes\n")
    assert ran.err == ""
    assert [(top / name).read_text() for name in ("src/app.py", "new/env/pyvenv.cfg")] == ["1\n", before]
    assert fleet.sh(top, "ls new").out == "env\nnotes\n"


def test_an_environment_among_the_sent_files_does_not_block_later_installs(fleet: Fleet):
    top = fleet.project("blocked", {}, "lib/")
    # The project's own venv.py stands in for Python's, which takes seconds. Like that, it writes the program pip only
    # if the package is missing.
    pip = "mkdir -p .venv/lib .venv/bin; touch .venv/pyvenv.cfg; echo true >.venv/bin/pip; chmod +x .venv/bin/pip"
    write(top, {"requirements.txt": "", "venv.py": f"import os\nos.path.exists('.venv/lib') or os.system({pip!r})"})
    program(top / ".venv/bin/pip", "exit 9")
    git(fleet.laptop, top, "add", "-A")
    for _ in range(2):
        fleet.sh(top, "true", "--auto-setup")


def test_notes_are_about_the_command(fleet: Fleet):
    top = fleet.project("notes", {".phpunit.result.cache": "{}"}, "dist")
    fleet.sh(top, "mkdir dist; echo 1 >dist/a.js")
    write(top, {"dist/a.js": "2"})
    assert fleet.laptop.run("run", "mini", "--warm", "--", "ls", cwd=top).err == "not sent: dist/ (ignored)\n"
    assert "build dropped" in fleet.laptop.run("run", "mini", "--warm", "--", "cat", "dist/a.js", cwd=top, code=1).err


def test_the_sandbox_is_suspected_only_after_refused_access(fleet: Fleet, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.cli.commands.run.command.live_argument", lambda _: {"live": True})
    top = fleet.project("suspects", {"config.ini.php": ""})
    write(top, {"composer.json": "{}"})
    notes = fleet.sh(top, "cat config.ini.php", "--auto-setup", code=1).err
    assert all(words in notes for words in ("composer.json was not", "add --with config.ini.php")), notes
    assert "--as-me" not in notes
    assert "add --as-me" in fleet.sh(top, "touch /usr/x", code=1).err


def test_after_a_no_to_the_setup_an_environment_is_sent(fleet: Fleet, person: Person, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(person, "answer", lambda _: "n\n")
    top = fleet.project("declined", {})
    write(top, {"env/pyvenv.cfg": "", "env/bin/python": ""})
    assert there(fleet, top, "ls env") == here(top, "ls env")


def test_a_folder_that_the_setup_makes_is_asked_about_once(fleet: Fleet, person: Person):
    top = fleet.project("made", {"build/a": ""}, "build")
    write(top, {".hivemesh/setup": "mkdir -p build; touch build/a"})
    person.agrees_to = ("empty folder",)
    assert [fleet.sh(top / "build", "ls", "--yes").out for _ in range(2)] == ["a\n", "a\n"]
    assert len(person.asked) == 1


def test_a_command_starts_in_a_sent_folder_only_if_that_has_no_more_at_home(fleet: Fleet):
    top = fleet.project("empty", {"out/a.o": ""})
    write(top, {"logs/.gitkeep": "", "out/.gitkeep": ""})
    assert there(fleet, top / "logs", "ls -A") == (0, ".gitkeep\n")
    assert there(fleet, top / "out", "ls -A") == (125, "")
