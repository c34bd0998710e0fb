"""Python: docstrings, signatures up to their colon, and attributes documented by a string or by ``#:`` comments.

The running interpreter's parser is not used, so every interpreter gives the same spans, also for newer syntax.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from tree_sitter import Node

from query.indexing.extract.code.comments import begins_with_licence
from query.indexing.extract.code.reader import Declaration, Place, Reader, children_of, end_before
from query.indexing.extract.code.symbols import Bare, Name, Unparsable
from query.search.spans import Range

INDENTATIONS_MAX = 250
"""Different indentations in one file; a file with more is not indexed.

The scanner of tree-sitter-python 0.25 overruns its buffer, and ends the process, from 384 nested blocks on.
"""

_INDENTATION = re.compile(rb"\n[ \t\f\r]*+(?>\\\r?\n[ \t\f\r]*+)*+")
_BRANCHES = ("if_statement", "try_statement", "with_statement")
_CLAUSES = ("elif_clause", "else_clause", "except_clause", "finally_clause")
_PLAIN_STRING = re.compile(rb"[rRuU]?['\"]")
_MAIN = re.compile(rb"if\W{1,4}__name__ ?== ?['\"]__main__")
_DISABLED_CODE = re.compile(
    rb"\w?['\"]++\s*+(?:(?:async )?def \w++\(|class \w++[(:]|@\w|(?:if|for|while|with|try)\b[^\n]*:\r?\n"
    rb"|\w++ = |print\()"
)
"""A string that comments code out, and only happens to follow an attribute."""
_TEST_CLASS = re.compile(rb"class (?:Test|[^:]{0,200}Test(?:s|Case)?\b)")
_TEST_METHOD = re.compile(rb"def test")


class Python(Reader):
    """Reader of a Python module or stub."""

    GRAMMAR = "python"
    DOC = re.compile(rb"#:")
    DOC_LINE_ENDS_MAX = 1
    CODE = frozenset(
        {"lambda", "list_comprehension", "set_comprehension", "dictionary_comprehension", "generator_expression"}
    )
    CODE_HINT = re.compile(rb"lambda|for\b")
    INDENTED = True

    def __init__(self, source: bytes) -> None:
        if source.count(b"\n") > INDENTATIONS_MAX and len(set(_INDENTATION.findall(source))) > INDENTATIONS_MAX:
            raise Unparsable
        super().__init__(source)
        # A docstring that lacks its end reaches across the body, up to the next docstring.
        if self.root.has_error and any(source.count(quote * 3) % 2 for quote in (b'"', b"'")):
            raise Unparsable

    def overview(self, nodes: list[Node], owner: Node) -> Iterator[tuple[Name, Range]]:
        """List the module's docstring, unless it begins with a licence notice."""
        if owner == self.root and (doc := self._docstring(owner)) and not begins_with_licence(self.source, doc):
            yield (), doc

    def is_harmless(self, damaged: Node) -> bool:
        """Accept defaults of type parameters (PEP 696), which the grammar does not know."""
        text = self.source[damaged.start_byte : damaged.end_byte] if damaged.type == "type_parameter" else b""
        return text.endswith(b"]") and text.count(b"[") == text.count(b"]") and not self.CODE_HINT.search(text)

    def declare(self, node: Node, place: Place) -> Declaration | None:
        """Describe a definition, an attribute, or a statement with definitions in its branches."""
        node = node.child_by_field_name("definition") or node
        if node.type in ("function_definition", "class_definition"):
            return self._definition(node, place)
        if node.type in _BRANCHES and not _MAIN.match(self.source, node.start_byte):
            parts = [node, *children_of(node, *_CLAUSES)]
            if any(children_of(part, "ERROR") or self.indent(part) != self.indent(node) for part in parts):
                return None
            return Declaration((), None, [block for part in parts for block in children_of(part, "block")])
        if node.type == "expression_statement":
            node = node.children[0]
        if node.type not in ("assignment", "type_alias_statement"):
            return None
        name = self.field(node, "left")
        name = name if node.type == "assignment" else name.partition("[")[0]
        if not _is_public(name):
            return None
        following = place.following
        if following and following.type == "comment" and self.indent(following) is None:
            following = following.next_named_sibling
        doc = self._string(following) if following and self.indent(following) == self.indent(node) else None
        if doc and _DISABLED_CODE.match(self.source, *doc):
            doc = None
        return Declaration((name,), end_before(node, "="), bare=Bare.DROPPED, doc=doc)

    def _definition(self, node: Node, place: Place) -> Declaration | None:
        name, body, colons = self.field(node, "name"), node.child_by_field_name("body"), children_of(node, ":")
        if not _is_public(name) or body is None or not colons:
            return None
        is_class = node.type == "class_definition"
        if (
            is_class
            and _TEST_CLASS.match(self.source, node.start_byte)
            and _TEST_METHOD.search(self.source, *body.byte_range)
        ):
            return None
        if name.startswith("test_") and place.owner == self.root:
            return None
        doc = None if node.has_error and children_of(node, "ERROR") else self._docstring(body)
        if doc and self.source.find(b" :meta private:", *doc) >= 0:
            return None
        return Declaration((name,), colons[0].end_byte, [body] if is_class else (), start=node.start_byte, doc=doc)

    def _docstring(self, block: Node) -> Range | None:
        return next((self._string(node) for node in block.named_children if node.type != "comment"), None)

    def _string(self, statement: Node) -> Range | None:
        """Return the range of a statement that is only a string; an f-string is code."""
        if statement.type != "expression_statement" or statement.child_count != 1 or statement.has_error:
            return None
        value = statement.children[0]
        parts = value.children if value.type == "concatenated_string" else [value]
        return (
            value.byte_range
            if all(part.type == "string" and _PLAIN_STRING.match(self.source, part.start_byte) for part in parts)
            else None
        )


def _is_public(name: str) -> bool:
    return bool(re.fullmatch(r"(?!_)[0-9A-Za-z_\x80-\U0010ffff]+|__[0-9A-Za-z_]+__", name))
