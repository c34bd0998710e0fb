"""The passphrase of a backup: from a file, a variable, a terminal or stdin, and never from the command line, which
other users see.
"""

from __future__ import annotations

import sys

from mesh.base.errors import Usage
from mesh.base.text import decode
from node.cli.console import Console

VARIABLE = "HIVEMESH_PASSPHRASE"
CHARS_MIN = 12
"""Characters of a new passphrase; whoever has the file can guess without any limit."""
BYTES_MAX = 1_024
"""Bytes of a passphrase; a longer one is refused."""


def first_line_untrusted(data: bytes) -> str:
    """Return the first line of a file, as any editor or shell may have saved it; spaces around it do not count.

    Raises:
        Usage: It is too long, or not text.
    """
    line = decode(data).lstrip().replace("\r", "\n").partition("\n")[0].strip()
    if len(line.encode()) > BYTES_MAX or "\ufffd" in line or "\0" in line:
        raise Usage(
            f"a passphrase is one line of at most {BYTES_MAX} bytes in UTF-8",
            hint="for a random one: openssl rand -base64 24",
        )
    return line


def read_passphrase(console: Console, file: str | None, *, new: bool) -> str:
    """Get the passphrase.

    Args:
        console: Has the environment.
        file: Value of ``--passphrase-file``; ``-`` is stdin.
        new: It seals a backup, so it must be long enough, and a person types it twice.

    Raises:
        Usage: There is none, or a new one is too short or was mistyped.
    """
    if file is None and console.environ.get(VARIABLE):
        passphrase = first_line_untrusted(console.environ[VARIABLE].encode(errors="surrogateescape"))
    elif file in (None, "-") and sys.stdin.isatty():
        passphrase = _typed("Passphrase for this backup: " if new else "Passphrase: ")
        if new and len(passphrase) >= CHARS_MIN and _typed("The same again: ") != passphrase:
            raise Usage("the two passphrases differ; nothing was written", hint="repeat the command")
    else:
        passphrase = first_line_untrusted(_read(file))
    if not passphrase:
        raise Usage(
            "a backup needs a passphrase",
            hint=f"type it at a terminal, or give it by --passphrase-file FILE, {VARIABLE} or stdin",
        )
    if new and len(passphrase) < CHARS_MIN:
        raise Usage(
            f"the passphrase must have at least {CHARS_MIN} characters", hint="five random words are a good one"
        )
    return passphrase


def _typed(prompt: str) -> str:
    from getpass import getpass

    try:
        return first_line_untrusted(getpass(prompt).encode(errors="surrogateescape"))
    except (EOFError, UnicodeError):
        return ""


def _read(file: str | None) -> bytes:
    try:
        if file is None or file == "-":
            return sys.stdin.buffer.read(4 * BYTES_MAX)
        with open(file, "rb") as source:
            return source.read(4 * BYTES_MAX)
    except OSError as error:
        # Without the name, which may be the passphrase itself.
        raise Usage(
            f"the file of --passphrase-file cannot be read: {error.strerror}",
            hint="name a file whose first line is the passphrase",
        ) from None
