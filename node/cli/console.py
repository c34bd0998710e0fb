"""Output and questions of a command: the answer goes to stdout, everything else to stderr; only a terminal is asked."""

from __future__ import annotations

import errno
import json
import os
import sys

from mesh.base.errors import OurFault, Refused
from mesh.base.printable import counted as counted
from mesh.base.printable import duration, escaped
from mesh.base.printable import size as size
from node.base.home.paths import find_home
from node.cli.client import ANSWER_S, call

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping
    from typing import IO, TextIO, TypeVar, TypeVarTuple

    from node.base.config.settings import Settings
    from node.base.home.paths import Home
    from node.base.replies import Name, Reply
    from node.base.system.tree_paths import TreePaths
    from node.cli.terminal_safe import TerminalFilter

    Shown = TypeVar("Shown")
    More = TypeVarTuple("More")


class OutputLost(OurFault):
    """A standard stream could not be written.

    Args:
        stream: The stream.
        error: The system's error.
    """

    def __init__(self, stream: IO[str], error: OSError) -> None:
        super().__init__(f"the output cannot be written: {error.strerror or error}")
        self.stream = stream
        self.quiet = error.errno == errno.EPIPE
        """True if the reader closed the pipe, as ``head`` does; this is not reported."""

    def give_up(self) -> None:
        """Discard buffered output, so that it does not fail again when the process ends."""
        _discard(self.stream)


def _discard(stream: IO[str]) -> None:
    try:
        null = os.open(os.devnull, os.O_WRONLY)
        os.dup2(null, stream.fileno())
        os.close(null)
    except OSError:
        return


def columns_of(stream: IO[str]) -> int | None:
    """Return the width of the terminal behind a stream; None without one, and if it is unknown."""
    if not stream.isatty():
        return None
    stated = os.environ.get("COLUMNS", "")
    if stated.isdecimal() and int(stated):
        return int(stated)
    try:
        return os.get_terminal_size(stream.fileno()).columns or None
    except (OSError, ValueError):
        return None


def shown(text: object) -> str:
    """Escape untrusted text, so that it can neither move the cursor nor reorder the line."""
    return escaped(str(text))


def age(seconds: float | None) -> str:
    """Format a duration in its largest unit: ``12s``, ``5m``, ``3h``, ``2d``; unknown is a dash."""
    return "-" if seconds is None else duration(seconds, 1)


def dollars(usd: float, *, at_least: bool = False) -> str:
    """Format an amount; one of which only a part is known has a plus, or is unknown."""
    if at_least and usd < 0.005:
        return "unknown"
    return "<$0.01" if 0 < usd < 0.005 else f"${usd:,.2f}{'+' * at_least}"


class Console:
    """The global options of this call, and the functions that print and ask.

    Args:
        home: Value of ``--home``, or None.
        environ: The environment.
        as_json: Print only JSON to stdout.
        quiet: Print no notes.
        verbose: Print more details.
        yes: Answer every question with yes.
        commands: Names of all commands, to find them in hints.
    """

    def __init__(
        self,
        home: str | None,
        environ: Mapping[str, str],
        *,
        as_json: bool = False,
        quiet: bool = False,
        verbose: bool = False,
        yes: bool = False,
        commands: Iterable[str] = (),
    ) -> None:
        self.commands = commands
        self.environ = environ
        self.as_json = as_json
        self.quiet = quiet
        self.verbose = verbose
        self.yes = yes
        self.home: Home = find_home(home, environ)
        self._stated_home = home
        self._paths: dict[str, TreePaths] = {}
        self._filters: dict[str, TerminalFilter] = {}

    def use_home(self, folder: str) -> bool:
        """Act as if ``--home`` named a folder, unless it was given; return whether the folder is used."""
        if self._stated_home:
            return False
        self.home, self._stated_home = find_home(folder, self.environ), folder
        return True

    def call(
        self,
        operation: Name[Reply],
        args: Mapping[str, object] | None = None,
        *,
        timeout_s: float | None = ANSWER_S,
        on_event: Callable[[Mapping[str, object]], None] | None = None,
        data: bytes | None = None,
    ) -> Reply:
        """Call an operation of this home's node; see :func:`node.cli.client.call`."""
        return call(self.home, operation, args, timeout_s=timeout_s, on_event=on_event, data=data)

    def has_node(self) -> bool:
        """Return True if a node runs on this home."""
        from node.base.home.lock import lock_holder

        return lock_holder(self.home) is not None

    def read_settings(self) -> Settings:
        """Read this home's settings from its file.

        Raises:
            Usage: They are invalid.
        """
        from node.base.config.settings import load_settings

        return load_settings(self.home, self.environ)

    @property
    def on_terminal(self) -> bool:
        """True if stdout is a terminal, where colour and redrawing are possible."""
        return sys.stdout.isatty() and not self.as_json

    @property
    def coloured(self) -> bool:
        """True if colours are printed."""
        return self.on_terminal and not self.environ.get("NO_COLOR") and self.environ.get("TERM") != "dumb"

    @property
    def columns(self) -> int | None:
        """Width of the terminal on stdout; None without one, and if it is unknown."""
        return columns_of(sys.stdout)

    def text(self, text: str, *, indent: int | None = None) -> None:
        """Print a line of the answer, broken between words on a terminal.

        Args:
            text: The line.
            indent: Spaces before further lines; default: two more than before the first.

        Raises:
            OutputLost: The line cannot be written.
        """
        self.line(self._folded(text, sys.stdout, indent))

    def _folded(self, text: str, stream: IO[str], indent: int | None = None) -> str:
        """Break a line between words if it is longer than the terminal is wide."""
        columns = columns_of(stream)
        if columns is None or (len(text) <= columns and text.isascii()):
            return text
        from node.cli.text_width import wrapped

        return "\n".join(wrapped(text, columns, indent))

    def show(self, result: Shown, print_text: Callable[[Console, Shown, *More], None], *more: *More) -> int:
        """Print a command's result: as JSON with ``--json``, else by ``print_text(console, result, *more)``.

        Returns:
            The exit code 0, so that a command can end with this call.
        """
        if self.as_json:
            self.json(result)
        else:
            print_text(self, result, *more)
        return 0

    def show_line(self, result: object, line: str) -> int:
        """Print a result as :meth:`show` does, where its text is one line."""
        return self.show(result, lambda *_: self.line(line))

    def show_text(self, result: object, text: str, *, indent: int | None = None) -> int:
        """Print a result as :meth:`show` does, where its text is folded to the terminal's width."""
        return self.show(result, lambda *_: self.text(text, indent=indent))

    def json(self, found: object) -> None:
        """Print one JSON document on one line, and flush it."""
        self.line(json.dumps(found, separators=(",", ":")))
        self.flush()

    def line(self, text: str = "") -> None:
        """Print one line of the answer.

        Raises:
            OutputLost: The line cannot be written; ``flush`` and ``output`` raise this too.
        """
        try:
            sys.stdout.write(text + "\n")
        except OSError as error:
            raise OutputLost(sys.stdout, error) from None

    def flush(self) -> None:
        """Flush the printed lines."""
        try:
            sys.stdout.flush()
        except OSError as error:
            raise OutputLost(sys.stdout, error) from None

    def output(self, stream: str, piece: bytes) -> None:
        """Print output of a task: unchanged, but without dangerous control characters on a terminal.

        Args:
            stream: ``stdout`` or ``stderr``.
            piece: The bytes.
        """
        out: TextIO = sys.stderr if stream == "stderr" else sys.stdout
        try:
            if out.isatty():
                if stream in self._paths:
                    piece = self._paths[stream].take(piece)
                piece = self._filter(stream).take(piece).encode(out.encoding or "utf-8", "backslashreplace")
            out.buffer.write(piece)
            out.buffer.flush()
        except OSError as error:
            raise OutputLost(out, error) from None

    def use_local_paths(self, project: str, top: str) -> None:
        """On a terminal, let :meth:`output` name the sent work tree in place of the task's copy."""
        for stream, out in (("stdout", sys.stdout), ("stderr", sys.stderr)):
            if out.isatty():
                from node.base.system.tree_paths import TreePaths

                self._paths.setdefault(stream, TreePaths(project, top))

    def end_output(self) -> None:
        """Print the start of a path that :meth:`output` has held back."""
        for stream in self._paths:
            self.output(stream, b"")

    def _filter(self, stream: str) -> TerminalFilter:
        """Return the filter of a stream, which holds an escape sequence that is split between two pieces."""
        from node.cli.terminal_safe import TerminalFilter

        return self._filters.setdefault(stream, TerminalFilter())

    def note(self, text: str, *, quotes: bool = False) -> None:
        """Print a note to stderr, unless ``-q`` is given.

        Args:
            text: One line; on a terminal it is broken between words.
            quotes: The text is a quotation, which is printed unchanged, without ``advice`` for its commands.
        """
        if not self.quiet:
            self.warn(text, quotes=quotes)

    def warn(self, text: str, *, quotes: bool = False) -> None:
        """Print a warning to stderr, also with ``-q``; if stderr cannot be written, the text is dropped.

        Args:
            text: One line; on a terminal it is broken between words.
            quotes: The text is a quotation, which is printed unchanged, without ``advice`` for its commands.
        """
        try:
            sys.stderr.write((text if quotes else self._folded(self.advice(text), sys.stderr)) + "\n")
            sys.stderr.flush()
        except OSError:
            _discard(sys.stderr)

    def warn_each(self, warnings: Iterable[str]) -> None:
        """Print untrusted texts as warnings, one a line."""
        for warning in warnings:
            self.warn(f"warning: {shown(warning)}")

    def show_event(self, event: Mapping[str, object]) -> None:
        """Print an event of the node if it is a note or a warning."""
        if event.get("kind") == "note":
            self.note(shown(event.get("text")))
        elif event.get("kind") == "warning":
            self.warn(f"warning: {shown(event.get('text'))}")

    def advice(self, text: str, program: str = "") -> str:
        """Add this call's ``--home`` to the commands in a text, so that they can be pasted.

        A command for another machine follows ``there: `` or is a path, and is not changed.

        Args:
            text: The text.
            program: Replaces ``hivemesh`` instead, in commands for another machine.
        """
        if not (program or self._stated_home) or "hivemesh" not in text:
            return text
        import re
        from shlex import quote

        program = program or f"hivemesh --home {quote(self._stated_home or '')}"
        return re.sub(
            rf"(?<!there: )(?<!/)\bhivemesh (?=(?:{'|'.join(self.commands)})\b)", lambda _: f"{program} ", text
        )

    def may_ask(self) -> bool:
        """Return True if a question can be asked: stdin and stderr are terminals, and ``--json`` is not given."""
        return sys.stdin.isatty() and sys.stderr.isatty() and not self.as_json

    def ask(self, question: str, *, default: bool = False) -> bool:
        """Ask a yes-or-no question; ``--yes`` answers it without asking.

        Args:
            question: One line.
            default: Answer for an empty line.

        Raises:
            Refused: There is no terminal; the hint names ``--yes``.
        """
        if self.yes:
            return True
        if not self.may_ask():
            raise Refused(
                f"{question} This needs a confirmation, and there is no terminal to ask on.",
                reason="needs_yes",
                hint="to confirm, add --yes",
            )
        return self.ask_word(f"{question} {'[Y/n]' if default else '[y/N]'}", default=default) == "yes"

    def offer(self, question: str, *, default: bool = False) -> bool:
        """Ask about what the command does not name; without a terminal or with ``--yes``, the answer is no."""
        return self.asks_person() and self.ask(question, default=default)

    def ask_word(self, question: str, *others: str, default: bool = False) -> str:
        """Return ``yes``, ``no`` or one of some other words, of which the first letter is enough.

        After any other answer, the question is asked again.
        """
        words = ("yes", "no", *others)
        while True:
            line = self.read_answer(question)
            typed = line.strip().lower()
            for word in words:
                if typed in (word, word[0]):
                    return word
            if not typed:
                return "yes" if default and line.isspace() else "no"
            question = f"Please type {' or '.join(word[0] for word in words)}:"

    def ask_without_default(self, question: str, *words: str, insists: bool = False) -> str:
        """Ask a person for a word or its first letter; empty after Ctrl-D, and after Enter unless it ``insists``."""
        while (line := self.read_answer(question)).strip() or (line and insists):
            for word in words:
                if line.strip().lower() in (word, word[0]):
                    return word
            question = f"Please type {' or '.join(word[0] for word in words)}:"
        return ""

    def ask_which(self, question: str, each: Mapping[str, str], *, default: bool = False) -> list[str]:
        """Ask once about several things, or on request about ``each``; returns the keys of those that got a yes."""
        if len(each) == 1 or self.yes or not self.may_ask():
            return list(each) if self.ask(question, default=default) else []
        word = self.ask_word(f"{question} [{'Y/n' if default else 'y/N'}, or c to choose]", "choose", default=default)
        if word == "choose":
            return [key for key, single in each.items() if self.ask(single)]
        return list(each) if word == "yes" else []

    def asks_person(self) -> bool:
        """Return True if a question may be asked that ``--yes`` does not answer, and that flag is not given."""
        return self.may_ask() and not self.yes

    def read_answer(self, question: str) -> str:
        """Print a question and return the typed line; it is empty after Ctrl-D, which is no consent."""
        sys.stderr.write(self._folded(question, sys.stderr) + " ")
        sys.stderr.flush()
        return sys.stdin.readline()

    def confirm(self, question: str, refusal: str, *, reason: str = "declined", hint: str = "") -> None:
        """Ask as :meth:`ask` does, and raise ``Refused`` with the message ``refusal`` after a no."""
        if not self.ask(question):
            raise Refused(refusal, reason=reason, hint=hint)

    def confirm_deletion(self, question: str) -> None:
        """Ask before work is deleted, but only on a terminal, since the command names the deletion.

        Raises:
            Refused: The answer is no.
        """
        if self.may_ask():
            self.confirm(question, "nothing was deleted")
