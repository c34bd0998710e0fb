"""``terminal type``: types a text into a terminal."""

from __future__ import annotations

import argparse
import os
import sys
import time

from mesh.base.errors import Refused, Usage
from node.base.system.late_keys import TEXT_BYTES_MAX, steady_ms
from node.cli.console import Console
from node.cli.names.any_name import with_any_name


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``type``."""
    parser.add_argument("id", metavar="ID", help="name or id of a terminal or session, also as MACHINE:NAME")
    parser.add_argument(
        "text", metavar="TEXT", nargs="?", help="the keys, control characters included; - reads them from stdin"
    )
    parser.add_argument("--enter", action="store_true", help="press Enter after the text")
    parser.set_defaults(act=_type)


def _type(arguments: argparse.Namespace, console: Console) -> int:
    started_ms = steady_ms() - int(time.process_time() * 1000)
    text = sys.stdin.buffer.read(TEXT_BYTES_MAX + 1) if arguments.text == "-" else os.fsencode(arguments.text or "")
    if len(text) > TEXT_BYTES_MAX:
        raise Refused(
            "nothing was typed: the text is larger than 1 MiB",
            reason="limit",
            hint="send it as a file: hivemesh terminal put ID FILE",
        )
    if not (text or arguments.enter):
        raise Usage("type: there is nothing to type", hint="hivemesh terminal type ID TEXT [--enter]")
    request = {"enter": arguments.enter, "started_ms": started_ms}
    typed = with_any_name(
        console,
        "terminal type",
        arguments.id,
        lambda id_: console.call("terminal.type", request | {"terminal": id_}, timeout_s=None, data=text),
    )
    if console.as_json:
        console.json(typed)
    return 0
