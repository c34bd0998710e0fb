"""Chooses an animation's format by the name of its file, and writes files whole or not at all."""

from __future__ import annotations

import importlib
import os
import re
import stat
from collections.abc import Callable, Iterable, Iterator
from importlib.util import find_spec
from itertools import count

from mesh.base.errors import Refused, Usage
from node.base.system.disk import replace_file
from node.cli.commands.session.record.frames import Animation
from node.cli.console import Console

ANIMATION_FORMATS = ("cast", "svg", "gif")


def suffix_of(path: str) -> str:
    """Return the end of a file's name, in lower case and without the dot."""
    return os.path.splitext(path)[1][1:].lower()


def animation_encoder(path: str) -> Callable[[Animation], Iterator[bytes]]:
    """Return the encoder for a file's format; ``Usage`` if the name or the installation allows none."""
    if (form := suffix_of(path)) not in ANIMATION_FORMATS:
        raise Usage("the name of a recording ends in .gif, .svg or .cast")
    module = importlib.import_module(f"node.cli.commands.session.record.{form}")
    if form == "gif":
        module.find_fonts()
    encoder: Callable[[Animation], Iterator[bytes]] = module.encode_animation
    return encoder


def free_name(folder: str, title: str) -> str:
    """Suggest the name of a new recording: a GIF if the extra is installed, else an SVG."""
    stem, form = (
        "-".join(re.findall("[a-z0-9]+", title.lower()))[:40] or "session",
        "gif" if find_spec("PIL") else "svg",
    )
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
    """Write a file atomically and return its size; a new one is as private as a transcript."""
    try:
        return replace_file(path, pieces, durable=False, mode=None)
    except OSError as error:
        raise Usage(f"{path} cannot be written: {error.strerror}") from None
