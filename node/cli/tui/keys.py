"""The one map of keys, and the commands that a view offers.

A view names its commands and never their keys, so a key has one meaning everywhere. Its hints, its menu and what its
keys do all come from the same list of commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import zip_longest
from typing import NamedTuple

from node.cli.tui.lines import Line, Span, spread, width_of_line
from node.cli.tui.sidebar import GLYPHS
from node.cli.tui.tree import in_words


class Command(NamedTuple):
    """Something that the user can do now.

    Attributes:
        name: Its name in the map, which gives it a key; with any other name it is only in the menu.
        label: Its line in the menu; empty if it has none.
        run: Does it; the result is awaited if need be.
        hint: Its word in the line of hints; empty if it has none.
        refused: The reason why it cannot be done now.
        keys: Stands in the hints in place of its own key, such as ``1-3`` for the first of three choices.
    """

    name: str
    label: str
    run: Callable[[], object]
    hint: str = ""
    refused: str | None = None
    keys: str = ""


class Key(NamedTuple):
    """A line of the help, with the names of its commands by key."""

    shown: str
    meaning: str
    names: Mapping[str, str]


def _same(keys: str) -> dict[str, str]:
    return {key: key for key in keys.split()}


DIGITS = tuple("123456789")
KEYS = (
    Key("↑↓←→ hjkl", "move", _same("down up left right") | {"j": "down", "k": "up", "h": "left", "l": "right"}),
    Key("PgUp PgDn", "move by a page", _same("pageup pagedown")),
    Key("Home End", "go to the start, the end", _same("home end")),
    Key("Space", "show more, or fold", {"space": "more"}),
    Key("Tab", "go to the next tab", _same("tab shift+tab")),
    Key("Enter", "open or edit", _same("enter")),
    Key("Ctrl-s", "save", {"ctrl+s": "save"}),
    Key("Esc q", "go back, leave", {"escape": "back", "q": "quit", "ctrl+c": "quit"}),
    Key("/", "search", {"/": "search"}),
    Key("] [", "next, previous hit or file", {"]": "forward", "[": "backward"}),
    Key("m d", "conversation, changes", {"m": "show", "d": "diff"}),
    Key("a", "inbox", {"a": "inbox"}),
    Key(". ?", "menu of everything, help", {".": "menu", "?": "help"}),
    Key("y", "allow or approve", {"y": "allow"}),
    Key("n", "deny, reject or dismiss", {"n": "deny"}),
    Key("1-9", "take that choice", _same(" ".join(DIGITS))),
    Key("i", "write to the agent", {"i": "say"}),
    Key("Z C", "stop, resume", {"Z": "stop", "C": "resume"}),
    Key("E U", "stop all, resume all", {"E": "stop_all", "U": "resume_all"}),
    Key("Y u", "apply the changes, undo", {"Y": "apply", "u": "undo"}),
    Key("x", "end or remove", {"x": "kill"}),
    Key("c", "new terminal", {"c": "new"}),
    Key("D", "delegate a prompt", {"D": "delegate"}),
    Key("!", "run a command elsewhere", {"!": "run"}),
    Key("g", "new job from a goal", {"g": "goal"}),
    Key("A", "pair with another machine", {"A": "pair"}),
)
OF_GRAPHS = (
    Key("Shift-arrows", "pan", _same("shift+left shift+right shift+up shift+down")),
    Key("+ -", "longer, shorter labels", _same("+ -")),
)
AFTER_PREFIX = (
    Key("t", "list", {"t": "tree"}),
    Key("w", "next waiting", {"w": "waiting"}),
    Key("j k", "next, previous session", {"j": "next", "k": "previous", "n": "next", "p": "previous"}),
    Key("1-9", "that session", {digit: f"session {digit}" for digit in DIGITS}),
    Key("d", "leave", {"d": "quit"}),
    Key("T", "overview", {"T": "overview"}),
    Key(",", "rename", {",": "rename"}),
    Key("R", "restart", {"R": "restart"}),
    Key("X", "remove", {"X": "rm"}),
    Key("Q", "end all terminals", {"Q": "close_all"}),
    Key("H", "hold", {"H": "hold"}),
    Key("S", "settings", {"S": "settings"}),
    Key("P", "profile", {"P": "profile"}),
    Key("s", "hide the list", {"s": "sidebar"}),
    Key("< >", "its width", {"<": "narrower", ">": "wider"}),
    Key("r", "reconnect", {"r": "reconnect"}),
)
"""The keys of anthrex, and ``w``. After the prefix, a key that is not among them has its usual meaning."""

NAMES = {key: name for line in (*KEYS, *OF_GRAPHS) for key, name in line.names.items()}
PREFIXED = {key: name for line in AFTER_PREFIX for key, name in line.names.items()}
TABLES: Mapping[str, Mapping[str, str]] = {
    "hivemesh": NAMES,
    "anthrex": NAMES | {"i": "inspector", "I": "say"},
    "claudectl": NAMES | {"n": "new", "tab": "open", "R": "record", "ctrl+r": "role", "ctrl+b": "mode"},
}
"""Names of commands by key in the list, for the users of each tool. A request that is shown gets its keys first."""
_SPELLED = {"down": "↓", "up": "↑", "left": "←", "right": "→", "escape": "Esc"}
_KEY_COLUMNS = 10
_HALF_COLUMNS = 38


def spelled(key: str) -> str:
    """Return a key as people write it."""
    if len(key) == 1:
        return key
    return _SPELLED.get(key) or key.capitalize().replace("+", "-")


def key_for(name: str, table: Mapping[str, str] = NAMES) -> str:
    """Return the first key of a command as people write it; empty if it has none."""
    return next((spelled(key) for key, other in table.items() if other == name), "")


def find_command(commands: Iterable[Command], name: str | None) -> Command | None:
    """Return the command that gets the key of a name: the first that is not refused, else the first."""
    named = [command for command in commands if name and command.name == name]
    return min(named, key=lambda command: bool(command.refused), default=None)


def _spans(hints: Iterable[tuple[str, str]]) -> Line:
    return tuple(span for key, word in hints for span in ((f" {key}", "bold"), (f" {word} ", "dim")))


def fitted_hints(hints: Sequence[tuple[str, str]], last: Sequence[tuple[str, str]], columns: int) -> Line:
    """Format keys with their words, as many as fit before the last ones."""
    kept = list(hints)
    while kept and width_of_line(_spans([*kept, *last])) > columns:
        kept.pop()
    return _spans([*kept, *last])


def hint_line(commands: Sequence[Command], back: tuple[str, str], columns: int, table: Mapping[str, str]) -> Line:
    """Format the hints of a view. Commands without a key are named behind the key of the menu, if there is room."""
    hints = []
    in_menu = []
    for command in commands:
        if not command.hint or command.refused:
            continue
        key = command.keys or key_for(command.name, table)
        if not key:
            in_menu.append(command.hint)
        elif find_command(commands, command.name) is command:
            hints.append((key, command.hint))
    whole = _spans([*hints, (".", f"menu ({', '.join(in_menu)})"), back])
    if in_menu and width_of_line(whole) <= columns:
        return whole
    return fitted_hints(hints, [(".", "menu"), back], columns)


def prefix_hints(columns: int) -> Line:
    """Format the hints for the key after the prefix."""
    hints = [("t", "list"), ("w", "next waiting"), ("j", "next session"), ("c", "new"), ("a", "inbox")]
    return fitted_hints(hints, [("d", "leave"), (".", "menu"), ("?", "help")], columns)


def help_lines(prefix: str, columns: int, table: Mapping[str, str] = NAMES) -> list[Line]:
    """Format the help, which fits a screen of 80 by 24."""
    cells: list[Line] = [((f"{key.shown:<{_KEY_COLUMNS}}", "cyan"), (key.meaning, "")) for key in KEYS]
    lines = cells
    if columns >= 2 * _HALF_COLUMNS:
        half = (len(cells) + 1) // 2
        pairs = zip_longest(cells[:half], cells[half:], fillvalue=())
        lines = [(*spread(left, (), _HALF_COLUMNS + 1), *right) for left, right in pairs]
    own = [((spelled(key), "cyan"), (f" {name}", "")) for key, name in table.items() if NAMES.get(key) != name]
    prefixed = [((key.shown, "cyan"), (f" {key.meaning}", "")) for key in AFTER_PREFIX]
    glyphs = [(glyph, (f" {in_words(status)}", "")) for status, glyph in GLYPHS.items()]
    return [
        *lines,
        *(_flowed([(("In this list:", "bold"),), *own], columns) if own else [()]),
        *_flowed(
            [((f"In a terminal, press {prefix} first.", "bold"),), ((f"More keys after {prefix}:", "bold"),)], columns
        ),
        *_flowed(prefixed, columns),
        (),
        *_flowed(glyphs, columns),
    ]


def _flowed(parts: Iterable[Sequence[Span]], columns: int) -> list[Line]:
    """Fill lines with parts, none of which is broken."""
    lines: list[Line] = []
    for part in parts:
        if lines and width_of_line([*lines[-1], *part]) + 2 <= columns:
            lines[-1] = (*lines[-1], ("  ", ""), *part)
        else:
            lines.append(tuple(part))
    return lines
