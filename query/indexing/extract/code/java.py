"""Java: public types and members with their Javadoc, and the documentation of packages and modules."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from dataclasses import replace

from tree_sitter import Node

from query.indexing.extract.code.reader import (
    COMMENTS,
    Declaration,
    Place,
    Reader,
    children_of,
    end_before,
    modifiers_of,
)
from query.indexing.extract.code.symbols import Bare, Symbol

_INTERFACES = ("interface_declaration", "annotation_type_declaration")
_TYPES = (*_INTERFACES, "class_declaration", "enum_declaration", "record_declaration")
_METHODS = (
    "method_declaration",
    "constructor_declaration",
    "compact_constructor_declaration",
    "annotation_type_element_declaration",
)
_FIELDS = ("field_declaration", "constant_declaration")
_LISTS = ("class_body", "interface_body", "enum_body", "annotation_type_body")
_STATEMENT = re.compile(
    r"@(?:\w+\.)*(?:\w*Quer(?:y|ies)|Select|Insert|Update|Delete|S(?:ql|QL)\w*|Formula|Value|P(?:re|ost)Authorize)\s*\("
)
"""Annotations that hold the body of a method or the value of a field."""
_TEST = re.compile(r"@(?:\w+\.)*(?:(?:Parameterized|Repeated)?Test|(?:Before|After)(?:Each|All|Class))\b")


class Java(Reader):
    """Reader of a Java file."""

    GRAMMAR = "java"
    DOC = re.compile(rb"///(?!/)|/\*\*(?![*/])")
    CODE = frozenset({"lambda_expression", "class_body", "block", "switch_block"})
    CODE_HINT = re.compile(rb"->|\{")

    def symbols(self) -> Iterator[Symbol]:
        """List the symbols; the comment of a package or module is a manual with sections."""
        return (replace(symbol, head=None) if " " in symbol.name[0] else symbol for symbol in super().symbols())

    def declare(self, node: Node, place: Place) -> Declaration | None:
        """Describe a package, a type or a member."""
        if node.type in ("package_declaration", "module_declaration"):
            name = "".join(map(self.text, children_of(node, "identifier", "scoped_identifier")))
            return Declaration(
                (f"{node.type.partition('_')[0]} {name}",), end_before(node, "module_body"), bare=Bare.DROPPED
            )
        if node.type == "enum_constant":
            return Declaration(
                (self.field(node, "name"),), end_before(node, "argument_list", "class_body"), bare=Bare.LISTED
            )
        if node.type not in (*_TYPES, *_METHODS, *_FIELDS):
            return None
        modifiers = [self.text(word) for word in modifiers_of(node)]
        is_public = "private" not in modifiers if place.owner.type in _INTERFACES else "public" in modifiers
        if not is_public or any(map(_TEST.match, modifiers)):
            return None
        if variable := node.child_by_field_name("declarator"):
            return Declaration((self.field(variable, "name"),), end_before(variable, "="), start=self._start(node))
        lists = children_of(node, *_LISTS)
        lists += [rest for body in lists for rest in children_of(body, "enum_body_declarations")]
        end = end_before(node, *_LISTS, "block", "constructor_body")
        return Declaration(
            (self.field(node, "name"),),
            end,
            lists,
            Bare.DROPPED if "@Override" in modifiers else Bare.QUOTED,
            self._start(node),
        )

    def _start(self, node: Node) -> int:
        """Return the start of a signature: after the last comment among its annotations, and the last annotation with
        code.
        """
        first, *rest = node.children
        start = node.start_byte
        for part, following in itertools.pairwise([*first.children, *rest] if first.type == "modifiers" else ()):
            if part.type in COMMENTS or _STATEMENT.match(self.text(part)):
                start = following.start_byte
            elif part.type == "public" or part.start_byte >= first.end_byte:
                break
        return start
