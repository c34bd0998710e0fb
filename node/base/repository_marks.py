"""Compares the identities of repositories, which :mod:`node.base.projects.identity` describes and reads."""

from __future__ import annotations


def differs(one: str, other: str) -> bool:
    """Return whether two identities are known to be of different repositories; an empty one is unknown.

    Files that were copied to another machine and committed anew there are not known to be another project.
    """
    if is_same_or_copy(one, other):
        return False
    ours, theirs = ({mark[0] for mark in identity.split()} for identity in (one, other))
    return bool(ours & theirs & set("ro"))


def is_same_or_copy(one: str, other: str) -> bool:
    """Return whether two identities share place, origin or root commits, or, without an origin, their first files."""
    common = {mark[0] for mark in set(one.split()) & set(other.split())}
    return bool(common & set("por")) or common == {"t"}
