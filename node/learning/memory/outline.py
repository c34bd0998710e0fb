"""The outline of a Markdown text: which heading, paragraph or list item each line belongs to. No I/O.

It is looser than CommonMark, because it follows the meaning: a label such as ``Never:`` counts as a heading, and the
first line of a paragraph or table owns the lines below it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from difflib import SequenceMatcher
from typing import Literal

_DEPTH = 32
_LABEL_LEVEL, _BODY_LEVEL = 7, 8
_HEADING = re.compile(r" ?(#{1,6})(?:\s|$)")
_UNDERLINE = re.compile(r"(={2,}|-{2,})\s*")
_LABEL = re.compile(r"\S.*[:\uff1a][*_]{0,2}|\*\*[^*]+\*\*")
_ITEM = re.compile(r"\s*(?:[-*+]|\d{1,9}[.)])(?:\s|$)|\[")  # An index may list links without bullets.
_FENCE = re.compile(r"\s*((?>`{3,})(?!.*`)|~{3,})")

Kind = Literal["heading", "item", "text", "verbatim"]
Context = tuple[str, ...]
"""The texts of the blocks around a line, from the outermost heading to its own block."""


@dataclass(slots=True, eq=False)
class Block:
    """One line, or lines that are never split: fenced code, a comment, front matter, an underlined heading.

    Attributes:
        lines: Its line numbers, from 0.
        gap: Those of the blank lines before it.
        level: 1 to 6 for a heading, then labels, then everything else.
        is_first: It is its parent's first child.
    """

    kind: Kind
    lines: range
    gap: range
    level: int = _BODY_LEVEL
    indent: int = 0
    context: Context = ()
    is_first: bool = False
    children: list[Block] = field(default_factory=list)

    def walk(self) -> Iterator[Block]:
        """Yield all blocks below this one, in the order of the text."""
        for child in self.children:
            yield child
            yield from child.walk()


def outline_of(lines: Sequence[str]) -> Block:
    """Parse lines into a tree, and return its root."""
    stack = [Block("heading", range(0), range(0), level=0)]
    end = 0
    for at, line in enumerate(lines):
        if at < end or not line.strip():
            continue
        kind, level, stop = _classify(lines, at)
        wide = line.expandtabs(4)
        block = Block(kind, range(at, stop), range(end, at), level, len(wide) - len(wide.lstrip()))
        while len(stack) > _DEPTH or not _owns(stack[-1], block):
            stack.pop()
        parent, end = stack[-1], stop
        block.context = (*parent.context, "\n".join(lines[at:stop]))
        block.is_first = not parent.children
        parent.children.append(block)
        if kind in ("heading", "item") or (kind == "text" and parent.kind == "heading"):
            stack.append(block)
    return stack[0]


def _classify(lines: Sequence[str], at: int) -> tuple[Kind, int, int]:
    """Return the kind, the level and the end of the block that starts at a line."""
    line, later = lines[at], range(at + 1, len(lines))
    if fence := _FENCE.match(line):
        closing = rf"^\s*{fence[1]}+\s*$"
    elif at == 0 and line == "---":
        closing = "^---$"
    elif line.startswith("<!--") and "-->" not in line:
        closing = "-->"
    else:
        closing = ""
    if closing:
        return "verbatim", _BODY_LEVEL, next((one + 1 for one in later if re.search(closing, lines[one])), len(lines))
    if heading := _HEADING.match(line):
        return "heading", len(heading[1]), at + 1
    if _ITEM.match(line):
        return "item", _BODY_LEVEL, at + 1
    if later and _UNDERLINE.fullmatch(lines[at + 1]):
        return "heading", 1 if lines[at + 1][0] == "=" else 2, at + 2
    if _LABEL.fullmatch(line.rstrip()):
        return "heading", _LABEL_LEVEL, at + 1
    return "text", _BODY_LEVEL, at + 1


def _owns(parent: Block, block: Block) -> bool:
    if "heading" in (parent.kind, block.kind):
        return parent.level < block.level
    return block.indent > parent.indent or (parent.kind == "text" and not block.gap)


def contexts_of(lines: Sequence[str]) -> list[Context]:
    """Return the context of each line; that of a blank line between blocks is empty."""
    found: list[Context] = [()] * len(lines)
    for block in outline_of(lines).walk():
        for at in block.lines:
            found[at] = block.context
    return found


def unchanged_lines(old: Sequence[str], new: Sequence[str]) -> dict[int, int]:
    """Map the numbers of the lines that an edit kept to their old numbers, in rising order.

    Lines are first matched with their context, so that an equal line under another heading is not mistaken for one.
    The rest may have got another heading, but not another paragraph or list item.
    """
    before, after = (list(zip(lines, contexts_of(lines), strict=True)) for lines in (old, new))
    was_in, is_in = _with_owners(old), _with_owners(new)
    kept: dict[int, int] = {}
    for tag, old_at, old_end, new_at, new_end in SequenceMatcher(None, before, after).get_opcodes():
        if tag == "equal":
            kept.update(zip(range(new_at, new_end), range(old_at, old_end), strict=True))
            continue
        for was, at, size in SequenceMatcher(None, was_in[old_at:old_end], is_in[new_at:new_end]).get_matching_blocks():
            kept.update({new_at + at + step: old_at + was + step for step in range(size)})
    return kept


def _with_owners(lines: Sequence[str]) -> list[tuple[str, ...]]:
    """Put the first lines of the paragraph and list items around it before each line."""
    found: list[tuple[str, ...]] = [(line,) for line in lines]
    for block in outline_of(lines).walk():
        if block.kind != "heading":
            for at in (at for child in block.children for at in child.lines):
                found[at] = (*found[block.lines[0]], lines[at])
    return found
