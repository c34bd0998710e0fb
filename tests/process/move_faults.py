"""Runs a node that fails once at a step of a move: ``move_faults.py FILE WORD...``.

The file, which a test writes at any time, holds ``kill|cut before|after STEP``. A step is a transition of
``node.terminals.move.state``, or the class of a message that is sent. ``cut`` shuts all TCP connections of the node
down; the machines then dial again by themselves. ``touch before|after STEP PATH`` changes a file's time.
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

from mesh.base.codec import Registry
from node.base.messages.move import MOVE_MESSAGES
from node.cli.entry import main
from node.terminals.move.records import Records
from node.terminals.move.remote import Exchange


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


def _pass(order: Path, moment: str, step: str) -> None:
    act, *place = order.read_text().split() if order.exists() else [""]
    if place[:2] == [moment, step]:
        order.unlink()
        if act == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        elif act == "touch":
            os.utime(place[2])
        else:
            _cut()


def _install(order: Path) -> None:
    advance, send, encode = Records.advance, Exchange.send, Registry.encode

    async def advance_or_fail(self, record, step):
        name = getattr(step, "func", step).__name__
        _pass(order, "before", name)
        found = await advance(self, record, step)
        _pass(order, "after", name)
        return found

    async def send_or_fail(self, message):
        _pass(order, "before", type(message).__name__)
        await send(self, message)

    def encode_or_forge(self, message):
        words = order.read_text().split() if self is MOVE_MESSAGES and order.exists() else []
        if words[:2] == ["forge", type(message).__name__]:
            order.unlink()
            message = replace(message, **{words[2]: words[3]})
        return encode(self, message)

    Records.advance, Exchange.send, Registry.encode = advance_or_fail, send_or_fail, encode_or_forge


if __name__ == "__main__":
    _install(Path(sys.argv.pop(1)))
    sys.exit(main())
