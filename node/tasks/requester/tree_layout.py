"""Adds a snapshot's empty folders to a task, and names the folders and links that will differ on its worker."""

from __future__ import annotations

import os
from dataclasses import replace

from mesh.base.codec import encode
from node.base.git.broken_links import without_provided
from node.base.git.snapshot import Snapshot
from node.base.messages.empty_folders import pack_folders
from node.base.messages.extra_files import some_paths
from node.base.messages.tasks import TaskSpec

SPEC_BYTES_MAX = 54 * 1024
"""Size of a specification up to which folders are added, so that a very long command still fits into an offer."""


def with_tree_layout(spec: TaskSpec, snapshot: Snapshot) -> tuple[TaskSpec, list[str]]:
    """Return the specification with the snapshot's empty folders, and notes for the user."""
    notes = _link_notes(spec, snapshot)
    spec = replace(spec, empty_folders=b"")
    if not snapshot.empty_folders:
        return spec, notes
    packed, left_out = pack_folders(snapshot.empty_folders, SPEC_BYTES_MAX - len(encode(spec)))
    if left_out:
        names = some_paths([os.fsdecode(folder) for folder in left_out])
        notes.append(f"there are too many empty folders, so these are missing there: {names}; a file in each sends it")
    return replace(spec, empty_folders=packed), notes


def _link_notes(spec: TaskSpec, snapshot: Snapshot) -> list[str]:
    absolute = []
    relative = []
    for link in without_provided(snapshot.broken_links, spec.extra_files.names if spec.extra_files else ()):
        shown = f"{link.path} -> {link.target}"
        if link.needed.startswith("/"):
            absolute.append(shown)
        else:
            relative.append(shown)
    notes = []
    if relative:
        notes.append(f"these links lead to files that are not sent: {some_paths(relative)}; --with PATH sends them")
    if absolute:
        notes.append(f"these links are absolute, so they may not lead to your files there: {some_paths(absolute)}")
    return notes
