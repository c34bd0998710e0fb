"""Go: exported names with the comments above or beside them, and the documentation of the package."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from tree_sitter import Node

from query.indexing.extract.code.reader import Declaration, Place, Reader, children_of, end_before
from query.indexing.extract.code.symbols import Bare, Symbol

_SPECS = ("type_spec", "type_alias", "const_spec", "var_spec")
_TEST = re.compile(rb"func (?:(?:Test|Benchmark|Fuzz)\w*\(\w* ?\*testing\.|Example\w*\(\) \{)")
_RECEIVER = re.compile(r"([^\s*(),\[]++)(?:\[[^\]]*+\])?[\s,]*+\)$")


class Go(Reader):
    """Reader of a Go file."""

    GRAMMAR = "go"
    DOC = re.compile(rb"/\*|//(?![a-z0-9]+:[a-z0-9]| ?\+build|export |line |nolint)")
    DOC_LINE_ENDS_MAX = 1
    CODE = frozenset({"func_literal", "literal_value", "field_declaration_list"})
    CODE_HINT = re.compile(rb"\{(?!\})")

    def symbols(self) -> Iterator[Symbol]:
        """List the symbols; the package's comment is a manual with sections, not the description of a signature."""
        return (
            replace(symbol, head=None) if symbol.name[0].startswith("package ") else symbol
            for symbol in super().symbols()
        )

    def declare(self, node: Node, place: Place) -> Declaration | None:
        """Describe a declaration, a member of a group, a field or the method of an interface."""
        if node.type == "package_clause":
            return Declaration((f"package {self.text(node.children[-1])}",), node.end_byte, bare=Bare.DROPPED)
        if node.type in ("function_declaration", "method_declaration"):
            name = (*_RECEIVER.findall(self.field(node, "receiver")), self.field(node, "name"))
            is_public = all(part[:1].isupper() for part in name) and not _TEST.match(self.source, node.start_byte)
            return Declaration(name, end_before(node, "block")) if is_public else None
        if node.type in ("type_declaration", "const_declaration", "var_declaration"):
            group = next(iter(children_of(node, "var_spec_list")), node)
            first = next(filter(None, (self._member(spec, place) for spec in children_of(group, *_SPECS))), None)
            if first and (opening := children_of(group, "(")):
                return Declaration(first.name, opening[0].end_byte, [group], Bare.DROPPED, prefix=())
            return first and replace(first, bare=Bare.QUOTED)
        return (
            self._member(node, place)
            if node.type in (*_SPECS, "field_declaration", "method_elem", "type_elem")
            else None
        )

    def _member(self, node: Node, place: Place) -> Declaration | None:
        kind = node.child_by_field_name("type")
        names = [self.text(name) for name in node.children_by_field_name("name") if name.is_named]
        names = names or [self.text(kind or node).partition("[")[0].rpartition(".")[2]]
        if not all(name[:1].isupper() for name in names):
            return None
        bare = Bare.QUOTED if node.type in ("type_spec", "type_alias") else Bare.LISTED
        if (
            kind
            and kind.type in ("struct_type", "interface_type")
            and kind.end_byte - kind.children[0].end_byte > len("{}")
        ):
            return Declaration(
                (names[0],), kind.children[0].end_byte, children_of(kind, "field_declaration_list") or [kind], bare
            )
        beside = place.following
        if beside and (
            not self.DOC.match(self.source, beside.start_byte)
            or self.source[node.end_byte : beside.start_byte].strip(b" \t")
        ):
            beside = None
        end = node.end_byte if node.type == "type_alias" else end_before(node, "=")
        return Declaration((names[0],), end, (), bare, doc=beside.byte_range if beside else None)
