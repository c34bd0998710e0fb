"""The guide's script for many machines, which is no block of shell commands and so is not checked with the manual."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from node.cli.commands import parse_words
from node.cli.parser import GlobalOptions

GUIDE = Path(__file__).parents[4] / "docs/guides/machines.md"


def test_its_commands_and_their_options_exist() -> None:
    (script,) = re.findall(r"<<'END'\n(.*?)^END$", GUIDE.read_text(), re.DOTALL | re.MULTILINE)
    lines = re.findall(r"^hivemesh (.*)", script, re.MULTILINE)
    programs = [parse_words(GlobalOptions(shlex.split(line)).head).subparser.prog for line in lines]
    assert [program.split()[1] for program in programs] == ["join", "init", "self"]
