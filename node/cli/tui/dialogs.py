"""Dialogs above the screen: forms and confirmations.

The app hands them each key directly. Textual's own fields get theirs through queues, where keys that are typed ahead
overtake each other.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from rich.cells import cell_len
from textual import events
from textual.app import ComposeResult
from textual.content import Content
from textual.screen import ModalScreen

from mesh.base.printable import escaped
from node.base import replies
from node.cli.shared.tasks.sent_paths import sent_lines
from node.cli.tui.lines import (
    Line,
    LinesView,
    Span,
    accent_of,
    border_colour,
    clipped,
    folded,
    folded_lines,
    width_of_line,
)

COLUMNS = 80
"""Width of a dialog on a screen that is wide enough."""
LABEL_COLUMNS = 11
ABOUT_LINES_MAX = 8
TEXT_CHARS_MAX = 16_384
"""Characters of a field; a key or paste that would exceed them is refused with the bell."""
CANCEL = ("escape", "ctrl+c")
_STEPS = {"j": 1, "down": 1, "k": -1, "up": -1}

_PICKING_KEYS = "↑ ↓ move · Space tick · Enter send the ticked ones · Esc cancel"


class Dialog(ModalScreen[None], inherit_bindings=False):
    """A box of lines with a title and its keys.

    Attributes:
        closed: The dialog is over; the app removes it.
        result: Its outcome; None if it was cancelled.
    """

    DEFAULT_CSS = f"""
    Dialog {{ align: center middle; }}
    Dialog > LinesView {{
        width: {COLUMNS}; max-width: 100%; height: auto; max-height: 100%; padding: 0 1; background: $background;
        border-title-color: ansi_default; border-title-style: bold; border-subtitle-color: ansi_default;
    }}
    """

    def __init__(self, heading: str, keys: str) -> None:
        super().__init__()
        self.view = LinesView()
        self._heading = escaped(heading)
        self.view.border_title, self.view.border_subtitle = Content(self._heading), Content(keys)
        self.closed = False
        self.result: object = None

    def compose(self) -> ComposeResult:
        """Show the box."""
        self.view.styles.border = "round", border_colour(accent_of(self))
        self.draw()
        yield self.view

    def on_resize(self) -> None:
        """Fit the lines to the screen."""
        self.draw()

    def draw(self) -> None:
        """Show the present lines. If some do not fit, the title says so, since the box has no scroll bar."""
        lines = self.lines(max(LABEL_COLUMNS + 4, min(COLUMNS, self.app.size.width) - 4))
        more = f" · {len(lines)} lines, ↑ ↓ scroll" if len(lines) > self.app.size.height - 2 else ""
        self.view.border_title = Content(self._heading + more)
        self.view.show(lines)

    def lines(self, columns: int) -> list[Line]:
        """Format the content for a width."""
        return []

    def take(self, event: events.Event, key: str) -> None:
        """Act on a key, a paste or a click; a click beside the box cancels."""
        if key in CANCEL or (
            isinstance(event, events.MouseUp) and not self.view.region.contains(event.screen_x, event.screen_y)
        ):
            self.close(None)
        elif isinstance(event, events.MouseUp):
            self.click(event.screen_y - self.view.content_region.y + self.view.scroll_offset.y)
        elif isinstance(event, events.Paste):
            self.paste(event.text)
        else:
            self.press(key)
        self.draw()

    def press(self, key: str) -> None:
        """Act on a key."""

    def paste(self, text: str) -> None:
        """Act on a paste, which never counts as keys."""

    def click(self, line: int) -> None:
        """Act on a click on a line."""

    def scroll_lines(self, count: int) -> None:
        """Scroll the text down by that many lines."""
        self.view.scroll_relative(y=count, animate=False, immediate=True)

    def close(self, result: object) -> None:
        """End the dialog."""
        self.closed, self.result = True, result


def _paragraph(text: str, columns: int) -> list[Line]:
    parts = folded(text.replace("\n", " "), columns)
    return [((part, ""),) for part in [*parts[:ABOUT_LINES_MAX], *"…" * (len(parts) > ABOUT_LINES_MAX)]]


class Confirmation(Dialog):
    """A question that the key ``yes`` confirms, or the key that asked it; arrows scroll, and every other key
    declines, Enter too. With ``takes_no``, ``n`` is an answer of its own, False.
    """

    def __init__(self, heading: str, text: str, again: str = "", *, takes_no: bool = False, yes: str = "y") -> None:
        no = "n no · Esc cancel" if takes_no else "Esc no"
        super().__init__(heading, f"{yes}{f' or {again}' * bool(again)} yes · {no}")
        self._text = text
        self._answers = {yes: True, again: True} | ({"n": False} if takes_no else {})

    def lines(self, columns: int) -> list[Line]:
        """Show the question in full."""
        return folded_lines(self._text, columns)

    def press(self, key: str) -> None:
        """Take the answer."""
        if key in ("down", "up"):
            self.scroll_lines(_STEPS[key])
        else:
            self.close(self._answers.get(key))


class Alert(Dialog):
    """A text that stands in for a form. It swallows what was typed ahead for the form, up to its Enter."""

    def __init__(self, text: str, heading: str = "Not now", keys: str = "Enter or Esc close") -> None:
        super().__init__(heading, keys)
        self._text = text

    def lines(self, columns: int) -> list[Line]:
        """Show the text."""
        return folded_lines(self._text, columns)

    def press(self, key: str) -> None:
        """Confirm at Enter."""
        if key == "enter":
            self.close(True)
        elif key in ("down", "up"):
            self.scroll_lines(_STEPS[key])


@dataclass(slots=True)
class Field:
    """A line of a form: a text, or one of ``choices``.

    Attributes:
        needed: The form is not sent while the text is empty.
        shown_if: Name of another field, and the values with which this one applies.
        after: Characters of the text after the cursor.
        rows: Its height; in a field of several rows Enter begins a new line.
    """

    name: str
    label: str
    value: str = ""
    choices: Sequence[str] = ()
    placeholder: str = ""
    needed: bool = False
    shown_if: tuple[str, Sequence[str]] | None = None
    after: int = 0
    rows: int = 1

    def __post_init__(self) -> None:
        if self.choices and self.value not in self.choices:
            self.value = self.choices[0]

    def _halves(self) -> tuple[str, str]:
        at = len(self.value) - self.after
        return self.value[:at], self.value[at:]

    def insert(self, text: str) -> bool:
        """Insert at the cursor; False if the text would become too long."""
        if fits := len(self.value) + len(text) <= TEXT_CHARS_MAX:
            self.value = text.join(self._halves())
        return fits

    def press(self, key: str) -> None:
        """Choose by arrows, Space or a first letter; edit a text by the usual keys of a shell."""
        if self.choices:
            at = self.choices.index(self.value) + 1
            following = [*self.choices[at:], *self.choices[:at]]
            by_key = {one[:1]: one for one in reversed(following)} | {
                "right": following[0],
                "space": following[0],
                "left": following[-2:][0],
            }
            self.value = by_key.get(key, self.value)
            return
        head, tail = self._halves()
        above, below = "", ""
        if self.rows > 1 and key not in ("left", "right", "backspace", "delete"):
            above, below = "".join(head.rpartition("\n")[:2]), "".join(tail.partition("\n")[1:])
            head, tail = head[len(above) :], tail[: len(tail) - len(below)]
        start, end = ("", head + tail), (head + tail, "")
        head, tail = {
            "left": (head[:-1], head[-1:] + tail),
            "right": (head + tail[:1], tail[1:]),
            "home": start,
            "ctrl+a": start,
            "end": end,
            "ctrl+e": end,
            "backspace": (head[:-1], tail),
            "delete": (head, tail[1:]),
            "ctrl+u": ("", tail),
            "ctrl+k": (head, ""),
            "ctrl+w": (head[: len(head) - re.match(r"[\s/]*[^\s/]*", head[::-1]).end()], tail),  # type: ignore[union-attr]  # it always matches
        }.get(key, (head, tail))
        self.value, self.after = above + head + tail + below, len(tail + below)

    def move(self, by: int) -> bool:
        """Put the cursor into the line above (-1) or below (1); False if there is none."""
        *above, head = self._halves()[0].split("\n")
        lines, at = self.value.split("\n"), len(above) + by
        if moves := self.rows > 1 and 0 <= at < len(lines):
            self.after = len("\n".join(lines[at:])) - min(len(head), len(lines[at]))
        return moves

    def lines(self, columns: int, rows: int, *, focused: bool) -> list[Sequence[Span]]:
        """Format the value; of a text of several rows, those around the cursor."""
        if self.rows == 1:
            return [self.spans(columns, focused=focused)]
        *above, head = self._halves()[0].split("\n")
        parts = [folded(f"{line} ", columns) for line in self.value.split("\n")]
        texts, at, column = (
            [text for part in parts for text in part],
            sum(map(len, parts[: len(above)])),
            len(escaped(head.expandtabs(4))),
        )
        while column >= len(texts[at]) and at + 1 < len(texts):
            at, column = at + 1, column - len(texts[at])
        lines: list[Sequence[Span]] = [[(text, "")] for text in texts]
        lines[at] = [
            (texts[at][:column], ""),
            (texts[at][column : column + 1], "reverse" if focused else ""),
            (texts[at][column + 1 :], ""),
        ]
        top = max(0, min(at - rows // 2, len(lines) - rows))
        return [*lines[top:], *[()] * rows][:rows]

    def spans(self, columns: int, *, focused: bool) -> Sequence[Span]:
        """Format the value: all choices where they fit, or the part of the text around the cursor."""
        mark = "reverse" if focused else ""
        if self.choices:
            every = [
                span
                for one in self.choices
                for span in ((f"● {one}", mark) if one == self.value else (f"○ {one}", "dim"), ("  ", ""))
            ]
            place = f" {self.choices.index(self.value) + 1} of {len(self.choices)}"
            return every if width_of_line(every) <= columns else [(f"‹ {self.value} ›", mark), (place, "dim")]
        if not self.value:
            return [(self.placeholder[:1] or " ", f"dim {mark}"), (self.placeholder[1:], "dim")]
        head, tail = (escaped(half.replace("\n", "↵")) for half in (self._halves() if focused else ("", self.value)))
        head = head[-columns:]
        while cell_len(head) > columns - 2:
            head = head[1:]
        return [(head, ""), (tail[:1] or " ", mark), (tail[1 : 2 * columns], "")]


class Form(Dialog):
    """Fields below an explanation; Enter or Ctrl-s closes it with the values by name, empty for a field that does not
    apply.
    """

    def __init__(self, heading: str, verb: str, fields: Sequence[Field], about: str = "") -> None:
        send = [f"Ctrl-s {verb}", "Enter new line"] if fields[0].rows > 1 else [f"Enter {verb}"]
        keys = [
            *send,
            *["Tab next"] * (len(fields) > 1),
            *["← → choose"] * any(one.choices for one in fields),
            "Esc cancel",
        ]
        super().__init__(heading, " · ".join(keys))
        self._fields, self._about, self._at = {field.name: field for field in fields}, about, fields[0]
        self._by_line: dict[int, Field] = {}

    def _shown(self) -> list[Field]:
        return [
            one
            for one in self._fields.values()
            if one.shown_if is None or self._fields[one.shown_if[0]].value in one.shown_if[1]
        ]

    def lines(self, columns: int) -> list[Line]:
        """Show the fields that apply."""
        lines = [*_paragraph(self._about, columns), ()] if self._about else []
        room, self._by_line = max(1, self.app.size.height - len(lines) - len(self._shown()) - 1), {}
        for field in self._shown():
            for at, spans in enumerate(
                field.lines(columns - LABEL_COLUMNS, min(field.rows, room), focused=field is self._at)
            ):
                self._by_line[len(lines)] = field
                lines.append(
                    clipped(
                        [
                            (
                                f"{'' if at else field.label:<{LABEL_COLUMNS}}",
                                "bold accent" if field is self._at else "dim",
                            ),
                            *spans,
                        ],
                        columns,
                    )
                )
        return lines

    def press(self, key: str) -> None:
        """Go to another field, edit this one, or send the form."""
        shown = self._shown()
        if key in ("down", "up") and self._at.move(_STEPS[key]):
            return
        if key in ("enter", "ctrl+j") and self._at.rows > 1:
            self.paste("\n")
        elif key in ("enter", "ctrl+s"):
            missing = [field for field in shown if field.needed and not field.value.strip()]
            if missing:
                self._at = missing[0]
            else:
                self.close({name: field.value.strip() * (field in shown) for name, field in self._fields.items()})
        elif by := {"tab": 1, "down": 1, "shift+tab": -1, "up": -1}.get(key):
            self._at = shown[(shown.index(self._at) + by) % len(shown)]
        elif not self._at.choices and (len(key) == 1 or key == "space"):
            self.paste(" " if key == "space" else key)
        else:
            self._at.press(key)

    def paste(self, text: str) -> None:
        """Insert a text with all its lines."""
        if not self._at.choices and not self._at.insert(text.replace("\r\n", "\n").replace("\r", "\n")):
            self.app.bell()

    def click(self, line: int) -> None:
        """Go to a field, and take its next choice."""
        if line in self._by_line:
            self._at = self._by_line[line]
            self._at.press("right" if self._at.choices else "end")


def question_lines(question: replies.Question) -> list[str]:
    """List all that a question shows."""
    shown = [*question["details"], *question["diff"].splitlines()]
    return [question["text"], "", *shown] if shown else [question["text"]]


class QuestionDialog(Dialog):
    """Takes a choice's first letter, or Enter for the default, as the command line does. Its result is an answer."""

    def __init__(self, question: replies.Question) -> None:
        self._question = question
        self._choices = {choice[0]: choice for choice in question["choices"]}
        keys = [f"{key}{' or Enter' * (one == question['default'])} {one}" for key, one in self._choices.items()]
        super().__init__("Question", " · ".join([*keys, "Esc cancel"]))
        self._choices["enter"] = question["default"]
        self._paths = [row["path"] for row in question["paths"]]
        self._going: set[str] | None = None
        """The ticked paths, once the person chooses."""
        self._at = 0

    def lines(self, columns: int) -> list[Line]:
        """Show the question in full, or the page of its paths that has the cursor."""
        if self._going is None:
            return [line for text in question_lines(self._question) for line in folded_lines(text, columns)]
        lines: list[Line] = []
        height, top = max(1, self.app.size.height - 2), 0
        for at, text in enumerate(sent_lines(self._question["paths"])):
            mark = "[x]" if self._paths[at] in self._going else "[ ]"
            lines += folded_lines(f"{mark} {text}", columns, "reverse" if at == self._at else "")
            if at == self._at:
                top = max(0, len(lines) - height)
        return lines[top : top + height]

    def press(self, key: str) -> None:
        """Take the answer; any other key does nothing."""
        choice, pick = self._choices.get(key), self._question["pick"]
        if self._going is not None:
            self._pick(key, self._going)
        elif choice == "choose" and pick:
            self._going = set(self._paths if pick == "keep" else ())
            self.view.border_subtitle = Content(_PICKING_KEYS)
        elif choice:
            self.close({"choice": choice})
        elif key in _STEPS:
            self.scroll_lines(_STEPS[key])

    def _pick(self, key: str, going: set[str]) -> None:
        if key == "enter":
            picked = going if self._question["pick"] == "send" else set(self._paths) - going
            self.close({"choice": "choose", "paths": sorted(picked)})
        elif key == "space":
            going ^= {self._paths[self._at]}
        else:
            self._at = (self._at + _STEPS.get(key, 0)) % len(self._paths)
