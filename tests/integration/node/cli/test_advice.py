"""The commands that messages advise."""

from __future__ import annotations

import re

from node.cli.commands import COMMANDS, command_parser
from tests.fakes.commands import ROOT
from tests.house.test_docs import parsers

ADVICE = re.compile(
    r"""(?:[:`"']|: |&& |then )hivemesh ([a-z-]+)((?: """
    r"""(?:--?[a-z][a-z-]*|[a-z][a-z.-]*|[A-Z_:@]+|\{[^{}]*\}))*)(?=[`"';,])"""
)
GLOBAL = {"--home", "--json", "--yes", "--help", "-v", "-q"}


def test_every_advised_command_and_option_exists():
    known = {words: parser for name in COMMANDS for words, parser in parsers(command_parser(name), (name,))}
    sources = (
        path.read_text() for package in ("mesh", "node", "hive", "query") for path in (ROOT / package).rglob("*.py")
    )
    advised = {(name, *rest.split()) for text in sources for name, rest in ADVICE.findall(text) if name in COMMANDS}
    assert len(advised) > 100
    wrong = []
    for words in advised:
        depth = max(count for count in range(1, len(words) + 1) if words[:count] in known)
        parser, rest = known[words[:depth]], words[depth:]
        options = GLOBAL.union(*(action.option_strings for action in parser._actions))
        first = next((action for action in parser._actions if not action.option_strings), None)
        is_word = bool(rest) and rest[0][0].islower()
        if {word for word in rest if word[0] == "-"} - options or (
            is_word and (first is None or (first.choices and rest[0] not in first.choices))
        ):
            wrong.append(" ".join(words))
    assert not wrong, sorted(wrong)
