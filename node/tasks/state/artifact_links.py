"""Symbolic links among artifacts. Only a relative link that ends at another artifact may arrive."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Collection, Mapping

from node.tasks.state.left_output import folders_of

HOPS_MAX = 32
"""Links that are followed from one to the next, as on macOS."""


def find_stray_links(links: Mapping[str, str], files: Collection[str], matches: Callable[[str], bool]) -> set[str]:
    """Return the links that do not end at one of some files, or at a folder of theirs that is an artifact itself.

    Each name on the way must be one of these artifacts or a folder above one, so nothing else in a work tree decides
    where a link leads. ``..`` may only begin a target: after a name, it would lead elsewhere once that is another link.

    Args:
        links: The untrusted targets, by path from the top of the tree.
        files: Paths of the regular files.
        matches: Tests a path against the patterns of ``--artifact``.
    """
    folders = folders_of([*files, *links]) if links else set()
    filled = folders_of(files) if links else set()
    ends: dict[str, str | None] = {}

    def follow(link: str, hops: int) -> str | None:
        if link not in ends and hops < HOPS_MAX:
            ends[link] = None  # This is what a loop finds.
            ends[link] = resolve(link, hops)
        return ends.get(link)

    def resolve(link: str, hops: int) -> str | None:
        if links[link].startswith("/") or link in folders:
            return None
        here, has_name = posixpath.dirname(link), False
        for name in links[link].split("/"):
            if here and here not in folders:
                return None
            if name == "..":
                if has_name or not here:
                    return None
                here = posixpath.dirname(here)
            elif name not in ("", "."):
                here, has_name = posixpath.join(here, name), True
                if here in links:
                    if (end := follow(here, hops + 1)) is None:
                        return None
                    here = end
        return here if here in files or (here in filled and matches(here)) else None

    return {link for link in links if follow(link, 0) is None}
