"""The targets of offers and of Claude Code's settings."""

from __future__ import annotations

from mesh.base.codec import Malformed, encode
from mesh.base.errors import Refused
from node.base.messages.sync import Offer, OfferedFile
from node.learning.sync.files import text_of
from node.learning.sync.offer import decode_offer_untrusted
from node.learning.sync.settings import add_rules, parse_rules_untrusted, remove_rules
from tests.fuzz.target import Target


def take_offer(data: bytes) -> None:
    try:
        offer = decode_offer_untrusted(data)
    except (Malformed, Refused):
        return
    for file in offer.files:
        assert all(part and part[0] != "." for part in f"{offer.name}/{file.path}".split("/"))
        assert "\x1b" not in file.data.decode()


def take_settings(data: bytes) -> None:
    """Settings that are read at all take a rule, and are the same again without it."""
    try:
        before = parse_rules_untrusted(text := text_of(data, "it"), "it")
    except Refused:
        return
    changed, created = add_rules(text, "deny", ["Bash(a)", "Bash(b)"])
    assert parse_rules_untrusted(changed, "it") == before | {"deny": [*before["deny"], "Bash(a)", "Bash(b)"]}
    assert remove_rules(remove_rules(changed, "deny", ["Bash(a)"], created), "deny", ["Bash(b)"], created) == text


SYNC = {
    "node.learning.sync.offer.decode_offer_untrusted": Target(
        take_offer,
        (
            encode(Offer("skills/a", (OfferedFile("SKILL.md", b"text\n"),))),
            encode(Offer("rules", rules=("Bash(ls)",), restrictions=("deny Read",))),
        ),
    ),
    "node.learning.sync.settings.parse_rules_untrusted": Target(
        take_settings, (b'{\n "a": [1],\n "permissions": {"deny": ["Read"]}\n}', b"{ }")
    ),
}
