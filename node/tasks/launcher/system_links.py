"""The files outside ``/usr`` that a sandbox shows: settings of languages and build tools, and certificates.

Only listed ones are shown, and only if every user may read them: other packages keep passwords in ``/etc``.
"""

from __future__ import annotations

import functools
import os
import re
import stat
from collections.abc import Iterator
from glob import glob
from pathlib import Path

from node.base.config.sandbox_paths import is_below
from node.base.system.files import read_plain
from node.tasks.launcher.mounts import Bind, links_to, list_folder, show, show_without

ALL, LINKS, OWN = "every task", "every task, through the links in this folder", "only the owner's own commands"
SETTINGS = (
    (ALL, "/etc", "alternatives chromium.d crypto-policies fonts group hostname hosts ld.so.cache localtime"),
    (ALL, "/etc", "mime.types nsswitch.conf os-release passwd pip.conf pki/ca-trust pki/tls/certs protocols services"),
    (ALL, "/etc", "ssl/certs ssl/openssl.cnf timezone xdg/pip"),
    (ALL, "/sys", "devices/system/cpu"),
    (LINKS, "/usr", "lib*/jvm/* share/maven* share/gradle* share/groovy* share/ant share/scala*"),
    (LINKS, "/usr", "lib*/R lib*/python3* lib*/mono lib*/ghc* lib*/dotnet"),
    (OWN, "/etc", "php/*/cli php/*/mods-available php.ini php.d php*/php.ini php*/conf.d"),
    (OWN, "/etc", "perl gemrc python3 luarocks ocamlfind.conf ocamlfind.conf.d julia sbclrc fpc*.cfg ldc2.conf tcltk"),
    (OWN, "/etc", "clang ld.so.conf ld.so.conf.d gdb lcovrc dpkg/origins dpkg/buildflags.conf debian_version openmpi"),
    (OWN, "/etc", "groff papersize texmf ghostscript ImageMagick-* asciidoc docutils xml sgml matplotlibrc"),
    (OWN, "/var/lib", "gems ghc texmf tex-common ghostscript sgml-base"),
)
"""Each row says who sees some paths below a folder. No row may match a server's settings, such as PHP's ``fpm``."""


def _paths_for(audience: str) -> tuple[str, ...]:
    return tuple(f"{top}/{name}" for seen_by, top, names in SETTINGS if seen_by == audience for name in names.split())


SYSTEM_FILES = _paths_for(ALL)
_LOGIN = re.compile(
    rb"(?i)(token|pass(w|wd|word|phrase)?|secret|key|[_.]pw|_pat|auth|[.]license)['\"]?[ \t]*+(?>=>|[=:])"
    rb"[ \t'\"]*+(?!undef\b|%\w\b)[^\s,]|://[^/\s]*@|PRIVATE KEY(?! BLOCK-----\")"
)
_SETTINGS_BYTES_MAX = 1 << 20
CERTIFICATES = ("ssl/certs", "ssl/cert.pem", "ssl/ca-bundle.pem", "pki/tls/certs", "pki/tls/cert.pem", "pki/java")
"""Places of root certificates below ``/etc``."""
_INNER = ("bin", "boot", "conf", "etc", "lib", "jre", "security")
_DEPTH_MAX = 4


def own_binds(root: str = "") -> list[Bind]:
    """List the further mounts of the owner's commands. They are checked each time, since a file may get a password."""
    binds = []
    for path in (path for pattern in _paths_for(OWN) for path in glob(root + pattern)):
        real = os.path.realpath(path)
        is_open = all(os.stat(above).st_mode & stat.S_IXOTH for above in Path(path).parents if str(above) > root)
        if not is_open:
            continue
        if real != path:  # It shows only what is visible anyway.
            binds += links_to(path)
        else:
            depth = 2 * _DEPTH_MAX if is_below(path, f"{root}/etc") else 0  # The others are installed packages.
            binds += show_without(path, list(_private(path, depth, by_content=True)))
    return binds


@functools.lru_cache(maxsize=4096)
def _has_login(path: str, _changed_ns: int) -> bool:
    lines = (read_plain(path, _SETTINGS_BYTES_MAX) or b"").splitlines()
    return any(_LOGIN.search(line) for line in lines if not line.lstrip().startswith((b"#", b";", b"%")))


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
        for pattern in _paths_for(LINKS)
        for top in glob(root + pattern)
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


def _private(path: str, depth: int, *, by_content: bool = False) -> Iterator[str]:
    """Yield the files and folders that not every user may read, and those that are meant for passwords."""
    try:
        state = os.lstat(path)
    except OSError:
        return
    mode = state.st_mode
    has_login = by_content and stat.S_ISREG(mode) and _has_login(path, state.st_ctime_ns)
    if has_login or not mode & stat.S_IROTH or path.endswith((".password", "/settings.xml")):
        yield path
    elif stat.S_ISDIR(mode) and depth:
        for inner in list_folder(path):
            yield from _private(inner, depth - 1, by_content=by_content)
