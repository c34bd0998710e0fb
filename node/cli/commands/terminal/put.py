"""``terminal put``: copy a file to the machine of a terminal or session, and print its path there."""

from __future__ import annotations

import argparse
import os
import sys

from mesh.base.errors import Refused, Usage
from node.base.messages.reach import FILE_BYTES_MAX
from node.cli.console import Console, shown
from node.cli.names.any_name import with_any_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    parser.add_argument("terminal", metavar="ID", help="name or id of a terminal, or id of a session; also MACHINE:ID")
    parser.add_argument("file", metavar="FILE", help="the file; - reads standard input")
    parser.add_argument("--name", metavar="NAME", help="name of the file there; default: its name here")
    parser.set_defaults(act=_put)


def _put(arguments: argparse.Namespace, console: Console) -> int:
    content = _read(arguments.file)
    name = arguments.name or ("stdin" if arguments.file == "-" else os.path.basename(arguments.file))
    args = {"file_name": name, "bytes": len(content)}
    stored: Any = with_any_name(
        console,
        "terminal put",
        arguments.terminal,
        lambda id_: console.call("terminal.put", args | {"terminal": id_}, data=content, timeout_s=None),
    )
    return console.show_line(stored, shown(stored["path"]))


def _read(path: str) -> bytes:
    if path == "-" and sys.stdin.isatty():
        raise Usage(
            "- reads the file from a pipe, and there is none", hint="COMMAND | hivemesh terminal put ID - --name NAME"
        )
    try:
        with open(0 if path == "-" else path, "rb", closefd=path != "-") as file:
            if (
                os.fstat(file.fileno()).st_size <= FILE_BYTES_MAX
                and len(content := file.read(FILE_BYTES_MAX + 1)) <= FILE_BYTES_MAX
            ):
                return content
    except IsADirectoryError:
        raise Usage(f"{path} is a folder", hint="pack it first, for example with tar") from None
    except OSError as error:
        raise Usage(f"{path} cannot be read: {error.strerror}") from None
    raise Refused(f"the file is larger than {FILE_BYTES_MAX >> 20} MiB", reason="limit", hint="use scp or rsync for it")
