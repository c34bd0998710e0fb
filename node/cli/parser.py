"""The global options, and the parser of one command's arguments."""

from __future__ import annotations

import argparse
import sys

from mesh.base.errors import Usage

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from typing import Any, NoReturn

SHORT = frozenset("vqdfh")
"""Letters of all short options, which can be combined, as in ``-vq``."""
HELP_OPTIONS = frozenset({"-h", "--help"})


class GlobalOptions:
    """The global options, which can be before or after the command, and the remaining arguments."""

    def __init__(self, words: Sequence[str]) -> None:
        self.home: str | None = None
        self.as_json = self.verbose = self.quiet = self.yes = False
        self.head: list[str] = []
        self.words = list(words)
        self.tail: list[str] | None = None
        """Arguments after a bare ``--``; None without one."""
        self.fault: Usage | None = None
        left = list(words)
        while left:
            word = left.pop(0)
            if word == "--":
                self.tail = left
                break
            if word == "--home" or word.startswith("--home="):
                self._take_home(word, left)
            elif word in ("--json", "-v", "--verbose", "-q", "--quiet", "--yes"):
                self._set(word)
            elif len(word) > 2 and word[0] == "-" and set(word[1:]) <= SHORT:
                self._take_letters(word, left)
            else:
                self.head.append(word)

    def _take_home(self, word: str, left: list[str]) -> None:
        value = word[7:] if word != "--home" else left.pop(0) if left and left[0] != "--" else ""
        if not value:
            self.fault = Usage("--home needs a directory", hint="hivemesh --home DIR COMMAND")
        self.home = value

    def _take_letters(self, word: str, left: list[str]) -> None:
        """Split combined short options, such as ``-vq``."""
        left[:0] = [f"-{letter}" for letter in word[1:]]

    def _set(self, word: str) -> None:
        self.as_json = self.as_json or word == "--json"
        self.verbose = self.verbose or word in ("-v", "--verbose")
        self.quiet = self.quiet or word in ("-q", "--quiet")
        self.yes = self.yes or word == "--yes"

    @property
    def belongs_to_remote(self) -> bool:
        """True if exit codes 2 to 5 belong to a remote command, so that every error of HiveMesh is 125."""
        if self.head[:1] == ["logs"] or self.head[:2] == ["job", "logs"]:
            return not {"-f", "--follow"}.isdisjoint(self.head)
        return self.head[:1] in (["run"], ["delegate"], ["wait"])


class ArgumentParser(argparse.ArgumentParser):
    """An argument parser that reports a usage error in one line, like every other error. ``node.cli.commands.help``
    prints its help.
    """

    def __init__(self, prog: str, **inherited: Any) -> None:
        # argparse makes a formatter for each argument, and would import slow modules for its width and its colours.
        plain = {"formatter_class": _formatter, **({"color": False} if sys.version_info >= (3, 14) else {})}
        super().__init__(prog=prog, allow_abbrev=False, **(inherited | plain))
        self.suggest_on_error = False  # Python 3.15 would repeat the suggestion of the hint.
        self.set_defaults(subparser=self)
        self.advice = ""
        """Follows the hint of a usage error."""
        self.if_missing = ""
        """Replaces that hint if an operand is missing."""
        self.needs = ""
        """Names all operands for that error."""

    def add_subparsers(self, **options: Any) -> Any:
        """Add sub-commands."""
        return super().add_subparsers(prog=self.prog, metavar="COMMAND", **options)

    def error(self, message: str, meant: str = "") -> NoReturn:
        """Report a usage error, with the word that was probably ``meant``.

        Raises:
            Usage: Always.
        """
        name = self.prog.partition(" ")[2]
        if self.if_missing and "arguments are required" in message:
            raise Usage(f"{name} needs {self.needs}", hint=self.if_missing)
        hint = f"{f'did you mean {meant}? ' if meant else ''}hivemesh {name} --help"
        raise Usage(f"{name}: {masked(message)}", hint=f"{hint}; {self.advice}" if self.advice else hint)

    def _parse_optional(self, arg_string: str) -> Any:
        """Take a text such as ``-do it`` as an operand."""
        return None if arg_string.startswith("-d") and " " in arg_string else super()._parse_optional(arg_string)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Answer a mistyped choice with the nearest one."""
        try:
            super()._check_value(action, value)
        except argparse.ArgumentError as error:
            if isinstance(action, argparse._SubParsersAction):
                self.error(f"{str(value)[:40]!r} is not one of its commands")
            self.error(str(error), closest(str(value).lower(), map(str, action.choices or ())))

    def refuse_unknown(self, words: Sequence[str]) -> NoReturn:
        """Report arguments that no option takes, with the option nearest to the first.

        Raises:
            Usage: Always.
        """
        from node.base.command_names import GLOBAL_OPTIONS  # No line that parses needs that module.

        options = [*(option for one in self.arguments() for option in one.option_strings), *GLOBAL_OPTIONS, "--help"]
        typed = words[0].partition("=")[0]
        close = closest(typed.lstrip("-").lower(), [option[2:] for option in options if option.startswith("--")])
        is_mistyped = typed.startswith("-") and close not in ("", typed[2:])
        message = f"unrecognized arguments: {' '.join(words)}"
        if typed.removesuffix("s") in ("sec", "second", "min", "minute", "hour", "day", "week"):
            message += "; put a duration with a space in quotes"
        self.error(message, f"--{close}" if is_mistyped else "")

    def arguments(self) -> list[argparse.Action]:
        """List the operands and options that are not hidden."""
        return [
            one
            for one in self._actions
            if one.help != argparse.SUPPRESS and one.dest != "help" and not isinstance(one, argparse._SubParsersAction)
        ]

    def subcommands(self) -> dict[str, ArgumentParser]:
        """Return the parsers of the sub-commands, by name."""
        return next((dict(one.choices) for one in self._actions if isinstance(one, argparse._SubParsersAction)), {})


def _formatter(prog: str, **options: Any) -> argparse.HelpFormatter:
    return argparse.HelpFormatter(prog, width=80, **options)


def masked(text: str) -> str:
    """Hide URLs in a text that repeats arguments: they may be the secret of a notice."""
    from node.base.config import gate_rules

    return gate_rules.masked(text)


def closest(typed: str, words: Iterable[str]) -> str:
    """Return the word that a mistyped one probably means; empty if none is near."""
    import difflib

    known = list(words)
    swapped = [word for word in known if sorted(word) == sorted(typed)]
    begun = [word for word in known if len(typed) > 2 and word.startswith(typed)]
    return next(iter(swapped or difflib.get_close_matches(typed[:40], known, 1, 0.7) or begun), "")
