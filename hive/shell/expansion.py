"""Expansion of a shell's words: tilde, braces, variables, substitutions and splitting into fields. Globs stay as they
are.
"""

from __future__ import annotations

from hive.shell.placeholders import NAME, TEXT, WORDS, is_glob, is_unknown
from hive.shell.shell_syntax import NAME_CHARS, Budget, Part, Word

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

ALTERNATIVES_MAX = 256
"""Words that the braces of one word expand to; with more, the word is unknown."""
_FIELD, _KEEP, _OPEN, _COMMA, _CLOSE, ELEMENT = "\ufdd4\ufdd5\ufdd6\ufdd7\ufdd8\ufdd9"
"""Marks inside a word: the end of a field, quotes that keep an empty one, unquoted ``{,}``, and the end of an array's
element.
"""


class Expander:
    """Expands words with one set of variables.

    Args:
        variables: The known values; any other variable is unknown.
        substitute: Follows the commands of a substitution, and returns the text that replaces it.
        budget: Bounds the work.

    Attributes:
        assigned: Variables that an expansion such as ``${X:=1}`` may have changed.
    """

    def __init__(self, variables: dict[str, str], substitute: Callable[[Part], str], budget: Budget) -> None:
        self.variables = variables
        self.substitute = substitute
        self.budget = budget
        self.assigned: list[str] = []

    def text(self, word: Word) -> str:
        """Expand a word that is not split: an assignment or a here-document."""
        values = [(part.kind, self._value(part)) for part in word]
        text = "".join(
            value if kind == "array" else value.removesuffix(ELEMENT).replace(ELEMENT, " ") for kind, value in values
        )
        name, equals, value = text.partition("=")
        if word and not word[0].quoted and word[0].text.startswith(name + "=~"):
            return name + equals + self._tilde(value)
        return text

    def fields(self, word: Word) -> list[str]:
        """Expand a word to the arguments that it becomes."""
        found = []
        for text in self._alternatives("".join(map(self._marked, word))):
            name, equals, value = text.partition("=")
            whole = name + equals + self._tilde(value) if name.isidentifier() else self._tilde(text)
            self.budget.spend(len(whole) + (whole.count(_FIELD) << 10))
            found += [field.replace(_KEEP, "") for field in whole.split(_FIELD) if field]
        return found

    def _marked(self, part: Part) -> str:
        value = self._value(part)
        if part.quoted:
            if value.endswith(ELEMENT) or (part.kind != "text" and not value and "@" in _spelling(part)):
                return _FIELD.join(_KEEP + element for element in value.split(ELEMENT)[:-1])
            return _KEEP + value
        if part.kind == "text":
            return value.replace("{", _OPEN).replace(",", _COMMA).replace("}", _CLOSE)
        if self.variables.get("IFS", "") not in ("", " \t\n") or ("IFS" in self.variables and " " in value.strip()):
            return WORDS
        for blank in (" ", "\t", "\n", ELEMENT):
            value = value.replace(blank, _FIELD)
        return value.replace(TEXT, WORDS)

    def _value(self, part: Part) -> str:
        if part.script is not None:
            value = self.substitute(part)
        elif part.kind == "variable":
            value = self._variable(part.text)
        elif part.kind == "array":
            value = "".join(field + ELEMENT for word in part.words for field in self.fields(word))
        elif part.words:
            inner = self.text(part.words[0])
            value = self._parameter(inner) if part.kind == "braces" else NAME
        else:
            value = part.text
        self.budget.spend(len(value))
        return value

    def _variable(self, name: str) -> str:
        if name in ("#", "?", "$", "!"):
            return NAME
        if name in ("@", "*"):
            values = self.variables.get("@", WORDS)
            return (
                values
                if name == "@"
                else values.removesuffix(ELEMENT).replace(ELEMENT, self.variables.get("IFS", " ")[:1])
            )
        if (
            name.isdigit()
            and int(name[:6]) > 0
            and not is_unknown(self.variables.get("@", TEXT).replace(TEXT + ELEMENT, ""))
        ):
            return "".join(self.variables["@"].split(ELEMENT)[int(name[:6]) - 1 :][:1])
        return self.variables.get(name, " \t\n" if name == "IFS" else TEXT).partition(ELEMENT)[0]

    def _parameter(self, inner: str) -> str:
        """Expand the inside of ``${...}``."""
        rest = inner[1:] if inner.startswith(("@", "*")) else inner.lstrip(NAME_CHARS)
        name = inner[: len(inner) - len(rest)]
        if not name:
            return NAME if rest.startswith("#") else WORDS
        if rest == "[@]":
            return self.variables.get(name, WORDS).replace(TEXT, WORDS)
        value, operator = self._variable(name), rest.removeprefix(":")[:1]
        if not rest or operator == "?" or (value and operator in ("-", "=")):
            return value
        if operator == "=":
            self.assigned.append(name)
        if rest.startswith((":-", ":=")):
            return self._tilde(rest[2:])
        if rest.startswith("%.") and not is_unknown(value + rest):
            return (value.rpartition(".")[0] if "." in value else value) if rest == "%.*" else _without(value, rest[1:])
        return WORDS if "@" in inner else TEXT

    def _tilde(self, text: str) -> str:
        if not text.startswith("~"):
            return text
        user, slash, rest = text[1:].partition("/")
        home = self.variables.get("HOME", TEXT)
        if user in ("", home.rpartition("/")[2]):
            return home + slash + rest
        return self.variables.get({"+": "PWD", "-": "OLDPWD"}.get(user, ""), TEXT) + slash + rest

    def _alternatives(self, text: str) -> list[str]:
        """Expand ``{a,b}`` and ``{1..3}`` in bash's order; a word that comes twice is two arguments."""
        done: list[str] = []
        waiting = [text]
        while waiting:
            text = waiting.pop()
            before, opened, rest = text.partition(_OPEN)
            if not opened or _CLOSE not in rest:
                done.append(text.replace(_OPEN, "{").replace(_COMMA, ",").replace(_CLOSE, "}"))
                continue
            self.budget.spend(sum(map(rest.count, (_OPEN, _COMMA, _CLOSE))) << 7)
            choices, after = _choices(rest) if before or rest[0] != _CLOSE else (["{"], rest)
            if len(done) + len(waiting) + len(choices) > ALTERNATIVES_MAX:
                return [WORDS]
            self.budget.spend(len(text) * len(choices))
            waiting += [before + choice + after for choice in reversed(choices)]
        return done


def _spelling(part: Part) -> str:
    return part.text + "".join(inner.text for word in part.words for inner in word)


def _without(value: str, suffix: str) -> str:
    return TEXT if is_glob(suffix) else value.removesuffix(suffix)


def _choices(rest: str) -> tuple[list[str], str]:
    """Split the text after an opening brace into the alternatives and the text after them."""
    choices: list[str] = []
    level, start, at = 0, 0, -1
    for piece in rest.replace(_OPEN, _COMMA).replace(_CLOSE, _COMMA).split(_COMMA)[:-1]:
        at += len(piece) + 1
        if rest[at] == _OPEN or level:
            level += (rest[at] == _OPEN) - (rest[at] == _CLOSE)
        elif rest[at] == _COMMA:
            choices.append(rest[start:at])
            start = at + 1
        elif choices:
            return [*choices, rest[start:at]], rest[at + 1 :]
        elif at == len(piece) and ".." in piece[:-1]:
            return _sequence(piece), rest[at + 1 :]
    return ["{"], rest


def _sequence(inner: str) -> list[str]:
    ends = inner.split("..")
    if len(ends) in (2, 3) and all(end.lstrip("-").isdigit() for end in ends):
        return [ends[0], NAME, ends[1]]
    if len(ends) in (2, 3) and all(len(end) == 1 and end.isascii() for end in ends[:2]):
        return [chr(code) for code in range(ord(min(ends[:2])), ord(max(ends[:2])) + 1)][
            :: 1 if ends[0] <= ends[1] else -1
        ]
    return ["{" + inner + "}"]
