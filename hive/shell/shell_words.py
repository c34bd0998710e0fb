"""Simple command lines, the only ones that a lesson generalises.

They consist of words, quotes, redirections and the operators between simple commands. Variables, substitutions, braces,
here-documents, control structures and unbalanced quotes make a line *opaque*: it can be compared only as a whole,
because any part of it could be another program.
"""

from __future__ import annotations

from dataclasses import dataclass

from hive.shell.shell_syntax import Node, Word, parse_untrusted

LINE_CHARS_MAX = 8192
"""Characters of a command line that is parsed; a longer line is opaque."""
COMMANDS_MAX = 16
"""Commands in one parsed line; a line with more is opaque."""
WORDS_MAX = 256
"""Words in one parsed command; a line with a longer command is opaque."""

_KEYWORDS = frozenset(
    (
        "if", "then", "elif", "else", "fi", "for", "while", "until", "do", "done", "case", "esac", "function", "select",
        "coproc", "{", "}", "[[", "]]", "!", "in",
    )
)  # fmt: skip
_STANDALONE = frozenset({"2>&1", "1>&2", ">&2", ">&1"})
_ALIASES = {"1>": ">", "&>": ">", "&>>": ">>", ">|": ">"}


@dataclass(frozen=True, slots=True)
class Redirect:
    """One redirection: its operator and its target."""

    operator: str
    target: str


@dataclass(frozen=True, slots=True)
class Command:
    """One simple command.

    Attributes:
        assignments: Leading ``NAME=value`` words.
        words: The command and its arguments, unquoted; may be empty.
        redirects: The redirections, in order.
    """

    assignments: tuple[str, ...]
    words: tuple[str, ...]
    redirects: tuple[Redirect, ...]


@dataclass(frozen=True, slots=True)
class Line:
    """A parsed line: its commands and the operators between them (``&& || ; | &``); a final ``&`` is kept."""

    commands: tuple[Command, ...]
    operators: tuple[str, ...]


class _Opaque(Exception):
    """The line is more than a list of simple commands with literal words."""


def split_line(line: str) -> Line | None:
    """Split a command line into simple commands.

    Args:
        line: The requested command line; at most LINE_CHARS_MAX characters.

    Returns:
        The parsed line, or None if it is opaque, empty or too long.
    """
    if len(line) > LINE_CHARS_MAX:
        return None
    script, problem = parse_untrusted(line.strip(" \t\n"))
    if problem or not 0 < len(script.children) <= COMMANDS_MAX:
        return None
    try:
        commands = tuple(map(_command, script.children))
    except _Opaque:
        return None
    return Line(commands, tuple(script.operators if script.operators[-1] == "&" else script.operators[:-1]))


def _command(node: Node) -> Command:
    words = (*node.prefix, *map(_literal, node.words))
    if node.kind != "simple" or len(words) > WORDS_MAX or (words and words[0] in _KEYWORDS):
        raise _Opaque
    redirects = []
    for descriptor, symbol, word in node.redirects:
        operator, target = descriptor + symbol, _literal(word)
        if operator + target in _STANDALONE and len(word) == 1:
            continue
        if symbol.startswith("<<") or symbol.endswith("&") or descriptor.startswith("{"):
            raise _Opaque
        if target != "/dev/null":
            redirects.append(Redirect(_ALIASES.get(operator, operator), target))
    if not (words or node.assignments or redirects):
        raise _Opaque
    return Command(tuple(map(_literal, node.assignments)), words, tuple(redirects))


def _literal(word: Word) -> str:
    if any(part.kind != "text" or (not part.quoted and ("{" in part.text or "}" in part.text)) for part in word):
        raise _Opaque
    return "".join(part.text for part in word)
