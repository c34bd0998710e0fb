"""Tests of suggestions at a Tab: names and ids from the node, options, and file names behind ``--``."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.cli.commands.self.suggestions import suggest
from tests.support.fakes.answers import LESSON, MANY, OPEN_INVITE, PEER, SESSION, TASK, WAITING
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.daemon import FakeDaemon


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("home")
    names = [{**PEER, "name": name} for name in ("mini", "maxi", "$(reboot)", "two words")]
    answers = {
        **MANY,
        "peers": names,
        "tasks": [{**TASK, "task": "aaaabbbbccccdddd"}],
        "inbox": [{**WAITING, "id": "wait-1"}],
        "invite.list": [{**OPEN_INVITE, "id": "open-1"}],
    }
    jobs = {"jobs": [{"job": "jobjobjobjob2222", "state": "ready", "title": "a goal"}], "unreachable": []}
    with FakeDaemon(
        find_home(str(folder), {}),
        {
            **answers,
            "fleet": [{**SESSION, "title": None, "terminal_name": None}],
            "hive.lessons": [LESSON],
            "job.list": jobs,
        },
    ):
        yield folder


@pytest.mark.parametrize(
    ("line", "wanted"),
    [
        ("ru", ["rule", "run"]),
        ("run m", ["mini", "maxi"]),
        ("machine remove ", ["mini", "maxi"]),
        ("fleet --machine mi", ["mini"]),
        ("run an", ["any"]),
        ("run mini ", ["--"]),
        ("run mini --com", ["--committed-only"]),
        *((f"{verb} ", ["11111111-2222", "aaaabbbbcccc"]) for verb in ("show", "logs", "say", "stop", "wait", "open")),
        ("logs -f a", ["aaaabbbbcccc"]),
        ("allow ", ["wait-1"]),
        ("inbox answer wait-1 ", ["allow", "deny"]),
        ("session show ", ["11111111-2222"]),
        ("invite revoke ", ["open-1"]),
        ("lesson remove ", ["les-1"]),
        ("share index ask ", ["proj"]),
        ("share remove --outsider ", ["grantid"]),
        ("config set runs ", ["mine", "ask", "off"]),
        ("config get log.l", ["log.level"]),
        ("up --runs o", ["off"]),
        ("-q --json task list --a", ["--all"]),
        ("task list --j", ["--json"]),
        ("machine key ro", ["rotate", "root"]),
        ("share remove --o", ["--outsider"]),
        ("task ", ["list", "show", "files", "cancel", "retry"]),
        ("task show ", ["aaaabbbbcccc"]),
        ("inbox show ", ["wait-1"]),
        ("session pause ", ["11111111-2222"]),
        ("invite --t", ["--trust"]),
        ("pee", []),
        ("help dele", ["delegate"]),
        ("help archi", ["architecture"]),
        ("job retry ", ["jobjobjobjob"]),
        ("bogus ", []),
        ("status ", []),
    ],
)
def test_a_tab_offers_what_fits_there(home: Path, line: str, wanted: list[str]):
    found = suggest(["hivemesh", *line.split(" ")], {"HIVEMESH_HOME": str(home)})
    assert found is not None
    assert sorted(value for value, _ in found) == sorted(wanted)


@pytest.mark.parametrize(
    "line", ["run mini -- ", "run mini -- pytest tests/", "share index build ", "--home ", "logs a > "]
)
def test_file_names_are_left_to_the_shell(home: Path, line: str):
    assert suggest(["hivemesh", *line.split(" ")], {"HIVEMESH_HOME": str(home)}) is None


def test_nothing_is_printed_while_the_node_is_down(tmp_path: Path):
    assert call_here(tmp_path, "self", "completion", "bash", "--", "hivemesh", "logs", "") == (0, "", "")


@pytest.mark.parametrize("shell", ["bash", "fish"])
def test_a_shell_asks_for_its_suggestions(home: Path, tmp_path: Path, shell: str):
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    program = tmp_path / "hivemesh"
    program.write_text(f'#!/bin/sh\nexec {PROGRAM[0]} -m node.cli.entry "$@"\n')
    program.chmod(0o755)
    (tmp_path / "notes.txt").touch()
    script = {
        "bash": (
            "source <(hivemesh self completion bash); COMP_WORDS=(hivemesh run m); COMP_CWORD=2; _hivemesh; "
            'printf "%s\\n" "${COMPREPLY[@]}"'
        ),
        "fish": (
            "hivemesh self completion fish | source; complete -C 'hivemesh run m'; "
            "complete -C 'hivemesh run mini -- cat no'"
        ),
    }[shell]
    environ = {**environ_of(home), "HOME": str(tmp_path)}
    environ["PATH"] = f"{tmp_path}:{environ['PATH']}"
    done = subprocess.run(
        [shell, "-c", script], env=environ, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False
    )
    words = [line.split("\t")[0] for line in done.stdout.splitlines()]
    assert words == ["mini", "maxi"] if shell == "bash" else {"mini", "maxi", "notes.txt"} == set(words), done
