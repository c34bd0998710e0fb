"""A program that finds a pane's writes to the clipboard (OSC 52), and repeats them in the FIFOs of its arguments.

tmux would pass them on itself with ``set-clipboard on``. But that option holds for all panes, and lets each of them
read what another has copied. So tmux pipes one pane's output to this file, which imports only the standard library. It
never waits for the node, because tmux keeps all output that a pipe does not take.
"""

from __future__ import annotations

import binascii
import os
import re
import select
import sys
from contextlib import suppress

HELD_BYTES_MAX = 1 << 20
"""Bytes of one sequence; a longer one is dropped, as tmux does."""
IDLE_S = 5.0
"""Time between two looks for the FIFOs, since tmux keeps the pipe of an ended pane open."""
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


def main(*paths: str) -> None:
    """Read the pane's output from stdin until it ends, or the FIFOs are gone; a new text replaces an unsent one."""
    held, unsent = b"", {}
    for path in paths:
        with suppress(OSError):
            unsent[os.open(path, os.O_WRONLY | os.O_NONBLOCK)] = b""
    while unsent and any(map(os.path.exists, paths)):
        readable, writable, _ = select.select([0], [fd for fd in unsent if unsent[fd]], [], IDLE_S)
        for fd in writable:
            try:
                unsent[fd] = unsent[fd][os.write(fd, unsent[fd]) :]
            except BlockingIOError:
                continue
            except BrokenPipeError:
                del unsent[fd]
        if readable:
            if not (piece := os.read(0, HELD_BYTES_MAX)):
                return
            text, held = last_copy_untrusted(held + piece)
            if text:
                unsent = dict.fromkeys(unsent, b"%sc;%s\x07" % (_START, binascii.b2a_base64(text, newline=False)))


if __name__ == "__main__":
    main(*sys.argv[1:])
