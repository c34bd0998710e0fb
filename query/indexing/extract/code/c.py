"""C and C++: the declarations of headers, and the functions with external linkage of source files.

The file is split into declarations at its braces and semicolons, and each signature is parsed alone, so that a macro
which the grammar cannot read costs one declaration. Only the braces of a namespace, class or enum are entered.
"""

from __future__ import annotations

import bisect
import itertools
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar

from query.indexing.extract.code.c_lexer import lex
from query.indexing.extract.code.c_names import ARGUMENTS, MACRO, declared
from query.indexing.extract.code.comments import before_notes, hides, is_noise
from query.indexing.extract.code.parser import BoundedParser
from query.indexing.extract.code.symbols import NESTING_MAX, Bare, Name, Symbol, Unparsable
from query.search.spans import SPAN_BYTES_MAX, Range

STATEMENTS_MAX = 30_000
"""Declarations of one file; a file with more is not indexed."""

_VISIBLE = re.compile(rb"[^\s;]")
_ACCESS = re.compile(
    rb"\b(?:(public|signals|Q_SIGNALS)|private|protected|[A-Z][A-Z_]++)(?:\s++(?:slots|Q_SLOTS))?\s*+:(?!:)"
)
_CONDITION = re.compile(rb"#[ \t]*(?:if|el)")
_USING = re.compile(rb"using \w+$")
_CONCEPT = re.compile(rb"concept \w+$")
_STATIC = re.compile(rb"\bstatic\b|^(?:local|[A-Z_]*(?:STATIC|PRIVATE))\b")
_CONSTRUCTION = re.compile(rb"\b(\w++)\s*+(?=\([^=)<\[]{0,400}?(?:[\"'+/|-]|\b\d|\w\.\w))")
"""A name before arguments that are values, not parameters: the initialiser of ``Limit limit(3)``."""
_DELETED = re.compile(rb"=\s*+delete\b")
_SEMICOLON = re.compile(rb"\s*+;")
_CODE = re.compile(rb"=\s*+\[|\{(?!\})")
_MARK = re.compile(
    rb"[(){;,\[\]<>]|::?|->|==?|!=|operator\s*+(?:[-+*/%^&|~!=<>,]{1,3})|try\b|p(?:ublic|rivate|rotected)(?: "
    rb"\w++)?\s*+:(?!:)"
)
_MACRO_LINE = re.compile(rb"(?:%b(?:[ \t]*+%b)?)" % (MACRO, ARGUMENTS))
_APART = re.compile(rb"[ \t\r]*+(?:/|\n\s*?[\n/#]|\n\s*+(?:namespace|template|typedef|class|using)\b)")
_DECORATION = re.compile(rb"\[\[[^\]]*+\]\]|(?:\balignas|%b)\s*+%b|\bfinal\b" % (MACRO, ARGUMENTS))
_ANGLES = re.compile(rb"<[^<>]*+>")
_NAMESPACE = re.compile(rb'(?:\w++\s++)*?(?:namespace\b\s*+([\w:]*+)[\w\s]*+|extern\s*+"_++"\s*+)')
_TYPE = re.compile(rb"(?:\w++\s++)*?(enum|class|struct|union)\b([\w\s]*+)")
_ALIAS = re.compile(rb"\s*+(?:__\w++\s*+(?:%b)?\s*+)?[*\s]*+(\w++)[\w\s,*\[\]]*+;" % ARGUMENTS)
_DEFINE = re.compile(rb"#[ \t]*define[ \t]+([A-Za-z]\w*+)(?:\([\w \t,.]*\))?")
_DOXYGEN = re.compile(rb"/\*[*!](?![*/])|//[/!](?!/)")
_OVERVIEW = re.compile(rb"[@\\](?:file|mainpage|page|defgroup)\b")
_PRIVATE_NAMESPACE = re.compile(r"|_.*|details?|impl|priv|private|(?:.*_)?internal")
_WORD = re.compile(rb"\w+")
_BLANKS = re.compile(rb"\s{0,400}+")
_NEXT_LINE = re.compile(rb"\n[ \t]*+")
_EMPTY_LINE = re.compile(rb"[ \t\r]*+\n[ \t\r]*+\n")
_CONTINUATION = re.compile(rb"\s*+(?:[,{>.]|catch\b)")


@dataclass(frozen=True, slots=True)
class _Statement:
    """Positions in one declaration: its start, the end of its signature, its first brace outside brackets, its end."""

    start: int
    cut: int
    brace: int | None
    end: int


@dataclass(frozen=True, slots=True)
class _Scope:
    """A list of declarations; ``kind`` is ``class``, ``struct``, ``union``, ``enum``, or empty for a namespace."""

    name: Name
    kind: bytes
    depth: int


class Header:
    """Reader of a header; any comment that touches a declaration documents it."""

    IS_HEADER: ClassVar[bool] = True

    def __init__(self, source: bytes) -> None:
        lexed = lex(source)
        self._source, self._code, self._closing = source, bytes(lexed.code), lexed.closing
        self._extras = _merged(source, lexed.extras)
        self._parser = BoundedParser()
        self._used: set[Range] = set()
        self._static: set[str] = set()
        self._statements = 0

    def symbols(self) -> Iterator[Symbol]:
        """List the public symbols."""
        return self._members(0, len(self._code), _Scope((), b"", 0))

    def _members(self, at: int, end: int, scope: _Scope) -> Iterator[Symbol]:
        is_public = scope.kind != b"class"
        while scope.depth <= NESTING_MAX:
            visible = _VISIBLE.search(self._code, at, end)
            start = visible.start() if visible else end
            if not scope.kind:
                yield from self._between(at, start)
            self._statements += 1
            if self._statements > STATEMENTS_MAX:
                raise Unparsable
            if not visible:
                return
            if label := _ACCESS.match(self._code, start, end):
                # ``#ifdef TESTING`` before ``public:`` opens private members to tests only.
                is_public, at = (
                    bool(label[1]) and (is_public or not _CONDITION.search(self._source, at, start)),
                    label.end(),
                )
            elif (
                scope.kind != b"enum"
                and (macro := _MACRO_LINE.match(self._code, start, end))
                and _APART.match(self._source, macro.end())
            ):
                at = macro.end()
            else:
                statement = self._statement(start, end, b"," if scope.kind == b"enum" else b";")
                yield from self._declaration(statement, scope) if is_public else ()
                at = max(statement.end, start + 1)

    def _statement(self, start: int, end: int, terminator: bytes) -> _Statement:
        """Find the extent of a declaration; its signature ends at an initialiser, an initialiser list or a body."""
        at, cut, depth, angles = start, end, 0, 0
        while found := _MARK.search(self._code, at, end):
            mark, here, at = found[0], found.start(), found.end()
            if mark == b"{":
                at = self._closing[here] + 1
                if not depth and not _continues(self._code, cut if cut < end else None, at):
                    return _Statement(start, min(cut, here), here, at)
            elif mark in b"()[]":
                depth = max(0, depth + (1 if mark in b"([" else -1))
            elif depth:
                continue
            elif mark == terminator or _ACCESS.match(self._code, here):
                return _Statement(start, min(cut, here), None, at if mark == terminator else here)
            elif mark in b"<>":
                angles = max(0, angles + (1 if mark == b"<" else -1))
            elif (
                mark == b":"
                or (mark == b"=" and not angles)
                or (mark == b"try" and not _WORD.match(self._code, here - 1, here))
            ):
                cut = min(cut, here)
        return _Statement(start, cut, None, end)

    def _declaration(self, statement: _Statement, scope: _Scope) -> Iterator[Symbol]:
        start, cut = statement.start, statement.cut
        if cut - start > 4 * SPAN_BYTES_MAX or len(head := b" ".join(self._code[start:cut].split())) > SPAN_BYTES_MAX:
            return
        doc = self._above(start)
        if (doc and hides(self._source, doc)) or _DELETED.match(self._code, cut):
            return
        if (
            statement.brace is not None
            and (members := self._container(statement, statement.brace, head, doc, scope)) is not None
        ):
            yield from members
            return
        if _USING.search(head):
            head, cut = head + b"=int", statement.end - 1
        elif _CONCEPT.search(head):
            head += b"=true"
        name, is_signature = self._name(head, scope) or ("_", False)
        if name.startswith("_") or not self._is_exported(
            name, head, is_definition=is_signature and statement.brace is not None
        ):
            return
        cut = next(
            (call.end(1) for call in _CONSTRUCTION.finditer(self._code, start, cut) if call[1] == name.encode()), cut
        )
        bare = (
            Bare.QUOTED if is_signature or head.startswith(b"extern") else Bare.LISTED if scope.kind else Bare.DROPPED
        )
        yield Symbol((*scope.name, name), self._signature(start, cut), doc or self._beside(statement), bare)

    def _is_exported(self, name: str, head: bytes, *, is_definition: bool) -> bool:
        """Return whether other files can use a name; a function stays ``static`` if its definition omits the word."""
        if not self.IS_HEADER and _STATIC.search(head):
            self._static.add(name)
        return self.IS_HEADER or (is_definition and name not in self._static)

    def _name(self, head: bytes, scope: _Scope) -> tuple[str, bool] | None:
        if scope.kind == b"enum":
            word = _WORD.match(head)
            return (word[0].decode(), False) if word and b"(" not in head else None
        return declared(self._parser, head, (scope.name[-1] if scope.name else "_") if scope.kind else "")

    def _container(
        self, statement: _Statement, brace: int, head: bytes, doc: Range | None, scope: _Scope
    ) -> Iterator[Symbol] | None:
        """List a namespace or type with its members; None if the braces are those of something else."""
        plain = _DECORATION.sub(b" ", head)
        for _ in range(min(NESTING_MAX, plain.count(b"<"))):
            plain = _ANGLES.sub(b" ", plain)
        if found := _NAMESPACE.fullmatch(plain.strip()):
            name = () if found[1] is None else tuple(found[1].decode().split("::"))
            if any(map(_PRIVATE_NAMESPACE.fullmatch, name)) or not (name or head.endswith(b'"')):
                return iter(())
            return self._members(brace + 1, statement.end - 1, _Scope((*scope.name, *name), b"", scope.depth + 1))
        found = _TYPE.fullmatch(plain.strip())
        if (
            not found
            or head.endswith((b")", b" const", b" noexcept", b" override"))
            or self._code[statement.cut] not in b":{"
        ):
            return None
        words = [word for word in found[2].split() if word not in (b"class", b"struct")]
        if not all(re.fullmatch(MACRO, word) for word in words[:-1]):
            return None
        alias = _ALIAS.match(self._code, statement.end)
        if not alias and not _SEMICOLON.match(self._code, statement.end):
            return None
        name = tuple(
            word.decode() for word in ([alias[1]] if alias and (b"typedef" in head or not words) else words[-1:])
        )
        if not self.IS_HEADER or any(part.startswith("__") for part in name):
            return iter(())
        inner = _Scope((*scope.name, *name), found[1], scope.depth + 1)
        symbol = Symbol(inner.name, self._signature(statement.start, brace), doc)
        return itertools.chain([symbol], self._members(brace + 1, statement.end - 1, inner))

    def _signature(self, start: int, end: int) -> Range:
        """Return the range of a signature, up to the first lambda, braced value or preprocessor line in it."""
        if code := _CODE.search(self._code, start, end):
            end = code.start()
        end = next((low for low, _ in self._within(start, end) if self._source.startswith(b"#", low)), end)
        end = start + len(self._code[start:end].rstrip())
        return before_notes(self._source, (start, end + self._code.startswith(b";", end)))

    def _within(self, start: int, end: int) -> list[Range]:
        return self._extras[bisect.bisect_left(self._extras, (start, 0)) : bisect.bisect_left(self._extras, (end, 0))]

    def _between(self, start: int, end: int) -> Iterator[Symbol]:
        """List the documented macros, by name and parameters, and the Doxygen pages between two declarations."""
        for extra in self._within(start, end):
            if self.IS_HEADER and (macro := _DEFINE.match(self._source, *extra)):
                doc = self._above(extra[0])
                if doc and not hides(self._source, doc):
                    yield Symbol((macro[1].decode(),), macro.span(), doc)
            elif _OVERVIEW.search(self._source, *extra) and not hides(self._source, extra) and self._claim(extra):
                yield Symbol((), None, extra)

    def _above(self, start: int) -> Range | None:
        at = bisect.bisect_left(self._extras, (start, 0))
        if not at:
            return None
        low, high = self._extras[at - 1]
        gap = _BLANKS.fullmatch(self._source, high, start)
        is_doxygen = _DOXYGEN.match(self._source, low) is not None
        if not gap or gap[0].count(b"\n") > 1 + is_doxygen or self._source.startswith(b"<", low + 3):
            return None
        return (
            self._claim((low, high))
            if _starts_line(self._source, low) or (is_doxygen and b"\n" not in gap[0])
            else None
        )

    def _beside(self, statement: _Statement) -> Range | None:
        """Find the comment after a declaration: on its line, or directly below it and above an empty line."""
        end = statement.start + len(self._code[statement.start : statement.end].rstrip())
        at = bisect.bisect_left(self._extras, (end, 0))
        if statement.brace is not None or at == len(self._extras):
            return None
        low, high = self._extras[at]
        gap = _BLANKS.fullmatch(self._source, end, low)
        is_marked = _EMPTY_LINE.match(self._source, high) or self._source.startswith(b"<", low + 3)
        return self._claim((low, high)) if gap and gap[0].count(b"\n") <= bool(is_marked) else None

    def _claim(self, extra: Range) -> Range | None:
        """Return a comment if it is documentation that no other symbol has."""
        is_doc = self._source.startswith(b"/", extra[0]) if self.IS_HEADER else _DOXYGEN.match(self._source, extra[0])
        is_open = self._source.startswith(b"/*", extra[0]) and not self._source.endswith(b"*/", *extra)
        if not is_doc or is_open or extra in self._used:
            return None
        self._used.add(extra)
        return None if is_noise(self._source, extra) else extra


class SourceFile(Header):
    """Reader of a source file: its types, macros, ``static`` functions and plain comments are private."""

    IS_HEADER = False


def _continues(code: bytes, cut: int | None, at: int) -> bool:
    """Return whether a declaration goes on after a closing brace: in an initialiser, an initialiser list or
    a template.
    """
    return (cut is not None and code.startswith(b"=", cut)) or _CONTINUATION.match(code, at) is not None


def _starts_line(source: bytes, at: int) -> bool:
    return not source[max(0, at - 200) : at].rpartition(b"\n")[2].strip()


def _merged(source: bytes, extras: list[Range]) -> list[Range]:
    """Join the line comments of consecutive lines."""
    merged: list[Range] = []
    for start, end in extras:
        low, high = merged[-1] if merged else (start, end)
        is_run = (
            source.startswith(b"//", start)
            and source.startswith(b"//", low)
            and _NEXT_LINE.fullmatch(source, high, start)
        )
        if (
            is_run
            and _starts_line(source, low)
            and bool(_DOXYGEN.match(source, low)) == bool(_DOXYGEN.match(source, start))
        ):
            merged[-1] = (low, end)
        else:
            merged.append((start, end))
    return merged
