"""Adds to a call the commands that its unknown programs may start. They count for caution, and never allow anything."""

from __future__ import annotations

import os

from hive.shell.invocation import SHELLS, Invocation
from hive.shell.unknown_wrappers import guess_started
from hive.shell.wrappers import started_by
from node.hooks.gate.call import Call

WORDS_MAX = 50_000
"""Words of all guessed commands of a call; a call with more is not understood."""
READINGS_MAX = 32
"""Guessed shells and known wrappers that are followed in a call; a call with more is not understood."""


def with_guessed(call: Call) -> Call:
    """Return a call in which each command is followed by those that it may start; the same object if there are none."""
    commands: list[Invocation] = []
    waiting = [(command, True) for command in reversed(call.commands)]
    words = readings = 0
    while waiting:
        command, may_wrap = waiting.pop()
        commands.append(command)
        found: list[tuple[Invocation, bool]] = []
        for inner in guess_started(command, _is_program) if may_wrap else ():
            words += len(inner.words)
            if words > WORDS_MAX or readings > READINGS_MAX:
                break
            # `started_by` applies git's -C to the command that it is given, which must happen once.
            folder = inner.folder
            if inner.program in SHELLS or started_by(inner):
                from hive.shell.shell import read_command  # slow to import

                readings += 1
                inner.folder = folder
                started = read_command(inner, {"HOME": call.home}, is_folder=os.path.isdir).invocations
                found += [(one, one is not inner) for one in started]
            else:
                found.append((inner, False))  # Its own tails are those of `command`.
        for one, _ in found:
            one.is_guessed = True
        waiting += reversed(found)
    is_whole = words <= WORDS_MAX and readings <= READINGS_MAX
    if is_whole and len(commands) == len(call.commands):
        return call
    wider = call.with_commands(commands)
    if not is_whole:
        wider.problem, wider.unread = "it is too large to check", None
    return wider


def _is_program(path: str) -> bool:
    return os.path.isfile(path) and os.access(path, os.X_OK)
