"""Finds characters in a pattern that pass for ASCII, as word processors, PDFs and other keyboards produce them.

Names in other scripts are right as they are, so a word counts only if all of it reads as ASCII.
"""

from __future__ import annotations

import re
import unicodedata

_LETTERS = {
    "CYRILLIC": "A:a IE:e O:o ER:p ES:c U:y HA:x DZE:s JE:j BYELORUSSIAN-UKRAINIAN_I:i KA:k EM:m TE:t VE:b EN:h",
    "GREEK": "OMICRON:o RHO:p IOTA:i UPSILON:u",
    "LATIN": "DOTLESS_I:i SCRIPT_G:g",
}
"""By script, the Unicode name of a letter and the one that it looks like."""
_SIGNS = {
    "VARIATION SELECTOR|FILLER|GRAPHEME JOINER": "",
    "PATTERN BLANK": " ",
    "SINGLE.* QUOTATION|APOSTROPHE|^PRIME|^ACUTE ACCENT": "'",
    "QUOTATION|DOUBLE PRIME": '"',
    "^(SMALL TILDE|TILDE OPERATOR|WAVE DASH|SWUNG DASH)": "~",
    r"HYPHEN|\bDASH\b|MINUS SIGN|HORIZONTAL BAR|PROLONGED SOUND|LIGHT HORIZONTAL$": "-",
    "ASTERISK|STAR OPERATOR": "*",
    "(DIVISION|FRACTION) SLASH|BIG SOLIDUS": "/",
    "^IDEOGRAPHIC FULL STOP": ".",
    "^IDEOGRAPHIC COMMA": ",",
    "^(RATIO|MODIFIER LETTER COLON)$": ":",
    "^(DIVIDES|BROKEN BAR)$|LIGHT VERTICAL$": "|",
}
"""The signs that Unicode's compatibility forms leave out, by a pattern for their names."""
_IN_NAMES = re.compile(r"[\u2013\u2014\u2026\u0131\u00aa\u00ba\u00b2\u00b3\u2122\uff08\uff09]|(?<=\w)\u2019")
"""Typography and letters that the names of documents really have."""


def plain_spelling(word: str, *, is_name: bool) -> str:
    """Return the ASCII text that a word looks like, or else the word; ``is_name`` says that a person chose it."""
    if word.isascii():
        return word
    plain = "".join(map(_plain_character, word))
    is_meant = is_name and (_IN_NAMES.sub("", word).isascii() or _has_foreign_word(word))
    if plain.isascii() and not is_meant:
        return plain
    # A false star or slash is wrong beside any script.
    return "".join(sign if (sign := _plain_character(one)) in ("*", "/") else one for one in word)


def describe(character: str) -> str:
    """Name a character, since showing it would not tell it from its twin."""
    return f"U+{ord(character):04X} ({unicodedata.name(character, 'unnamed').lower()})"


def _has_foreign_word(word: str) -> bool:
    runs = re.findall(r"[^\W\d_]+", unicodedata.normalize("NFKC", word))
    return any(not any(map(str.isascii, run)) for run in runs)


def _plain_character(character: str) -> str:
    if (compatible := unicodedata.normalize("NFKC", character)).isascii():
        return compatible
    name = unicodedata.name(character, "")
    if letter := re.fullmatch(r"(\w+) (SMALL|CAPITAL) LETTER (.+)", name):
        twins = dict(pair.split(":") for pair in _LETTERS.get(letter[1], "").split())
        twin = twins.get(letter[3].replace(" ", "_"), character)
        return twin.upper() if letter[2] == "CAPITAL" else twin
    return next((sign for names, sign in _SIGNS.items() if re.search(names, name)), character)
