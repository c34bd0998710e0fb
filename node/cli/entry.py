"""Entry point of the ``hivemesh`` command: parses the arguments, runs one command and turns errors into exit codes.

Every call loads this module, so it imports only what all commands need.
"""

from __future__ import annotations

import io
import os
import sys

from mesh.base.errors import EXIT_OF_RUN_FAULT, MeshError, Usage
from node import VERSION
from node.cli.commands import FIRST_WORDS, parse_words
from node.cli.console import Console, OutputLost
from node.cli.error_report import report_error
from node.cli.node_version import UNCHECKED, refuse_other_version
from node.cli.parser import HELP_OPTIONS, GlobalOptions, masked

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import IO, Any

COMMAND_CHARS_MAX = 400
"""Characters of a refused command that is repeated in a hint; a longer one is left out."""
TRANSLATED = ("claudectl", "anthrex")
"""First words of command lines that are those of another program."""
NEED_PREFIX = ("relay", "coord", "bus", "supervisor", "ls", "tree")
"""Commands of these programs for which a mistake names the counterpart."""


def main() -> int:
    """Run one command; this is the console script.

    Returns:
        The exit code, as listed in docs/reference/commands.md.
    """
    _repair_streams()
    given = GlobalOptions(sys.argv[1:])
    console = Console(
        given.home,
        os.environ,
        as_json=given.as_json,
        quiet=given.quiet,
        verbose=given.verbose,
        yes=given.yes,
        commands=FIRST_WORDS,
    )
    try:
        return _run(given, console)
    except OutputLost as lost:
        lost.give_up()
        if not lost.quiet:
            console.warn(f"hivemesh: {lost.message}")
        return EXIT_OF_RUN_FAULT if given.belongs_to_remote else 1
    except KeyboardInterrupt:
        return 130


def _run(given: GlobalOptions, console: Console) -> int:
    """Run the command and report its error."""
    try:
        if given.fault:
            raise given.fault
        code = _dispatch(given, console)
        console.flush()
    except OutputLost:
        raise
    except SystemExit:
        # Another program's command has ended with a note.
        console.flush()
        raise
    except MeshError as error:
        if error.reason == "agent_caller":
            error.hint = _with_own_command(error.hint or "ask your user", given)
        code = report_error(error, console)
        return EXIT_OF_RUN_FAULT if given.belongs_to_remote else code
    return code


def _open_null(flags: int, mode: str) -> IO[str]:
    """Open the null device in place of a closed standard stream."""
    descriptor = os.open(os.devnull, flags)
    # A program that this process becomes would take the first file that it opens for that stream.
    os.set_inheritable(descriptor, True)
    return os.fdopen(descriptor, mode)


def _with_buffer(stream: Any) -> Any:
    """Undo ``PYTHONUNBUFFERED``, with which the rest of a write is dropped if a signal such as Ctrl-Z interrupts it."""
    if stream not in (sys.__stdout__, sys.__stderr__) or not isinstance(stream.buffer, io.RawIOBase):
        return stream
    return open(stream.fileno(), "w", buffering=1, encoding=stream.encoding, closefd=False)


def _repair_streams() -> None:
    """Replace closed standard streams, and write characters that the terminal's encoding lacks as escapes."""
    if sys.stdin is None:
        sys.stdin = _open_null(os.O_RDONLY, "r")
    if sys.stdout is None:
        # Opened read-only: writing fails, so that an answer is never lost without an error.
        sys.stdout = _open_null(os.O_RDONLY, "w")
    if sys.stderr is None:
        sys.stderr = _open_null(os.O_WRONLY, "w")
    sys.stdout = _with_buffer(sys.stdout)
    sys.stderr = _with_buffer(sys.stderr)
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(errors="backslashreplace")


def _with_own_command(hint: str, given: GlobalOptions) -> str:
    """Add this command to a hint that leaves it to the agent's user, unless it has a secret or a long text."""
    import shlex

    if not hint.endswith(("no agent started", "can run", "ask your user")):
        return hint
    command = shlex.join(["hivemesh", *sys.argv[1:]])
    is_secret = "join" in given.head[:2] or (given.head[:1] in (["rule"], ["config"]) and masked(command) != command)
    return f"{hint}: {command}" if not is_secret and len(command) <= COMMAND_CHARS_MAX else hint


def _dispatch(given: GlobalOptions, console: Console) -> int:
    if not given.head:
        if given.tail:
            raise Usage("a command is missing before --", hint="hivemesh --help")
        from node.cli.without_command import without_command

        return without_command(console)
    if given.head[0] in TRANSLATED:
        from node.cli.compat.commands import translate

        given.head = translate(given.head, console)
    elif given.head[0] in NEED_PREFIX or (given.head[:2] == ["access", "grant"] and "--project" in given.head):
        from node.cli.compat.commands import missing_prefix

        raise missing_prefix(given.head)
    typed = given.head
    if typed[0] == "--version":
        return console.show_line({"version": VERSION}, f"hivemesh {VERSION}")
    if not HELP_OPTIONS.isdisjoint(typed):
        from node.cli.commands.help.command import print_help

        return print_help(typed, console)
    try:
        found = parse_words(typed, given.tail)
    except Usage:
        from node.cli.commands.help.command import explain_line

        if explain_line(typed, console):
            return 0
        raise
    if not f"{found.subparser.prog} ".startswith(tuple(f"hivemesh {name} " for name in UNCHECKED)):
        refuse_other_version(console.home)
    found.command_line = given.words
    return int(found.act(found, console))


if __name__ == "__main__":
    sys.exit(main())
