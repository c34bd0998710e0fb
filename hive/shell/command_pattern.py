"""Generalises a shell command line to a pattern, for known programs with harmless arguments.

In a pattern for approvals, ``*`` stands only for plain relative paths and names inside the folder: nothing that a shell
or program could read as an option, address, variable or glob. The rest of the command must match exactly.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from hive.shell.placeholders import covers
from hive.shell.programs import ACTS, FOLDERS, SENSITIVE_PARTS, WHOLE_TARGETS, Shape
from hive.shell.shell_words import Command, split_line
from mesh.base.known_secrets import is_home_secret, is_secret_name

OPERATORS = frozenset({"&&", "||", ";", "|", "&"})
ACTS_MAX = 8
"""Commands in one line that can be generalised; a line with more is learned only as its exact text."""
_REDIRECTS = frozenset({">", ">>", "2>", "2>>", "<>", "<"})
_ESCAPED = re.compile(r"[\\* '\"]")
_PART = r"[A-Za-z0-9_][A-Za-z0-9_.-]*+"
_PLAIN = re.compile(rf"(?:\./)?{_PART}(?>/{_PART})*+/?(?>::[A-Za-z0-9_]++)*+\Z", re.ASCII)


class Act(NamedTuple):
    """A parsed command of a known program.

    Attributes:
        head: The program as written, and its subcommand if it has one.
        shape: The program's entry in ``ACTS``.
        flags: Options that change what the command does, normalised and in a fixed order.
        arguments: The remaining words, in order.
    """

    head: tuple[str, ...]
    shape: Shape
    flags: tuple[str, ...]
    arguments: tuple[str, ...]


def escape(text: str, *, space: bool = True) -> str:
    """Escape a literal for use in a pattern: stars, quotes, backslashes, spaces and bare operators get a backslash."""
    if text in OPERATORS or text in _REDIRECTS:
        return "\\" + text
    return _ESCAPED.sub(lambda c: c[0] if c[0] == " " and not space else "\\" + c[0], text)


def tokens(pattern: str) -> list[str]:
    """Split a pattern at its unescaped spaces."""
    found: list[str] = []
    start = at = 0
    while at < len(pattern):
        if pattern[at] == "\\":
            at += 1
        elif pattern[at] == " ":
            found.append(pattern[start:at])
            start = at + 1
        at += 1
    return [*found, pattern[start:]]


def segments(pattern: str) -> list[str]:
    """Split a pattern at its wildcards and unescape the literal texts between them."""
    if "\\" not in pattern:
        return pattern.split("*")
    pieces: list[list[str]] = [[]]
    at = 0
    while at < len(pattern):
        character = pattern[at]
        if character == "*":
            pieces.append([])
        elif character == "\\":
            at += 1
            pieces[-1].append(pattern[at : at + 1])
        else:
            pieces[-1].append(character)
        at += 1
    return ["".join(piece) for piece in pieces]


def is_sensitive(argument: str) -> bool:
    """Return whether an argument names keys, credentials or an agent's own settings."""
    if is_secret_name(argument.rpartition("/")[2]) or is_home_secret(argument):
        return True
    lowered = argument.lower() + "/"
    return any(part in lowered for part in SENSITIVE_PARTS)


def is_open(argument: str) -> bool:
    """Return whether a wildcard may match an argument: a plain relative path or name, not hidden and not sensitive."""
    return _PLAIN.match(argument) is not None and not is_sensitive(argument)


def act_of(command: Command) -> Act | None:
    """Parse a simple command of a known program.

    Args:
        command: A command from ``split_line``.

    Returns:
        The parsed command. None if its program, folder, subcommand or an option is not in ``ACTS``, or if it sets
        variables or redirects.
    """
    if command.assignments or command.redirects or not command.words:
        return None
    folder, slash, name = command.words[0].rpartition("/")
    if folder + slash not in FOLDERS:
        return None
    size = 2 if " ".join([name, *command.words[1:2]]) in ACTS else 1
    shape = ACTS.get(" ".join([name, *command.words[1:size]]))
    if shape is None:
        return None
    flags: set[str] = set()
    arguments: list[str] = []
    for word in command.words[size:]:
        if not word.startswith("-"):
            arguments.append(word)
            continue
        named = _flags_of(word, shape)
        if named is None:
            return None
        flags |= named
    return Act(command.words[:size], shape, _in_order(flags - {""}, shape), tuple(arguments))


def _flags_of(word: str, shape: Shape) -> set[str] | None:
    """Look up the normalised options in one word, such as ``-rf``; None if one is unknown."""
    if word in shape.flags:
        return {shape.flags[word]}
    letters = word[1:]
    if not letters or any(letter not in shape.letters for letter in letters):
        return None
    return {shape.flags[f"-{letter}"] for letter in letters}


def _in_order(flags: set[str], shape: Shape) -> tuple[str, ...]:
    cluster = "".join(letter for letter in shape.letters if f"-{letter}" in flags)
    rest = sorted(flag for flag in flags if not (len(flag) == 2 and flag[1] in shape.letters))
    return (f"-{cluster}", *rest) if cluster else tuple(rest)


def approval_pattern(line: str) -> str | None:
    """Generalise a command line to the pattern that an approval of it covers.

    Args:
        line: The requested command line.

    Returns:
        The pattern, or None if an approval covers only the exact line.
    """
    parsed = split_line(line)
    if parsed is None or len(parsed.commands) > ACTS_MAX:
        return None
    words: list[str] = []
    varies = False
    for index, command in enumerate(parsed.commands):
        if _is_change_of_folder(command):
            words += command.words
        else:
            act = act_of(command)
            if act is None or act.shape.level != "varies" or not all(map(is_open, act.arguments)):
                return None
            words += [*act.head, *act.flags, "*"]
            varies = True
        words += parsed.operators[index : index + 1]
    return " ".join(words) if varies else None


def _is_change_of_folder(command: Command) -> bool:
    """Return whether a command is ``cd`` into a plain relative folder; it stays in the pattern as written."""
    plain = len(command.words) == 2 and command.words[0] == "cd" and is_open(command.words[1])
    return plain and not command.assignments and not command.redirects


def denial_pattern(line: str) -> str | None:
    """Generalise a command line to the pattern that a denial of it covers.

    A denial may cover more than an approval would, because that errs on the side of caution.

    Args:
        line: The denied command line.

    Returns:
        The program with its options and any arguments. None if only the exact line is denied: an unknown program, or
        arguments that name everything, keys or settings.
    """
    parsed = split_line(line)
    act = act_of(parsed.commands[0]) if parsed and len(parsed.commands) == 1 and not parsed.operators else None
    if act is None or act.shape.level != "denied":
        return approval_pattern(line)
    if any(argument in WHOLE_TARGETS or is_sensitive(argument) for argument in act.arguments):
        return None
    flags = set(act.flags)
    if act.head[1:] == ("push",):
        flags |= {{"+": "--force", ":": "--delete"}[a[0]] for a in act.arguments if a.startswith(("+", ":"))}
    return " ".join([*act.head, *_in_order(flags, act.shape), "*"])


def command_problem(pattern: str) -> str | None:
    """Check where a command pattern has wildcards; returns the reason why it is invalid, or None."""
    if len(segments(pattern)) == 1:
        return None
    part: list[str] = []
    for token in [*tokens(pattern), ";"]:
        if token not in OPERATORS:
            part.append(token)
        elif part:
            problem = _part_problem(part)
            if problem:
                return problem
            part = []
    return None


def _part_problem(part: list[str]) -> str | None:
    command = Command((), tuple(part), ())
    if _REDIRECTS & set(part):
        return "it combines a redirection with a wildcard"
    if _is_change_of_folder(command):
        return None
    if act_of(command) is None:
        return "its program, subcommand or option is not on the list of those whose arguments may be a wildcard"
    return None


def command_covered(pattern: str, line: str) -> bool:
    """Match a hand-written pattern of one command with a line of one command.

    Args:
        pattern: A valid pattern.
        line: The requested command line.

    Returns:
        True if program, subcommand and options are equal and each wildcard matches a plain word. A last ``*`` that is a
        word of its own matches any number of them.
    """
    parsed, words = split_line(line), tokens(pattern)
    if parsed is None or len(parsed.commands) != 1 or parsed.operators or OPERATORS & set(words):
        return False
    asked, given = act_of(parsed.commands[0]), act_of(Command((), tuple(words), ()))
    if asked is None or given is None or (asked.head, asked.flags) != (given.head, given.flags):
        return False
    fixed, rest = given.arguments, asked.arguments[len(given.arguments) :]
    if fixed and fixed[-1] == "*":
        fixed, rest = fixed[:-1], asked.arguments[len(fixed) - 1 :]
        if not all(map(is_open, rest)):
            return False
    elif rest:
        return False
    return len(asked.arguments) >= len(fixed) and all(map(_word_covered, fixed, asked.arguments))


def _word_covered(given: str, asked: str) -> bool:
    pieces = segments(given)
    return covers(pieces, asked) and (len(pieces) == 1 or is_open(asked))
