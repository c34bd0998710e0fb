"""One start of a program, with its words as far as they are known before the line runs."""

from __future__ import annotations

import posixpath

from hive.shell.arguments import Arguments
from hive.shell.placeholders import is_unknown

SHELLS = ("sh", "bash", "zsh", "dash", "ksh", "ash", "fish", "csh", "tcsh")
FETCHERS = ("curl", "wget", "fetch", "http", "https", "xh", "nc", "ncat", "socat")
DATABASE_CLIENTS = (
    "psql",
    "mysql",
    "mariadb",
    "sqlite3",
    "duckdb",
    "clickhouse-client",
    "sqlcmd",
    "cqlsh",
    "mongo",
    "mongosh",
)
RESERVED_WORDS = (
    "if",
    "then",
    "elif",
    "else",
    "fi",
    "for",
    "while",
    "until",
    "do",
    "done",
    "case",
    "{",
    "}",
    "!",
    "repeat",
    "coproc",
)


class Invocation:
    """A command after expansion.

    Attributes:
        words: The program as written and its arguments; empty where there are only assignments or redirections.
        program: The program's name without its folder, in lower case.
        names: The names by which a pattern can mean it: also without a version, ``sh`` for every shell, and a shell's
            script.
        folder: The absolute working folder, or a placeholder.
        stdin: The text on standard input; None for a file or the terminal.
        assignments: ``NAME=value`` for this command.
        reads: Files that redirections read.
        writes: Files that redirections write.
        overwrites: Those of them that are emptied first.
        script: The code that a shell or interpreter is given.
        wrapper: The command that starts it with some of its own words.
        wraps: It starts commands that are listed on their own.
        transparent: A wrapper such as ``timeout``, which adds no effect to the commands that it starts.
        globs: Its words that the shell may replace by names of files, or made from braces.
        is_guessed: It stands behind an unknown program, which may or may not start it.
    """

    def __init__(
        self, words: list[str], folder: str, stdin: str | None = None, assignments: list[str] | None = None
    ) -> None:
        self.words = words
        self.program = words[0].rpartition("/")[2].lower() if words else ""
        self.arguments = Arguments(self.program, words[1:])
        self.names = {self.program, self.program.rstrip("0123456789."), self.program.partition(".")[0]}
        if self.program in (*SHELLS, "source", "."):
            self.names |= {
                "sh",
                *(script.rpartition("/")[2].lower() for script in self.arguments.operands[:1] if " " not in script),
            }
        self.folder = folder
        self.stdin = stdin
        self.assignments = assignments or []
        self.reads: list[str] = []
        self.writes: list[str] = []
        self.overwrites: list[str] = []
        self.script = ""
        self.wrapper: Invocation | None = None
        self.wraps = False
        self.transparent = False
        self.globs: list[str] = []
        self.is_guessed = False

    @property
    def has_effect(self) -> bool:
        """It does more than start other commands, so it needs an ``allow`` line of its own."""
        return bool(not self.transparent or self.assignments or self.reads or self.writes)


def joined(folder: str, path: str) -> str:
    """Make a path absolute without resolving ``..``; one whose start is unknown stays as it is."""
    return path if is_unknown(path[:1]) else posixpath.join(folder, path)


def normalised(path: str) -> str:
    """Remove ``.``, ``..`` and repeated slashes from a path that is known."""
    return path if is_unknown(path) else posixpath.normpath(path).replace("//", "/")
