"""Walk over the declarations of a syntax tree, shared by the languages.

The walk enters only the lists of members that a language names, so it never sees the inside of a function. A signature
ends before the first code in it. A declaration is left out if a syntax error touches its signature or its position.
"""

from __future__ import annotations

import abc
import itertools
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar

from tree_sitter import Node

from query.indexing.extract.code.comments import before_notes, hides, is_noise
from query.indexing.extract.code.parser import BoundedParser, trusted_end
from query.indexing.extract.code.symbols import NESTING_MAX, Bare, Name, Symbol, Unparsable
from query.search.spans import HEADING_CHARS_MAX, Range

COMMENTS = frozenset({"comment", "line_comment", "block_comment", "multiline_comment", "documentation_comment"})
INDENT_BYTES_MAX = 200
"""Indentation of a declaration or comment; one that stands further right does not count as the start of a line."""
_DEPRECATION = re.compile(rb"(?:@|#?\[)\\?(?:Obsolete|Deprecated|available)\((?>[^()\"]|\"[^\"]*+\")*+\)\]?")


@dataclass(frozen=True, slots=True)
class Declaration:
    """A language's description of one public node.

    Attributes:
        name: Its name, relative to the enclosing declaration.
        end: End of its signature; None if it only holds members.
        members: Nodes whose children are declarations.
        bare: Its treatment if it has no documentation.
        start: Start of its signature, if that is not the start of the node.
        doc: Documentation that follows the signature.
        prefix: Name that qualifies its members, if that is not ``name``.
    """

    name: Name
    end: int | None
    members: Sequence[Node] = ()
    bare: Bare = Bare.QUOTED
    start: int | None = None
    doc: Range | None = None
    prefix: Name | None = None


@dataclass(frozen=True, slots=True)
class Place:
    """Surroundings of a node: its owner, the attributes and comments before it, and the next named node."""

    owner: Node
    attributes: Sequence[Node]
    following: Node | None
    comments: Sequence[Node] = ()


class Reader(abc.ABC):
    """Reader of one file; a language fills in the table and describes its nodes.

    Attributes:
        GRAMMAR: The grammar, as :meth:`BoundedParser.parse` names it.
        DOC: Matches the start of a doc comment.
        DOC_LINE_ENDS_MAX: Line ends between a doc comment and its declaration.
        ATTRIBUTES: Types of nodes that stand between a doc comment and its declaration.
        CODE: Types of nodes at which a signature is cut off.
        CODE_HINT: Matches in every signature that has such a node; others are not searched.
        INDENTED: Indentation is checked even in a file without syntax errors.
    """

    GRAMMAR: ClassVar[str]
    DOC: ClassVar[re.Pattern[bytes]] = re.compile(rb"/\*\*(?![*/])")
    DOC_LINE_ENDS_MAX: ClassVar[int] = 2
    ATTRIBUTES: ClassVar[frozenset[str]] = frozenset()
    CODE: ClassVar[frozenset[str]]
    CODE_HINT: ClassVar[re.Pattern[bytes]]
    INDENTED: ClassVar[bool] = False

    def __init__(self, source: bytes) -> None:
        self.source = source
        self.root = BoundedParser().parse(self.GRAMMAR, source)
        self._damaged = self.root.has_error
        self._end = trusted_end(self.root, source) if self._damaged else len(source)

    @abc.abstractmethod
    def declare(self, node: Node, place: Place) -> Declaration | None:
        """Describe a node; None if it is private, a test or no declaration."""

    def nodes(self, block: Node) -> list[Node]:
        """List the members of a block with their comments."""
        return block.named_children

    def overview(self, nodes: list[Node], owner: Node) -> Iterator[tuple[Name, Range]]:
        """List the documentation among a list of members that belongs to none of them, such as a module's."""
        return iter(())

    def is_hidden(self, nodes: list[Node]) -> bool:
        """Return whether a list of members declares itself private."""
        return False

    def is_quotable(self, attribute: Node) -> bool:
        """Return whether an attribute holds no code, so that a span can reach across it."""
        return False

    def is_harmless(self, damaged: Node) -> bool:
        """Return whether a node of a signature can be quoted although the grammar finds an error in it."""
        return False

    def symbols(self) -> Iterator[Symbol]:
        """List the public symbols.

        Raises:
            Unparsable: The file has syntax errors, and they leave no symbol.
        """
        found = False
        for symbol in self._members(self.root, self.root, (), 0):
            if all(part[1] <= self._end for part in (symbol.head, symbol.doc) if part):
                found = True
                yield symbol
        if self._damaged and not found:
            raise Unparsable

    def text(self, node: Node | None) -> str:
        """Return the text of a name, cut to the length of a heading; empty for None."""
        if node is None:
            return ""
        return self.source[node.start_byte : min(node.end_byte, node.start_byte + 4 * HEADING_CHARS_MAX)].decode(
            errors="ignore"
        )

    def field(self, node: Node, name: str) -> str:
        """Return the text of a node's field; empty if it has none."""
        return self.text(node.child_by_field_name(name))

    def start_after(self, node: Node, modifiers: Sequence[Node]) -> int:
        """Return the start of a signature: after its last attribute with arguments, which may hold a query or a value.

        A notice of deprecation stays, and no comment among the modifiers does.
        """
        rest = [part for part in node.children if modifiers and part.start_byte >= modifiers[-1].end_byte]
        start = node.start_byte
        for part, following in itertools.pairwise([*modifiers, *rest]):
            text = self.source[part.start_byte : part.end_byte]
            if part.is_extra or part.type in (*COMMENTS, "#"):
                start = following.start_byte
            elif part.start_byte >= modifiers[-1].end_byte:
                break
            elif self.source[part.end_byte : following.start_byte].strip() or (
                text.startswith((b"@", b"[", b"#[")) and b"(" in text and not _DEPRECATION.fullmatch(text)
            ):
                start = following.start_byte
        return start

    def indent(self, node: Node) -> int | None:
        """Return the indentation of a node; None if it is not the first on its line."""
        start = node.start_byte
        lead = self.source[max(0, start - INDENT_BYTES_MAX) : start].rpartition(b"\n")[2]
        return None if lead.strip() or len(lead) == INDENT_BYTES_MAX else len(lead.rpartition(b"\f")[2])

    def _members(self, block: Node, owner: Node, scope: Name, depth: int) -> Iterator[Symbol]:
        nodes = self.nodes(block)
        if self.is_hidden(nodes):
            return
        overview = {doc: name for name, doc in self.overview(nodes, owner)}
        yield from (Symbol((*scope, *name), None, doc) for doc, name in overview.items())
        for node, lead, following in self._candidates(nodes, depth):
            attributes = [part for part in lead if part.type in self.ATTRIBUTES]
            comments = [part for part in lead if part.type in COMMENTS]
            found = self.declare(node, Place(owner, attributes, following, comments))
            if found is None:
                continue
            doc = self._doc(lead, node)
            if doc and hides(self.source, doc):
                continue
            if found.end is not None:
                doc = None if doc is None or doc in overview or is_noise(self.source, doc) else doc
                head = self._head(node, found, found.end, lead, doc)
                if head is None:
                    continue
                yield Symbol((*scope, *found.name), head, doc or found.doc, found.bare)
            for members in found.members if depth < NESTING_MAX else ():
                yield from self._members(
                    members, node, (*scope, *(found.name if found.prefix is None else found.prefix)), depth + 1
                )

    def _candidates(self, nodes: list[Node], depth: int) -> Iterator[tuple[Node, list[Node], Node | None]]:
        """List the nodes that are surely members, each with the comments and attributes before it and the next node."""
        lead: list[Node] = []
        column = next((self.indent(node) for node in nodes if node.type not in COMMENTS), None) if depth else 0
        unfinished = False
        for node, following in zip(nodes, [*nodes[1:], None], strict=False):
            if node.type in COMMENTS or node.type in self.ATTRIBUTES:
                if not self.INDENTED or self.indent(node) == column:
                    lead.append(node)
                continue
            if node.start_byte >= self._end:
                return
            if not (self._damaged or self.INDENTED) or (not unfinished and self.indent(node) == column):
                yield node, lead, following
            unfinished = node.has_error and not self.INDENTED and self.source[node.end_byte - 1] not in b"};"
            lead = []

    def _doc(self, lead: list[Node], node: Node) -> Range | None:
        """Find the last block comment, or run of line comments, that documents a node."""
        doc: Range | None = None
        edge = node.start_byte
        for part in reversed(lead):
            start, end = part.byte_range
            if self.source.count(b"\n", end - 1, edge) > self.DOC_LINE_ENDS_MAX:
                break
            is_block = self.source.startswith(b"/*", start)
            if self.DOC.match(self.source, start) and (self.indent(part) is not None or self.source[end:edge] == b" "):
                if is_block:
                    return doc or (start, end)
                doc = (start, doc[1] if doc else end)
            elif doc and not (part.type in self.ATTRIBUTES and self.is_quotable(part)):
                break
            edge = start
        return doc

    def _head(self, node: Node, found: Declaration, end: int, lead: list[Node], doc: Range | None) -> Range | None:
        """Return the range of a signature, up to the first code in it; None if it has a syntax error."""
        start = node.start_byte if found.start is None else found.start
        # An error between the signature and the members may hide the start of a function, whose body they then are.
        reach = max(end, found.members[0].start_byte) if found.members else end
        pending = [node] if node.has_error or self.CODE_HINT.search(self.source, start, end) else []
        while pending:
            part = pending.pop()
            if part.is_error or (part.is_missing and part.type != ";"):
                return None
            if part.type in self.CODE and part.is_named and start <= part.start_byte < end and part.end_byte <= reach:
                end = start + len(self.source[start : part.start_byte].rstrip(b" \t\r\n="))
            elif not (part.has_error and self.is_harmless(part)):
                pending.extend(child for child in reversed(part.children) if child.start_byte < reach)
        between = [part for part in lead if doc and part.start_byte >= doc[1]]
        if (
            between
            and start == node.start_byte
            and all(not part.has_error and self.is_quotable(part) for part in between)
        ):
            start = between[0].start_byte
        return before_notes(self.source, (start, end))


def end_before(node: Node, *types: str) -> int:
    """Return the end of a node's text before its first child of one of these types, without trailing comments."""
    end = node.start_byte
    for child in node.children:
        if child.type in types:
            break
        if child.type not in COMMENTS:
            end = child.end_byte
    return end


def end_before_private(parameters: Node, is_private: Callable[[Node], bool]) -> int | None:
    """Return the end of a signature before the comment or value of a parameter that is also a private property."""
    end, has_comment = parameters.start_byte, False
    for child in parameters.children:
        if is_private(child) and (has_comment or children_of(child, "=")):
            return end if has_comment else end_before(child, "=")
        has_comment = child.type in COMMENTS
        end = end if has_comment else child.end_byte
    return None


def modifiers_of(node: Node) -> list[Node]:
    """List the keywords and attributes in a node's ``modifiers``."""
    return [word for group in children_of(node, "modifiers") for word in group.children]


def children_of(node: Node, *types: str) -> list[Node]:
    """List the children of a node that have one of these types."""
    return [child for child in node.children if child.type in types]
