"""Layout of a tree as boxes and lines, from left to right. A first child stands beside its parent, so that both are
seen together.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from node.cli.tui.lines import Line, Span, clipped, spread, width_of_line

BOX_ROWS = 3
LABEL_COLUMNS = 28
"""Width of a label; a longer one is cut."""
_FRAME, _GAP = 4, 3


class Node(NamedTuple):
    """A box; one whose parent is not among the earlier nodes is a root."""

    key: str
    parent: str | None
    label: Line


class Box(NamedTuple):
    """The cells that a node covers, in the order of Textual's ``Region``."""

    x: int
    y: int
    width: int
    height: int = BOX_ROWS


class Graph(NamedTuple):
    """A drawing, and the place of each node in it."""

    lines: list[Line]
    boxes: dict[str, Box]


def draw_graph(nodes: Sequence[Node], chosen: str | None, label_columns: int = LABEL_COLUMNS) -> Graph:
    """Draw nodes that are given depth first; the chosen one has a heavy frame, which shows without colour too."""
    places: dict[str, tuple[int, int]] = {}
    children: dict[str | None, list[int]] = {}
    bands: list[dict[int, Node]] = []
    widths: dict[int, int] = {}
    for node in nodes:
        depth = places[node.parent][0] + 1 if node.parent in places else 0
        if not depth or node.parent in children:
            bands.append({})
        places[node.key] = depth, len(bands) - 1
        children.setdefault(node.parent, []).append(len(bands) - 1)
        bands[-1][depth] = node._replace(label=clipped(node.label, label_columns))
        widths[depth] = max(widths.get(depth, 0), width_of_line(bands[-1][depth].label) + _FRAME)
    lines: list[Line] = []
    above: dict[int, Node] = {}
    for at, band in enumerate(bands):
        above |= band
        cells: list[Sequence[Line]] = []
        for depth in range(max(band) + 1):
            below = children.get(above[depth].key, [])
            cells.append(
                tuple(_box(band.get(depth), widths[depth], chosen, has_parent=depth > 0, has_children=bool(below)))
            )
            cells.append([((text, "dim"),) for text in _links(at, below)])
        lines += [tuple(span for cell in cells for span in cell[row]) for row in range(BOX_ROWS)]
    lefts = [sum(widths[before] + _GAP for before in range(depth)) for depth in range(len(widths))]
    return Graph(
        lines, {key: Box(lefts[depth], BOX_ROWS * band, widths[depth]) for key, (depth, band) in places.items()}
    )


def _box(node: Node | None, width: int, chosen: str | None, *, has_parent: bool, has_children: bool) -> Iterator[Line]:
    if node is None:
        yield from [((" " * width, ""),)] * BOX_ROWS
        return
    (top, sides, bottom), style = (
        (("┏━┓", "┃┨┠", "┗━┛"), "bold accent") if node.key == chosen else (("╭─╮", "│┤├", "╰─╯"), "dim")
    )
    left: Span = (f"{sides[has_parent]} ", style)
    yield ((top[0] + top[1] * (width - 2) + top[2], style),)
    yield (left, *spread(node.label, (), width - _FRAME), (f" {sides[2 * has_children]}", style))
    yield ((bottom[0] + bottom[1] * (width - 2) + bottom[2], style),)


def _links(band: int, children: Sequence[int]) -> tuple[str, str, str]:
    """Return the three rows of lines to the right of a column, given the bands of the children of its latest node."""
    if not children or band > children[-1]:
        return "   ", "   ", "   "
    more = " │ " if band < children[-1] else "   "
    if band == children[0]:
        return "   ", "─┬─" if band < children[-1] else "───", more
    return " │ ", " │ " if band not in children else " ├─" if band < children[-1] else " ╰─", more
