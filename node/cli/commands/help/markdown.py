"""Lays out a page of the manual as plain text for a terminal. Code keeps its lines, so that it can be pasted."""

from __future__ import annotations

import textwrap
from collections.abc import Callable
from itertools import zip_longest

from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode

from node.cli.text_width import width_of, wrapped

CELL_COLUMNS_MIN = 30
"""Columns for the last cell of a table's rows; with fewer, the cells stand below each other."""

Target = Callable[[str], str]
"""Turns the address of a link into what a reader can type; empty if there is nothing."""


def render(text: str, columns: int, target: Target) -> str:
    """Return a page of Markdown as lines of a width."""
    return "\n".join(_blocks(SyntaxTreeNode(MarkdownIt().enable("table").parse(text)), columns, target))


def _blocks(parent: SyntaxTreeNode, columns: int, target: Target) -> list[str]:
    found = (_block(child, columns, target) for child in parent.children)
    return [line for block in found if any(block) for line in ("", *block)][1:]


def _block(node: SyntaxTreeNode, columns: int, target: Target) -> list[str]:
    match node.type:
        case "heading":
            lines = _folded(_inline(node, target), columns)
            return [*lines, ("=" if node.tag == "h1" else "-") * max(map(width_of, lines))]
        case "paragraph":
            return _folded(_inline(node, target), columns)
        case "fence" | "code_block":
            return [f"  {line}".rstrip() for line in node.content.splitlines()]
        case "bullet_list" | "ordered_list":
            return [
                f"{' ' * len(mark) if at else mark}{line}".rstrip()
                for item, mark in ((item, f"{item.info}{item.markup} ") for item in node.children)
                for at, line in enumerate(_blocks(item, columns - len(mark), target))
            ]
        case "table":
            rows = [row for part in node.children for row in part.children]
            return _table([[_inline(cell, target) for cell in row.children] for row in rows], columns)
    return _blocks(node, columns, target)


def _inline(node: SyntaxTreeNode, target: Target) -> str:
    inner = "".join(_inline(child, target) for child in node.children)
    match node.type:
        case "text":
            return node.content
        case "code_inline":
            return f"`{node.content}`"
        case "softbreak" | "hardbreak":
            return " "
        case "link" if (where := target(str(node.attrs["href"]))) not in ("", inner):
            return f"{inner} ({where})"
        case "image":
            return ""
    return inner


def _folded(text: str, columns: int) -> list[str]:
    """Break a text between words, and also inside a command that is wider than the page."""
    return [
        part
        for line in wrapped(text, columns, 0)
        for part in (textwrap.wrap(line, max(columns, 10), break_on_hyphens=False) or [""])
    ]


def _table(rows: list[list[str]], columns: int) -> list[str]:
    widths = [max(map(width_of, cells)) for cells in zip(*rows, strict=True)]
    left = columns - sum(width + 2 for width in widths[:-1])
    lines: list[str] = []
    if left < min(CELL_COLUMNS_MIN, widths[-1]):
        for first, *cells in rows[1:]:
            lines += _folded(first, columns)
            for head, cell in zip(rows[0][1:], cells, strict=True):
                lines += [f"    {line}" for line in _folded(f"{head}: {cell}" if head else cell, columns - 4) if cell]
        return lines
    for *cells, last in (rows[0], ["-" * width for width in (*widths[:-1], min(left, widths[-1]))], *rows[1:]):
        start = "".join(cell + " " * (width + 2 - width_of(cell)) for cell, width in zip(cells, widths, strict=False))
        pairs = zip_longest([start], _folded(last, left), fillvalue=" " * (columns - left))
        lines += [(before + line).rstrip() for before, line in pairs]
    return lines
