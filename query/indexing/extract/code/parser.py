"""Parsing by tree-sitter within a budget, and the part of a tree with syntax errors that can be trusted."""

from __future__ import annotations

import functools
import importlib
import re
import time

from tree_sitter import Language, Node, Parser

from query.indexing.extract.code.symbols import Unparsable

STEPS_MAX = 6_000
"""Progress reports of the parser for one file, each after 100 operations; bounds the memory of the tree."""
READS_MAX = 40_000
"""Chunks that the lexer may fetch for one file; bounds input that makes it scan the same text again and again."""
CPU_S_MAX = 5.0
"""Processor time for one file. The counts above give the same result on every machine; this catches what they miss."""
_CHUNK_BYTES = 2_048
_DELIMITER = re.compile(rb"[{}\"'`]|/\*")


@functools.cache
def _language(grammar: str) -> Language:
    package, _, function = grammar.partition(".")
    return Language(getattr(importlib.import_module(f"tree_sitter_{package}"), function or "language")())


class BoundedParser:
    """Parser for one file; all its calls share one budget."""

    def __init__(self) -> None:
        self._parser = Parser()
        self._steps = self._reads = 0
        self._deadline_s = time.thread_time() + CPU_S_MAX

    def parse(self, grammar: str, source: bytes) -> Node:
        """Return the root of the syntax tree.

        Args:
            grammar: Name of the grammar's package after ``tree_sitter_``, and after a dot its function if it has
                several.
            source: The text.

        Raises:
            Unparsable: The budget is spent.
        """

        def read(offset: int, _point: object) -> bytes:
            self._reads += 1
            return source[offset : offset + _CHUNK_BYTES] if self._reads <= READS_MAX else b""

        self._parser.language = _language(grammar)
        try:
            tree = self._parser.parse(read, progress_callback=self._is_spent)
        except ValueError as error:
            raise Unparsable from error
        if self._reads > READS_MAX:
            raise Unparsable
        return tree.root_node

    def _is_spent(self, _offset: int, _has_error: bool) -> bool:
        self._steps += 1
        return self._steps > STEPS_MAX or time.thread_time() > self._deadline_s


def trusted_end(root: Node, source: bytes) -> int:
    """Find the position up to which the nesting of a tree is that of the text.

    Error recovery skips and invents tokens. Once it has done so with a brace or a quote, statements of a body can
    appear as declarations. A surplus closing brace puts the text before it in doubt too, and gives 0.
    """
    pending = [root]
    while pending:
        node = pending.pop()
        if node.is_missing and (node.type == "string_end" or _DELIMITER.search(node.type.encode())):
            return node.start_byte
        if node.is_error and (end := _unbalanced(node, source)) is not None:
            return end
        pending.extend(child for child in reversed(node.children) if child.has_error or child.is_error)
    return len(source)


def _unbalanced(error: Node, source: bytes) -> int | None:
    depth = 0
    for token in error.children or [error]:
        if token.child_count or token.type.endswith(("comment", "literal")):
            continue
        for mark in _DELIMITER.findall(source, token.start_byte, token.end_byte):
            if mark not in b"{}":
                return error.start_byte
            depth += 1 if mark == b"{" else -1
            if depth < 0:
                return 0
    return error.start_byte if depth else None
