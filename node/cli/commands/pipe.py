"""``pipe``: joins stdin and stdout to this machine's node. Another machine runs it through ssh."""

from __future__ import annotations

import argparse
import json
import os
import sys
import threading
from base64 import b64decode
from contextlib import suppress

from mesh.base.errors import Usage
from node.base.operations.protocol import REQUEST_BYTES_MAX
from node.base.system.ssh import PIPE_OPEN, REPLY
from node.cli.client import ANSWER_S, Conversation
from node.cli.console import Console

PIECE_BYTES = 256 * 1024


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``pipe``."""
    parser.add_argument("--join", action="store_true", help="carry the join of `invite --ssh` instead of a link")
    parser.add_argument("--introduce", action="store_true", help="after that join, have the other machines ask")
    parser.set_defaults(act=_pipe)


def _pipe(arguments: argparse.Namespace, console: Console) -> int:
    if os.isatty(0):
        raise _not_for_people()
    if arguments.join:
        return _join(console)
    if arguments.introduce:
        console.call("pair.introduce", timeout_s=None)
        console.json(console.call("trust.gaps"))
        return 0
    with Conversation(console.home, "pipe", {}, None, sends_later=True) as conversation:
        next(conversation.events())
        node, ended = conversation.fileno(), threading.Event()
        with suppress(OSError):
            os.write(1, PIPE_OPEN)
            for source, sink in ((0, node), (node, 1)):
                threading.Thread(target=_copy, args=(source, sink, ended), daemon=True).start()
            ended.wait()
    return 0


def _copy(source: int, sink: int, ended: threading.Event) -> None:
    with suppress(OSError):
        while piece := memoryview(os.read(source, PIECE_BYTES)):
            while piece:
                piece = piece[os.write(sink, piece) :]
    ended.set()


def _join(console: Console) -> int:
    """Read the arguments as a line of JSON; then print each message of the join on stderr, and read its answer."""
    try:
        args = json.loads(sys.stdin.readline(REQUEST_BYTES_MAX))
        with Conversation(console.home, "pipe.join", args, ANSWER_S, sends_later=True) as conversation:
            for event, _ in conversation.events():
                print(f"{REPLY}message {event['base64']}", file=sys.stderr, flush=True)
                conversation.send(b64decode(sys.stdin.readline(REQUEST_BYTES_MAX)))
    except ValueError:
        raise _not_for_people() from None
    console.json(conversation.result)
    return 0


def _not_for_people() -> Usage:
    return Usage("pipe is run by another machine, through ssh", hint="hivemesh machine connect MACHINE ssh://USER@HOST")
