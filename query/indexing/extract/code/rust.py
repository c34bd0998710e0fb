"""Rust: ``pub`` items with their ``///`` comments, and the ``//!`` documentation of modules."""

from __future__ import annotations

import re
from collections.abc import Iterator

from tree_sitter import Node

from query.indexing.extract.code.comments import begins_with_licence
from query.indexing.extract.code.reader import COMMENTS, Declaration, Place, Reader, children_of, end_before
from query.indexing.extract.code.symbols import Bare, Name
from query.search.spans import Range

_TYPES = ("struct_item", "enum_item", "union_item", "trait_item", "type_item")
_ITEMS = {
    **dict.fromkeys(
        (*_TYPES, "function_item", "function_signature_item", "const_item", "static_item", "associated_type"),
        Bare.QUOTED,
    ),
    **dict.fromkeys(("field_declaration", "enum_variant"), Bare.LISTED),
    **dict.fromkeys(("mod_item", "use_declaration"), Bare.DROPPED),
}
_LISTS = ("declaration_list", "field_declaration_list", "enum_variant_list")
_HIDING = re.compile(r"#!?\[\s*(?:(?:\w+::)*(?:test|bench|rstest)\b|cfg\((?:all\()?test\b|doc\(hidden)")
_PLAIN_ATTRIBUTE = re.compile(rb'#\[(?>[\w\s(),=:.-]|"(?>[^"\\|]|\\.)*+"|\'\w\')*+\]', re.DOTALL)


class Rust(Reader):
    """Reader of a Rust module."""

    GRAMMAR = "rust"
    DOC = re.compile(rb"///(?!/)|/\*\*(?![*/])")
    ATTRIBUTES = frozenset({"attribute_item"})
    CODE = frozenset({"block", "closure_expression", "token_tree"})
    CODE_HINT = re.compile(rb"[{|!#]")

    def __init__(self, source: bytes) -> None:
        super().__init__(source)
        self._private: set[str] = set()

    def overview(self, nodes: list[Node], owner: Node) -> Iterator[tuple[Name, Range]]:
        """List the runs of inner doc comments, and note the private types, whose methods are private too."""
        self._private.update(
            self.field(node, "name") for node in nodes if node.type in _TYPES and not self._is_pub(node)
        )
        runs: list[Range] = []
        for node in nodes:
            if node.type not in COMMENTS and node.type not in ("inner_attribute_item", "shebang"):
                break
            if self.source.startswith((b"//!", b"/*!"), node.start_byte):
                joined = runs and not self.source[runs[-1][1] : node.start_byte].strip()
                runs.append((runs.pop()[0] if joined else node.start_byte, node.end_byte))
        return (((), run) for run in runs if not begins_with_licence(self.source, run))

    def is_hidden(self, nodes: list[Node]) -> bool:
        """Recognise a module with ``#![cfg(test)]`` or ``#![doc(hidden)]``."""
        return any(node.type == "inner_attribute_item" and _HIDING.match(self.text(node)) for node in nodes)

    def is_quotable(self, attribute: Node) -> bool:
        """Accept attributes made of names and literals, such as ``#[derive(Debug)]``."""
        return _PLAIN_ATTRIBUTE.fullmatch(self.source, *attribute.byte_range) is not None

    def declare(self, node: Node, place: Place) -> Declaration | None:
        """Describe an item, a field or a variant."""
        attributes = [self.text(attribute) for attribute in place.attributes]
        if any(map(_HIDING.match, attributes)):
            return None
        if node.type == "impl_item":
            return self._implementation(node)
        if node.type == "foreign_mod_item":
            return Declaration((), None, children_of(node, *_LISTS))
        if node.type == "macro_definition" and any(text.startswith("#[macro_export") for text in attributes):
            return Declaration((self.field(node, "name") + "!",), end_before(node, "{", "(", "["))
        of_trait = place.owner.child_by_field_name("trait") is not None
        if node.type not in _ITEMS or not (
            of_trait or place.owner.type in ("trait_item", "enum_item", "enum_variant") or self._is_pub(node)
        ):
            return None
        stops = [*_LISTS, "block"] if node.type == "type_item" else [*_LISTS, "block", "="]
        for fields in children_of(node, "ordered_field_declaration_list") if node.type == "struct_item" else ():
            if sum(self.text(part) == "pub" for part in fields.children) < len(fields.children_by_field_name("type")):
                stops.append(fields.type)
        name = self.field(node, "name") or self.field(node, "argument").rpartition("::")[2].rpartition(" as ")[2]
        return Declaration(
            (name,),
            end_before(node, *stops),
            children_of(node, *_LISTS),
            Bare.DROPPED if of_trait else _ITEMS[node.type],
        )

    def _implementation(self, node: Node) -> Declaration | None:
        name, trait = (self._type_name(node.child_by_field_name(field)) for field in ("type", "trait"))
        if name in self._private or trait in self._private:
            return None
        return Declaration((name or trait,), end_before(node, *_LISTS), children_of(node, *_LISTS), Bare.DROPPED)

    def _type_name(self, node: Node | None) -> str:
        """Return the name of a type without its path, arguments and references; empty for tuples and arrays."""
        while node and node.child_count:
            node = (
                node.child_by_field_name("type")
                or node.child_by_field_name("name")
                or node.child_by_field_name("trait")
            )
        return self.text(node)

    def _is_pub(self, node: Node) -> bool:
        return self.text(node.child(0)) == "pub"
