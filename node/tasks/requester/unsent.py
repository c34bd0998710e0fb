"""Finds what a clone's commands may need and git does not send, so that the clone's question can offer it."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

import trio

from mesh.base.errors import MeshError
from node.base.git.command import Git
from node.base.git.repository import Repository
from node.base.git.untracked import looks_secret
from node.base.messages.extra_files import EXTRA_BYTES_MAX, EXTRA_FILES_MAX, EXTRA_PATH_BYTES_MAX
from node.base.system.files import read_plain
from node.tasks.environment.detect import TOML_CHARS_MAX, parse_json, parse_toml, upwards
from node.tasks.requester.extra_listing import Listing

OFFERS_MAX = 12
"""Paths that the question offers; others need ``--with``."""
SEARCH_S_MAX = 5.0
"""Longest search for them; what was found until then is offered."""
MANIFESTS_MAX = 200
"""Manifests that are searched for path dependencies, those nearest to the top first."""
_ENV_FILES = (".env", ".env.local", ".env.test")
_PACKAGE_FILES = ("pyproject.toml", "setup.py", "package.json", "Cargo.toml", "go.mod")
_MANIFEST = re.compile(
    r"(^|/)(pyproject\.toml|Pipfile|package\.json|Cargo\.toml|go\.(mod|work)|[^/]*requirements[^/]*(/[^/]+)?\.(txt|in))$"
)
_UPWARDS = re.compile(r"""["']((?:\./)?\.\./[^"'\[]+)|(?:^|[\s:=]|-e|\}/)((?:\./)?\.\./[^\s\[#;]+)""")
_WHOLE_PATH = re.compile(r"(?:file:|link:|portal:)?((?:\./)?\.\./.*)")
_NOT_DATA = re.compile(
    r"""
    [._].* | .*cache.* | .*venv.* | envs? | node_modules | bower_components | vendor | deps | pods | .*\.egg-info
    | (.*[-_])?(build|dist)([-_].*)? | bazel-.* | target | out | outputs? | bin | obj | lib(64)? | debug | release | site
    | public | static(files)? | storybook-static | deriveddata | xcuserdata | coverage.* | htmlcov | te?mp | logs?
    | (.*-)?(reports?|results?) | wandb | mlruns | runs | lightning_logs | keys? | certs? | private | thumbs\.db
    """,  # noqa: E501
    re.IGNORECASE | re.VERBOSE,
)
_DATA_FILE = re.compile(
    r".*\.(csv|tsv|jsonl|ndjson|parquet|arrow|feather|npy|npz|h5|hdf5|nc|mat|pkl|pt|pth|ckpt|safetensors|onnx|gguf|bin|"
    r"sqlite3?|db|duckdb|xlsx)(\.(gz|xz|zst|bz2))?|(.*/)?(data|datasets?|fixtures|testdata)/.*",
    re.IGNORECASE,
)

Kind = Literal["env", "dependency", "data"]


@dataclass(frozen=True, slots=True)
class OfferedPath:
    """A file or folder that could be sent with ``--with``; its path is relative to the top of the work tree."""

    path: str
    kind: Kind
    size_bytes: int


async def find_offers(git: Git, repository: Repository, start: str) -> tuple[OfferedPath, ...]:
    """Find ignored ``.env`` files, path dependencies beside the tree and ignored data, which together fit the limits
    of ``--with``. Whatever cannot be read is not offered.

    Args:
        git: Git with the user's own configuration.
        repository: The clone.
        start: Folder in which the command starts, relative to the top.
    """
    top = repository.top
    offers: list[OfferedPath] = []
    left_bytes, left_files = EXTRA_BYTES_MAX, EXTRA_FILES_MAX
    with trio.move_on_after(SEARCH_S_MAX), suppress(MeshError):
        sent = await _list_files(git, top, "--cached")
        ignored = await _list_files(git, top, "--ignored", "--directory")
        for path, kind in await trio.to_thread.run_sync(lambda: list(_candidates(top, start, sent, ignored))):
            if len(offers) == OFFERS_MAX:
                break
            if len(os.fsencode(path)) > EXTRA_PATH_BYTES_MAX or any(path.startswith(f"{one.path}/") for one in offers):
                continue
            listing = Listing(top)
            try:
                await listing.add(git, path)
            except (MeshError, OSError):
                continue
            if listing.size_bytes <= left_bytes and len(listing.files) <= left_files and _suits(listing, path, kind):
                offers.append(OfferedPath(path, kind, listing.size_bytes))
                left_bytes -= listing.size_bytes
                left_files -= len(listing.files)
    return tuple(offers)


async def _list_files(git: Git, top: Path, *options: str) -> list[str]:
    listed = await git.run(["ls-files", "-z", "--others", "--exclude-standard", *options], cwd=top)
    return sorted(os.fsdecode(listed).split("\0")[:-1], key=lambda path: (path.rstrip("/").count("/"), path))


def _candidates(top: Path, start: str, sent: list[str], ignored: list[str]) -> Iterator[tuple[str, Kind]]:
    manifests = [path for path in sent if _MANIFEST.search(path)]
    projects = {*upwards(start), *map(posixpath.dirname, manifests)}
    for path in ignored:
        if posixpath.basename(path) in _ENV_FILES and posixpath.dirname(path) in projects:
            yield path, "env"
    for path in _dependencies(top, manifests):
        yield path, "dependency"
    for entry in ignored:
        path = entry.rstrip("/")
        is_data = (entry.endswith("/") or _DATA_FILE.fullmatch(path)) and not os.path.islink(top / path)
        if is_data and not any(_NOT_DATA.fullmatch(part) or looks_secret(part) for part in path.split("/")):
            yield path, "data"


def _suits(listing: Listing, path: str, kind: Kind) -> bool:
    """Check the content of a candidate: nothing in it may look like a key that git does not have."""
    if kind == "env":
        return list(listing.files) == [path]
    if kind == "dependency":
        if any(os.path.lexists(listing.top / folder / ".git") for folder in upwards(path)[:-2]):
            return not any(looks_secret(one.path) for one in listing.untracked)
        return not any(map(looks_secret, listing.files))
    marks = ("CACHEDIR.TAG", "pyvenv.cfg", "conda-meta", "CMakeCache.txt", ".git")
    if any(os.path.lexists(listing.top / path / mark) for mark in marks):
        return False
    return listing.size_bytes > 0 and not any(map(looks_secret, listing.files))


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
                waiting += [f"{path}/{one}" for one in _PACKAGE_FILES if _MANIFEST.search(one)]
    # A member of a workspace inherits from the manifest at the top of its repository.
    tops = {"/".join(path.split("/")[:2]) for path in found}
    return sorted(found | {one for one in tops if _is_sibling_package(top, one)})


def _is_sibling_package(top: Path, path: str) -> bool:
    """Check a path from a manifest, which may be hostile: no hidden folder, nothing further up, and no link."""
    if not path.startswith("../") or any(part.startswith(".") for part in path.split("/")[1:]):
        return False
    place = os.path.normpath(top / path)
    return os.path.realpath(place) == place and any(os.path.isfile(f"{place}/{name}") for name in _PACKAGE_FILES)


def _named_paths(name: str, content: bytes) -> Iterator[str]:
    """Yield the paths in a manifest that lead upwards."""
    text = content.decode("utf-16" if content.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig", "replace")
    if not name.endswith((".json", ".toml", "Pipfile")):
        for line in text.splitlines():
            yield from _paths_in_line(re.split(r"(?:^|\s)(?:#|//)", line)[0])
        return
    values: list[object] = [parse_json(text) if name.endswith(".json") else parse_toml(text)]
    while values:
        value = values.pop()
        if isinstance(value, dict):
            values += [inner for key, inner in value.items() if key != "scripts"]
        elif isinstance(value, list):
            values += value
        elif isinstance(value, str) and (whole := _WHOLE_PATH.fullmatch(value)):
            yield whole[1]
        elif isinstance(value, str):
            yield from _paths_in_line(value)


def _paths_in_line(line: str) -> list[str]:
    return [quoted or bare for quoted, bare in _UPWARDS.findall(line)]
