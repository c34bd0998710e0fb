"""Files outside ``/usr`` that the system's language runtimes and its certificates link to, which differ between
distributions.

Only the links of these packages are followed, and only to files that every user may read: other packages keep passwords
in ``/etc``.
"""

from __future__ import annotations

import functools
import os
import stat
from collections.abc import Iterator
from glob import glob

from node.base.config.sandbox_paths import is_below
from node.tasks.launcher.mounts import Bind, links_to, list_folder, show

PACKAGES = (
    "lib*/jvm/*",
    "share/maven*",
    "share/gradle*",
    "share/groovy*",
    "share/ant",
    "share/scala*",
    "lib*/R",
    "lib*/python3*",
    "lib*/mono",
    "lib*/ghc*",
    "lib*/dotnet",
)
"""Patterns of their folders below ``/usr``."""
CERTIFICATES = ("ssl/certs", "ssl/cert.pem", "ssl/ca-bundle.pem", "pki/tls/certs", "pki/tls/cert.pem", "pki/java")
"""Places of root certificates below ``/etc``."""
_INNER = ("bin", "boot", "conf", "etc", "lib", "jre", "security")
_DEPTH_MAX = 4


def linked_binds(root: str = "") -> tuple[Bind, ...]:
    """List the mounts for these files; they are searched again after a package has changed ``/etc``.

    Args:
        root: Folder that stands for ``/``.
    """
    return _search(
        root, *(os.stat(folder).st_mtime_ns for folder in (f"{root}/etc", f"{root}/etc/ssl") if os.path.isdir(folder))
    )


@functools.lru_cache(maxsize=1)
def _search(root: str, *_changed_ns: int) -> tuple[Bind, ...]:
    starts = [
        link
        for pattern in PACKAGES
        for top in glob(f"{root}/usr/{pattern}")
        if not os.path.islink(top)
        for link in _links_in(top, _DEPTH_MAX)
    ]
    for place in (f"{root}/etc/{name}" for name in CERTIFICATES):
        # All links of a folder of certificates lead to the same few folders.
        samples = {os.path.dirname(os.readlink(one)): one for one in list_folder(place) if os.path.islink(one)}
        starts += [place, *samples.values()] if os.path.exists(place) else []
    binds: list[Bind] = []
    for start in starts:
        if folder := _folder_to_show(os.path.realpath(start), root):
            binds += [*links_to(start), Bind(folder)]
    links = [bind for bind in binds if bind.link]
    folders = dict.fromkeys(bind.source for bind in binds if not bind.link)
    return tuple(
        dict.fromkeys(
            (
                *links,
                *(bind for folder in folders for bind in show(folder, "/nonexistent", _private(folder, _DEPTH_MAX))),
            )
        )
    )


def _links_in(folder: str, depth: int) -> Iterator[str]:
    for path in list_folder(folder):
        if os.path.islink(path):
            yield path
        elif depth and os.path.basename(path) in _INNER:
            yield from _links_in(path, depth - 1)


def _folder_to_show(real: str, root: str) -> str:
    """Return the package's folder that holds a file; only the file in a folder that holds keys too, and nothing outside
    the system's settings.
    """
    if is_below(real, f"{root}/var/lib/ca-certificates"):
        return f"{root}/var/lib/ca-certificates"
    parts = real.removeprefix(root).split("/")
    if len(parts) < 3 or parts[1] != "etc" or not os.path.exists(real):
        return ""
    if parts[2] not in ("ssl", "pki", "default"):
        return f"{root}/etc/{parts[2]}"
    # The sandbox has the usual folders of certificates anyway.
    return "" if len(parts) < 4 or "private" in parts or "certs" in parts or "ca-trust" in parts else real


def _private(path: str, depth: int) -> Iterator[str]:
    """Yield the files and folders that not every user may read, and those that are meant for passwords."""
    try:
        mode = os.lstat(path).st_mode
    except OSError:
        return
    if not mode & stat.S_IROTH or path.endswith((".password", "/settings.xml")):
        yield path
    elif stat.S_ISDIR(mode) and depth:
        for inner in list_folder(path):
            yield from _private(inner, depth - 1)
