"""Runs a node that fails once at a step of a move: ``move_faults.py FILE WORD...``.

The file, which a test writes at any time, holds ``kill|cut before|after STEP``. A step is a transition of
``node.terminals.move.state``, or the class of a message that is sent. ``cut`` shuts all TCP connections of the node
down; the machines then dial again by themselves. ``touch before|after STEP PATH`` changes a file's time.
``hold before|after STEP PATH`` waits while a file exists. The step ``announce`` tells the target of the mark.
``forge CLASS FIELD VALUE`` changes a text of the next message of a class, as a machine that was taken over would.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.codec import Registry
from node.base.messages.move import MOVE_MESSAGES
from node.cli.entry import main
from node.terminals.move.records import Records
from node.terminals.move.remote import Exchange
from node.terminals.move.source import Source


def _cut() -> None:
    for name in os.listdir("/dev/fd"):
        with suppress(OSError):
            os.fstat(int(name))
            one = socket.socket(fileno=int(name))
            try:
                if one.family != socket.AF_UNIX and one.type == socket.SOCK_STREAM and one.getpeername():
                    one.shutdown(socket.SHUT_RDWR)
            finally:
                one.detach()


def _take(order: Path, moment: str, step: str) -> list[str]:
    words = order.read_text().split() if order.exists() else []
    if words[1:3] != [moment, step]:
        return []
    order.unlink()
    return words


async def _pass(order: Path, moment: str, step: str) -> None:
    if words := _take(order, moment, step):
        act, *place = words
        if act == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        elif act == "touch":
            os.utime(place[2])
        elif act == "hold":
            while await trio.Path(place[2]).exists():  # noqa: ASYNC110 - the test is another process
                await trio.sleep(0.05)
        else:
            _cut()


def _install(order: Path) -> None:
    advance, send, encode, announce = Records.advance, Exchange.send, Registry.encode, Source._announce

    async def advance_or_fail(self, record, step):
        name = getattr(step, "func", step).__name__
        await _pass(order, "before", name)
        found = await advance(self, record, step)
        await _pass(order, "after", name)
        return found

    async def send_or_fail(self, message):
        await _pass(order, "before", type(message).__name__)
        await send(self, message)

    async def announce_or_fail(self, *arguments):
        await _pass(order, "before", "announce")
        return await announce(self, *arguments)

    def encode_or_forge(self, message):
        words = order.read_text().split() if self is MOVE_MESSAGES and order.exists() else []
        if words[:2] == ["forge", type(message).__name__]:
            order.unlink()
            message = replace(message, **{words[2]: words[3]})
        return encode(self, message)

    Records.advance, Exchange.send, Registry.encode = advance_or_fail, send_or_fail, encode_or_forge
    Source._announce = announce_or_fail


if __name__ == "__main__":
    _install(Path(sys.argv.pop(1)))
    sys.exit(main())
