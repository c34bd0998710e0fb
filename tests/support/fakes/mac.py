"""Facts that other projects recorded on real Macs. Only values are taken; names of people and their public addresses
are left out.
"""

from __future__ import annotations

from typing import Any

# kellyjonbrazil/jc (MIT licence), tests/fixtures/osx-10.14.6 at ac8120e1: ps-ef, sysctl-a, mount2 and ifconfig2.
PROCESSES = (
    (1, 0, 0, -1, "launchd"),
    (556, 1, 501, -1, "Terminal"),
    (606, 556, 0, 0, "login"),
    (609, 606, 501, 0, "bash"),
)
"""A window of Terminal: process, parent, user, number of the terminal, name."""
SYSCTL = {
    "kern.argmax": "262144",
    "kern.maxproc": "2128",
    "kern.bootsessionuuid": "B1A56C72-9A70-42C8-BBD3-0A72CF733A7C",
}
FILE_SYSTEMS = ("apfs", "devfs", "autofs", "afpfs")
ADDRESSES = (
    ("lo0", "127.0.0.1"),
    ("lo0", "::1"),
    ("lo0", "fe80::1"),
    ("en5", "fe80::aede:48ff:fe00:1020"),
    ("en0", "fe80::4dd:cbd7:2743:da63"),
    ("en0", "192.168.1.221"),
    ("awdl0", "fe80::7c05:c1ff:fe24:14ca"),
    ("utun0", "fe80::7b12:adc2:a089:c4d8"),
    ("vmnet1", "192.168.101.1"),
    ("vmnet8", "192.168.71.1"),
)

# The vector ``apple`` as HackTricks prints it on its page about loading libraries on macOS.
KERNEL_STRINGS = ("ptr_munge=", "main_stack=", "executable_file=0x1a01000012,0x5105b6a", "arm64e_abi=os", "th_port=")
"""Strings that follow the variables of a process."""

# A status file of Claude Code from the tests of tungao06/Claudence, with another session id and folder.
CLAUDE_STATUS: dict[str, Any] = {
    "pid": 42541,
    "sessionId": "00000000-0000-4000-8000-000000000001",
    "cwd": "/Users/ana/shop",
    "startedAt": 1788290824722,
    "procStart": "Tue Sep  1 19:27:02 2026",
    "version": "2.1.257",
    "kind": "interactive",
    "entrypoint": "cli",
    "pidDomain": "darwin",
    "status": "busy",
    "updatedAt": 1788291241627,
    "statusUpdatedAt": 1788291241627,
}

# duh17/oppi, issue 38, and rjwalters/loom, issue 4130, report this error.
NO_SCREEN = "Could not print domain: 125: Domain does not support specified action"
"""Answer of ``launchctl print gui/501`` over SSH while nobody is logged in at the screen."""
