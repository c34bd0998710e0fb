"""Styled lines, and the widget that shows them. All text passes ``escaped`` here and is never parsed as markup."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache

from rich.cells import cell_len, chop_cells, set_cell_size
from rich.segment import Segment
from rich.style import Style
from textual.geometry import Region, Size
from textual.scroll_view import ScrollView
from textual.strip import Strip
from textual.widget import Widget

from mesh.base.printable import escaped

Span = tuple[str, str]
"""A text and its style, in Rich's words; ``accent`` is the colour of that setting."""
Line = tuple[Span, ...]


def width_of_line(line: Iterable[Span]) -> int:
    """Return the columns that a line takes on the screen."""
    return sum(cell_len(escaped(text)) for text, _ in line)


def diff_style(line: str) -> str:
    """Return the style of a line of a diff."""
    return "bold" if line.startswith("--- /") else {"+": "green", "-": "red", "@": "cyan"}.get(line[:1], "")


def clipped(line: Iterable[Span], columns: int) -> Line:
    """Cut a line to a width, with an ellipsis where something is left out."""
    spans = [(escaped(text), style) for text, style in line if text]
    if width_of_line(spans) <= columns:
        return tuple(spans)
    kept: list[Span] = []
    for text, style in spans if columns > 0 else ():
        if cell_len(text) >= columns:
            return (*kept, (set_cell_size(text, columns - 1) + "…", style))
        kept.append((text, style))
        columns -= cell_len(text)
    return tuple(kept)


def spread(left: Iterable[Span], right: Iterable[Span], columns: int) -> Line:
    """Put two parts at the ends of a line; the left one gives way."""
    right = clipped(right, columns)
    left = clipped(left, columns - width_of_line(right) - bool(right))
    return (*left, (" " * (columns - width_of_line((*left, *right))), ""), *right)


def folded(text: str, columns: int) -> list[str]:
    """Break a text into lines, between words where possible, without dropping a character."""
    lines: list[str] = []
    for paragraph in text.expandtabs(4).split("\n"):
        rest = escaped(paragraph)
        while cell_len(rest) > max(2, columns):
            piece = chop_cells(rest[: 8 * max(2, columns)], max(2, columns))[0] or rest[0]
            head, space, _ = piece.rpartition(" ")
            lines.append(head + space if head.strip() else piece)
            rest = rest[len(lines[-1]) :]
        lines.append(rest)
    return lines


def folded_lines(text: str, columns: int, style: str = "") -> list[Line]:
    """Fold a text into lines of one style."""
    return [((part, style),) for part in folded(text, columns)]


@lru_cache(64)
def _style(words: str, accent: str) -> Style:
    return Style.parse(words.replace("accent", accent or "blue"))


def strip_of(line: Line, base: Style, accent: str) -> Strip:
    """Convert a line for Textual."""
    return Strip([Segment(escaped(text), base + _style(style, accent)) for text, style in line])


def accent_of(widget: Widget) -> str:
    """Return the setting ``tui.accent``; empty if the user has chosen none."""
    options = getattr(widget.app, "options", None)
    return options.accent if options else ""


def border_colour(accent: str) -> str:
    """Return the accent, or else a colour of the terminal, in Textual's words."""
    return accent if accent.startswith("#") else f"ansi_{accent or 'blue'}"


class LinesView(ScrollView, can_focus=False, inherit_bindings=False):
    """Shows lines, and draws only those again that have changed."""

    ALLOW_SELECT = False
    DEFAULT_CSS = "LinesView { overflow: hidden auto; scrollbar-size: 0 0; }"

    def __init__(self, *, id: str | None = None) -> None:
        super().__init__(id=id)
        self.lines: Sequence[Line] = ()
        self._base, self._accent = Style.null(), ""

    def show(self, lines: Sequence[Line]) -> None:
        """Replace the lines."""
        old, self.lines = self.lines, lines
        if len(old) != len(lines):
            self.virtual_size = Size(0, len(lines))
            self.refresh()
            return
        top = self.scroll_offset.y
        for y, (before, after) in enumerate(zip(old[top : top + self.size.height], lines[top:], strict=False)):
            if before != after:
                self.refresh(Region(0, y, self.size.width, 1))

    def render_lines(self, crop: Region) -> list[Strip]:
        """Draw a part; the widget's style is looked up once, which takes longer than a line does."""
        self._base, self._accent = self.rich_style, accent_of(self)
        return super().render_lines(crop)

    def render_line(self, y: int) -> Strip:
        """Draw one visible line."""
        at, base = y + self.scroll_offset.y, self._base
        return strip_of(self.lines[at] if at < len(self.lines) else (), base, self._accent).adjust_cell_length(
            self.size.width, base
        )
