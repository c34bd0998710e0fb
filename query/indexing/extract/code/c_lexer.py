"""Lexical pass over C and C++ that separates code from comments, literals and preprocessor lines, and pairs braces.

Macros make a grammar misread most real headers, so the extent of a body is decided here, by its braces alone.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from query.indexing.extract.code.symbols import Unparsable
from query.search.spans import Range

CONDITIONS_MAX = 64
"""Depth of nested ``#if``; a file with more is not indexed."""

_BLOCK = rb"/\*(?>[^*]++|\*(?!/))*+(?:\*/)?"
_LINE = rb"//(?>[^\\\n]++|\\\r?\n|\\)*+"
_STRING = rb'"(?:(?<=R")(?P<%b>[^\s()\\"]{0,16})\(.*?(?:\)(?P=%b)"|\Z)|(?>[^"\\\n]++|\\\r?.)*+"?)'
_CHARACTER = rb"'(?:(?<![0-9A-Fa-f]')|(?<=u8')|(?<=case'))(?:[^'\\\n]|\\.){1,12}'"
_DIRECTIVE = rb"#[ \t]*(?P<word>\w*)(?>[^\\\n/\"']++|\\\r?\n|%b|%b|%b|%b|[^\n])*+" % (
    _BLOCK,
    _LINE,
    rb'"(?>[^"\\\n]++|\\\r?.)*+"?',
    _CHARACTER,
)
_TOKEN = re.compile(b"|".join((_BLOCK, _LINE, _STRING % (b"raw", b"raw"), _CHARACTER, _DIRECTIVE)), re.DOTALL)
_DISABLED = re.compile(rb"#[ \t]*if[ \t]+(?:0|false)\b")
_BRACE = re.compile(rb"[{}]")


@dataclass(slots=True)
class Lexed:
    """A file after the lexical pass.

    Attributes:
        code: The file with blanks in place of comments, preprocessor lines, skipped branches and the inside of
            literals.
        extras: Comments and preprocessor lines in order; a skipped branch is part of the line that opens it.
        closing: Position of the closing brace for that of each opening brace.
    """

    code: bytearray
    extras: list[Range] = field(default_factory=list)
    closing: dict[int, int] = field(default_factory=dict)


def lex(source: bytes) -> Lexed:
    """Run the lexical pass.

    Raises:
        Unparsable: The braces do not pair, or are written as digraphs or trigraphs.
    """
    lexed = Lexed(bytearray(source))
    conditions: list[list[int]] = []
    for token in _TOKEN.finditer(source):
        start, end = token.span()
        if source[start] in b"\"'":
            lexed.code[start + 1 : end - 1] = b"_" * (end - start - 2)
            continue
        lexed.code[start:end] = b" " * (end - start)
        if token["word"]:
            _follow_condition(source, lexed, conditions, token["word"], start)
        lexed.extras.append((start, end))
    opened = []
    for brace in _BRACE.finditer(lexed.code):
        if brace[0] == b"{":
            opened.append(brace.start())
        elif opened:
            lexed.closing[opened.pop()] = brace.start()
        else:
            raise Unparsable
    if opened or b"<%" in lexed.code or b"??<" in lexed.code:
        raise Unparsable
    return lexed


def _follow_condition(source: bytes, lexed: Lexed, conditions: list[list[int]], word: bytes, at: int) -> None:
    """Track ``#if``. Skip ``#if 0``, and every later branch that is not complete in itself, since it
    repeats a bracket.
    """
    if word.startswith(b"if"):
        conditions.append([at])
        if len(conditions) > CONDITIONS_MAX:
            raise Unparsable
    elif word.startswith((b"el", b"endif")) and conditions:
        branches, code = conditions[-1], lexed.code
        start = branches[-1]
        is_disabled = _DISABLED.match(source, start)
        if is_disabled or (len(branches) > 1 and not _is_complete(code[start:at])):
            code[start:at] = b" " * (at - start)
            while lexed.extras and lexed.extras[-1][0] >= start:
                lexed.extras.pop()
            lexed.extras.append((start, at))
            branches.pop()
        branches.append(at)
        if word == b"endif":
            conditions.pop()


def _is_complete(branch: bytearray) -> bool:
    return (
        branch.count(b"{") == branch.count(b"}")
        and branch.count(b"(") == branch.count(b")")
        and branch.rstrip()[-1:] in b";},:"
    )
