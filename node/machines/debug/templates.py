"""Message templates: the strings in this program's source, by which a message is retold without its arguments.

A message only selects a template; the characters that are returned come from the source. So no name, path, address or
token can pass, whatever a message contains. The exception is a number at a place where the source formats one.
"""

from __future__ import annotations

import ast
import errno
import os
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

GAP = "…"
"""Stands for a text that is left out."""
TEXT_CHARS_MAX = 2_000
"""Characters of a message that are compared; a longer one is cut."""
DEPTH_MAX = 4
"""Levels of messages inside messages, such as an error's in a log line, that are retold."""
LITERAL_CHARS_MIN = 8
"""Fixed characters of a template with arguments; a shorter one would fit unrelated messages."""
PACKAGES = ("mesh", "node", "hive", "query")

_WORD = re.compile(r"[A-Za-z]+")
_NUMBER = re.compile(r"-?[0-9]{1,9}(\.[0-9]{1,3})?")
_PERCENT = re.compile(r"%(?:\.\d)?([sdrf])")
_NUMERIC_NAME = re.compile(r"port|pid|count|hours|minutes|[A-Z_]+_(MAX|MIN|S|MS)|\w+_(s|ms|bytes)")
_JOINT = re.compile(r"(; |: |\. |, )")


@dataclass(frozen=True, slots=True)
class Template:
    """A string of the source.

    Attributes:
        literals: The fixed parts; between each two is an argument.
        numeric: For each argument, whether it is a number.
    """

    literals: tuple[str, ...]
    numeric: tuple[bool, ...]

    def arguments(self, text: str) -> list[str] | None:
        """Split a text into the arguments; None if it does not fit."""
        first, *middle, last = self.literals
        at, end, found = len(first), len(text) - len(last), []
        if at > end or not text.startswith(first) or not text.endswith(last):
            return None
        for literal in middle:
            if (place := text.find(literal, at, end)) < 0:
                return None
            found.append(text[at:place])
            at = place + len(literal)
        return [*found, text[at:end]]


class Templates:
    """All strings of the source.

    Args:
        root: Folder of the packages.
        more: Further texts that are no secret.

    Attributes:
        files: The functions of each source file, by its path below ``root``.
        classes: Names of the classes.
    """

    def __init__(self, root: Path, more: Iterable[str] = ()) -> None:
        self._plain = {
            *more,
            *map(os.strerror, errno.errorcode),
            *(f"[Errno {code}] {os.strerror(code)}" for code in errno.errorcode),
        }
        self._by_word: dict[str, set[Template]] = defaultdict(set)
        self._retold: dict[tuple[str, int], str] = {}
        self.files: dict[str, set[str]] = {}
        self.classes: set[str] = set()
        for path in (path for package in PACKAGES for path in (root / package).rglob("*.py")):
            try:
                tree = ast.parse(path.read_bytes())
            except (OSError, SyntaxError, ValueError):  # A broken installation is one of the things to report.
                continue
            self._add_file(path.relative_to(root).as_posix(), tree)

    def _add_file(self, name: str, tree: ast.AST) -> None:
        functions = self.files[name] = {"<module>", "<lambda>", "<genexpr>", "<listcomp>"}
        for item in _items(tree):
            if isinstance(item, ast.Constant) and isinstance(item.value, str):
                self._plain.add(item.value)
                if len(parts := _PERCENT.split(item.value)) > 1:
                    self._add(Template(tuple(parts[::2]), tuple(letter in "df" for letter in parts[1::2])))
            elif isinstance(item, ast.JoinedStr):
                self._add(_formatted(item))
            elif isinstance(item, (ast.FunctionDef, ast.AsyncFunctionDef)):
                functions.add(item.name)
            elif isinstance(item, ast.ClassDef):
                self.classes.add(item.name)

    def _add(self, template: Template) -> None:
        """Index a template by its longest word that no argument touches."""
        words = [word for word in re.findall(r"[A-Za-z\0]+", "\0".join(template.literals)) if "\0" not in word]
        if not template.numeric:
            self._plain.add(template.literals[0])
        elif words and sum(map(len, template.literals)) >= LITERAL_CHARS_MIN:
            self._by_word[max(words, key=len)].add(template)

    def word(self, value: object) -> str | None:
        """Return a text if the source has exactly that string, else the gap; None for any other value."""
        return None if not isinstance(value, str) else value if value in self._plain else GAP

    def retell_untrusted(self, text: object, depth: int = DEPTH_MAX) -> str:
        """Return the template of a message, with each argument retold in turn, or a gap for it."""
        key = (str(text)[:TEXT_CHARS_MAX], depth)
        if key not in self._retold:
            self._retold[key] = self._retell(*key)
        return self._retold[key]

    def _retell(self, text: str, depth: int) -> str:
        if text in self._plain:
            return text
        if depth == 0:
            return GAP
        candidates = {template for word in _WORD.findall(text) for template in self._by_word.get(word, ())}
        fitting = [(template, found) for template in candidates if (found := template.arguments(text)) is not None]
        if fitting:
            template, found = max(
                fitting, key=lambda fit: (sum(map(len, fit[0].literals)), fit[0].literals, fit[0].numeric)
            )
            told = [
                one if is_number and _NUMBER.fullmatch(one) else self.retell_untrusted(one, depth - 1)
                for one, is_number in zip(found, template.numeric, strict=True)
            ]
            return "".join(literal + one for literal, one in zip(template.literals, (*told, ""), strict=True))
        if len(parts := _JOINT.split(text, 1)) > 1:
            joined = self.retell_untrusted(parts[0], depth - 1) + parts[1] + self.retell_untrusted(parts[2], depth - 1)
            return joined if _WORD.search(joined) else GAP
        folder, _, name = text.rpartition("/")
        return f"{GAP}/{name}" if folder and "." in name and name in self._plain else GAP


def _items(tree: ast.AST) -> Iterator[ast.AST]:
    """Walk a syntax tree, without docstrings and the fixed parts of f-strings."""
    waiting = [tree]
    while waiting:
        item = waiting.pop()
        yield item
        if isinstance(item, ast.JoinedStr):
            waiting += [part.value for part in item.values if isinstance(part, ast.FormattedValue)]
        elif not isinstance(item, (ast.Name, ast.Constant)) and not (
            isinstance(item, ast.Expr) and isinstance(item.value, ast.Constant)
        ):
            waiting += ast.iter_child_nodes(item)


def _formatted(string: ast.JoinedStr) -> Template:
    literals, numeric = [""], []
    for part in string.values:
        if isinstance(part, ast.FormattedValue):
            name = getattr(part.value, "id", None) or getattr(part.value, "attr", "")
            has_digits = part.format_spec is not None and ast.unparse(part.format_spec).endswith(("f'", "d'"))
            numeric.append(has_digits or _NUMERIC_NAME.fullmatch(str(name)) is not None)
            literals.append("")
        elif isinstance(part, ast.Constant):
            literals[-1] += str(part.value)
    return Template(tuple(literals), tuple(numeric))
