"""Hands a token that the user has chosen to a starting node, by way of files, so that it is in no argument
of the node.
"""

from __future__ import annotations

import os
import re
import sys
from codecs import BOM_UTF8
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from mesh.base.errors import Usage
from node.base.home.lock import make_home, write_note
from node.base.home.paths import Home
from node.cli.console import Console

TOKEN_BYTES_MAX = 512
"""Bytes of a token that the user chooses; a longer one is a usage error."""
_OLD_OPTION = "--auth-token"


def _checked(token: bytes) -> str:
    if len(token) > TOKEN_BYTES_MAX or not re.fullmatch(rb"[\x21-\x7e]+", token):
        raise Usage(
            f"the token must be 1 to {TOKEN_BYTES_MAX} ASCII characters without spaces",
            hint="to make one: openssl rand -hex 24",
        )
    return token.decode()


@contextmanager
def offered_token(home: Home, path: str | None) -> Iterator[None]:
    """Leave the token of a file where the node takes it at its start, during the block.

    Raises:
        Usage: The file cannot be read, or has no token.
    """
    if path is None:
        yield
        return
    try:
        with open(path, "rb") as file:
            token = _checked(file.read(TOKEN_BYTES_MAX + 6).removeprefix(BOM_UTF8).strip())
    except OSError as error:
        raise Usage(f"--api-token-file cannot be read: {error.strerror}") from None
    make_home(home)
    write_note(str(home.chosen_token_file), token)
    try:
        yield
    finally:
        with suppress(OSError):
            home.chosen_token_file.unlink()


def hide_token(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Translate claudectl's ``--auth-token T``. The command starts anew without T, because the node keeps the arguments
    of its process.
    """
    if _OLD_OPTION not in values:
        return rest
    token = _checked(os.fsencode(values[_OLD_OPTION]))
    reading, writing = os.pipe()
    os.write(writing, token.encode())
    os.close(writing)
    instead = f"--api-token-file=/dev/fd/{reading}"
    console.warn(
        f"warning: other users can see {_OLD_OPTION} among a command's arguments for a moment, "
        "and it stays in the shell's history; better: --api-token-file FILE"
    )
    words, kept = iter(sys.orig_argv), []
    for word in words:
        if word == _OLD_OPTION:
            next(words, None)
        kept.append(instead if word.partition("=")[0] == _OLD_OPTION else word)
    if instead in kept:
        console.flush()
        os.set_inheritable(reading, True)
        os.execv(sys.executable, [sys.executable, *kept[1:]])
    return [*rest, instead]
