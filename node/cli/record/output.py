"""Chooses a film's format by the name of its file, and writes files whole or not at all."""

from __future__ import annotations

import importlib
import os
import re
import stat
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from importlib.util import find_spec
from itertools import count

from mesh.base.errors import Refused, Usage
from node.cli.console import Console
from node.cli.record.film import Film

FILM_FORMATS = ("cast", "svg", "gif")


def suffix_of(path: str) -> str:
    """Return the end of a file's name, in lower case and without the dot."""
    return os.path.splitext(path)[1][1:].lower()


def film_encoder(path: str) -> Callable[[Film], Iterator[bytes]]:
    """Return the function that encodes a film for a file; ``Usage`` if the name or the installation allows none."""
    if (form := suffix_of(path)) not in FILM_FORMATS:
        raise Usage("the name of a recording ends in .gif, .svg or .cast")
    module = importlib.import_module(f"node.cli.record.{form}")
    if form == "gif":
        module.find_fonts()
    encoder: Callable[[Film], Iterator[bytes]] = module.encode_film
    return encoder


def free_name(folder: str, title: str) -> str:
    """Suggest the name of a new recording: a GIF if the extra is installed, else an SVG."""
    stem, form = "-".join(re.findall("[a-z0-9]+", title.lower()))[:40] or "session", "gif" if find_spec("PIL") else "svg"
    names = (f"{stem}{f'-{number}' * (number > 1)}.{form}" for number in count(1))
    return next(name for name in names if not os.path.lexists(os.path.join(folder, name)))


def check_target(path: str) -> bool:
    """Return whether a file exists, before any work is done for it; ``Usage`` if it cannot be written."""
    folder = os.path.dirname(path) or "."
    if not os.path.isdir(folder) or not os.access(folder, os.W_OK | os.X_OK):
        raise Usage(f"{folder} is no folder that you can write to")
    try:
        mode = os.lstat(path).st_mode
    except FileNotFoundError:
        return False
    except OSError as error:
        raise Usage(f"{path[:80]} cannot be written: {error.strerror}") from None
    if not stat.S_ISREG(mode):
        raise Usage(f"{path} exists and is no plain file; choose another name")
    return True


def confirm_target(console: Console, path: str) -> None:
    """Check a file as ``check_target`` does, and ask before it is replaced."""
    if check_target(path) and not console.ask(f"Replace {path}?"):
        raise Refused(f"{path} stays as it is", reason="declined")


def write_file(path: str, pieces: Iterable[bytes]) -> int:
    """Write a file under another name and rename it, and return its size; a new one is as private as a transcript."""
    temporary = os.path.join(os.path.dirname(path), f".hivemesh-{os.urandom(6).hex()}.tmp")
    try:
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            with suppress(FileNotFoundError):
                os.fchmod(file.fileno(), os.stat(path).st_mode & 0o777)
            size = sum(map(file.write, pieces))
        os.replace(temporary, path)
    except OSError as error:
        raise Usage(f"{path} cannot be written: {error.strerror}") from None
    finally:
        with suppress(OSError):
            os.unlink(temporary)
    return size
