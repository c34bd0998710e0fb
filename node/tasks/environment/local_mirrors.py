"""Package mirrors that are folders of the worker: which of them a task may see, and the mounts that show them."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import islice

from node.base.config.sandbox_paths import is_below, refused_path
from node.tasks.launcher.bwrap import is_system
from node.tasks.launcher.mounts import Bind, credentials_in, links_to

SEARCHED_MAX = 20_000
"""Entries in the top two levels of a mirror among which links are looked for; further links may lead nowhere."""
LINKED_MAX = 200
"""Packages outside a mirror's folder that are shown because it links to them; with more, the mirror is left out."""
_ARCHIVES = (".whl", ".tar.gz", ".zip", ".crate", ".gem", ".jar")


def show_mirror(folder: str, home: str, hidden: Collection[str]) -> tuple[list[Bind], str]:
    """List the read-only mounts for a mirror, or else say why no task gets it.

    Args:
        folder: Its real path.
        home: The user's home.
        hidden: Folders that no task may see.
    """
    if not os.path.isdir(folder):
        return [], "it is no folder"
    if why := _refusal(folder, home, hidden):
        return [], why
    targets = {link: os.path.realpath(link) for link in _links_in(folder)}
    # A link may have come with a download, so it shows nothing but a package.
    packages = {
        link: real
        for link, real in targets.items()
        if not is_below(real, folder)
        and not is_system(real)
        and os.path.isfile(real if real.endswith(_ARCHIVES) else f"{real}/.cargo-checksum.json")
    }
    if len(packages) > LINKED_MAX:
        return [], f"it links to more than {LINKED_MAX} packages in other folders"
    binds = [Bind(folder, optional=True)] * (not is_system(folder))
    for link, real in packages.items():
        if not _refusal(real, home, hidden):
            binds += (*links_to(link), Bind(real, optional=True))
    return binds, ""


def _refusal(path: str, home: str, hidden: Collection[str]) -> str:
    if is_system(path):
        return ""
    if is_below(os.path.realpath(home), path):
        return "it holds the whole home"
    return refused_path(path, hidden) or "it holds credentials" * bool(credentials_in(path, home))


def _links_in(folder: str) -> list[str]:
    top = list(islice(_entries(folder), SEARCHED_MAX))
    below = (inner for one in top if one.is_dir(follow_symlinks=False) for inner in _entries(one.path))
    return sorted(one.path for one in (*top, *islice(below, SEARCHED_MAX - len(top))) if one.is_symlink())


def _entries(folder: str) -> Iterator[os.DirEntry[str]]:
    with suppress(OSError), os.scandir(folder) as entries:
        yield from entries
