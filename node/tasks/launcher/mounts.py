"""Mounts that show files of this machine in a sandbox: without the credentials among them, and with the links that lead
to them.

A credential is left out, not covered: a folder that holds one is mounted entry by entry. So a file that is written or
replaced while the task runs stays hidden too.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from glob import glob

from mesh.base.known_secrets import HOME_PATHS, REGISTRY_SETTINGS, TOOL_SETTINGS, holds_login
from node.base.agents.registry import all_agents
from node.base.config.sandbox_paths import is_below
from node.base.system.files import read_plain

ENTRIES_MAX = 1_000
"""Entries of a folder with credentials that are shown; further ones stay hidden."""
LINKS_MAX = 40
"""Links that are followed on the way to one file, as in the kernel."""
_IN_ANY_FOLDER = (
    ".npmrc",
    ".condarc",
    ".netrc",
    ".pypirc",
    ".git-credentials",
    "credentials",
    "credentials.toml",
    "settings-security.xml",
)
"""Logins in tools' own folders. Other secret names stay visible: tools need files like ``cacert.pem``."""
_BELOW_ANY_FOLDER = {"": ("credentials.toml", "etc/npmrc"), "node/": ("etc/npmrc",), "versions/node/": ("etc/npmrc",)}
"""Logins in each folder that lies directly in one of these."""
_SETTINGS_IN_ANY_FOLDER = ("pip.conf", "settings.xml", "conf/settings.xml", "libexec/conf/settings.xml")
"""These and TOOL_SETTINGS are hidden only if they hold a login."""


@dataclass(frozen=True, slots=True)
class Bind:
    """File or folder of this machine that is mounted in the sandbox.

    Attributes:
        source: Path on this machine, absolute.
        inside: Path in the sandbox, absolute; empty for the same path.
        writable: False mounts it read-only.
        optional: Skip it if it does not exist; otherwise the task does not start.
        link: The source is a symbolic link with this content, which is made again instead of followed.
        is_device: The task can use the devices at or below the source.
        is_cover: It hides its target behind an empty source.
        is_in_tree: A setup or an earlier start can have put a link on the way to the source; then the task does not
            start. It lies on top of other mounts at its target.
    """

    source: str
    inside: str = ""
    writable: bool = False
    optional: bool = False
    link: str = ""
    is_device: bool = False
    is_cover: bool = False
    is_in_tree: bool = False

    @property
    def target(self) -> str:
        """Path in the sandbox."""
        return self.inside or self.source


def credentials_in(path: str, home: str) -> list[str]:
    """List the known credential files at or below a path, as paths below it; one that contains the path counts as the
    path itself.

    Args:
        path: File or folder, which may lead through links.
        home: The user's home.
    """
    real = os.path.realpath(path)
    further_logins = [
        name
        for agent in all_agents()
        for login in agent.secret_files
        for name in glob(f"{agent.folder}*/{login}", root_dir=home)
    ]
    in_home = (
        *HOME_PATHS,
        *further_logins,
        *REGISTRY_SETTINGS,
        *TOOL_SETTINGS,
        *filter(_has_login, list_folder(f"{home}/.gradle/init.d")),
    )
    in_folder = (*_IN_ANY_FOLDER, *_SETTINGS_IN_ANY_FOLDER, "etc/npmrc", *_names_below(real))
    found = []
    for name, top in (*((name, home) for name in in_home), *((name, real) for name in in_folder)):
        # Nearly all are missing, which this tells far quicker than an exception does.
        if not os.access(name if name.startswith("/") else f"{top}/{name}", os.F_OK):
            continue
        file = os.path.join(top, name)
        if name in (*TOOL_SETTINGS, *_SETTINGS_IN_ANY_FOLDER) and not _has_login(file):
            continue
        # Both the name and, if it is a link into a folder of dotfiles, the file behind it.
        for one in (
            os.path.join(os.path.realpath(os.path.dirname(file)), os.path.basename(file)),
            os.path.realpath(file),
        ):
            if is_below(one, real) or is_below(real, one):
                found.append(path + one[len(real) :])
    return list(dict.fromkeys(found))


def _names_below(folder: str) -> list[str]:
    names = []
    for above, logins in _BELOW_ANY_FOLDER.items():
        with suppress(OSError):
            inner = [name for name in os.listdir(f"{folder}/{above}") if not name.startswith(".")]
            names += [f"{above}{name}/{login}" for name in inner for login in logins]
    return names


def _has_login(file: str) -> bool:
    return holds_login(read_plain(file, 1 << 20, follow=True) or b"")


def show(path: str, home: str, hidden: Iterable[str] = ()) -> list[Bind]:
    """List the read-only mounts that show a file or folder without known credentials; a missing one is skipped.

    Args:
        path: Absolute and normalized.
        home: The user's home.
        hidden: Further paths below it to leave out.
    """
    return list(show_without(path, {*credentials_in(path, home), *filter(os.path.lexists, hidden)}))


def show_without(path: str, hidden: Collection[str]) -> Iterator[Bind]:
    """Yield the read-only mounts that show a file or folder without some paths below it."""
    if path in hidden:
        return
    if not any(is_below(one, path) for one in hidden):
        yield Bind(path, optional=True)
        return
    for inner in list_folder(path):
        if inner not in hidden and (link := _link_of(inner)):
            yield Bind(inner, link=link)
        else:
            yield from show_without(inner, hidden)


def list_folder(path: str) -> list[str]:
    """List the paths in a folder, at most ENTRIES_MAX; none if it cannot be read."""
    try:
        return [os.path.join(path, name) for name in sorted(os.listdir(path))[:ENTRIES_MAX]]
    except OSError:
        return []


def _link_of(path: str) -> str:
    try:
        return os.readlink(path)
    except OSError:
        return ""


def links_to(path: str) -> list[Bind]:
    """List the symbolic links that are followed on the way from an absolute path to its real file."""
    links: list[Bind] = []
    here, rest = "/", path.split("/")
    while rest and len(links) < LINKS_MAX:
        step = os.path.normpath(os.path.join(here, rest.pop(0)))
        if link := _link_of(step):
            links.append(Bind(step, link=link))
            here, rest = "/" if link.startswith("/") else here, [*link.split("/"), *rest]
        else:
            here = step
    return links


def repeat_below(binds: Iterable[Bind], folder: str, other: str) -> tuple[Bind, ...]:
    """Repeat the mounts below one folder of the sandbox below another, with the same rights."""
    return tuple(
        replace(bind, inside=other + bind.target.removeprefix(folder))
        for bind in binds
        if is_below(bind.target, folder)
    )


def without_needless_links(binds: Iterable[Bind], system: Iterable[str]) -> list[Bind]:
    """Drop repeated mounts, and links that a mount already shows or that one would have to pass."""
    listed = list(dict.fromkeys(binds))
    mounted = [*system, *(bind.target for bind in listed if not bind.link)]
    return [
        bind
        for bind in listed
        if not bind.link or not any(is_below(bind.target, one) or is_below(one, bind.target) for one in mounted)
    ]
