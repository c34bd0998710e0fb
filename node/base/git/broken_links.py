"""Finds the symbolic links of a snapshot that work on this machine, and lead to nothing that is sent."""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from node.base.messages.extra_files import MACHINE_BOUND

LINKS_FOLLOWED_MAX = 40
"""Links that are followed for one path, as in Linux."""
_SYSTEM_FOLDERS = ("/bin", "/dev", "/etc", "/lib", "/lib64", "/proc", "/sbin", "/sys", "/usr")
"""Every machine has its own files there, and a link to them means just that."""


@dataclass(frozen=True, slots=True)
class BrokenLink:
    """A sent link whose target is not sent.

    Attributes:
        path: The link, from the top of the tree.
        target: Its text.
        needed: The path at which it leaves the sent files: absolute, or from the top of the tree.
    """

    path: str
    target: str
    needed: str


def find_broken_links(top: Path, candidates: Iterable[bytes], sent: Iterable[bytes]) -> list[BrokenLink]:
    """List the links that work here and would not in a checkout. It blocks.

    Args:
        top: Top of the work tree.
        candidates: Sent paths that may be links.
        sent: All files and empty folders that are sent.
    """
    targets = {}
    for candidate in candidates:
        path = os.fsdecode(candidate)
        try:
            targets[path] = os.readlink(f"{top}/{path}")
        except OSError:
            continue
    if not targets:
        return []
    in_order = sorted(sent)
    broken = []
    for path, target in sorted(targets.items()):
        needed = _find_unsent_target(path, targets, in_order)
        if needed and not _is_provided_there(top, needed) and os.path.exists(f"{top}/{path}"):
            broken.append(BrokenLink(path, target, needed))
    return broken


def without_provided(links: Iterable[BrokenLink], further_paths: Collection[str]) -> list[BrokenLink]:
    """Leave out the links whose targets are sent by ``--with``, wholly or in part."""
    return [link for link in links if not any(_provides(path, link.needed) for path in further_paths)]


def _provides(further_path: str, needed: str) -> bool:
    if further_path == ".":
        return not needed.startswith(("/", "../")) and needed != ".."
    return _is_below(needed, further_path) or _is_below(further_path, needed)


def _is_provided_there(top: Path, needed: str) -> bool:
    """Check for a file of the system, or of dependencies that the worker installs itself."""
    if not needed.startswith("/"):
        return not needed.startswith("../") and any(name in MACHINE_BOUND for name in needed.split("/"))
    return not _is_below(needed, str(top)) and any(_is_below(needed, folder) for folder in _SYSTEM_FOLDERS)


def _find_unsent_target(link: str, targets: dict[str, str], sent: list[bytes]) -> str:
    """Follow a link as a checkout would, and return the path that it lacks; empty if there is none."""
    reached = link.split("/")[:-1]
    waiting = [os.path.basename(link)]
    followed = 0
    while waiting and followed <= LINKS_FOLLOWED_MAX:
        name = waiting.pop(0)
        path = "/".join([*reached, name])
        if name in ("", "."):
            continue
        if name == ".." and reached:
            reached.pop()
        elif path in targets:
            if targets[path].startswith("/"):
                return os.path.normpath(os.path.join(targets[path], *waiting))
            waiting = [*targets[path].split("/"), *waiting]
            followed += 1
        elif _is_sent(os.fsencode(path), sent):
            reached.append(name)
        else:
            return os.path.normpath(os.path.join(path, *waiting))
    return ""


def _is_sent(path: bytes, sent: list[bytes]) -> bool:
    """Check whether a sorted list has a path, or one below it."""
    at = bisect_left(sent, path)
    if sent[at : at + 1] == [path]:
        return True
    at = bisect_left(sent, path + b"/")
    return at < len(sent) and sent[at].startswith(path + b"/")


def _is_below(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder}/")
