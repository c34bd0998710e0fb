"""Finds an agent's dialog in the picture of a terminal, since many dialogs fire no hook.

Copilot CLI and Gemini CLI draw it in a frame, at the end of the picture.

The others draw it in place of the input box: indented, with a mark before the selected choice and the keys below. Only
the agent itself writes in the first column, so no text in a dialog can pass for its upper edge and hide the rest.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass, field

from node.inbox.items.choices import Asked, Choice, Spans, as_lines
from node.terminals.picture.input_box import find_input_box
from node.terminals.picture.styles import plain

_BOX_MARK = "\u276f"
_SELECTED = re.compile(" *[\u276f\u203a] +(?=\\S)")
_NUMBER = re.compile(r"([0-9]{1,3})\. +")
_KEYS = re.compile(
    r"\b(?:enter|esc)(?: to)? (?:confirm|continue|cancel|select|submit|save|skip|close|exit|(?:go )?back)\b", re.I
)
_RULES = ("\u2500", "\u2594")
_DASHED = "\u254c"
_FOOTER_LINES = 2
_NOTICES = ("\u26a0", "  ")
"""Starts of the lines of a warning, which Gemini CLI keeps below a dialog."""
_SIDE, _BOTTOM = "\u2502", "\u2570"
_FRAMED_CHOICE = re.compile("([\u25cf\u276f ]) {1,2}([0-9]{1,2})\\. +(.*)")
_INNER_EDGE = re.compile("[\u256d\u2570]?\u2500{9,}[\u256e\u256f]?")


@dataclass(frozen=True, slots=True)
class Dialog:
    """A dialog; two are equal if they ask the same, whichever choice is selected.

    Attributes:
        text: All that stands above its choices.
        choices: Those that are on the screen, without their numbers; none if it is no menu.
        selected: Index of the choice that Enter takes.
    """

    text: str
    choices: tuple[str, ...] = ()
    selected: int = field(default=0, compare=False)

    @property
    def headline(self) -> str:
        """Its first line with a question, else its first line."""
        lines = [line.strip() for line in self.text.split("\n")]
        return next((line[: line.index("?") + 1] for line in lines if "?" in line), lines[0]) or "a dialog"

    def as_question(self) -> tuple[str, Spans]:
        """Format it as the inbox shows a question; no line of its text looks like a choice."""
        text = re.sub(r"^(?=  - )", " ", self.text, flags=re.M)
        return as_lines([Asked(text, tuple(map(Choice, self.choices)))], numbered=True)

    def shown(self) -> str:
        """Return its text with its choices."""
        return self.as_question()[0]

    def choice(self, words: str) -> int | None:
        """Return the index of the one choice that words name, by its number or its start; else None."""
        start = words.strip().casefold()
        if start.isascii() and start.isdigit():
            start += "."
        found = [
            at
            for at, one in enumerate(map(str.casefold, self.choices))
            if (f"{at + 1}. {one}" if re.match(r"[0-9]+\.", start) else one).startswith(start)
        ]
        found = [at for at in found if self.choices[at].casefold() == start] or found
        return found[0] if start and len(found) == 1 else None


def find_dialog(lines: Sequence[str], cursor_y: int, *, cursor_visible: bool) -> Dialog | None:
    """Read the dialog from lines with colours; None if the agent shows none."""
    shown = [plain(line).rstrip() for line in lines]
    filled = [y for y, line in enumerate(shown) if line]
    if framed := _framed_dialog(shown):
        return framed
    marked = next((y for y in reversed(filled) if _SELECTED.match(shown[y])), None)
    # Codex leaves its hidden cursor anywhere, and its selected choice looks like its input box.
    in_box = cursor_visible or (marked is not None and shown[marked].startswith((_BOX_MARK, "!")))
    if in_box and find_input_box(lines, cursor_y) is not None:
        return None
    footer = next((y for y in filled[-_FOOTER_LINES:] if _KEYS.search(shown[y])), None)
    end = len(shown) if footer is None else footer
    if marked is not None and marked < end and not shown[marked].startswith(_BOX_MARK):
        starts, numbered = _choice_starts(shown, marked, end)
        if len(starts) > 1 and (footer is not None or (numbered and shown[marked].startswith(" "))):
            choices = tuple(_label(shown[y:until]) for y, until in zip(starts, [*starts[1:], end], strict=True))
            return Dialog(_text_above(shown, starts[0]), choices, starts.index(marked))
    return None if footer is None else Dialog(_text_above(shown, footer))


def _framed_dialog(shown: Sequence[str]) -> Dialog | None:
    """Read a numbered menu in a frame, below which nothing else takes keys."""
    frame: list[str] = []
    menus: list[Dialog] = []
    is_last = False
    for line in (line.removeprefix(" ") for line in shown if line):
        if line.startswith(_SIDE):
            frame.append(line[2:].removesuffix(_SIDE).rstrip())
            is_last = False
            continue
        if line.startswith(_BOTTOM) and (menu := _menu_in(frame)):
            menus.append(menu)
            is_last = True
        elif not line.startswith(_NOTICES):
            is_last = False
        frame = []
    if not is_last:
        return None
    # With two at once, the keys may go to either, so no choice is offered.
    return menus[0] if len(menus) == 1 else Dialog("\n\n".join(one.text for one in menus))


def _menu_in(lines: Sequence[str]) -> Dialog | None:
    """Read the content of a frame. The last list counts, since the text above it may look like one."""
    rows = [_FRAMED_CHOICE.fullmatch(line) for line in lines]
    first = max((y for y, row in enumerate(rows) if row and row[2] == "1"), default=len(lines))
    choices: list[str] = []
    marked = []
    for line, row in zip(lines[first:], rows[first:], strict=True):
        if row and int(row[2]) == len(choices) + 1:
            if row[1] != " ":
                marked.append(len(choices))
            choices.append(row[3])
        elif line.startswith("  "):
            choices[-1] += f" {line.strip()}"
        else:
            break
    if len(marked) != 1:
        return None
    above = (line.removeprefix("? ").strip(_SIDE).rstrip() for line in lines[:first] if not _INNER_EDGE.fullmatch(line))
    return Dialog(re.sub(r"\n{3,}", "\n\n", "\n".join(above)).strip("\n"), tuple(choices), marked[0])


def _unmarked(line: str) -> str:
    return _SELECTED.sub(lambda found: " " * len(found[0]), line, count=1) if _SELECTED.match(line) else line


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip())


def _choice_starts(shown: Sequence[str], marked: int, end: int) -> tuple[list[int], bool]:
    """List the first lines of the choices around the selected one, and tell whether they have numbers."""
    column = _indent(_unmarked(shown[marked]))
    own = _NUMBER.match(shown[marked], column)
    starts = [marked]
    for step, stop in ((-1, -1), (1, end)):
        count = 0
        for y in range(marked + step, stop, step):
            if shown[y] and _indent(shown[y]) > column:
                continue
            number = _NUMBER.match(shown[y], column) if _indent(shown[y]) == column else None
            count += step
            if not (number and int(number[1]) == int(own[1]) + count if own else _indent(shown[y]) == column):
                break
            starts.append(y)
    return sorted(starts), own is not None


def _label(lines: Sequence[str]) -> str:
    """Join the lines of a choice; a description in a second column follows a colon."""
    first = _unmarked(lines[0])
    more = next((at for at, line in enumerate(lines[1:], 1) if _indent(line) <= _indent(first)), len(lines))
    label = first.strip()
    label = label[number.end() :] if (number := _NUMBER.match(label)) else label
    return " ".join([re.sub("  +", ": ", label, count=1), *(line.strip() for line in lines[1:more])])


def _text_above(shown: Sequence[str], end: int) -> str:
    """Return the text from the dialog's upper edge: a rule, or the end of the conversation's last entry."""
    edge = next((y for y in reversed(range(end)) if shown[y][:1].strip() not in ("", _DASHED)), None)
    start = 0 if edge is None else edge + 1
    if edge is not None and not shown[edge].startswith(_RULES):
        start = next((y for y in range(start, end) if not shown[y - 1] and 0 < _indent(shown[y]) <= 2), start)
    text = textwrap.dedent("\n".join("" if line.startswith(_DASHED) else line for line in shown[start:end]))
    return re.sub(r"\n{3,}", "\n\n", text).strip("\n")
