"""Short codes for invites that can be read out loud: eight or sixteen characters, or four or eight words.

A code this short can only contain a password, not a key: 25 or 27 bits, which are safe only in a password-authenticated
key exchange (``mesh.join.pake``) with very few attempts. The short form contains the number of a slot on the issuer,
which the joining machine searches for on the local network; the long form contains the issuer's IPv4 address and port.
Both end with a checksum, so that a typo is found before anything is sent.

The short form is ``slot 10 | password 25 | check``, and the long one ``IPv4 address 32 | port 16 | password 27 |
check``, in bits. They are written in Crockford's base32 or in words of BIP 39. The password of the key exchange is the
whole number without its check, as 10 bytes. For words, the check is the first 9 or 13 bits of that password's
BLAKE2b-32.

For characters, the check is a sum over GF(32), modulo x^5 + x^2 + 1. The last symbol is multiplied by x, the one before
it by x^2, and so on. This detects one wrong character or two swapped ones.

Source: docs/internals/decisions/0013-codes.md.
"""

from __future__ import annotations

import difflib
import functools
import ipaddress
import re
from dataclasses import dataclass

from mesh.base.crypto import content_id
from mesh.records.invite import BadInvite

SLOTS = 1 << 10
SLOT_PASSWORD_BITS = 25
ADDRESS_PASSWORD_BITS = 27
ADDRESS_SLOT = 0xFFFF
"""The issuer finds a short code by its slot, a number. Codes that contain an address have this one, so only one of
them can be open at a time."""
TEXT_CHARS_MAX = 512
"""The longest text that is parsed as a code; a longer one is refused before anything is sent."""

_DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_READ = {c: n for n, c in enumerate(_DIGITS)} | {"O": 0, "I": 1, "L": 1}
_SHORT_BITS, _LONG_BITS = 10 + SLOT_PASSWORD_BITS, 48 + ADDRESS_PASSWORD_BITS
_SHORT_CHARS, _LONG_CHARS = 8, 16
_SHORT_WORDS, _LONG_WORDS = 4, 8
_WORD_BITS = 11
_FIELD = 0x25
"""The polynomial x^5 + x^2 + 1: the check character is a sum over GF(32) in which each position has its own weight."""


@dataclass(frozen=True, slots=True)
class Code:
    """The content of a short code.

    Attributes:
        slot: Slot of the code on its issuer; ADDRESS_SLOT if the code contains an address.
        address: ``host:port`` of the issuer; None if it is on this local network.
        password: Input of both sides to the key exchange; covers the whole content of the code.
    """

    slot: int
    address: str | None
    password: bytes


def slot_payload(slot: int, secret: int) -> int:
    """Combine a slot (the number by which the issuer finds the code) and a random number into the payload of a short
    code; only the random number's lowest 25 bits are used.
    """
    assert 0 <= slot < SLOTS
    return slot << SLOT_PASSWORD_BITS | secret & ((1 << SLOT_PASSWORD_BITS) - 1)


def address_payload(host: str, port: int, secret: int) -> int:
    """Combine the issuer's IPv4 address, its port and a random number into the payload of a long code, which works
    without discovery.
    """
    where = int(ipaddress.IPv4Address(host)) << 16 | port
    return where << ADDRESS_PASSWORD_BITS | secret & ((1 << ADDRESS_PASSWORD_BITS) - 1)


def code_of(payload: int, *, long: bool) -> Code:
    """Split the payload of a short code into slot or address, and password."""
    password = payload.to_bytes(10, "big")
    if not long:
        return Code(payload >> SLOT_PASSWORD_BITS, None, password)
    where = payload >> ADDRESS_PASSWORD_BITS
    return Code(ADDRESS_SLOT, f"{ipaddress.IPv4Address(where >> 16)}:{where & 0xFFFF}", password)


def write_code(payload: int, *, long: bool) -> str:
    """Format a payload as characters, as in ``7K-Q4T9F-M``."""
    count = _LONG_CHARS if long else _SHORT_CHARS
    symbols = [payload >> 5 * place & 31 for place in reversed(range(count - 1))]
    text = "".join(_DIGITS[n] for n in (*symbols, _check_symbol(symbols)))
    cuts = ((0, 4), (4, 8), (8, 12), (12, 16)) if long else ((0, 2), (2, 7), (7, 8))
    return "-".join(text[a:b] for a, b in cuts)


def write_words(payload: int, *, long: bool) -> str:
    """Format a payload as words of the BIP 39 list."""
    count, bits = (_LONG_WORDS, _LONG_BITS) if long else (_SHORT_WORDS, _SHORT_BITS)
    check_bits = count * _WORD_BITS - bits
    number = payload << check_bits | _check_number(payload, check_bits)
    return " ".join(_words()[number >> _WORD_BITS * place & 2047] for place in reversed(range(count)))


def read_code_untrusted(text: str) -> Code:
    """Parse a code that was typed or pasted; case, spaces, dashes, quotes and line breaks are tolerated.

    Args:
        text: Untrusted text.

    Returns:
        The code.

    Raises:
        BadInvite: The text has a typo, or is not a code.
    """
    if len(text) > TEXT_CHARS_MAX:
        raise _no_code()
    for separator in "\u2010\u2011\u2012\u2013\u2014\u2015\u2212\u00a0\u2018\u2019\u201c\u201d'\"-_.,":
        text = text.replace(separator, " ")
    parts = text.split()
    if not parts or not all(part.isascii() and part.isalnum() for part in parts):
        raise _no_code()
    found = _from_words(parts)
    if found is not None:
        return found
    symbols = [_READ.get(c) for c in "".join(parts).upper()]
    if len(symbols) not in (_SHORT_CHARS, _LONG_CHARS):
        raise _no_code()
    if None in symbols or _check_symbol(read := [n for n in symbols if n is not None][:-1]) != symbols[-1]:
        raise _typo()
    payload = functools.reduce(lambda number, symbol: number << 5 | symbol, read, 0)
    return code_of(payload, long=len(symbols) == _LONG_CHARS)


def _from_words(parts: list[str]) -> Code | None:
    """Parse a code written as words; None if the text does not consist of such words."""
    if len(parts) not in (_SHORT_WORDS, _LONG_WORDS) or not all(re.fullmatch("[A-Za-z]{3,8}", part) for part in parts):
        return None
    numbers = _numbers()
    spoken = [part.lower() for part in parts]
    unknown = [word for word in spoken if word not in numbers]
    if len(unknown) == len(spoken):
        return None
    if unknown:
        like = difflib.get_close_matches(unknown[0], numbers, 1)
        raise _typo(
            f"the word after {spoken[spoken.index(unknown[0]) - 1]!r}" if spoken[0] != unknown[0] else "the first word",
            like,
        )
    number = functools.reduce(lambda whole, word: whole << _WORD_BITS | numbers[word], spoken, 0)
    long = len(spoken) == _LONG_WORDS
    check_bits = len(spoken) * _WORD_BITS - (_LONG_BITS if long else _SHORT_BITS)
    payload = number >> check_bits
    if _check_number(payload, check_bits) != number & ((1 << check_bits) - 1):
        raise _typo()
    return code_of(payload, long=long)


@functools.cache
def _words() -> list[str]:
    from mnemonic import Mnemonic

    return list(Mnemonic("english").wordlist)


@functools.cache
def _numbers() -> dict[str, int]:
    return {word: number for number, word in enumerate(_words())}


def _check_number(payload: int, bits: int) -> int:
    return int.from_bytes(content_id(payload.to_bytes(10, "big"), size=4), "big") >> 32 - bits


def _check_symbol(symbols: list[int]) -> int:
    """Compute the check character over GF(32). One changed character, or two exchanged ones, always change it."""
    total = 0
    for symbol in symbols:
        total = _times_x(total ^ symbol)
    return total


def _times_x(number: int) -> int:
    number <<= 1
    return number ^ _FIELD if number & 32 else number


def _no_code() -> BadInvite:
    return BadInvite(
        "that is neither an invite link nor a code",
        reason="not_an_invite",
        hint="paste the output of `hivemesh invite` from the other machine",
    )


def _typo(where: str = "", like: list[str] | None = None) -> BadInvite:
    at = f" at {where}" if where else ""
    meant = f"; is it {like[0]!r}?" if like else ""
    return BadInvite(
        f"the code has a typo{at}{meant}",
        reason="typo",
        hint="correct it and try again; nothing was sent, so no attempt was used",
    )
