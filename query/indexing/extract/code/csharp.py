"""C#: public types and members with their XML documentation."""

from __future__ import annotations

import re

from tree_sitter import Node

from query.indexing.extract.code.reader import Declaration, Place, Reader, children_of, end_before
from query.indexing.extract.code.symbols import Bare

_LISTS = ("declaration_list", "enum_member_declaration_list")
_BODIES = ("block", "arrow_expression_clause", "accessor_list", "constructor_initializer", "=", "#", "preproc_else")
_AUTOMATIC = re.compile(rb"\s*+\{(?>\s*+(?:get|set|init);)++\s*+\}")
_TEST = re.compile(r"\[(?:Fact|Theory|Test(?:Case|Class|Fixture|Method)?)\b")


class CSharp(Reader):
    """Reader of a C# file; of an ``#if`` the grammar reads one branch."""

    GRAMMAR = "c_sharp"
    DOC = re.compile(rb"///(?!/)|/\*\*(?![*/])")
    CODE = frozenset({"argument_list", "lambda_expression", "block", "preproc_else", "preproc_elif"})
    CODE_HINT = re.compile(rb"[:{#]|=>")

    def nodes(self, block: Node) -> list[Node]:
        """List the members without directives, disabled code and the name of a file's namespace."""
        name = block.child_by_field_name("name")
        nodes, disabled_depth = [], 0
        for node in block.named_children:
            if node.type == "preproc_if" and (disabled_depth or self.field(node, "condition") == "false"):
                disabled_depth += 1
            elif node.type == "preproc_endif" and disabled_depth:
                disabled_depth -= 1
            elif not disabled_depth and node != name and not node.type.startswith("preproc_"):
                nodes.append(node)
        return nodes

    def declare(self, node: Node, place: Place) -> Declaration | None:
        """Describe a namespace, a type or a member."""
        if node.type in ("namespace_declaration", "file_scoped_namespace_declaration"):
            return Declaration((), None, children_of(node, *_LISTS) or [node])
        attributes = children_of(node, "attribute_list")
        if not node.type.endswith("_declaration") or any(_TEST.match(self.text(one)) for one in attributes):
            return None
        name, start, end = (
            self.field(node, "name"),
            self.start_after(node, attributes),
            end_before(node, *_LISTS, *_BODIES),
        )
        if node.type == "enum_member_declaration":
            return Declaration((name,), end, bare=Bare.LISTED, start=start)
        words = set(map(self.text, children_of(node, "modifier")))
        if words & {"private", "protected", "internal", "file"}:
            return None
        if "public" not in words and place.owner.type != "interface_declaration":
            return None
        for variables in children_of(node, "variable_declaration"):
            for first in children_of(variables, "variable_declarator")[:1]:
                return Declaration((self.field(first, "name"),), end_before(first, *_BODIES), start=start)
            return None
        if accessors := _AUTOMATIC.match(self.source, end):
            end = accessors.end()
        name = name or ("this" if node.type == "indexer_declaration" else "operator")
        bare = Bare.DROPPED if "override" in words else Bare.QUOTED
        return Declaration((name,), end, children_of(node, *_LISTS), bare, start)
