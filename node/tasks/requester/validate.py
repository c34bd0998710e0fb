"""Validation of the command, variables, patterns and limits that a user typed for a task."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from mesh.base.errors import Usage
from node.base.config.task_environment import why_never_sent
from node.base.messages.access import REACHED_PORTS_MAX
from node.base.messages.tasks import (
    ARGUMENTS_MAX,
    ARGV_BYTES_MAX,
    TIMEOUT_S_MAX,
    VALUES_BYTES_MAX,
    VARIABLES_MAX,
    leading_assignments,
)
from node.base.messages.transfer import ARTIFACT_BYTES_MAX, ARTIFACTS_MAX
from node.base.operations.task_command import shard_prefix


def checked_command(argv: Sequence[str]) -> tuple[bytes, ...]:
    """Check a command.

    Args:
        argv: Command and arguments; surrogates stand for bytes that are not UTF-8.

    Returns:
        The arguments as bytes.

    Raises:
        Usage: The command is empty, too long, or contains a NUL character.
    """
    command = tuple(os.fsencode(argument) for argument in argv)
    if not command or not command[0]:
        raise Usage("no command to run", hint="hivemesh run MACHINE -- CMD ARG...")
    if any(b"\0" in argument for argument in command):
        raise Usage("an argument contains a NUL character, which no program can receive")
    if len(command) > ARGUMENTS_MAX or sum(map(len, command)) > ARGV_BYTES_MAX:
        raise Usage(
            f"the command is too long: at most {ARGUMENTS_MAX} arguments and {ARGV_BYTES_MAX} bytes",
            hint="put it into a script in the tree and run that",
        )
    return command


def with_assignments(command: tuple[bytes, ...], *, as_me: bool) -> tuple[bytes, ...]:
    """Let a leading ``NAME=value`` work as in a shell, on workers of every version, by putting ``env`` before it.

    Raises:
        Usage: No program follows, or the name is one that ``--env`` refuses for safety.
    """
    names = [word.partition(b"=")[0].decode() for word in leading_assignments(command)]
    # A single word with spaces is a command line in quotes, which has its own hint.
    if not names or (len(command) == 1 and b" " in command[0]):
        return command
    if len(names) == len(command):
        raise Usage("no command follows the variables", hint="hivemesh run MACHINE -- NAME=value CMD")
    for name in names:
        if name not in ("LANG", "TERM", "TZ") and (why := why_never_sent(name, as_me=as_me)):
            raise Usage(
                f"{name[:64]} cannot be set for a task: {why}",
                hint="to set it for the program alone, put the word env first, after the --",
            )
    return checked_command(["env", *map(os.fsdecode, command)])


def with_shard(command: tuple[bytes, ...], index: int, count: int) -> tuple[bytes, ...]:
    """Set the variables of ``--split`` by ``env``, which works on workers of every version and in clusters.

    Raises:
        Usage: ``env`` would take the program for a variable, run nothing and succeed.
    """
    if b"=" in command[0]:
        raise Usage("with --split, the name of the program cannot contain =", hint="for a command line: sh -c 'TEXT'")
    if command[0] == b"env" and leading_assignments(command[1:]):
        command = command[1:]
    return checked_command([*shard_prefix(index, count), *map(os.fsdecode, command)])


def checked_ports(texts: Sequence[str]) -> tuple[int, ...]:
    """Read the values of ``--reach``, each a port or several with commas; raises Usage."""
    parts = [part.strip() for text in texts for part in text.split(",")]
    for part in parts:
        if not (part.isdecimal() and len(part) <= 5 and 1 <= int(part) <= 65_535):
            raise Usage(f"--reach takes a port of the worker's loopback, not {part[:40]!r}", hint="--reach 5432")
    ports = tuple(sorted(set(map(int, parts))))
    if len(ports) > REACHED_PORTS_MAX:
        raise Usage(f"a task can reach at most {REACHED_PORTS_MAX} ports", hint="run --as-me reaches all")
    return ports


def check_variables(values: Mapping[str, bytes], *, as_me: bool = False) -> None:
    """Check the environment variables that are sent with a task.

    Args:
        values: Values by name.
        as_me: The task runs with ``--as-me``.

    Raises:
        Usage: A variable is never sent, or there is too much data. No message contains a value.
    """
    for name in values:
        if why := why_never_sent(name, as_me=as_me):
            raise Usage(f"{name[:64]} is never sent to another machine: {why}")
    if len(values) > VARIABLES_MAX:
        raise Usage(f"too many environment variables: at most {VARIABLES_MAX}")
    if sum(map(len, values.values())) > VALUES_BYTES_MAX:
        longest = max(values, key=lambda name: len(values[name]))
        hint = "put it into a file in the tree"
        raise Usage(
            "the values of the environment variables are too long: "
            f"at most {VALUES_BYTES_MAX} bytes, and {longest} has {len(values[longest])}",
            hint=hint,
        )


def checked_patterns(patterns: Sequence[str]) -> tuple[str, ...]:
    """Check the patterns of artifacts.

    Args:
        patterns: Patterns in git's syntax: ``*`` stays within a directory, ``**`` does not, a directory means every
            file in it.

    Returns:
        The same patterns.

    Raises:
        Usage: There are too many patterns, or one could match outside of the tree.
    """
    if len(patterns) > ARTIFACTS_MAX:
        raise Usage(f"a task can have at most {ARTIFACTS_MAX} --artifact patterns", hint="name a folder, or use **")
    for one in patterns:
        parts = one.split("/")
        if (
            not one.isprintable()
            or not 0 < len(one.encode("utf-8", "replace")) <= ARTIFACT_BYTES_MAX
            or ".." in parts
            or not parts[0]
        ):
            raise Usage(
                f"--artifact {one[:40]!r} does not name files in the tree",
                hint="give a path or pattern from the current directory on, such as --artifact 'dist/*.whl'",
            )
    return tuple(patterns)


def checked_seconds(asked_s: int | None, default_s: int) -> int:
    """Check a time limit.

    Args:
        asked_s: Seconds, or None for the default.
        default_s: Default in seconds.

    Returns:
        1 second to 30 days.

    Raises:
        Usage: The time limit is out of range.
    """
    if asked_s is None:
        return default_s
    if not 1 <= asked_s <= TIMEOUT_S_MAX:
        raise Usage("--timeout must be between 1 second and 30 days", hint="--timeout 90s, 15m, 2h")
    return asked_s
