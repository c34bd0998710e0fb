"""Recognises what tools make and can make again."""

from __future__ import annotations

import os
import re
import stat

from node.base.system.disk import read_start

TOOL_FOLDERS = frozenset(
    [
        "node_modules",
        "__pycache__",
        ".mypy_cache",
        ".pytest_cache",
        ".ruff_cache",
        ".tox",
        ".nox",
        ".gradle",
        ".next",
        ".nuxt",
        ".svelte-kit",
        ".turbo",
        ".parcel-cache",
        ".dart_tool",
        ".stack-work",
        ".zig-cache",
        ".hypothesis",
        "DerivedData",
        ".pixi",
        ".eggs",
        "CMakeFiles",
        "autom4te.cache",
    ]
)
"""Names that only tools give."""
_MARKERS = ("CACHEDIR.TAG", "pyvenv.cfg", "CMakeCache.txt", "conda-meta")
_SOURCE_MARKERS = ("CMakeLists.txt", "pyproject.toml", "setup.py", "requirements.txt")
"""Files of a project in whose own folder ``cmake .`` or ``python -m venv .`` has left a marker."""
_OUTPUT_FOLDERS = frozenset(
    [
        "build",
        "_build",
        ".build",
        "dist",
        "out",
        "target",
        "obj",
        "coverage",
        "htmlcov",
        ".nyc_output",
        ".cache",
        ".venv",
        "venv",
        "vendor",
        "Pods",
        "zig-out",
        "_site",
        "dist-newstyle",
        "bower_components",
    ]
)
"""Names that mean output where git ignores them."""
_OUTPUT_SUFFIXES = (
    ".o",
    ".obj",
    ".a",
    ".lo",
    ".la",
    ".dll",
    ".exe",
    ".d",
    ".gcda",
    ".gcno",
    ".pyc",
    ".pyo",
    ".class",
    ".beam",
    ".tsbuildinfo",
    ".map",
    ".aux",
    ".log",
    ".pid",
    ".coverage",
    ".eslintcache",
    ".DS_Store",
)
_SHARED_LIBRARY = re.compile(r"\.(so(\.\d+)*|dylib)\Z")
_TOOL_SUFFIXES = (".o", ".lo", ".pyc", ".class", ".tsbuildinfo", ".egg-info", ".coverage", ".eslintcache", ".DS_Store")
_PROGRAM_STARTS = (b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


def is_output_folder(path: str) -> bool:
    """Return whether an ignored folder without tracked files is a cache, an environment or the output of a build."""
    return _is_output_name(os.path.basename(path)) or is_tool_folder(path)


def is_named_like_output(name: str) -> bool:
    """Return whether the relative path of an ignored file, or of a folder with a final slash, suggests build output."""
    *folders, last = name.split("/")
    return not last.startswith(".env") and (_ends_like_output(last) or any(map(_is_output_name, folders)))


def is_shared_library(path: str) -> bool:
    """Return whether a path is named like a shared library, with or without a version."""
    return _SHARED_LIBRARY.search(path) is not None


def _ends_like_output(path: str) -> bool:
    return path.endswith(_OUTPUT_SUFFIXES) or is_shared_library(path)


def _is_output_name(name: str) -> bool:
    return name in _OUTPUT_FOLDERS or name.endswith((".egg-info", ".dSYM")) or name.startswith("cmake-build-")


def is_tool_folder(path: str) -> bool:
    """Return whether a folder is marked or known as a tool's own. Only these are skipped without a word."""
    if os.path.basename(path) in TOOL_FOLDERS:
        return True
    return any(os.path.lexists(f"{path}/{marker}") for marker in _MARKERS) and not any(
        os.path.lexists(f"{path}/{marker}") for marker in _SOURCE_MARKERS
    )


def is_tool_file(path: str) -> bool:
    """Return whether a path ends as only a tool's intermediate files do."""
    return path.endswith((*_TOOL_SUFFIXES, ".husky/_", ".phpunit.result.cache"))


def is_output_file(path: str, mode: int) -> bool:
    """Return whether an ignored file is the output of a build or a run."""
    return _ends_like_output(path) or is_program(path, mode)


def is_program(path: str, mode: int) -> bool:
    """Return whether a file is a compiled program."""
    return stat.S_ISREG(mode) and bool(mode & 0o100) and read_start(path, 4) in _PROGRAM_STARTS
