"""Dialogs above the screen: forms, confirmations, the menu of actions and the help."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import ClassVar, TypeVar

from textual import events
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal, Vertical
from textual.content import Content
from textual.screen import ModalScreen
from textual.widgets import Input, Static

from mesh.base.printable import escaped
from node.cli.tui.lines import Line, LinesView, folded, spread

T = TypeVar("T")
COLUMNS = 72
"""Width of a dialog on a screen that is wide enough."""


def _plain(text: str, classes: str = "") -> Static:
    return Static(Content(escaped(text)), classes=classes)


class Dialog(ModalScreen[T | None], inherit_bindings=False):
    """A box with a title and a line of keys; Esc closes it with None."""

    DEFAULT_CSS = f"""
    Dialog {{ align: center middle; }}
    Dialog > Vertical {{
        width: {COLUMNS}; max-width: 100%; height: auto; max-height: 100%; padding: 0 1; background: $background;
        border: round ansi_blue; border-title-color: ansi_default; border-title-style: bold; border-subtitle-color: ansi_default;
    }}
    Dialog LinesView {{ height: auto; max-height: 100%; }}
    """
    BINDINGS: ClassVar[list[BindingType]] = [Binding("escape,ctrl+c", "close(None)", priority=True)]

    def __init__(self, heading: str, keys: str) -> None:
        super().__init__()
        self._heading, self._keys = heading, keys

    @property
    def columns(self) -> int:
        """Width of the content."""
        return max(1, min(COLUMNS, self.app.size.width) - 4)

    def box(self) -> Vertical:
        """Create the container of the content."""
        box = Vertical()
        box.border_title, box.border_subtitle = Content(escaped(self._heading)), Content(self._keys)
        return box

    def action_close(self, result: T | None) -> None:
        """Close the dialog, once."""
        if self.app.screen is self:
            self.dismiss(result)


class Confirmation(Dialog[bool]):
    """A question that ``y`` confirms, or the key that asked it; every other key declines, Enter too."""

    def __init__(self, heading: str, text: str, again: str = "") -> None:
        super().__init__(heading, f"y{f' or {again}' * bool(again)} yes · Esc no")
        self._text, self._yes = text, {"y", again}

    def compose(self) -> ComposeResult:
        """Show the question."""
        with self.box():
            yield _plain(self._text)

    def on_key(self, event: events.Key) -> None:
        """Take the answer."""
        event.stop()
        self.action_close(event.key in self._yes or None)


@dataclass(frozen=True, slots=True)
class Field:
    """A line of a form: a text, or one of ``choices``.

    Attributes:
        needed: The form is not sent while the text is empty.
        shown_if: Name of another field, and the values with which this one applies.
    """

    name: str
    label: str
    value: str = ""
    choices: Sequence[str] = ()
    placeholder: str = ""
    needed: bool = False
    shown_if: tuple[str, Sequence[str]] | None = None


class TextField(Input):
    """A text of one line; a pasted one keeps all its words."""

    def _on_paste(self, event: events.Paste) -> None:
        event.stop().prevent_default()
        self.replace(escaped(" ".join(event.text.expandtabs(1).splitlines())), *self.selection)


class ChoiceField(Static, can_focus=True):
    """One of a few words, chosen by arrows, Space, its first letter or a click."""

    def __init__(self, field: Field, changed: Callable[[], None]) -> None:
        super().__init__(id=field.name)
        self.value = field.value if field.value in field.choices else field.choices[0]
        self._choices, self._changed = field.choices, changed

    def render(self) -> Content:
        """Show all choices where they fit, else the chosen one."""
        parts = [(f"{'●' if one == self.value else '○'} {escaped(one)}", one == self.value) for one in self._choices]
        if sum(len(text) + 2 for text, _ in parts) > self.size.width:
            parts = [(f"‹ {escaped(self.value)} ›", True), (f"{self._choices.index(self.value) + 1} of {len(parts)}", False)]
        style = "reverse" if self.has_focus else ""
        return Content("  ").join(Content.styled(text, style if chosen else "dim") for text, chosen in parts)

    def on_key(self, event: events.Key) -> None:
        """Change the choice."""
        at = self._choices.index(self.value) + 1
        following = [*self._choices[at:], *self._choices[:at]]
        named = [one for one in following if one[:1] == event.character]
        self._choose(following[0] if event.key in ("right", "space") else following[-2:][0] if event.key == "left" else (named or following[-1:])[0])

    def on_click(self) -> None:
        """Take the next choice."""
        self._choose(self._choices[(self._choices.index(self.value) + 1) % len(self._choices)])

    def _choose(self, value: str) -> None:
        self.value = value
        self.refresh()
        self._changed()


class Form(Dialog[dict[str, str]]):
    """Fields below an explanation; Enter closes it with the values by name, empty for a field that does not apply."""

    DEFAULT_CSS = """
    Form .about { margin-bottom: 1; max-height: 8; }
    Form Horizontal { height: 1; }
    Form .label { width: 11; text-style: dim; }
    Form Horizontal:focus-within .label { text-style: bold; color: ansi_blue; }
    Form TextField, Form ChoiceField { width: 1fr; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [Binding("tab,down", "step(1)", priority=True), Binding("shift+tab,up", "step(-1)", priority=True)]
    AUTO_FOCUS = ""

    def __init__(self, heading: str, verb: str, fields: Sequence[Field], about: str = "") -> None:
        super().__init__(heading, f"Enter {verb} · {'Tab next · ' * (len(fields) > 1)}Esc cancel")
        self._fields, self._about = fields, about
        self._widgets: dict[str, TextField | ChoiceField] = {}

    def compose(self) -> ComposeResult:
        """Show a line for each field."""
        with self.box():
            if self._about:
                yield _plain(self._about, "about")
            for field in self._fields:
                if field.choices:
                    self._widgets[field.name] = ChoiceField(field, self._show_fields)
                else:
                    self._widgets[field.name] = text = TextField(escaped(field.value), field.placeholder, id=field.name, compact=True)
                    text.cursor_blink = False
                yield Horizontal(_plain(field.label, "label"), self._widgets[field.name], id=f"line-{field.name}")

    def on_mount(self) -> None:
        """Give the keys to the first field."""
        self._show_fields()
        self.set_focus(self._widgets[self._fields[0].name])

    def _applies(self, field: Field) -> bool:
        return field.shown_if is None or self._widgets[field.shown_if[0]].value in field.shown_if[1]

    def _show_fields(self) -> None:
        for field in self._fields:
            self.get_widget_by_id(f"line-{field.name}").display = self._applies(field)

    def action_step(self, by: int) -> None:
        """Go to another field."""
        order = [self._widgets[field.name] for field in self._fields if self._applies(field)]
        at = next((at for at, widget in enumerate(order) if widget is self.focused), 0)
        self.set_focus(order[(at + by) % len(order)])

    def on_key(self, event: events.Key) -> None:
        """Send the form, or go to a field that is needed. Enter comes here through its field, after the keys before it."""
        if event.key != "enter":
            return
        event.stop()
        values = {field.name: self._widgets[field.name].value.strip() * self._applies(field) for field in self._fields}
        if missing := [field for field in self._fields if field.needed and self._applies(field) and not values[field.name]]:
            self.set_focus(self._widgets[missing[0].name])
        else:
            self.action_close(values)


@dataclass(frozen=True, slots=True)
class MenuItem:
    """An action with its key in the list, if it has one, and the reason if it is refused."""

    do: str
    label: str
    key: str
    refused: str | None


class Menu(Dialog[str]):
    """The actions of a row; it closes with the ``do`` of the chosen one."""

    def __init__(self, heading: str, items: Sequence[MenuItem]) -> None:
        super().__init__(heading, "j k move · Enter do it · Esc close")
        self._items, self._view = items, LinesView()
        self._at = next((at for at, item in enumerate(items) if not item.refused), 0)

    def compose(self) -> ComposeResult:
        """Show the actions."""
        with self.box():
            yield self._view
        self._draw()

    def _draw(self) -> None:
        lines: list[Line] = []
        for at, item in enumerate(self._items):
            line = spread([(f" {item.key:<4}", "cyan"), (item.label, "dim" if item.refused else "")], [("not now " * bool(item.refused), "dim")], self.columns)
            lines.append(tuple((text, "reverse") for text, _ in line) if at == self._at else line)
        reasons = [folded(item.refused, self.columns) if item.refused else [] for item in self._items]
        room = max(map(len, reasons))
        self._view.show([*lines, *(((part, "yellow"),) for part in ["", *reasons[self._at], *[""] * room][: room and room + 1])])

    def on_key(self, event: events.Key) -> None:
        """Move, or choose."""
        event.stop()
        by_key = [at for at, item in enumerate(self._items) if item.key == ("Tab" if event.key == "tab" else event.character)]
        if event.key == "enter" or by_key:
            self._choose(by_key[0] if by_key else self._at)
        elif event.key == "q":
            self.action_close(None)
        else:
            self._at = (self._at + {"j": 1, "down": 1, "k": -1, "up": -1}.get(event.key, 0)) % len(self._items)
            self._draw()

    def on_click(self, event: events.Click) -> None:
        """Choose an action; a click beside the menu closes it."""
        at = event.screen_y - self._view.region.y
        if event.widget is self._view and at < len(self._items):
            self._choose(at)
        elif event.widget is self:
            self.action_close(None)

    def _choose(self, at: int) -> None:
        self._at = at
        self._draw()
        if not self._items[at].refused:
            self.action_close(self._items[at].do)


class Help(Dialog[None]):
    """The keys; ``lines`` formats them for a width."""

    DEFAULT_CSS = "Help > Vertical { height: 100%; max-height: 100%; } Help LinesView { height: 1fr; }"

    def __init__(self, lines: Callable[[int], list[Line]]) -> None:
        super().__init__("Keys", "j k Space scroll · Esc close")
        self._lines, self._view = lines, LinesView()

    def compose(self) -> ComposeResult:
        """Show the lines."""
        self._view.show(self._lines(self.columns))
        with self.box():
            yield self._view

    def on_key(self, event: events.Key) -> None:
        """Scroll, or close."""
        event.stop()
        page = self._view.size.height - 1
        if event.character in ("q", "?", "\r"):
            self.action_close(None)
        elif by := {"j": 1, "down": 1, "k": -1, "up": -1, "space": page, "pagedown": page, "pageup": -page}.get(event.key):
            self._view.scroll_relative(y=by, animate=False, immediate=True)
