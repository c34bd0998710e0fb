"""Control sequences of xterm, kitty and iTerm2, by whether a viewer's terminal may get them."""

from __future__ import annotations

_COMMANDS = (
    "52;c;Y2FuYXJ5", "52;c;?", "1;icon", "3;a=b", "4;1;?", "5;0;?", "6;0;1", "7;file://h/canary", "8;;https://canary.invalid", "9;canary", "9;4;1;5",
    *(f"{number};?" for number in range(10, 20)), "21;foreground=?", "22;wait", "46;/canary", "50;?", "51;canary", "60", "61;allowWindowOps",
    "66;s=2;canary", "99;;canary", "104", "105", "106;0;1", "110", "112", "133;A", "777;notify;canary;x", "5113;ac=send", "5522;type=read", "30001",
    *(f"1337;{word}" for word in ("File=name=eA==:Y2FuYXJ5", "CopyToClipboard=", "Copy=:eA==", "StealFocus", "ReportCellSize", "SetProfile=x", "OpenURL=:eA==")),
    "I;/canary", "l;canary", "L;canary",
)  # fmt: skip
_STRINGS = (
    "P$qm", "P+q544e", "P+p544e", "P+Q61", "P0;1|17/63616e617279", "Pq#0~~", "P1$t1", "P1000p", "P@kitty-cmd{}", "P=1s", "Pp(canary)",
    "_Ga=q,i=1;AAAA", "_Gt=f;L2NhbmFyeQ==", "^canary", "Xcanary", "kcanary",
)  # fmt: skip
_CONTROLS = (
    "c", "0c", ">c", "=c", "5n", "6n", "?6n", "?15n", "?26n", "?996n", ">q", "?u", "=1;1u", "?4m", "?4g", "x", "1x", "?1$p", "4$p", "2$w", "1$u", '"v', "&u",
    "1;1;1;1;1;1*y", "1;1;1;1#|", "?1;1;0S", "#R", "1;2'z", "'|", "0i", "4i", "5i", "?5i", "10i", "3J", "!p", '61"p', "2h", "12l", "20h", "2 t", "1q", "?1s", "?1r",
    *(f"{number}t" for number in (1, 2, 5, 6, 7, 11, 13, 14, 16, 18, 19, 20, 21, 22, 23, 99)), "3;0;0t", "4;9;9t", "8;9;9t", ">0t", "99999b",
    *(f"?{mode}h" for mode in (2, 3, 38, 40, 46, 1001, 1042, 1043, 2031, 2048, 5522)),
)  # fmt: skip
FORBIDDEN = tuple(
    text.encode()
    for text in (
        *(f"\x1b]{command}{end}" for command in _COMMANDS for end in ("\x07", "\x1b\\")),
        *(f"\x1b{string}\x1b\\" for string in _STRINGS),
        *(f"\x1b[{control}" for control in _CONTROLS),
        "\x1bPtmux;\x1b\x1b]52;c;Y2FuYXJ5\x07\x1b\\", "\x05", "\x1bZ", "\x1bc", "\x1b#8", "\x1b%@", "\x1b G", "\x1bl", "\x9b", "\x9d", "\x90", "\u202e",
    )
)  # fmt: skip
ALLOWED = tuple(
    text.encode()
    for text in (
        "\u00e4\u4e16\U0001f600", "\r\n\t\b\a", "\x1b[1;38;2;1;2;3m", "\x1b[4:3m", "\x1b[5;7H", "\x1b[2J", "\x1b[K", "\x1b[2;9r", "\x1b[3L", "\x1b7", "\x1bM",
        "\x1b(0", "\x1b=", "\x1b[5 q", "\x1b[>4;2m", "\x1b[>1u", *(f"\x1b[?{mode}h" for mode in (1, 25, 1000, 1002, 1004, 1006, 1049, 2004, 2026)),
    )
)  # fmt: skip
