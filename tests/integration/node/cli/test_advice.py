"""The commands that messages advise."""

from __future__ import annotations

import re

from node.base.command_names import shown_spelling
from node.cli.commands import FIRST_WORDS
from node.cli.commands.help.texts import find_command, parser_at
from tests.support.fakes.commands import ROOT

ADVICE = re.compile(
    r"""(?:[:`"']|: |&& |then )hivemesh ([a-z-]+)((?: """
    r"""(?:--?[a-z][a-z-]*|[a-z][a-z.-]*|[A-Z_:@]+|\{[^{}]*\}))*)(?=[`"';,])"""
)
GLOBAL = {"--home", "--json", "--yes", "--help", "-v", "--verbose", "-q"}


SOURCES = [path.read_text() for package in ("mesh", "node", "hive", "query") for path in (ROOT / package).rglob("*.py")]
STORED = {("service", "remove"), ("restore",), ("rm",), ("rm", "--worktree"), ("move",)}
"""Words in files and records that released versions wrote too."""


def advised(texts: list[str]) -> set[tuple[str, ...]]:
    return {(name, *rest.split()) for text in texts for name, rest in ADVICE.findall(text) if name in FIRST_WORDS}


def test_every_advised_command_and_option_exists():
    assert len(advised(SOURCES)) > 100
    wrong = []
    for words in advised(SOURCES):
        path, rest = find_command(list(words))
        actions = parser.arguments() if (parser := parser_at(path)) else []
        options = GLOBAL.union(*(action.option_strings for action in actions))
        first = next((action for action in actions if not action.option_strings), None)
        is_word = bool(rest) and rest[0][0].islower() and path != "job start --file"
        if {word for word in rest if word[0] == "-"} - options or (
            is_word and (first is None or (first.choices and rest[0] not in first.choices))
        ):
            wrong.append(" ".join(words))
    assert not wrong, sorted(wrong)


def test_advice_has_the_words_of_the_help():
    assert {words for words in advised(SOURCES) if shown_spelling(list(words)) != list(words)} <= STORED
