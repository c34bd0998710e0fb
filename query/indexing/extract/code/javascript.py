"""JavaScript and TypeScript: the exports of ES and CommonJS modules, and ambient declarations, with their JSDoc."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import ClassVar

from tree_sitter import Node

from query.indexing.extract.code.comments import hides, is_noise
from query.indexing.extract.code.reader import Declaration, Place, Reader, children_of, end_before
from query.indexing.extract.code.symbols import Bare, Name
from query.search.spans import Range

_FUNCTION_VALUES = ("function_expression", "generator_function", "arrow_function")
_FUNCTIONS = (*_FUNCTION_VALUES, "function_declaration", "generator_function_declaration", "function_signature")
_TYPES = ("class", "class_declaration", "abstract_class_declaration", "interface_declaration", "enum_declaration")
_NAMESPACES = ("module", "internal_module")
_VARIABLES = ("lexical_declaration", "variable_declaration")
_WRAPPERS = ("export_statement", "ambient_declaration", "expression_statement")
_METHODS = (
    "method_definition",
    "method_signature",
    "abstract_method_signature",
    "call_signature",
    "construct_signature",
)
_FIELDS = (
    "field_definition",
    "public_field_definition",
    "property_signature",
    "index_signature",
    "enum_assignment",
    "pair",
)
_NAMES = ("property_identifier", "shorthand_property_identifier")
_EXPORTS = re.compile(r"(?:module\.)?exports(?:\.([^.\[]+))?")
_WRAPPER_CALL = re.compile(r"(?:React\.)?(?:memo|forwardRef)|observer|fp|fastifyPlugin|Object\.(?:freeze|assign)")
"""Functions whose result has the interface of their first argument."""
_DOTTED = re.compile(r"[0-9A-Za-z_$.\x80-\U0010ffff]+")
_FILE_TAG = re.compile(rb"@(?:file|fileoverview|overview|module|packageDocumentation)\b")
_TYPE_TAG = re.compile(rb"@(?:typedef|callback)\s++(?:\{(?!import)[^@]{0,2000}?\}\s++)?([A-Za-z$][\w$.]*)")
_PLAIN_DECORATOR = re.compile(rb"@[\w.]+(?:\((?:['\"][\w/:.-]*['\"])?\))?")


class JavaScript(Reader):
    """Reader of a JavaScript module, with or without JSX."""

    GRAMMAR = "javascript"
    ATTRIBUTES = frozenset({"decorator"})
    CODE = frozenset(
        {
            *_FUNCTION_VALUES,
            "class",
            "method_definition",
            "template_substitution",
            "jsx_element",
            "jsx_self_closing_element",
        }
    )
    CODE_HINT = re.compile(rb"[{<]|=>")
    AMBIENT: ClassVar[bool] = False

    def __init__(self, source: bytes) -> None:
        super().__init__(source)
        self._exported: dict[str, str] = {}
        self._ambient = {self.root.id} if self.AMBIENT else set()
        for node in self.root.named_children:
            for local, public in self._exports(node):
                if self._exported.get(local) != local:
                    self._exported[local] = local if public in ("", "default") else public

    def overview(self, nodes: list[Node], owner: Node) -> Iterator[tuple[Name, Range]]:
        """List the comment about the file, and the types that JSDoc comments define."""
        for at, node in enumerate(nodes if owner == self.root else ()):
            doc = node.byte_range
            if not self.DOC.match(self.source, doc[0]) or node.type != "comment" or self.indent(node) != 0:
                continue
            defined = _TYPE_TAG.search(self.source, *doc)
            is_first = (
                at == 0
                and len(nodes) > 1
                and (nodes[1].type == "import_statement" or self.DOC.match(self.source, nodes[1].start_byte))
            )
            if (defined or is_first or _FILE_TAG.search(self.source, *doc)) and not (
                is_noise(self.source, doc) or hides(self.source, doc)
            ):
                yield (defined[1].decode(),) if defined else (), doc

    def is_quotable(self, attribute: Node) -> bool:
        """Accept decorators with at most one short string, such as ``@Get('/users')``."""
        return _PLAIN_DECORATOR.fullmatch(self.source, *attribute.byte_range) is not None

    def declare(self, node: Node, place: Place) -> Declaration | None:
        """Describe a statement, or a member of a class, an interface, an enum or the exported object."""
        inner = _unwrapped(node)
        found = (
            self._member(node) if node.type in (*_METHODS, *_FIELDS, *_NAMES) else self._statement(node, inner, place)
        )
        if found is None or any(part.startswith(("_", "#")) for part in found.name):
            return None
        for part in (inner, node):
            decorators = children_of(part, "decorator")
            if not all(map(self.is_quotable, decorators)):
                rest = (
                    child.start_byte
                    for child in part.children
                    if child.start_byte >= decorators[-1].end_byte and not child.is_extra
                )
                return replace(found, start=next(rest, found.end))
        return found

    def _exports(self, node: Node) -> Iterator[tuple[str, str]]:
        """List the local names that a top-level statement exports, each with its public name if it gets one."""
        inner = _unwrapped(node)
        if node.type == "export_statement" and not node.child_by_field_name("source"):
            for part in children_of(inner, "export_specifier", "variable_declarator") or [inner]:
                yield self.field(part, "name"), self.field(part, "alias")
            yield from self._locals(inner, "")
            return
        for part in children_of(inner, "variable_declarator") if inner.type in _VARIABLES else [inner]:
            targets, value = self._assignment(part)
            for found in filter(None, map(_EXPORTS.fullmatch, targets)):
                yield from ((target, found[1] or "") for target in targets if not _EXPORTS.fullmatch(target))
                yield from self._locals(value, found[1] or "") if value else ()
                break

    def _locals(self, value: Node, public: str) -> Iterator[tuple[str, str]]:
        while _WRAPPER_CALL.fullmatch(self.field(value, "function")) and (
            arguments := value.children[-1].named_children
        ):
            value = arguments[0]
        value = value.child_by_field_name("constructor") or value
        if value.type == "identifier":
            yield self.text(value), public
        for part in value.named_children if value.type == "object" and not public else ():
            yield (
                self.field(part, "value") or self.text(part),
                self.field(part, "key").strip("'\"") if self._key(part) else "",
            )

    def _assignment(self, node: Node) -> tuple[list[str], Node | None]:
        """Split ``a = b = value`` into its targets and its value."""
        targets = []
        value: Node | None = node
        while value and value.type in ("variable_declarator", "assignment_expression"):
            targets.append(self.field(value, "name") or self.field(value, "left"))
            value = value.child_by_field_name("value") or value.child_by_field_name("right")
        return targets, value

    def _statement(self, node: Node, inner: Node, place: Place) -> Declaration | None:
        if inner.type == "assignment_expression":
            return self._assigned(inner) if place.owner == self.root else None
        is_ambient = place.owner.id in self._ambient or any(
            part.type == "ambient_declaration" for part in (node, *node.children[:2])
        )
        if is_ambient:
            self._ambient.add(node.id)
        if inner.type == "statement_block":
            return (
                Declaration((), None, [inner])
                if node.type == "ambient_declaration" and not children_of(node, "ERROR")
                else None
            )
        inner = next(iter(children_of(inner, "variable_declarator")), inner)
        name = self._key(inner)
        if node.type != "export_statement" and not (
            is_ambient and (place.owner.id in self._ambient or inner.type in _NAMESPACES)
        ):
            if not name or place.owner != self.root or name not in self._exported:
                return None
            name = self._exported[name]
        if inner.type == "variable_declarator":
            return self._valued((name,), end_before(inner, "="), self._assignment(inner)[1]) if name else None
        if node.type == "export_statement" and inner.type in ("object", "call_expression"):
            members = [inner] if inner.type == "object" else []
            return Declaration(("default",), end_before(node, inner.type, "="), members, Bare.DROPPED, prefix=())
        return self._definition((name or "default",), inner)

    def _assigned(self, node: Node) -> Declaration | None:
        """Describe an assignment to ``module.exports``, or to a property or the prototype of something exported."""
        targets, value = self._assignment(node)
        if value is None or not all(map(_DOTTED.fullmatch, targets)):
            return None
        first, *rest = (
            part
            for part in targets[0].removeprefix("module.").split(".")
            if part != "prototype" or targets[0].startswith(part)
        )
        if first != "exports" and first not in self._exported:
            return None
        name = tuple(rest) if first == "exports" else (self._exported[first], *rest)
        if value.type == "object" and not rest:
            return Declaration(name or ("module.exports",), end_before(node, "="), [value], Bare.DROPPED, prefix=name)
        own = self._key(value) if value.type in (*_FUNCTION_VALUES, "class") else ""
        return self._valued(name or (own or "module.exports",), end_before(node, "="), value, Bare.DROPPED)

    def _valued(self, name: Name, end: int, value: Node | None, bare: Bare = Bare.QUOTED) -> Declaration | None:
        """Describe a name with an initialiser, of which only the signature of a function or class is quoted."""
        if value and value.type in (*_FUNCTION_VALUES, "class"):
            return self._definition(name, value)
        return Declaration(name, end, bare=bare)

    def _definition(self, name: Name, node: Node) -> Declaration | None:
        if node.type in _FUNCTIONS:
            return Declaration(name, end_before(node, "statement_block", "=>"))
        if node.type == "type_alias_declaration":
            return self._typed(name, node, node.child_by_field_name("value"), Bare.QUOTED)
        body = node.child_by_field_name("body")
        return (
            Declaration(name, end_before(node, body.type), [body])
            if body and node.type in (*_TYPES, *_NAMESPACES)
            else None
        )

    def _typed(self, name: Name, node: Node, kind: Node | None, bare: Bare) -> Declaration:
        """Describe a type alias or property; object types with comments in them are read member by member."""
        objects = []
        pending = [kind] if kind and re.search(rb"/[*/]", self.source[kind.start_byte : kind.end_byte]) else []
        while pending:
            part = pending.pop()
            if part.type == "object_type":
                objects.append(part)
            elif part.type.endswith(("_type", "type_annotation", "type_arguments")):
                pending.extend(reversed(part.named_children))
        return Declaration(name, objects[0].start_byte + 1 if objects else node.end_byte, objects, bare)

    def _member(self, node: Node) -> Declaration | None:
        if any(self.text(word) != "public" for word in children_of(node, "accessibility_modifier")):
            return None
        if node.type in _NAMES:
            return Declaration((self.text(node),), node.end_byte, bare=Bare.LISTED)
        key = self._key(node)
        if not key and node.type not in ("call_signature", "construct_signature"):
            return None
        if node.type in _METHODS:
            return Declaration((key,) if key else (), end_before(node, "statement_block"))
        if node.type in ("property_signature", "index_signature"):
            return self._typed((key,), node, node.child_by_field_name("type"), Bare.LISTED)
        return self._valued((key,), end_before(node, "=", ":"), node.child_by_field_name("value"), Bare.LISTED)

    def _key(self, node: Node) -> str:
        """Return the name that a node declares; empty for patterns and computed names, except ``[Symbol.iterator]`` and
        its like.
        """
        key = (
            node.child_by_field_name("name") or node.child_by_field_name("property") or node.child_by_field_name("key")
        )
        text = self.text(key)
        return (
            text.strip("'\"")
            if key and (key.type.endswith(("identifier", "string")) or re.fullmatch(r"\[Symbol\.[A-Za-z]+\]", text))
            else ""
        )


class TypeScript(JavaScript):
    """Reader of a TypeScript module."""

    GRAMMAR = "typescript.language_typescript"


class Tsx(JavaScript):
    """Reader of a TypeScript module with JSX."""

    GRAMMAR = "typescript.language_tsx"


class DeclarationFile(TypeScript):
    """Reader of a ``.d.ts`` file, whose declarations are public without ``export``."""

    AMBIENT = True


def _unwrapped(node: Node) -> Node:
    """Return the declaration or expression behind ``export`` and ``declare``."""
    while node.type in _WRAPPERS and (
        inner := [child for child in node.named_children if child.type not in ("comment", "decorator")]
    ):
        node = inner[0]
    return node
