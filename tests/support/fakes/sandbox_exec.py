"""A stand-in for ``sandbox-exec`` on Linux, and a node that uses it: ``sandbox_exec.py PROGRAM WORD...``.

The stand-in gives the profile's rules for paths to bubblewrap, each path at its own place, so that a task has only what
the profile names. It checks that the profile opens the port of the task's proxy, but it closes no port. It shows
nothing about macOS itself.
"""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

_RULE = re.compile(r'^\((allow|deny) ([a-z* -]+) \(subpath \(param "(\w+)"\)\)\)$', re.MULTILINE)
_SYSTEM = (
    "/usr",
    "/bin",
    "/lib",
    "/lib64",
    "/etc/alternatives",
    "/etc/passwd",
    "/etc/group",
    "/etc/hosts",
    "/etc/ld.so.cache",
)


def install(folder: Path) -> str:
    """Write the program, and return its path."""
    (program := folder / "sandbox-exec").write_text(f"#!/bin/sh\nexec '{sys.executable}' -I -S '{__file__}' \"$@\"\n")
    program.chmod(0o700)
    return str(program)


def _confine(words: list[str]) -> None:
    end = words.index("--")
    paths, profile = dict(word.split("=", 1) for word in words[1 : end - 2 : 2]), words[end - 1]
    if proxy := os.environ.get("HTTP_PROXY"):
        assert f'(remote ip "localhost:{proxy.rpartition(":")[2]}")' in profile
    mounts = [word for path in _SYSTEM for word in ("--ro-bind-try", path, path)]
    for verdict, operations, name in _RULE.findall(profile):
        path = paths[name]
        if (verdict, operations) == ("deny", "file-read*"):
            mounts += ["--tmpfs", path] * os.path.isdir(path)
        else:
            mounts += [
                "--bind-try" if verdict == "allow" and "file-write*" in operations else "--ro-bind-try",
                path,
                path,
            ]
        # A profile lets a task follow every link, as that from an earlier task's tree to its own.
        links = (
            (link for link in Path(path).parent.parent.glob("*/tree") if link.is_symlink())
            if path.endswith("/tree")
            else ()
        )
        mounts += [word for link in links for word in ("--symlink", os.readlink(link), str(link))]
    os.execv(
        "/usr/bin/bwrap",
        [
            "bwrap",
            "--die-with-parent",
            "--unshare-user",
            "--unshare-pid",
            "--proc",
            "/proc",
            "--dev",
            "/dev",
            *mounts,
            "--remount-ro",
            "/",
            *words[end:],
        ],
    )


def _node(program: str) -> int:
    from node.base.system import unix_listener
    from node.cli.entry import main
    from node.tasks.launcher import probe, seatbelt
    from node.tasks.launcher.bwrap import Sandbox

    async def passed(_: Path) -> Sandbox:
        return Sandbox(program)

    probe.DARWIN, seatbelt.probe, unix_listener.LINUX = True, passed, False
    return main()


if __name__ == "__main__":
    sys.exit(_confine(sys.argv[1:]) if sys.argv[1].startswith("-") else _node(sys.argv.pop(1)))
