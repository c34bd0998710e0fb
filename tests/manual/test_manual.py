"""Every command in a code block of the manual parses. Those of the README, start/ and guides/ are also run as written,
unless their scene says why they cannot be.
"""

from __future__ import annotations

import importlib
import shutil
import subprocess
from collections import Counter
from pathlib import Path
from unittest import mock

import pytest

from mesh.base.errors import Usage
from node.cli import entry
from node.cli.commands import parse_words
from node.cli.compat.commands import translate
from node.cli.console import Console
from node.cli.parser import GlobalOptions
from tests.lan.lab import missing
from tests.manual.blocks import PAGES, calls, commands, compare, parse
from tests.manual.machines import open_machines
from tests.manual.reader import Reader
from tests.manual.scenes import SCENES, Scene
from tests.support.fakes.agents import PLACES

for module in sorted(Path(__file__).parent.glob("pages/*.py")):
    importlib.import_module(f"tests.manual.pages.{module.stem}")  # It registers its scenes.

COMMANDS = [command for page in PAGES for command in commands(page)]


def test_every_command_of_a_tutorial_or_guide_is_in_one_scene():
    required = [command for command in COMMANDS if command.page.startswith(("README.md", "start/", "guides/"))]
    assert len(required) > 100, "the search itself is broken"
    scenes = Counter(command for scene in SCENES for command in scene.covered())
    assert [str(command) for command in required if scenes[command] != 1] == [], "see docs/internals/testing.md"
    for scene in SCENES:
        assert scene.commands(), scene.play.__name__
        assert [part for part in scene.not_run if not any(part in one.text for one in scene.covered())] == []


def check_arguments(words: list[str], home: Path) -> None:
    given = GlobalOptions(words)
    if given.fault:
        raise given.fault
    if given.head and given.head[0] in entry.TRANSLATED:
        # The translation of some lines starts the node.
        with mock.patch("node.cli.shared.node.autostart.start_node"):
            given.head = translate(given.head, Console(str(home), {}, quiet=True))
    if given.head and {"--help", "--version"}.isdisjoint(given.head):
        parse_words(given.head, given.tail)


def test_every_command_line_parses(tmp_path: Path):
    wrong = []
    for command in COMMANDS:
        try:
            for words in calls(command.text):
                check_arguments(words, tmp_path)
        except Usage as error:
            wrong.append(f"{command}: {error.message}")
    assert not wrong, "\n".join(wrong)
    assert not list(tmp_path.iterdir())
    subprocess.run(["bash", "-n"], input="\n".join(command.text for command in COMMANDS), text=True, check=True)


@pytest.mark.parametrize(
    "line",
    [
        "hivemesh flet",
        "X=1 .venv/bin/hivemesh fleet --al1 | cat",
        "true && hivemesh hive lesons",
        "source <(hivemesh self completion dash)",
    ],
)
def test_a_wrong_command_line_is_found(line: str, tmp_path: Path):
    (words,) = calls(line)
    with pytest.raises(Usage):
        check_arguments(words, tmp_path)


def test_commands_are_told_from_output_and_from_other_blocks():
    page = (
        "## A\n\n    # first\n    hivemesh up \\\n      -d\n\n```\nwhen a=b\n```\n```text\nhivemesh up [-d]\n```\n"
        "## B\n```\nmini$ ls\n  $ a\n$ id\n```\n"
    )
    found = [(one.section, one.line, one.prompt, one.text, one.shown) for one in parse("A.md", page)]
    assert found == [
        ("A", 4, "", "hivemesh up \\\n  -d", ()),
        ("B", 15, "mini", "ls", ("  $ a",)),
        ("B", 17, "", "id", ()),
    ]


def test_output_may_differ_in_ids_numbers_and_spaces_but_not_in_words_or_order():
    shown = ("task 6deqbjyisoim on mini~abcd", "took ... seconds")
    assert compare(shown, "a note\ntask  aaaabbbbcccc on\n  mini~efgh\ntook some 3 seconds") == (
        "",
        {"6deqbjyisoim": "aaaabbbbcccc"},
    )
    assert compare(shown, "job a on mini~efgh\ntook 3 seconds")[0] == shown[0]
    assert compare(shown, "took 3 seconds\ntask a on mini~efgh")[0] == shown[1]


@pytest.mark.parametrize("scene", SCENES, ids=lambda scene: f"{scene.page}-{scene.play.__name__}")
def test_the_commands_work(scene: Scene):
    if absent := [name for name in scene.needs if not shutil.which(name, path=f"{PLACES}:/usr/sbin")]:
        pytest.skip(f"not installed: {', '.join(absent)}")
    if reason := missing():
        pytest.skip(reason)
    with open_machines() as machines:
        read = Reader(machines, scene.commands())
        scene.play(read)
        read.rest()
