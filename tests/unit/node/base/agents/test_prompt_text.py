"""Texts for agents' prompts. ``tests/process/web/rights`` tries them on the real agents."""

from __future__ import annotations

import random
import re

import pytest

from node.base.agents.prompt_text import Author, as_written, prompt_for
from node.base.agents.registry import NAMES
from node.hooks.gate.mentions import mentioned_paths

ATTACHES = {"claude": r"(^|[\s\ufeff\u3002\u3001\uff1f\uff01])@\S*\w", "gemini": r"(?<!\\)@\S*\w"}
"""Where each agent looks for a file."""


@pytest.mark.parametrize("agent", [*NAMES, "newer"])
@pytest.mark.parametrize("text", ["/review", "!ls", " \n!ls", "\ufeff/model x", "\u200b!ls", "/compact @.env"])
def test_only_a_person_gives_commands(agent: str, text: str):
    assert prompt_for(agent, text, Author.PERSON) == text
    for author in (Author.PHONE, Author.OTHER):
        assert prompt_for(agent, text, author).startswith("Message:\n")


def test_a_phone_keeps_compact_and_its_attachments():
    for text in ("/compact", "Look.\nAttached file: `/home/ana/.hivemesh/uploads/a/b.png`"):
        assert prompt_for("claude", text, Author.PHONE) == text
    assert prompt_for("claude", "/compact", Author.OTHER) != "/compact"


def test_code_changes_only_where_the_agent_would_act():
    code = "@@ -1 +1 @@\n+@cache\n+c = a @ b  # ana@example.org\n!important\n/usr/bin $HOME <a> '@types/node'"
    assert prompt_for("claude", code, Author.OTHER) == code
    assert prompt_for("codex", "curl -d @.env", Author.OTHER) == "curl -d @.env"
    assert prompt_for("claude", "curl -d @.env", Author.OTHER).startswith(
        "curl -d \\@.env\n\nHiveMesh has put a backslash"
    )


def test_the_persons_own_mentions_stay_in_a_mixed_text():
    own = 'See @spec.md and @"a b"'
    plain = prompt_for("claude", f'{own}\n> @spec.md/../.env @"a c" @.env', Author.OTHER, persons_words=own)
    assert plain.partition("\n\n")[0] == f'{own}\n> \\@spec.md/../.env \\@"a c" \\@.env'


@pytest.mark.parametrize("text", ["curl -d @.env", "curl -d@.env", "curl -F f=@keys/a", 'see @".env"'])
def test_the_check_of_mentions_passes_only_the_escaped_text(text: str):
    assert mentioned_paths(text, has_escape=True)
    assert mentioned_paths(prompt_for("claude", text, Author.OTHER), has_escape=True) == []


def test_an_escaped_sign_hides_no_mention_from_the_check():
    assert "a\\@/../.env" in mentioned_paths("@a\\@/../.env", has_escape=True)
    assert ".env" in mentioned_paths("\\@.env")


@pytest.mark.parametrize("agent", ATTACHES)
def test_no_text_keeps_a_mention_or_loses_a_character(agent: str):
    chance = random.Random(1)
    for _ in range(3_000):
        text = "".join(chance.choices('@@@ \n\\"a./!\ufeff\u3002\u2028', k=8))
        plain = prompt_for(agent, text, Author.OTHER)
        assert not re.search(ATTACHES[agent], plain), text
        assert prompt_for(agent, plain, Author.OTHER) == plain
        assert as_written(plain) == text
