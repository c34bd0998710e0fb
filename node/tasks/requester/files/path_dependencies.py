"""Finds the local packages that a work tree needs and git does not send, for the clone's question to offer."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from mesh.base.text import decode
from node.base.config.sandbox_paths import is_below
from node.base.git.command import Git
from node.base.git.untracked import looks_secret
from node.base.messages.extra_files import EXTRA_FILES_MAX, EXTRA_PATH_BYTES_MAX
from node.base.system.files import read_plain
from node.tasks.environment.detect import TOML_CHARS_MAX, parse_json, parse_toml, upwards
from node.tasks.requester.files.extra_listing import Listing
from node.tasks.requester.files.ignored_here import list_files

SEARCH_S_MAX = 5.0
"""Longest search for them; what was found until then is offered."""
MANIFESTS_MAX = 200
"""Manifests that are searched for path dependencies, those nearest to the top first."""
_PACKAGE_FILES = ("pyproject.toml", "setup.py", "package.json", "Cargo.toml", "go.mod")
_MANIFEST = re.compile(
    r"(^|/)(pyproject\.toml|Pipfile|package\.json|Cargo\.toml|go\.(mod|work)|[^/]*requirements[^/]*(/[^/]+)?\.(txt|in))$"
)
_UPWARDS = re.compile(r"""["']((?:\./)?\.\./[^"'\[]+)|(?:^|[\s:=]|-e|\}/)((?:\./)?\.\./[^\s\[#;]+)""")
_WHOLE_PATH = re.compile(r"(?:file:|link:|portal:)?((?:\./)?\.\./.*)")


async def find_dependencies(git: Git, top: Path) -> dict[str, int]:
    """Return the size of each package beside a work tree that its manifests name, if it can be read and sent."""
    offers: dict[str, int] = {}
    with trio.move_on_after(SEARCH_S_MAX), suppress(MeshError):
        sent = await list_files(git, top, "--cached", "--others", "--exclude-standard")
        manifests = sorted(filter(_MANIFEST.search, sent), key=lambda path: (path.count("/"), path))
        left_files = EXTRA_FILES_MAX
        for path in await trio.to_thread.run_sync(_dependencies, top, manifests):
            if len(os.fsencode(path)) > EXTRA_PATH_BYTES_MAX or any(is_below(path, offer) for offer in offers):
                continue
            listing = Listing(top)
            try:
                await listing.add(git, path)
            except (MeshError, OSError):
                continue
            if len(listing.files) <= left_files and not _has_secret(listing, path):
                offers[path] = listing.size_bytes
                left_files -= len(listing.files)
    return offers


def _has_secret(listing: Listing, path: str) -> bool:
    """Check a package for a file that looks like a key, and that git does not have."""
    if any(os.path.lexists(listing.top / folder / ".git") for folder in upwards(path)[:-2]):
        return any(looks_secret(file.path) for file in listing.untracked)
    return any(map(looks_secret, listing.files))


def _dependencies(top: Path, manifests: list[str]) -> list[str]:
    """List the packages beside a tree that its manifests name, and those that they name in turn."""
    found: set[str] = set()
    waiting = manifests[: MANIFESTS_MAX // 2]
    for _ in range(MANIFESTS_MAX):
        if not waiting:
            break
        folder, name = posixpath.split(waiting.pop(0))
        content = read_plain(top / folder / name, TOML_CHARS_MAX, follow=True) or b""
        if posixpath.basename(folder) == "requirements":  # pip counts from the folder in which it runs.
            folder = posixpath.dirname(folder)
        for named in _named_paths(name, content):
            trio.from_thread.check_cancelled()
            path = os.path.relpath(os.path.join(top, folder, named), top) if named.isprintable() else ""
            if path not in found and _is_sibling_package(top, path):
                found.add(path)
                waiting += [f"{path}/{candidate}" for candidate in _PACKAGE_FILES if _MANIFEST.search(candidate)]
    # A member of a workspace inherits from the manifest at the top of its repository.
    tops = {"/".join(path.split("/")[:2]) for path in found}
    return sorted(found | {candidate for candidate in tops if _is_sibling_package(top, candidate)})


def _is_sibling_package(top: Path, path: str) -> bool:
    """Check a path from a manifest, which may be hostile: no hidden folder, nothing further up, and no link."""
    if not path.startswith("../") or any(part.startswith(".") for part in path.split("/")[1:]):
        return False
    place = os.path.normpath(top / path)
    return os.path.realpath(place) == place and any(os.path.isfile(f"{place}/{name}") for name in _PACKAGE_FILES)


def _named_paths(name: str, content: bytes) -> Iterator[str]:
    """Yield the paths in a manifest that lead upwards."""
    text = decode(content)
    if not name.endswith((".json", ".toml", "Pipfile")):
        for line in text.splitlines():
            yield from _paths_in_line(re.split(r"(?:^|\s)(?:#|//)", line)[0])
        return
    for value in _strings([parse_json(text) if name.endswith(".json") else parse_toml(text)]):
        whole = _WHOLE_PATH.fullmatch(value)
        yield from [whole[1]] if whole else _paths_in_line(value)


def _strings(values: list[object]) -> Iterator[str]:
    while values:
        value = values.pop()
        if isinstance(value, dict):
            values += [inner for key, inner in value.items() if key != "scripts"]
        elif isinstance(value, list):
            values += value
        elif isinstance(value, str):
            yield value


def _paths_in_line(line: str) -> list[str]:
    return [quoted or bare for quoted, bare in _UPWARDS.findall(line)]
