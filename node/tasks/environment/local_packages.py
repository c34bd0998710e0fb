"""Finds the installed packages that were copied or built from files of the tree which have changed since.

The facts come from what the installers wrote: ``direct_url.json`` (PEP 610) and ``RECORD`` in a venv, and the lock
files in ``node_modules``. Tasks wrote all of these, so no link is followed in them, and nothing is run.
"""

from __future__ import annotations

import csv
import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from posixpath import basename, dirname, join, normpath
from urllib.parse import unquote

from mesh.base.text import decode
from node.base.system.files import read_inner
from node.tasks.environment.detect import parse_json, parse_toml, table, upwards
from node.tasks.environment.installers import NODE, PYTHON
from node.tasks.environment.tree_files import list_names, read_linked, resolve

METADATA_BYTES_MAX = 64 << 20
"""Bytes read of an installer's list of packages or files."""
COMPILED = re.compile(
    r"\.(c|cc|cpp|cxx|h|hh|hpp|hxx|inc|inl|cu|cuh|m|mm|s|asm|f|f90|pyx|pxd|pxi|i|rs|go|zig|cmake|gypi?)(\.in|\.tp)?$|"
    r"(^|/)(CMakeLists\.txt|meson\.build|meson\.options|meson_options\.txt)$",
    re.IGNORECASE,
)
"""Paths of files that only a build turns into running code."""
_BUILD_TOOLS = ("setuptools", "hatch", "pdm", "poetry", "flit", "maturin", "scikit-build", "uv")
_BUILD_FILES = ("hatch_build.py", "pdm_build.py", "MANIFEST.in")
VERSION_FILE = re.compile(r"_*(init|version|about)_*(\.\w+)?", re.IGNORECASE)
"""Names of the files that can state a package's version."""
VERSION_FROM_GIT = re.compile(
    r"setuptools[-_]scm|use_scm_version|hatch[-_]vcs|flit[-_]scm|versioningit|versioneer|dunamai|dynamic[-_]versioning"
    r"|git[-_]versioning|source\W+scm|\bpbr\b"
)
"""Signs in a manifest that the package's version comes from git."""
HEAD_MOVED = "HEAD or a tag"
"""The cause of a stale package whose version comes from git."""
_REDIRECT = re.compile(r"\.dist-info/|\.(pth|pyc)$|^_[^/]*\.py$|^(\.\./)+bin/")
"""Files of an editable install that hold no code of the project."""
_PROSE = (".md", ".rst")
_WORD = re.compile(r"[\w./@+-]+")
_LOCAL_SPEC = re.compile(r"(?:file:|(?=\.\.?/))(.+)")
_PNPM_SOURCE = re.compile(r"""[{ ](?:directory: ['"]?|tarball: ['"]?file:)([^,'"}\n]+)""")
_HOOKS_ONLY = re.compile(r"(npx |pnpm |yarn )?(husky|lefthook|simple-git-hooks)[\w ./-]*( \|\| true)?")
_NODE_STATES = (".yarn-integrity", ".yarn-state.yml", ".pnpm-workspace-state.json", ".pnpm-workspace-state-v1.json")
"""Files by which an installer concludes that it has nothing to do."""


@dataclass(frozen=True, slots=True)
class ChangedTree:
    """A tree, compared with the one from which something was installed.

    Attributes:
        at: Descriptor of its top.
        tops: Absolute paths under which installers may have seen it.
        files: Its sent files.
        links: The symbolic links among them.
        changed: Files that were edited, added or deleted, sorted.
        added: The added ones.
        was_written: The install may have built something from the tree's files.
        has_moved: HEAD or a tag is not where it was; known only if a package takes its version from git.
    """

    at: int
    tops: Collection[str]
    files: Collection[str]
    links: Collection[str]
    changed: Collection[str]
    added: Collection[str]
    was_written: bool
    has_moved: bool = False

    def text(self, path: str) -> str:
        """Read a file; empty if it is missing."""
        return decode(read_linked(self.at, path, METADATA_BYTES_MAX) or b"")

    def changes_in(self, places: Iterable[str]) -> list[str]:
        """List the changed files at or below some paths, and below the targets of the links there."""
        waiting, seen = list(places), set()
        while waiting:
            if (place := waiting.pop()) in seen:
                continue
            seen.add(place)
            links = (link for link in self.links if link.startswith(join(place, "")))
            waiting += [real for one in (place, *links) if (real := resolve(self.at, one)) is not None]
        return [path for path in self.changed if not seen.isdisjoint(upwards(path))]


@dataclass(frozen=True, slots=True)
class StalePackage:
    """An installed package that is older than its sources.

    Attributes:
        language: ``python`` or ``node``.
        folder: Folder of the tree that holds its venv or ``node_modules``.
        name: Its name in Python; else empty.
        cause: One changed file.
        files: Paths of the tree to delete, so that its installer misses it.
        is_copy: Its files were copied. Otherwise it has a build step, which may not read the changed file.
    """

    language: str
    folder: str
    name: str
    cause: str
    files: tuple[str, ...] = ()
    is_copy: bool = True


def find_stale(tree: ChangedTree, at: int, installed: Mapping[str, str]) -> Iterator[StalePackage]:
    """Yield the stale packages of some folders of dependencies.

    Args:
        tree: The tree and its changes.
        at: Descriptor of a folder that holds the dependencies.
        installed: Their paths in that folder, by their paths in the tree.
    """
    for path, place in installed.items():
        if basename(path) == "node_modules":
            yield from _stale_in_node_modules(tree, at, path, place)
            continue
        for version in list_names(at, f"{place}/lib"):
            yield from _stale_in_venv(tree, at, path, place, f"lib/{version}/site-packages")
    yield from _stale_node_builds(tree, installed)


def _text(at: int, path: str) -> str:
    return os.fsdecode(read_inner(at, os.fsencode(path), METADATA_BYTES_MAX) or b"")


def _stale_in_venv(tree: ChangedTree, at: int, venv: str, place: str, site: str) -> Iterator[StalePackage]:
    for info in list_names(at, f"{place}/{site}"):
        if not info.endswith(".dist-info"):
            continue
        origin = parse_json(_text(at, f"{place}/{site}/{info}/direct_url.json"))
        if not (url := str(origin.get("url"))).startswith("file://"):
            continue
        path = normpath(unquote(url.removeprefix("file://"), errors="surrogateescape"))
        source = next((path[len(top) + 1 :] for top in tree.tops if f"{path}/".startswith(f"{top}/")), None)
        # Whatever is sent to lie beside the tree is in the key.
        is_beside = any(path.startswith(f"{dirname(top)}/") for top in tree.tops)
        if source is None and (is_beside or "dir_info" not in origin):
            continue
        try:
            record = [row[0] for row in csv.reader(_text(at, f"{place}/{site}/{info}/RECORD").splitlines()) if row]
        except csv.Error:
            record = []
        is_copy = not table(origin, "dir_info").get("editable")
        # A folder that cannot be placed may be any part of the tree.
        if changes := _python_changes(tree, source or "", record, is_copy=is_copy):
            listed = {normpath(f"{venv}/{site}/{name}") for name in (*record, info)}
            listed |= {f"{dirname(one)}/__pycache__" for one in listed if one.endswith(".py")}
            files = tuple(sorted(one for one in listed if one.startswith(f"{venv}/")))
            yield StalePackage(PYTHON, dirname(venv), info.partition("-")[0], changes[0], files, is_copy)


def _python_changes(tree: ChangedTree, source: str, record: Collection[str], *, is_copy: bool) -> list[str]:
    """List the changed files that an installed package does not follow by itself."""
    project = parse_toml(tree.text(join(source, "pyproject.toml")))
    scripts = "".join(tree.text(join(source, name)) for name in ("setup.py", "setup.cfg", *_BUILD_FILES))
    tools = [table(project, "tool", name) for name in _BUILD_TOOLS]
    recipe = f"{scripts} {project.get('build-system')} {tools}"
    named = {normpath(join(source, word)) for word in _WORD.findall(recipe) if word.strip("./")}
    changes = tree.changes_in([source, *(one for one in named if not one.startswith(("/", join(source, ""))))])
    # A compiler also reads headers and crates from anywhere else in the tree.
    compiled = [path for path in tree.changed if COMPILED.search(path)]
    if compiled and not any(COMPILED.search(path) for path in tree.files if path.startswith(join(source, ""))):
        compiled = []
    is_from_git = VERSION_FROM_GIT.search(recipe) is not None
    moved = [HEAD_MOVED] if is_from_git and tree.has_moved else []
    if is_copy:
        return [*changes, *compiled, *moved]
    copies = {basename(name) for name in record if not _REDIRECT.search(name)}
    is_built = bool(copies) or tree.was_written
    compiles_python = is_built and re.search(r"(?i)nuitka|cffi", recipe) is not None
    has_open_version = "version" not in table(project, "project") and "version" not in table(project, "tool", "poetry")
    backends = table(project, "build-system").get("backend-path")
    of_backend = {normpath(join(source, str(one))) for one in backends} if isinstance(backends, list) else set()
    lists_modules = any(name.endswith(".py") and "/" not in name for name in record)
    unbuilt = tuple(join(source, name, "") for name in ("tests", "test", "docs", "doc"))

    def counts(path: str) -> bool:
        name = basename(path)
        if name in copies or name in _BUILD_FILES:
            return True
        if name.endswith(_PROSE):
            return False
        is_top_module = name == "__init__.py" or (name.endswith(".py") and dirname(path) == source)
        return (
            path in named
            or compiles_python
            or (is_built and _has_extension(tree, path, copies))
            or normpath(dirname(path)) in of_backend
            or (is_built and not name.endswith(".py") and not path.startswith(unbuilt))
            or (has_open_version and not is_from_git and VERSION_FILE.fullmatch(name) is not None)
            or (lists_modules and path in tree.added and is_top_module)
        )

    return [*filter(counts, changes), *(compiled if is_built else ()), *moved]


def _has_extension(tree: ChangedTree, path: str, copies: Collection[str]) -> bool:
    """Check whether an install has made an extension module of a file's name, beside it or in the venv."""
    stem = basename(path).partition(".")[0]
    names = (*copies, *list_names(tree.at, dirname(path)))
    return any(name.startswith(f"{stem}.") and name.endswith((".so", ".pyd")) for name in names)


def _stale_in_node_modules(tree: ChangedTree, at: int, modules: str, place: str) -> Iterator[StalePackage]:
    folder = dirname(modules)
    for source, copies in _node_copies(tree, at, folder, place):
        if changes := tree.changes_in([normpath(join(folder, source))]):
            paths = (normpath(join(folder, one)) for one in copies)
            files = (*(one for one in paths if "node_modules" in one.split("/")), *_states_in(folder))
            yield StalePackage(NODE, folder, "", changes[0], files)


def _states_in(folder: str) -> tuple[str, ...]:
    return tuple(join(folder, "node_modules", name) for name in _NODE_STATES)


def _node_copies(tree: ChangedTree, at: int, folder: str, place: str) -> Iterator[tuple[str, list[str]]]:
    """Yield the source of each copied package and the folders of its copies, both relative to a project's folder."""
    if by_npm := table(parse_json(_text(at, f"{place}/.package-lock.json")), "packages"):
        for path, package in by_npm.items():
            if (resolved := str(table(package).get("resolved"))).startswith("file:"):
                yield resolved.removeprefix("file:"), [path]
        return
    stored = [
        f"node_modules/{store}/{name}"
        for store in (".pnpm", ".bun")
        for name in list_names(at, f"{place}/{store}")
        if "file+" in name
    ]
    if by_pnpm := _text(at, f"{place}/.pnpm/lock.yaml"):
        yield from ((source, stored or ["node_modules"]) for source in set(_PNPM_SOURCE.findall(by_pnpm)))
        return
    if any(join(above, "pnpm-workspace.yaml") in tree.files for above in upwards(folder)):
        return
    # Yarn and Bun keep no such list, so the manifests tell.
    for path in tree.files:
        if basename(path) != "package.json" or not path.startswith(join(folder, "")):
            continue
        manifest, inner = parse_json(tree.text(path)), dirname(path.removeprefix(join(folder, "")))
        for kind in ("dependencies", "devDependencies", "optionalDependencies", "resolutions", "overrides"):
            for name, spec in table(manifest, kind).items():
                if local := _LOCAL_SPEC.fullmatch(str(spec)):
                    is_found = bool(stored or list_names(at, f"{place}/{name}"))
                    yield join(inner, local[1]), [*stored, f"node_modules/{name}"] if is_found else ["node_modules"]


def _stale_node_builds(tree: ChangedTree, installed: Collection[str]) -> Iterator[StalePackage]:
    """Yield the packages of the tree that an install builds in place, and in which a file has changed."""
    causes = {above: path for path in tree.changed if not path.endswith(_PROSE) for above in upwards(dirname(path))}
    for source, cause in causes.items():
        if join(source, "package.json") not in tree.files:
            continue
        scripts = table(parse_json(tree.text(join(source, "package.json"))), "scripts")
        steps = [str(scripts[name]) for name in ("preinstall", "install", "postinstall", "prepare") if name in scripts]
        if join(source, "binding.gyp") in tree.files or not all(map(_HOOKS_ONLY.fullmatch, steps)):
            for folder in upwards(source):
                if join(folder, "node_modules") in installed:
                    yield StalePackage(NODE, folder, "", cause, _states_in(folder), is_copy=False)
