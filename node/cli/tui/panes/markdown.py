"""Formats an agent's Markdown as styled lines. Links, images, HTML and entities stay as they were typed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache

from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode
from rich.text import Text

from node.cli.console import shown
from node.cli.tui.panes.line_view import BOLD, CYAN, DIM, Line, diff_style

MARGIN = "  "
"""Stands before each row, so that none can pass for a heading of the screen."""
NESTING_MAX = 16
"""Depth of quotes, lists and emphasis; a text with more is shown as it was typed."""
_STYLES = {"strong": BOLD, "em": "italic", "code_inline": CYAN}
_PARSER = MarkdownIt("zero", {"maxNesting": 2 * NESTING_MAX}).enable(
    ["heading", "list", "blockquote", "fence", "code", "hr", "table", "emphasis", "backticks", "newline"]
)


@lru_cache(512)
def markdown_lines(text: str, columns: int) -> tuple[Line, ...]:
    """Format a text; the width decides only how tables are laid out."""
    tokens = _PARSER.parse(text)
    if any(one.level > NESTING_MAX for token in tokens for one in (token, *(token.children or ()))):
        return tuple(Line(line, head=MARGIN) for line in text.splitlines())
    return tuple(_behind(MARGIN, MARGIN, _blocks(SyntaxTreeNode(tokens), columns - len(MARGIN))))


def _behind(first: str, further: str, lines: Sequence[Line]) -> Iterator[Line]:
    for at, line in enumerate(lines):
        yield line._replace(head=(further if at else first) + line.head, hang=further + (line.hang or ""))


def _blocks(parent: SyntaxTreeNode, columns: int) -> list[Line]:
    """Format blocks, with an empty line between them except inside a list."""
    gap = [] if parent.type == "list_item" else [Line()]
    return [line for child in parent.children for line in (*gap, *_block(child, columns))][len(gap) :]


def _block(node: SyntaxTreeNode, columns: int) -> Iterator[Line]:
    if node.type in ("paragraph", "heading"):
        style = f"{BOLD} underline" if node.type == "heading" else ""
        yield from (_line(text, style) for text in _inline(node).split("\n", allow_blank=True))
    elif node.type in ("fence", "code_block"):
        for code in node.content.removesuffix("\n").split("\n"):
            yield Line(code, diff_style(code) if node.info == "diff" else CYAN, "  ", "↪ ")
    elif node.type in ("bullet_list", "ordered_list"):
        for item in node.children:
            mark = f"{item.info}{item.markup} " if item.info else "• "
            yield from _behind(mark, " " * len(mark), _blocks(item, columns - len(mark)) or [Line()])
    elif node.type == "blockquote":
        yield from _behind("│ ", "│ ", _blocks(node, columns - 2))
    elif node.type == "table":
        yield from _table(
            [[_inline(cell) for cell in row.children] for part in node.children for row in part.children], columns
        )
    else:
        yield Line("───", DIM)


def _inline(parent: SyntaxTreeNode) -> Text:
    text = Text()
    for node in parent.children:
        start = len(text)
        if node.type in ("softbreak", "hardbreak"):
            text.append("\n")
        elif node.type in ("text", "code_inline"):
            text.append(shown(node.content.expandtabs(4)))
        elif node.markup.startswith("_"):  # More often part of a name, as in __init__.py, than emphasis.
            text.append(node.markup).append_text(_inline(node)).append(node.markup)
            continue
        else:
            text.append_text(_inline(node))
        if node.type in _STYLES:
            text.stylize(_STYLES[node.type], start)
    return text


def _line(text: Text, style: str = "") -> Line:
    return Line(text.plain, style, spans=tuple(text.spans))


def _table(rows: Sequence[Sequence[Text]], columns: int) -> Iterator[Line]:
    """Align the cells; if they are too wide for that, each gets a line behind its heading."""
    widths = [max(cell.cell_len for cell in column) for column in zip(*rows, strict=True)]
    if len(rows) == 1 or sum(widths) + 2 * (len(widths) - 1) <= columns:
        for at, row in enumerate(rows):
            text = Text("  ").join(
                cell + " " * (width - cell.cell_len) for cell, width in zip(row, widths, strict=True)
            )
            text.rstrip()
            yield _line(text, "" if at else BOLD)
        return
    for at, row in enumerate(rows[1:]):
        yield from [Line()] * bool(at)
        for head, cell in zip(rows[0], row, strict=True):
            if cell:
                yield _line(Text.assemble((f"{head.plain[:columns]}: " * bool(head), DIM), cell))
