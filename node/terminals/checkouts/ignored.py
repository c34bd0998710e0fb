"""Withholds from a patch the files that git now ignores and no longer tracks, such as a key committed by mistake."""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

import trio

from node.base.git.command import GitFailed
from node.terminals.checkouts.private_repository import PrivateRepository

_FILE_START = re.compile(rb"^(?=diff --git )", re.MULTILINE)
_RENAME = re.compile(rb"\nrename from (.+)\nrename to (.+)")


async def without_ignored(
    private: PrivateRepository, read: Callable[[str], Awaitable[bytes]], withheld: set[bytes]
) -> bytes:
    """Return the rest of a patch, and add to ``withheld``. ``read`` makes it, given git's option for renames."""
    for renames in ("-M", "--no-renames"):
        files = await trio.to_thread.run_sync(_split, await read(renames))
        ignored = await _ignored(private, {path for old, new, _ in files for path in (old, new)})
        # The rename of .env to .env.example would show the removed values.
        if not any(old in ignored and new not in ignored for old, new, _ in files):
            break
    withheld.update(ignored)
    return b"".join(text for _, new, text in files if new not in ignored)


def _split(patch: bytes) -> list[tuple[bytes, bytes, bytes]]:
    """List the old path, the new path and the text of each file."""
    files = []
    for text in filter(None, _FILE_START.split(patch)):
        if renamed := _RENAME.search(text):
            files.append((_unquoted(renamed[1]), _unquoted(renamed[2]), text))
        else:
            both = text.partition(b"\n")[0].removeprefix(b"diff --git ")
            path = _unquoted(both[: len(both) // 2]).removeprefix(b"a/")
            files.append((path, path, text))
    return files


def _unquoted(path: bytes) -> bytes:
    return path[1:-1].decode("unicode_escape").encode("latin-1") if path.startswith(b'"') else path


async def _ignored(private: PrivateRepository, paths: set[bytes]) -> set[bytes]:
    if not paths:
        return set()
    asked = await trio.to_thread.run_sync(lambda: {path: _to_ask(private.tree.top, path) for path in paths})
    matched = await _check(private, asked.values(), "--no-index")
    if "core.sparsecheckout" in private.config:  # Only the index has the rules that are not checked out.
        matched |= await _check(private, asked.values())
    if not matched:
        return set()
    tracked = await private.paths("ls-files", "-z", "--cached", "--ignored", "--exclude-standard")
    return {path for path in paths if asked[path] in matched}.difference(tracked)


async def _check(private: PrivateRepository, paths: Iterable[bytes], *options: str) -> set[bytes]:
    try:
        output = await private.run("check-ignore", *options, "-z", "--stdin", feed=b"\0".join(paths))
    except GitFailed as failed:
        if failed.code != 1:
            raise
        return set()
    return set(output.split(b"\0"))


def _to_ask(top: str, path: bytes) -> bytes:
    """Git refuses a path behind a link, so the link stands for it. It takes a leading colon for an option."""
    links = [folder for folder in Path(os.fsdecode(path)).parents[:-1] if os.path.islink(top / folder)]
    return b"./" + (os.fsencode(links[-1]) if links else path)
