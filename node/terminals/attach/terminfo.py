"""The terminal description with which tmux draws for a viewer, in the compiled form of term(5).

It has no alternate screen and no way to scroll, so tmux draws in place on the viewer's main screen, and only the lines
of :mod:`node.terminals.attach.scrollback` reach the viewer's scrollback. When tmux scrolls a terminal itself, it skips
lines in every burst. Since version 3.2 the client reads the description, so no option of a server has to change.
"""

from __future__ import annotations

import struct
from pathlib import Path

from node.base.system.disk import replace_file

NAME = "hivemesh-viewer"
_FLAGS = {"am": 1, "xenl": 4, "bce": 28}
"""Without ``bce``, tmux would fill every line of a pane that has a style with spaces."""
_COLORS = 13
_STRINGS = {
    "bel": (1, "\a"),
    "cr": (2, "\r"),
    "el": (6, "\x1b[K"),
    "el1": (269, "\x1b[1K"),
    "ech": (37, "\x1b[%p1%dX"),
    # Some terminals save the screen when it is erased from its first cell.
    "clear": (5, "\x1b[1;2H\x1b[J\x1b[H\x1b[K"),
    "cup": (10, "\x1b[%i%p1%d;%p2%dH"),
    "hpa": (8, "\x1b[%i%p1%dG"),
    "cub1": (14, "\b"),
    "cuf1": (17, "\x1b[C"),
    "civis": (13, "\x1b[?25l"),
    "cnorm": (16, "\x1b[?12l\x1b[?25h"),
    "cvvis": (20, "\x1b[?12;25h"),
    "dch": (105, "\x1b[%p1%dP"),
    "ich": (108, "\x1b[%p1%d@"),
    "blink": (26, "\x1b[5m"),
    "bold": (27, "\x1b[1m"),
    "dim": (30, "\x1b[2m"),
    "invis": (32, "\x1b[8m"),
    "rev": (34, "\x1b[7m"),
    "smul": (36, "\x1b[4m"),
    "sitm": (311, "\x1b[3m"),
    "sgr0": (39, "\x1b[m"),
    "op": (297, "\x1b[39;49m"),
    "setaf": (359, "\x1b[3%p1%dm"),
    "setab": (360, "\x1b[4%p1%dm"),
    "rmkx": (88, "\x1b[?1l\x1b>"),
    "smkx": (89, "\x1b[?1h\x1b="),
    "kmous": (355, "\x1b[M"),
    "kdch1": (59, "\x1b[3~"),
    "kich1": (77, "\x1b[2~"),
    "knp": (81, "\x1b[6~"),
    "kpp": (82, "\x1b[5~"),
    "kcbt": (148, "\x1b[Z"),
    "kf1": (66, "\x1bOP"),
    "kf2": (68, "\x1bOQ"),
    "kf3": (69, "\x1bOR"),
    "kf4": (70, "\x1bOS"),
    "kf5": (71, "\x1b[15~"),
    "kf6": (72, "\x1b[17~"),
    "kf7": (73, "\x1b[18~"),
    "kf8": (74, "\x1b[19~"),
    "kf9": (75, "\x1b[20~"),
    "kf10": (67, "\x1b[21~"),
    "kf11": (216, "\x1b[23~"),
    "kf12": (217, "\x1b[24~"),
}
"""Capabilities with their positions in the file; tmux's ``-T`` adds the newer ones."""


def compiled() -> bytes:
    """Return the content of the file."""
    names = f"{NAME}|viewer of HiveMesh\0".encode()
    flags = bytes(at in _FLAGS.values() for at in range(max(_FLAGS.values()) + 1))
    numbers = [*[-1] * _COLORS, 256]
    offsets, table = [-1] * (max(at for at, _ in _STRINGS.values()) + 1), b""
    for at, text in _STRINGS.values():
        offsets[at], table = len(table), table + text.encode() + b"\0"
    head = struct.pack("<6h", 0o432, len(names), len(flags), len(numbers), len(offsets), len(table)) + names + flags
    return head + bytes(len(head) % 2) + struct.pack(f"<{len(numbers) + len(offsets)}h", *numbers, *offsets) + table


def install(folder: Path) -> None:
    """Write the description for ``TERMINFO=folder``, in the layouts of Linux and of macOS; raises OSError."""
    content = compiled()
    for path in (folder / NAME[0] / NAME, folder / NAME[0].encode().hex() / NAME):
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            replace_file(path, content, durable=False, mode=0o666)
