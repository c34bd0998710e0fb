"""Python as conda-forge and uv build it, against an old C library and old kernel headers. As a program, it is
``hivemesh`` on such a Python.
"""

import os
import sys

LACKING = {
    "os": (
        r"memfd_create|MFD_\w+|pidfd_open|P_PIDFD|PIDFD_\w+|copy_file_range|getrandom|GRND_\w+|RWF_\w+|statx|"
        r"STATX_\w+|POSIX_SPAWN_CLOSEFROM"
    ),
    "signal": r"pidfd_send_signal",
    "socket": (
        r"TCP_NOTSENT_LOWAT|TCP_FASTOPEN\w*|SO_REUSEPORT|SO_INCOMING_\w+|SO_BINDTOIFINDEX|IPPROTO_MPTCP|"
        r"IP_BIND_ADDRESS_NO_PORT|AF_VSOCK"
    ),
    "select": r"EPOLLEXCLUSIVE",
    "fcntl": r"F_(ADD|GET)_SEALS|F_SEAL_\w+|F_OFD_\w+|FICLONE\w*",
}
"""Patterns of the names that a build may lack, by module."""

REMOVE = f"""
import re, sys
for module, pattern in {LACKING!r}.items():
    __import__(module)
    for holder in filter(None, map(sys.modules.get, (module, "posix" if module == "os" else "_" + module))):
        for name in filter(re.compile(pattern).fullmatch, dir(holder)):
            delattr(holder, name)
            if name in getattr(holder, "__all__", ()):
                holder.__all__.remove(name)
"""
_posix_spawn = os.posix_spawn


def posix_spawn(path, argv, env, *, setsid=False, **options):
    """Refuse ``setsid``, and remove the names in executors too, which no ``sitecustomize`` reaches."""
    if setsid:
        raise NotImplementedError("posix_spawn: setsid unavailable on this platform")
    at = argv.index("-c") + 1
    return _posix_spawn(path, [*argv[:at], f"exec({REMOVE!r}, {{}}); {argv[at]}", *argv[at + 1 :]], env, **options)


if __name__ == "__main__":
    exec(REMOVE, {})
    os.posix_spawn = posix_spawn
    from node.cli.entry import main

    sys.exit(main())
