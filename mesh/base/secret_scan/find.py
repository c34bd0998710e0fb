"""The one search for secrets in a text."""

from __future__ import annotations

import re
import string
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

from mesh.base.known_secrets import ANY_TOKEN
from mesh.base.ranges import Range, merged
from mesh.base.secret_scan import in_settings, likely, possible
from mesh.base.secret_scan.rule import Rule, compiled

KEY_BLOCK_CHARS_MAX = 20_000
"""Characters after the start of a private key that certainly belong to it if its end is missing; the rest possibly."""
_KEY_START = (
    r"----[- ]BEGIN [A-Z0-9 ]{0,84}(?:PRIVATE KEY(?: BLOCK)?|OpenVPN Static key V1)[- ]----|-User-Key-File-[0-9]:"
)
_KEY_END = r"-----END [A-Z0-9 ]{0,84}PRIVATE KEY(?: BLOCK)?-----"
_KEY_ALPHABET = string.ascii_letters + string.digits + "+/= \t\r\n\\"
_KEY_TAIL_CHARS = 8192
_REACH = 80
"""Characters after a line with a rule's word in which a value may begin."""
_TOKEN_BYTES = bytes(ord("x" if chr(code).isalnum() or chr(code) in "_-./+=%&$:?" else " ") for code in range(256))
"""Table that turns the characters of known tokens into ``x``; each token has at least 15 in a row."""
_LINE_WORDS = {word for rule in likely.RULES for word in rule.words.split(",")}


class Confidence(IntEnum):
    """How sure a finding is."""

    POSSIBLE = 1
    """Any value in a place for secrets, and any random string."""
    LIKELY = 2
    """A value in such a place that also looks like a secret."""
    CERTAIN = 3
    """A private key, or a whole token of a known form."""


class Secret(NamedTuple):
    """A finding.

    Attributes:
        value: Its place in characters.
        whole: Its place together with the name that announces it.
        kind: ``private-key``, ``token``, ``login``, or the name of the rule's group that matched; may be None.
    """

    value: Range
    whole: Range
    kind: str | None


def find_secrets(text: str, least: Confidence, *, is_settings: bool = False) -> Iterator[Secret]:
    """Yield the secrets in a text, in no order; they may overlap.

    Args:
        text: Any text.
        least: The confidence from which a finding counts.
        is_settings: The text is a file of settings, so plain words after a secret's name count too.
    """
    folded = text.encode("ascii", errors="replace").lower()
    lowered = folded.decode()  # Unlike ``text.lower()``, it has the places of the text.
    if least == Confidence.POSSIBLE:
        yield from _key_blocks(text, len(text))
        yield from _key_tails(text)
        yield from _logins_in_urls(text)
        yield from _search(possible.RULES + in_settings.POSSIBLE_RULES * is_settings, text, lowered)
    else:
        yield from _key_blocks(text, KEY_BLOCK_CHARS_MAX)
    for run in re.finditer(rb"xxxxxxxxxxxxxxxx*", folded.translate(_TOKEN_BYTES)):
        for token in compiled(ANY_TOKEN).finditer(text, *run.span()):
            yield Secret(token.span(), token.span(), "token")
    if least <= Confidence.LIKELY:
        yield from _search_lines(text, lowered)
        yield from _search(in_settings.LIKELY_RULES * is_settings, text, lowered)


def has_key_block(text: str) -> bool:
    """Return whether a private key starts in a text; it is the only secret that reaches far beyond its first line."""
    return compiled(_KEY_START).search(text) is not None


def _search(rules: Sequence[Rule], text: str, lowered: str) -> Iterator[Secret]:
    for rule in rules:
        if any(map(lowered.__contains__, rule.words.split(","))):
            for match in filter(rule.is_secret, compiled(rule.expression).finditer(text)):
                yield Secret(possible.value_span(match), match.span(), match.lastgroup)


def _search_lines(text: str, lowered: str) -> Iterator[Secret]:
    lines = {word: list(_lines_with(lowered, word)) for word in _LINE_WORDS if word in lowered}
    for rule in likely.RULES if lines else ():
        for start, end in merged(line for word in rule.words.split(",") for line in lines.get(word, ())):
            for match in filter(rule.is_secret, compiled(rule.expression).finditer(text, start, end)):
                yield Secret(_up_to_next_command(match), match.span(), None)


def _up_to_next_command(match: re.Match[str]) -> Range:
    """Return the place of a value without what a shell would run after it, which must not be hidden with it."""
    start, end = match.span(match.lastindex or 0)
    operator = compiled("[;&|<>]").search(match.string, start + 1, end)
    return start, operator.start() if operator else end


def _lines_with(lowered: str, word: str) -> Iterator[Range]:
    """Find the lines that contain a word, each with the line end before it and the lines within _REACH after it."""
    line_end = end = 0
    while (at := lowered.find(word, line_end)) >= 0:
        line_end = lowered.find("\n", at) + 1 or len(lowered)
        if end <= line_end + _REACH:
            end = lowered.find("\n", line_end + _REACH) + 1 or len(lowered)
        yield max(0, lowered.rfind("\n", 0, at)), end


def _key_blocks(text: str, chars_max: int) -> Iterator[Secret]:
    """Find private keys; the search continues after each one, so that many start lines cost no more than one."""
    at = 0
    while begin := compiled(_KEY_START).search(text, at):
        limit = min(len(text), begin.end() + chars_max)
        end = compiled(_KEY_END).search(text, begin.end(), limit)
        at = end.end() if end else limit
        yield Secret((begin.start(), at), (begin.start(), at), "private-key")


def _key_tails(text: str) -> Iterator[Secret]:
    """Find the last part of a private key whose first part is in another text."""
    for end in compiled(_KEY_END).finditer(text):
        before = text[max(0, end.start() - _KEY_TAIL_CHARS) : end.start()]
        tail_chars = len(before) - len(before.rstrip(_KEY_ALPHABET))
        yield Secret((end.start() - tail_chars, end.end()), end.span(), "private-key")


def _logins_in_urls(text: str) -> Iterator[Secret]:
    for url in compiled(r"://([^\s'\"`<>]++)").finditer(text):
        rest = url[1]
        authority = re.split(r"[/?#]", rest, maxsplit=1)[0]
        has_slash_in_password = "@" not in authority and ":" in authority and not authority.rpartition(":")[2].isdigit()
        login, at_sign, _ = (rest if has_slash_in_password else authority).rpartition("@")
        if at_sign and login != "git":
            yield Secret((url.start(1), url.start(1) + len(login)), url.span(), "login")
