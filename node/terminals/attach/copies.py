"""A program that finds a pane's writes to the clipboard (OSC 52), and has tmux send them to some of its clients.

tmux would do that itself with ``set-clipboard on``. But that option holds for all panes, and lets each of them read
what another has copied. So tmux pipes one pane's output to this file instead, which imports only the standard library.

Arguments: tmux, its socket, and the devices of the clients.
"""

from __future__ import annotations

import binascii
import os
import re
import select
import subprocess
import sys
import time
from contextlib import suppress

HELD_BYTES_MAX = 1 << 20
"""Bytes of one sequence; a longer one is dropped, as tmux does."""
BATCH_S = 0.1
"""Time in which only the last write counts, so that a flood of them does not keep the pipe from being read."""
SEND_S = 5.0
IDLE_S = 5.0
"""Time between two looks for the clients; tmux keeps the pipe of an ended pane open, and a killed node closes none."""
_START = b"\x1b]52;"
_WRITE = re.compile(rb"\x1b\]52;(?:[pq0-7]*+[cs][cpqs0-7]*+)?;([A-Za-z0-9+/=]++)(?:\x07|\x1b\\)")
_BEGUN = re.compile(rb"\x1b\]52;[A-Za-z0-9+/=;]*+\x1b?")


def last_copy_untrusted(output: bytes) -> tuple[bytes, bytes]:
    """Return the last text that some output copies, or nothing; and the end of the output, where another may begin."""
    text = b""
    for encoded in _WRITE.findall(output)[-1:]:
        with suppress(binascii.Error):
            text = binascii.a2b_base64(encoded)
    start = output.rfind(_START)
    begun = start >= 0 and len(output) - start <= HELD_BYTES_MAX and _BEGUN.fullmatch(output, start)
    return text, output[start:] if begun else output[-len(_START) :]


def _send(text: bytes, program: str, socket: str, clients: list[str]) -> None:
    name = f"copy-{os.getpid()}"
    for client in clients:
        words = ("load-buffer", "-w", "-t", client, "-b", name, "-", ";", "delete-buffer", "-b", name)
        with suppress(subprocess.TimeoutExpired):
            subprocess.run([program, "-N", "-S", socket, *words], input=text, timeout=SEND_S, check=False)


def main(program: str, socket: str, *clients: str) -> None:
    """Read the pane's output from stdin until it ends, or the clients are gone."""
    held, waiting, due_s = b"", b"", 0.0
    while any(map(os.path.exists, clients)):
        if select.select([0], [], [], max(0.0, due_s - time.monotonic()) if waiting else IDLE_S)[0]:
            if not (piece := os.read(0, HELD_BYTES_MAX)):
                return
            text, held = last_copy_untrusted(held + piece)
            waiting = text or waiting
        if waiting and time.monotonic() >= due_s:
            _send(waiting, program, socket, list(clients))
            waiting, due_s = b"", time.monotonic() + BATCH_S


if __name__ == "__main__":
    main(*sys.argv[1:])
