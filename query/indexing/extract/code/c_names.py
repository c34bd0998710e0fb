"""Recognition of one C or C++ declaration by tree-sitter, with and without the macros that decorate it."""

from __future__ import annotations

import re
from collections.abc import Iterator

from tree_sitter import Node

from query.indexing.extract.code.parser import BoundedParser

ARGUMENTS = rb"\((?>[^()]++|\((?>[^()]++|\((?>[^()]++|\([^()]*+\))*+\))*+\))*+\)"
MACRO = rb"\b(?:_*+[A-Z][A-Z0-9_]++|__\w++|_?[A-Z][a-z]++_?[A-Z]{3}[A-Z0-9_]*+)\b"
_MACRO_WORD = re.compile(MACRO + rb"(?!\s*+(?:\((?!\s*\*)|::|<))")
_MACRO_USE = re.compile(rb"%b(?!::|<)(?:\s*+(?!\(\s*\*)%b)?" % (MACRO, ARGUMENTS))
_PROTOTYPE_MACRO = re.compile(rb"\b(?:OF|Z_ARG|__P|PARAMS)\s*+\((%b)\)" % ARGUMENTS)
_BRACKETED_NAME = re.compile(rb"([ *])\((\w++)\)(?= ?\()")
_WRAPPED = re.compile(rb"[\w *]{0,60}?%b ?\((?:[^(),]*+,){0,2}[ *]*+([a-z]\w*+) ?, ?\([A-Za-z]" % MACRO)
"""A prototype inside a macro, as in ``EXPORT(int, name, (int a))``."""
_WORDS_BEFORE_NAME = re.compile(rb"[\w *&]{1,200}[ *&]([A-Za-z]\w*) ?\((?:void\)|\w+[ *&]+\w)")
"""A prototype among macros in lower case, as in ``lib_api int name(int a) lib_nothrow``."""
_PARAMETERS = re.compile(rb"(?!\(\s*+[\w\s]*\*\s*\w+\s*\)\s*\()%b" % ARGUMENTS)
_DECLARATIONS = (
    "declaration",
    "field_declaration",
    "type_definition",
    "alias_declaration",
    "function_definition",
    "concept_definition",
)
_NAMES = ("identifier", "field_identifier", "type_identifier", "destructor_name", "operator_name", "primitive_type")
_NEVER = re.compile(
    rb"\s*(?:return|else|goto|case|do|if|while|for|switch|throw|delete|friend|static_assert|extern\s+template)\b"
)


def declared(parser: BoundedParser, head: bytes, owner: str) -> tuple[str, bool] | None:
    """Return the name that a declaration introduces, and whether it is that of a function or type.

    Args:
        parser: The file's parser.
        head: The declaration without comments, initialiser, body and semicolon.
        owner: Name of the class whose member it is, or empty.

    Returns:
        None unless one reading parses without an error. Also None for a qualified name: a member that is defined
        outside its class may be private.
    """
    if _NEVER.match(head):
        return None
    for grammar, reading in _readings(head):
        text = b"struct S{%b;};" % reading if owner else reading + b";"
        root = parser.parse(grammar, text)
        if root.has_error or not root.child_count:
            continue
        members = root.children[0].child_by_field_name("body") if owner else root
        if members and members.named_child_count == 1 and (found := _name(members.named_children[0], text, owner)):
            return found if found[0] else None
    return None


def _readings(head: bytes) -> Iterator[tuple[str, bytes]]:
    """List ways to read a declaration: without macros, as written, and with a type in place of a macro that
    wraps it.
    """
    if wrapped := _WRAPPED.match(head):
        yield "cpp", b"int %b()" % wrapped[1]
    head = _BRACKETED_NAME.sub(rb"\1 \2", _PROTOTYPE_MACRO.sub(rb"\1", head)) if head.count(b"(") > 1 else head
    plain = _PARAMETERS.sub(b"()", _MACRO_USE.sub(b" ", head))
    yield "cpp", plain
    yield "cpp", head
    if _MACRO_USE.search(head):
        for reading in (plain, _PARAMETERS.sub(b"()", _MACRO_WORD.sub(b" ", head))):
            yield "cpp", reading
            if not _MACRO_USE.fullmatch(head.strip()):
                yield "cpp", re.sub(rb"^(\s*(?:typedef\b)?)", rb"\1 int ", reading)
    yield "c", head
    if words := _WORDS_BEFORE_NAME.match(head):
        yield "cpp", b"int %b()" % words[1]


def _name(node: Node, text: bytes, owner: str) -> tuple[str, bool] | None:
    while node.type == "template_declaration":
        node = node.named_children[-1]
    if node.type not in _DECLARATIONS:
        return None
    is_signature = node.type not in ("declaration", "field_declaration")
    part = node.child_by_field_name("declarator") or node.child_by_field_name("name")
    while part and part.type.endswith("declarator") and part.named_child_count:
        is_signature = is_signature or part.type == "function_declarator"
        part = (
            part.child_by_field_name("declarator")
            or part.named_children[0 if part.type == "attributed_declarator" else -1]
        )
    if part is None or (part.type == "primitive_type" and not text.endswith(b"_t", 0, part.end_byte)):
        return None
    name = text[part.start_byte : part.end_byte].decode(errors="ignore")
    if part.type == "operator_cast":
        return name.partition("(")[0].strip(), True
    if part.type not in _NAMES:
        return "", False
    has_type = node.child_by_field_name("type") or node.type == "concept_definition"
    return (name, is_signature) if has_type or name.lstrip("~") == owner else None
