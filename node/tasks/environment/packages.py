"""Lists the installed packages of Python and Node. It runs nothing, and follows no link out of an open folder."""

from __future__ import annotations

import os
import re
import time
import zlib
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from posixpath import dirname, join, normpath
from typing import Annotated

import msgspec

from mesh.base.codec import Malformed
from mesh.base.text import decode
from node.base.messages.auto_setup import Install
from node.base.system.files import inner_place, read_inner
from node.tasks.environment.detect import parse_json, parse_toml, table
from node.tasks.environment.installers import INSTALLERS, NODE
from node.tasks.environment.tree_files import list_names, read_link

LIST_S_MAX = 10
"""Seconds for listing the packages of one install; after them, a note says that none is compared."""
_FILE_BYTES_MAX = 1 << 20
_TEXT_CHARS_MAX = 214
_LINKED = "linked"
_NODE_RECORDS = (".package-lock.json", ".modules.yaml", ".pnpm/lock.yaml", ".yarn-integrity", ".yarn-state.yml")
_NODE_LISTS = ("dependencies", "devDependencies", "optionalDependencies", "peerDependencies")
_PNPM_MEMBER = re.compile(r"(?m)^  '?([^\s'][^'\n]*)'?:\r?$")
_GLOBAL_STORE = re.compile(rb"""virtualStoreDir"?:[\s"'>-]+(/|\.\./\.\./)""")
_DISTRIBUTION = re.compile(r"(.+?)-(\d[^-]*)(-py.*)?\.(dist|egg)-info")
_REQUIREMENT = re.compile(r"\s*(\w[\w.-]*)([^#]*)")
_PLATFORM = re.compile(r"platform|os_name")
_Text = Annotated[str, msgspec.Meta(max_length=_TEXT_CHARS_MAX)]


class Package(msgspec.Struct, frozen=True, array_like=True):
    """The installed versions of a package. It ``may_lack`` elsewhere if it is one platform's, or no dependency."""

    version: _Text
    is_direct: bool
    may_lack: bool


Packages = dict[_Text, Package]


def pack(lists: Mapping[int, Packages]) -> bytes:
    """Encode the packages of a task by the numbers of its installs."""
    return zlib.compress(msgspec.json.encode(lists))


def unpack_packages_untrusted(packed: bytes) -> dict[int, Packages]:
    """Decode such a list; raises Malformed."""
    try:
        return msgspec.json.decode(zlib.decompressobj().decompress(packed, _FILE_BYTES_MAX), type=dict[int, Packages])
    except (zlib.error, msgspec.DecodeError, ValueError, RecursionError) as error:
        raise Malformed("it has no usable list of them") from error


def language_of(install: Install) -> str:
    """Return the language of an install; empty for a user's own command."""
    return INSTALLERS[install.tool].language if install.tool in INSTALLERS else ""


@dataclass(frozen=True, slots=True)
class Installed:
    """The packages of an install in an open tree. Python's environment is ``prefix`` in the open folder ``at``."""

    install: Install
    tree: int
    at: int
    prefix: str = ""

    def stamp(self) -> tuple[object, ...]:
        """Return a value that changes with the packages, without reading a file; empty if there are none."""
        if language_of(self.install) != NODE:
            return tuple(self._distributions())
        modules = join(self.install.folder, "node_modules")
        names = sorted(name for name in list_names(self.tree, modules) if name == ".pnpm" or not name.startswith("."))
        times = [_written_ns(self.tree, join(modules, name)) for name in _NODE_RECORDS]
        return (*names, max(times) or _written_ns(self.tree, modules)) if names else ()

    def is_in_global_store(self) -> bool:
        """Check for pnpm's global virtual store, which lies outside the tree, so that no version can be read."""
        record = read_inner(self.tree, os.fsencode(join(self.install.folder, "node_modules/.modules.yaml")), 8 << 20)
        return self.install.tool == "pnpm" and _GLOBAL_STORE.search(record or b"") is not None

    def packages(self) -> Packages:
        """List the packages by name; raises TimeoutError."""
        due_s = time.monotonic() + LIST_S_MAX
        listed = self._of_node(due_s) if language_of(self.install) == NODE else self._of_python(due_s)
        return {name: package for name, package in listed.items() if (name + package.version).isprintable()}

    def _distributions(self) -> Iterator[tuple[str, str]]:
        for python in sorted(list_names(self.at, join(self.prefix, "lib"))):
            site = join(self.prefix, "lib", python, "site-packages")
            if python.startswith(("python", "pypy")):
                yield from ((site, name) for name in sorted(list_names(self.at, site)) if name.endswith("-info"))

    def _of_python(self, due_s: float) -> Packages:
        project = parse_toml(_read(self.tree, join(self.install.folder, "pyproject.toml"), due_s))
        lines = list(_declared(project))
        for name in re.findall(r" -r (\S+)", self.install.command):
            lines += _read(self.tree, join(self.install.folder, name), due_s).splitlines()
        needs = {"": _requirements(lines)}
        versions = {}
        for site, entry in self._distributions():
            if match := _DISTRIBUTION.fullmatch(entry):
                name = _normal(match[1])
                origin = parse_json(_read(self.at, join(site, entry, "direct_url.json"), due_s))
                versions[name] = _LINKED if table(origin, "dir_info").get("editable") else match[2]
                lines = re.findall(r"(?m)^Requires-Dist:(.*)", _read(self.at, join(site, entry, "METADATA"), due_s))
                # Nothing records which extras of a dependency were asked for.
                needs[name] = _requirements(
                    [line for line in lines if "extra ==" not in line or _PLATFORM.search(line)]
                )
        own = table(project, "project").get("name") or table(project, "tool", "poetry").get("name")
        may_lack = {"pip", "setuptools", "wheel", _normal(str(own)), *_of_one_platform(needs)}
        return {name: Package(version, name in needs[""], name in may_lack) for name, version in versions.items()}

    def _of_node(self, due_s: float) -> Packages:
        top = self.install.folder
        # Only pnpm does not link a workspace's members into its root.
        lock = _read(self.tree, join(top, "pnpm-lock.yaml"), due_s)
        members = _PNPM_MEMBER.findall(lock.rpartition("\nimporters:")[2].partition("\npackages:")[0])
        waiting = [("", normpath(join(top, member))) for member in (".", *members)]
        versions = defaultdict[str, set[str]](set)
        direct: set[str] = set()
        may_lack: set[str] = set()
        seen: set[str] = set()
        while waiting:
            name, path = waiting.pop()
            manifest = parse_json(_read(self.tree, normpath(join(path, "package.json")), due_s))
            store, is_installed, _ = path.rpartition("node_modules/")
            if not is_installed or path.startswith(("/", "../")):
                direct.update(*(table(manifest, key) for key in _NODE_LISTS))
                versions[name].add(_LINKED)
            elif isinstance(version := manifest.get("version"), str):
                versions[name].add(version)
            if manifest.keys() & {"os", "cpu", "libc"}:
                may_lack.add(name)
            # With pnpm, a package's dependencies lie beside it.
            for folder in {normpath(join(place, "node_modules")) for place in (path, store or path)} - seen:
                seen.add(folder)
                waiting += _node_entries(self.tree, folder)
        return {
            name: Package("/".join(sorted(installed))[:_TEXT_CHARS_MAX], name in direct, name in may_lack)
            for name, installed in sorted(versions.items())
            if name
        }


def _node_entries(tree: int, modules: str) -> Iterator[tuple[str, str]]:
    """Yield name and folder of each package in a ``node_modules``. A link's target is only worked out, not opened."""
    for entry in list_names(tree, modules):
        if entry.startswith("."):
            continue
        scoped = list_names(tree, join(modules, entry)) if entry.startswith("@") else []
        for name in [join(entry, inner) for inner in scoped] or [entry]:
            path = join(modules, name)
            target = read_link(tree, path)
            yield name, normpath(join(dirname(path), target)) if target else path


def _declared(project: Mapping[str, object]) -> Iterator[str]:
    """Yield the requirements in a ``pyproject.toml``, with all extras and groups."""
    extras = table(project, "project", "optional-dependencies").values()
    for listed in (
        table(project, "project").get("dependencies"),
        *extras,
        *table(project, "dependency-groups").values(),
    ):
        if isinstance(listed, list):
            yield from (line for line in listed if isinstance(line, str))
    poetry = table(project, "tool", "poetry")
    for group in (poetry, *table(poetry, "group").values()):
        for name, terms in table(group, "dependencies").items():
            yield f"{name}; {'platform' if 'platform' in table(terms) else table(terms).get('markers')}"


def _requirements(lines: Collection[str]) -> dict[str, bool]:
    """Return the names that some lines require, each with whether all platforms need it."""
    needs = defaultdict[str, bool](bool)
    for match in filter(None, map(_REQUIREMENT.match, lines)):
        # Nearly everybody has the same implementation, CPython.
        marker = match[2].partition(";")[2].replace("platform_python", "")
        needs[_normal(match[1])] |= not _PLATFORM.search(marker)
    return needs


def _of_one_platform(needs: Mapping[str, Mapping[str, bool]]) -> set[str]:
    """Find the packages that are required only for some platforms, or only by such packages."""

    def with_needed(names: set[str]) -> set[str]:
        new = names
        while new := {name for user in new for name, always in needs.get(user, {}).items() if always} - names:
            names = names | new
        return names

    marked = with_needed({name for needed in needs.values() for name, always in needed.items() if not always})
    return marked - with_needed(needs.keys() - marked)


def _normal(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def _read(at: int, path: str, due_s: float) -> str:
    if time.monotonic() > due_s:
        raise TimeoutError
    return decode(read_inner(at, os.fsencode(path), _FILE_BYTES_MAX) or b"")


def _written_ns(tree: int, path: str) -> int:
    with suppress(OSError), inner_place(tree, os.fsencode(path)) as (at, name):
        return os.lstat(name, dir_fd=at).st_mtime_ns
    return 0
